//! Logins at the auth method `aws`.

use serde_json::{Value, json};

use super::{CloudAccess, cannot_read};
use crate::config::AccessKey;
use coffer_crypto::aws_signature::{AwsSigner, amz_date};
use coffer_sdk::base64::encode;
use coffer_sdk::external::aws::{AwsService, default_endpoint};
use coffer_sdk::external::credentials::AwsCredentials;
use coffer_sdk::external::credentials::metadata::Cloud;
use coffer_types::{Clock, Secret, SystemClock};

const GET_CALLER_IDENTITY: &str = "Action=GetCallerIdentity&Version=2011-06-15";
/// Region of the global endpoint of STS.
const GLOBAL_REGION: &str = "us-east-1";

/// Signs a request that the server forwards to the Security Token Service (STS).
pub async fn iam(access: &CloudAccess, key: Option<&AccessKey>, region: Option<&str>, server_id: Option<&str>) -> Result<Value, String> {
    let credentials = match key.cloned() {
        Some(AccessKey { id, secret, session_token }) => {
            AwsCredentials { access_key: id, secret_key: secret.0, session_token: session_token.map(|token| token.0) }
        }
        None => {
            // A private network may reach only the STS of its own region.
            let own_region = std::env::var("AWS_REGION").ok().filter(|region| !region.is_empty());
            access.credentials(access.identity.aws(own_region.as_deref().or(region).unwrap_or(GLOBAL_REGION))?).await?
        }
    };
    // The environment does not select this endpoint: by default, Vault forwards all requests to the global endpoint.
    let region = region.filter(|region| *region != GLOBAL_REGION).unwrap_or_default();
    let sts = AwsService::sts(region, &default_endpoint("sts", region, false));
    Ok(signed_request(&credentials, &sts, server_id))
}

fn signed_request(credentials: &AwsCredentials, sts: &AwsService, server_id: Option<&str>) -> Value {
    let AwsCredentials { access_key, secret_key, session_token } = credentials;
    let mut headers = vec![("host", sts.url.trim_start_matches("https://")), ("content-type", "application/x-www-form-urlencoded")];
    headers.extend(session_token.as_ref().map(|token| ("x-amz-security-token", token.expose().as_str())));
    headers.extend(server_id.map(|id| ("x-vault-aws-iam-server-id", id)));
    let signer = AwsSigner { access_key, secret_key: secret_key.expose(), region: &sts.region, service: "sts" };
    let date = amz_date(SystemClock.now());
    let authorization = signer.authorization(&date, &headers, GET_CALLER_IDENTITY.as_bytes());
    headers.extend([("x-amz-date", date.as_str()), ("authorization", &authorization)]);
    let headers: Value = headers.into_iter().map(|(name, value)| (name, json!([value]))).collect();
    json!({
        "iam_http_request_method": "POST",
        "iam_request_url": encode(format!("{}/", sts.url).as_bytes()),
        "iam_request_headers": encode(headers.to_string().as_bytes()),
        "iam_request_body": encode(GET_CALLER_IDENTITY.as_bytes()),
    })
}

/// Reads the instance identity document and its signature.
pub async fn ec2(access: &CloudAccess, nonce: &Secret<String>) -> Result<Value, String> {
    let (service, failed) = (access.identity.metadata_service(Cloud::Aws)?, cannot_read("the instance identity document"));
    let document = service.text(&access.connector, "/latest/dynamic/instance-identity/document").await.map_err(&failed)?;
    let signature = service.text(&access.connector, "/latest/dynamic/instance-identity/signature").await.map_err(&failed)?;
    Ok(json!({ "identity": encode(document.expose().as_bytes()), "signature": signature.expose(), "nonce": nonce.expose() }))
}
