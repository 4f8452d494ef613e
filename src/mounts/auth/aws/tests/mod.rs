//! Logins with signed requests, with a mock of the AWS Security Token Service that does not verify signatures.

mod instances;
mod principals;
mod role_tags;
mod rotation;
mod stand_in;
mod vault;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use super::KIND;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::external::web;
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, ClientConnection, Grant, RenewalRequest, Reply};
use coffer_types::Ttl;

const ACCOUNT: &str = "123456789012";

/// Configures a mount that uses the mock at `sts.example`, which accepts the signatures `web` and `ann`.
async fn cloud() -> Harness {
    let mut harness = Harness::new(&KIND, &[]);
    web::serve(&harness.connector, "sts.example", 8443, |requested| {
        // Vault has its own endpoint, because it appends a second slash.
        assert!(requested.method == "POST" && (requested.path == "/" || requested.path.starts_with("/vault/")), "{}", requested.path);
        assert_eq!(requested.body, "Action=GetCallerIdentity&Version=2011-06-15");
        let response = |arn: &str, id: &str| {
            let result = format!("<Arn>arn:aws:{arn}</Arn><UserId>{id}</UserId><Account>{ACCOUNT}</Account>");
            let result = format!("<GetCallerIdentityResult>{result}</GetCallerIdentityResult>");
            (
                200,
                format!(
                    "<GetCallerIdentityResponse xmlns=\"https://sts.amazonaws.com/doc/2011-06-15/\">{result}</GetCallerIdentityResponse>"
                ),
            )
        };
        let (status, xml) = match requested.authorization.rsplit_once("Signature=").map(|(_, signature)| signature) {
            Some("web") => response(&format!("sts::{ACCOUNT}:assumed-role/Web/i-1"), "AROA1:i-1"),
            Some("instance") => response(&format!("sts::{ACCOUNT}:assumed-role/Web/{}", stand_in::INSTANCE), "AROA1:session"),
            Some("ann") => response(&format!("iam::{ACCOUNT}:user/dev/ann"), "AIDA1"),
            Some("moved") => (302, String::new()),
            Some("down") => (503, String::new()),
            _ if requested.authorization.contains("Credential=VAULT/") => response(&format!("iam::{ACCOUNT}:user/vault"), "AIDA2"),
            _ => (403, "<ErrorResponse><Error><Code>SignatureDoesNotMatch</Code></Error></ErrorResponse>".to_owned()),
        };
        (status, Value::String(xml))
    });
    harness.call(Update, "config/client", json!({ "sts_endpoint": "http://sts.example:8443/" })).await.unwrap();
    harness
}

fn signed(signature: &str) -> Value {
    let encoded = |text: &str| BASE64_STANDARD.encode(text);
    let authorization = format!(
        "AWS4-HMAC-SHA256 Credential=AKID/20260101/eu-west-1/sts/aws4_request, SignedHeaders=host;x-amz-date, Signature={signature}"
    );
    let headers = json!({ "Authorization": [authorization], "X-Amz-Date": ["20260101T000000Z"], "Content-Length": ["43"] });
    json!({ "role": "Web", "iam_http_request_method": "POST", "iam_request_url": encoded("http://sts.example:8443/"),
        "iam_request_body": encoded("Action=GetCallerIdentity&Version=2011-06-15"), "iam_request_headers": encoded(&headers.to_string()) })
}

async fn log_in(harness: &mut Harness, request: Value) -> Result<Grant, String> {
    match harness.call(Update, "login", request).await {
        Ok(Reply { body: Body::Login(grant), .. }) => Ok(*grant),
        Ok(other) => panic!("expected a grant, got {other:?}"),
        Err(error) => Err(error.to_string()),
    }
}

/// Renews the token of a login as the core does, in one transaction.
async fn renew(harness: &mut Harness, grant: &Grant) -> Result<Grant, String> {
    let connection = &ClientConnection::default();
    let holder =
        RenewalRequest { meta: &grant.metadata, internal: &grant.internal, policies: &grant.policies, connection, now: harness.now };
    let (mut txn, backend) = (harness.begin(), harness.engine.clone());
    let storage = &mut txn.storage(&harness.mount.id, harness.mount.scope, KIND.local);
    let renewed = backend.engine().check_renewal(&holder, storage).map_err(|error| error.to_string())?;
    backend.engine().check_renewal_external(&holder, storage).await.map_err(|error| error.to_string())?;
    assert!(harness.commit(txn));
    Ok(renewed.unwrap())
}

