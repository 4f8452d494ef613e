//! Logins at the auth method `gcp`. The audience of each JWT must end in `vault/ROLE`.

use serde_json::{Value, json};

use super::{CloudAccess, cannot_read, query};
use crate::config::ConfigSecret;
use coffer_sdk::external::TlsTrust;
use coffer_sdk::external::credentials::GoogleSource;
use coffer_sdk::external::credentials::metadata::Cloud;
use coffer_sdk::external::json_api::{bearer, post_json};
use coffer_sdk::external::oauth::ServiceAccount;
use coffer_types::{Clock, SystemClock, Ttl};

const IAM_ACCOUNTS: &str = "https://iamcredentials.googleapis.com/v1/projects/-/serviceAccounts";
const INSTANCE_ACCOUNTS: &str = "/computeMetadata/v1/instance/service-accounts";

/// Requests a JWT that is signed with a key of `account`, by default the caller's own account.
pub async fn iam(
    access: &CloudAccess,
    key_file: Option<&ConfigSecret>,
    account: Option<&str>,
    role: &str,
    ttl: Ttl,
) -> Result<Value, String> {
    let source = match key_file {
        Some(key_file) => GoogleSource::KeyFile(ServiceAccount::parse(key_file.0.expose())?),
        None => access.identity.google()?,
    };
    let account = match (account, &source) {
        (Some(account), _) => account.to_owned(),
        (None, GoogleSource::KeyFile(key_file)) => key_file.client_email.clone(),
        (None, _) => default_account(access).await?,
    };
    let failed = |error| format!("cannot sign a JWT as {account}: {error}");
    let headers = vec![bearer(&access.credentials(source).await?).map_err(failed)?];
    let claims = json!({ "sub": account, "aud": format!("http://vault/{role}"), "exp": SystemClock.now().plus(ttl).secs() });
    let (url, request) = (format!("{IAM_ACCOUNTS}/{account}:signJwt"), json!({ "payload": claims.to_string() }));
    let response = post_json(access.connector.as_ref(), url, headers, &request, &TlsTrust::default()).await.map_err(failed)?;
    Ok(json!({ "jwt": response["signedJwt"].as_str().ok_or("the response of signJwt has no signedJwt")? }))
}

async fn default_account(access: &CloudAccess) -> Result<String, String> {
    let service = access.identity.metadata_service(Cloud::Google)?;
    let email = service.text(&access.connector, &format!("{INSTANCE_ACCOUNTS}/default/email")).await;
    Ok(email.map_err(cannot_read("the default service account"))?.expose().trim().to_owned())
}

/// Reads the identity token of the instance. Only the full format names the instance.
pub async fn gce(access: &CloudAccess, account: Option<&str>, role: &str, address: &str) -> Result<Value, String> {
    let query = query([("audience", format!("{address}/vault/{role}").as_str()), ("format", "full")]);
    let path = format!("{INSTANCE_ACCOUNTS}/{}/identity?{query}", account.unwrap_or("default"));
    let jwt = access.identity.metadata_service(Cloud::Google)?.text(&access.connector, &path).await;
    Ok(json!({ "jwt": jwt.map_err(cannot_read("the identity token of the instance"))?.expose().trim() }))
}
