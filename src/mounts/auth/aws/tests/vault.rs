//! Vault's own plugin checks the stand-ins for STS, IAM and EC2, and the signed documents.

use serde_json::json;

use super::stand_in::{account, certificate, document, identity, pkcs7};
use super::{ACCOUNT, signed};
use coffer_sdk::base64::encode;
use coffer_testkit::vault::Vault;

#[tokio::test]
async fn vault_works_with_the_stand_in() {
    let (harness, _) = account().await;
    let vault = Vault::start(harness.connector.clone(), "auth/aws").await;
    let client = json!({
        "access_key": "VAULT", "secret_key": "secret", "endpoint": "aws.example", "iam_endpoint": "aws.example",
        "sts_endpoint": "http://sts.example:8443/vault", "sts_region": "eu-west-1", "max_retries": 0,
    });
    vault.write("auth/aws/config/client", client).await;
    for (key, kind) in [("rsa", "identity"), ("rsa2048", "pkcs7")] {
        vault.write(&format!("auth/aws/config/certificate/{key}"), json!({ "aws_public_cert": certificate(key), "type": kind })).await;
    }
    let (arn, document) = (format!("arn:aws:iam::{ACCOUNT}:role/team/Web"), document(json!({})));
    vault.write("auth/aws/role/web", json!({ "bound_iam_principal_arn": arn })).await;
    vault.write("auth/aws/role/vm", json!({ "auth_type": "ec2", "bound_iam_role_arn": arn, "bound_vpc_id": "vpc-1" })).await;
    let message = json!({ "pkcs7": encode(&pkcs7(&document, "rsa2048")) });
    for (role, mut login) in [("web", signed("web")), ("vm", identity(&document)), ("vm", message)] {
        (login["role"], login["nonce"]) = (role.into(), "n".into());
        assert_eq!(vault.write("auth/aws/login", login).await["auth"]["metadata"]["account_id"], ACCOUNT);
    }
    assert!(vault.call("POST", "auth/aws/login", signed("wrong")).await.unwrap_err().contains("403"));
}