#[tokio::test]
async fn an_iam_role_logs_in_while_the_role_is_bound_to_it() {
    let mut harness = cloud().await;
    let role =
        json!({ "bound_iam_principal_arn": format!("arn:aws:iam::{ACCOUNT}:role/Web"), "token_policies": "web", "token_ttl": "20m" });
    harness.call(Update, "role/web", role).await.unwrap();
    let grant = log_in(&mut harness, signed("web")).await.unwrap();
    let role_id = harness.data(Read, "role/web", Value::Null).await["role_id"].clone();
    assert_eq!((json!(grant.alias), grant.display_name.as_str(), grant.ttl), (role_id.clone(), "test-Web", Ttl(1200)));
    assert_eq!(json!(grant.metadata), json!({ "account_id": ACCOUNT, "auth_type": "iam", "role_id": role_id }));
    // The default role has the name of the IAM role.
    let mut request = signed("web");
    request["role"] = Value::Null;
    assert_eq!(log_in(&mut harness, request).await.unwrap().policies, ["web"]);
    assert!(log_in(&mut harness, signed("ann")).await.unwrap_err().contains("user/dev/ann\" does not belong to the role \"web\""));
    assert_eq!(renew(&mut harness, &grant).await.unwrap().ttl, Ttl(1200));
    harness.call(Update, "role/web", json!({ "bound_iam_principal_arn": format!("arn:aws:iam::{ACCOUNT}:user/*") })).await.unwrap();
    assert!(renew(&mut harness, &grant).await.unwrap_err().contains("no longer bound"));
    let identity = json!({ "iam_alias": "full_arn", "iam_metadata": "canonical_arn" });
    harness.call(Update, "config/identity", identity).await.unwrap();
    let grant = log_in(&mut harness, signed("ann")).await.unwrap();
    let arn = format!("arn:aws:iam::{ACCOUNT}:user/dev/ann");
    assert_eq!((grant.alias.as_str(), grant.alias_metadata), (arn.as_str(), [("canonical_arn".to_owned(), arn.clone())].into()));
}

#[tokio::test]
async fn requests_that_aws_refuses_cannot_log_in() {
    let mut harness = cloud().await;
    harness.call(Update, "role/web", json!({ "bound_iam_principal_arn": format!("arn:aws:iam::{ACCOUNT}:*") })).await.unwrap();
    for (signature, expected) in
        [("wrong", "AWS does not accept the signed request"), ("moved", "AWS cannot be reached"), ("down", "AWS cannot be reached")]
    {
        let response = log_in(&mut harness, signed(signature)).await.unwrap_err();
        assert!(response.contains(expected) && !response.contains("sts.example"), "{signature}: {response}");
    }
    // AWS is not called for requests that can't log in, or that were signed for another server.
    let requested = harness.connector.called().len();
    let mut other = signed("web");
    other["role"] = "none".into();
    assert_eq!(log_in(&mut harness, other).await.unwrap_err(), "invalid role name \"none\"");
    let mut other = signed("web");
    other["iam_request_url"] = BASE64_STANDARD.encode("http://other.example/").into();
    assert!(log_in(&mut harness, other).await.unwrap_err().contains("which is not an endpoint of AWS STS"));
    harness.call(Update, "config/client", json!({ "iam_server_id_header_value": "coffer.example" })).await.unwrap();
    assert!(log_in(&mut harness, signed("web")).await.unwrap_err().contains("X-Vault-AWS-IAM-Server-ID"));
    assert_eq!(harness.connector.called().len(), requested);
}

#[tokio::test]
async fn a_slow_aws_fails_only_its_own_logins() {
    let mut harness = cloud().await;
    harness.call(Update, "role/web", json!({ "bound_iam_principal_arn": format!("arn:aws:iam::{ACCOUNT}:*") })).await.unwrap();
    harness.connector.listen("sts.example", 8443, |stream| async move {
        tokio::time::sleep(std::time::Duration::from_secs(3600)).await;
        drop(stream);
    });
    let before = std::time::Instant::now();
    let response = log_in(&mut harness, signed("web")).await.unwrap_err();
    assert!(response.contains("AWS cannot be reached") && before.elapsed().as_secs() < 60, "{response}");
}

