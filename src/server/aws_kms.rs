//! `seal "awskms"` with multi-Region keys: the replica in the configured region decrypts what another region has encrypted.

use async_trait::async_trait;

use coffer_core::node::seal::{AwsKms, Unsealer, WrappedKey};
use coffer_types::Secret;

/// A client of KMS that names only keys of its own region. KMS rejects the ARN of another region, even for a replica.
#[derive(Debug)]
pub struct RegionalKms(pub AwsKms);

/// Returns the ARN of the replica in `region`. Related keys have ARNs that differ only in the region, and ids that begin with `mrk-`.
fn replica_arn(arn: &str, region: &str) -> String {
    match arn.splitn(6, ':').collect::<Vec<_>>()[..] {
        ["arn", partition, "kms", _, account, key] if key.starts_with("key/mrk-") => {
            format!("arn:{partition}:kms:{region}:{account}:{key}")
        }
        _ => arn.to_owned(),
    }
}

#[async_trait]
impl Unsealer for RegionalKms {
    fn kind(&self) -> &'static str {
        self.0.kind()
    }

    fn name(&self) -> String {
        self.0.name()
    }

    async fn encrypt(&self, key: &Secret<Vec<u8>>) -> Result<Option<WrappedKey>, String> {
        self.0.encrypt(key).await
    }

    async fn decrypt(&self, wrapped: &WrappedKey) -> Result<Option<Secret<Vec<u8>>>, String> {
        self.0.decrypt(&WrappedKey { key_id: replica_arn(&wrapped.key_id, &self.0.region), ..wrapped.clone() }).await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;

    use super::*;
    use coffer_sdk::external::credentials::{AwsCredentials, AwsSource, CredentialCache};
    use coffer_sdk::external::{TestConnector, web};
    use coffer_types::SystemClock;

    /// A stand-in, because `moto_server` cannot decrypt with multi-Region keys.
    #[tokio::test]
    async fn a_replica_decrypts_the_key_of_another_region() {
        let connector = TestConnector::default();
        web::serve(&connector, "kms", 8080, |request| match request.body.as_str() {
            r#"{"CiphertextBlob":"AA==","KeyId":"arn:aws:kms:eu-west-1:1:key/mrk-ab"}"# => (200, json!({ "Plaintext": "a2V5" })),
            _ => (400, json!({ "__type": "NotFoundException", "message": "Invalid arn us-east-1" })),
        });
        let key = AwsCredentials { access_key: "id".into(), secret_key: Secret::new("secret".to_owned()), session_token: None };
        let kms = RegionalKms(AwsKms {
            endpoint: "http://kms:8080".into(),
            region: "eu-west-1".into(),
            key_id: "alias/coffer".into(),
            credentials: CredentialCache::new(AwsSource::AccessKey(key)),
            clock: Arc::new(SystemClock),
            connector: Arc::new(connector),
        });
        let wrapped = WrappedKey { key_id: "arn:aws:kms:us-east-1:1:key/mrk-ab".into(), ciphertext: "AA==".into() };
        assert!(kms.decrypt(&wrapped).await.unwrap().unwrap().ct_eq(b"key"));
    }

    #[test]
    fn only_a_multi_region_key_is_named_in_the_configured_region() {
        assert_eq!(replica_arn("arn:aws:kms:us-east-1:1:key/mrk-ab", "eu-west-1"), "arn:aws:kms:eu-west-1:1:key/mrk-ab");
        for other in ["arn:aws:kms:us-east-1:1:key/ab", "arn:aws:kms:us-east-1:1:alias/mrk-ab", "mrk-ab", ""] {
            assert_eq!(replica_arn(other, "eu-west-1"), other);
        }
    }
}