#[tokio::test]
async fn invalid_input_is_refused_with_the_reason() {
    let mut harness = Harness::new(&KIND, &[]);
    let arn = format!("arn:aws:iam::{ACCOUNT}:role/web");
    let bound = |name: &str, value: Value| {
        let mut role = json!({ "bound_iam_principal_arn": arn });
        role[name] = value;
        role
    };
    for (path, body, part) in [
        ("config/client", json!({ "sts_endpoint": "sts.example" }), "must be a URL without a path"),
        ("config/client", json!({ "sts_endpoint": "https://sts.example/x" }), "must be a URL without a path"),
        ("config/identity", json!({ "iam_alias": "x" }), "not in set of"),
        ("config/identity", json!({ "ec2_alias": "unique_id" }), "not in set of"),
        ("config/identity", json!({ "ec2_metadata": "client_arn" }), "contains an unavailable field, please select from"),
        ("config/identity", json!({ "iam_metadata": "x" }), "contains an unavailable field, please select from"),
        ("role/a", json!({}), "at least one bound parameter"),
        ("role/a", bound("auth_type", json!("other")), "auth_type must be iam or ec2"),
        ("role/a", bound("auth_type", json!("ec2")), "require auth_type iam"),
        ("role/a", json!({ "auth_type": "ec2" }), "at least one bound parameter"),
        ("role/a", json!({ "auth_type": "ec2", "bound_iam_role_arn": "*" }), "is not an ARN of IAM"),
        ("role/a", bound("bound_vpc_id", json!(["vpc-1"])), "require auth_type ec2 or inferred_entity_type"),
        ("role/a", bound("disallow_reauthentication", json!(true)), "require auth_type ec2"),
        ("role/a", bound("inferred_entity_type", json!("ec2_instance")), "requires inferred_aws_region"),
        ("role/a", bound("inferred_aws_region", json!("eu-west-1")), "requires inferred_entity_type"),
        ("role/a", bound("role_tag", json!("tag")), "role_tag requires auth_type ec2"),
        ("config/client", json!({ "access_key": "AKID" }), "must be set together"),
        ("config/client", json!({ "sts_region": "a.example/" }), "must be a region"),
        ("config/certificate/a", json!({ "aws_public_cert": "text" }), "must be a certificate in PEM"),
        ("config/sts/1", json!({ "sts_role": arn }), "must have 12 digits"),
        ("config/sts/123456789012", json!({}), "sts_role must be the ARN of an IAM role"),
        ("login", json!({ "pkcs7": "AAAA", "iam_request_url": "AAAA" }), "for both ec2 and iam"),
        ("login", json!({ "identity": "AAAA" }), "either pkcs7, or identity and signature"),
        ("login", json!({ "pkcs7": "!" }), "failed to base64 decode pkcs7"),
        ("login", json!({ "pkcs7": "A".repeat(16 * 1024 + 4) }), "more than 16384 bytes"),
        ("role/a", bound("resolve_aws_unique_ids", json!(true)), "Coffer has no credentials for AWS"),
        ("role/a", bound("bound_iam_principal_arn", json!("*")), "is not the ARN of an IAM user or role"),
        ("role/a", bound("bound_iam_principal_arn", json!("arn:aws:iam::*")), "is not the ARN of an IAM user or role"),
        ("role/a", bound("bound_iam_principal_arn", json!("arn:aws:iam::1234*:role/a")), "is not the ARN of an IAM user or role"),
        (
            "role/a",
            bound("bound_iam_principal_arn", json!(format!("arn:aws:iam::{ACCOUNT}:role/*/a"))),
            "is not the ARN of an IAM user or role",
        ),
        ("login", json!({}), "missing iam_http_request_method"),
    ] {
        let error = harness.call(Update, path, body).await.unwrap_err().to_string();
        assert!(error.contains(part), "{path}: {error}");
    }
    assert_eq!(harness.rows(), 0);
    harness.call(Update, "role/A", bound("bound_vpc_id", json!([]))).await.unwrap();
    let output = harness.data(Read, "role/a", Value::Null).await;
    assert_eq!((&output["bound_iam_principal_arn"], &output["auth_type"]), (&json!([arn]), &json!("iam")));
    assert_eq!(harness.data(List, "roles", Value::Null).await, json!({ "keys": ["a"] }));
    let output = harness.data(Read, "config/identity", Value::Null).await;
    let usual = json!(["account_id", "auth_type"]);
    assert_eq!(output, json!({ "iam_alias": "role_id", "iam_metadata": usual, "ec2_alias": "role_id", "ec2_metadata": usual }));
    let of_instances = json!({ "iam_metadata": "inferred_entity_id", "ec2_alias": "image_id", "ec2_metadata": ["region", "ami_id"] });
    harness.call(Update, "config/identity", of_instances).await.unwrap();
    let output = harness.data(Read, "config/identity", Value::Null).await;
    assert_eq!((&output["iam_metadata"], &output["ec2_alias"]), (&json!(["inferred_entity_id"]), &json!("image_id")));
    assert_eq!(output["ec2_metadata"], json!(["ami_id", "region"]));
    harness.call(Update, "config/client", json!({ "allowed_sts_header_values": "X-A" })).await.unwrap();
    harness.call(Delete, "config/client", Value::Null).await.unwrap();
    assert!(matches!(harness.call(Read, "config/client", Value::Null).await.unwrap().body, Body::Missing(_)));
}
