//! Google Cloud Key Management Service, and managed keys of type `gcpckms`.

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::{Value, json};

use super::transport::send_with_token;
use super::{Device, DeviceContext, KeyEntry, KeyError, KeyType, Mechanism, SignInput, base64_field};
use crate::FieldType::Text;
use crate::external::Connector;
use crate::external::credentials::{CredentialCache, GoogleSource};
use crate::external::oauth::ServiceAccount;
use crate::external::rest::{RestError, required, retry};
use crate::{Field, Host, base64};
use coffer_types::{Secret, Timestamp, pem};

const ALGORITHMS: [(&str, Mechanism); 13] = [
    ("EC_SIGN_P256_SHA256", Mechanism::Ecdsa),
    ("EC_SIGN_P384_SHA384", Mechanism::Ecdsa),
    ("RSA_SIGN_PKCS1_2048_SHA256", Mechanism::RsaPkcs1),
    ("RSA_SIGN_PKCS1_3072_SHA256", Mechanism::RsaPkcs1),
    ("RSA_SIGN_PKCS1_4096_SHA256", Mechanism::RsaPkcs1),
    ("RSA_SIGN_PKCS1_4096_SHA512", Mechanism::RsaPkcs1),
    ("RSA_SIGN_PSS_2048_SHA256", Mechanism::RsaPss),
    ("RSA_SIGN_PSS_3072_SHA256", Mechanism::RsaPss),
    ("RSA_SIGN_PSS_4096_SHA256", Mechanism::RsaPss),
    ("RSA_SIGN_PSS_4096_SHA512", Mechanism::RsaPss),
    ("RSA_DECRYPT_OAEP_2048_SHA256", Mechanism::RsaOaep),
    ("RSA_DECRYPT_OAEP_3072_SHA256", Mechanism::RsaOaep),
    ("RSA_DECRYPT_OAEP_4096_SHA256", Mechanism::RsaOaep),
];

/// Posts `body` to `path`, which begins with `projects/`, or reads `path`.
///
/// # Errors
/// If the service is unreachable or rejects the request.
pub async fn call(
    connector: &Arc<dyn Connector>,
    credentials: &CredentialCache<GoogleSource>,
    now: Timestamp,
    path: &str,
    body: Option<&Value>,
) -> Result<Value, RestError> {
    send_with_token(connector, credentials, now, &format!("https://cloudkms.googleapis.com/v1/{path}"), body).await
}

/// The type `gcpckms`.
pub const TYPE: KeyType = KeyType {
    name: "gcpckms",
    fields: &[
        Field::new("project", Text, "Id of the project. Required."),
        Field::new("region", Text, "Location of the key ring. Required."),
        Field::new("key_ring", Text, "Name of the key ring. Required."),
        Field::new("crypto_key", Text, "Name of the key. Required."),
        Field::new("crypto_key_version", Text, "Version of the key.").with_default("1"),
        Field::new("algorithm", Text, "Algorithm of the key, such as EC_SIGN_P256_SHA256. Required."),
        Field::new(
            "credentials",
            Text,
            "JSON key of a service account; in the root namespace also its path. Default: the server's identity.",
        ),
    ],
    location: &["project", "region", "key_ring", "crypto_key", "crypto_key_version", "algorithm"],
    open,
};

struct GcpKey {
    context: DeviceContext,
    credentials: CredentialCache<GoogleSource>,
    /// Path of the key ring's keys.
    keys: String,
    name: String,
    version: String,
    algorithm: String,
    mechanism: Mechanism,
}

fn open(entry: &KeyEntry, context: &DeviceContext) -> Result<Arc<dyn Device>, String> {
    let parse = |text: &str| ServiceAccount::parse(text).map(GoogleSource::KeyFile).map_err(|reason| format!("credentials: {reason}"));
    let source = match entry.text("credentials").trim() {
        "" => context.identity.clone()?.google()?,
        text if text.starts_with('{') || !context.is_root => parse(text)?,
        path => parse(
            Host { is_permitted: context.is_root }
                .read(path)
                .map_err(|_| "credentials is neither JSON nor the path of a readable file")?
                .expose(),
        )?,
    };
    Ok(Arc::new(GcpKey {
        context: context.clone(),
        credentials: CredentialCache::new(source),
        keys: format!(
            "projects/{}/locations/{}/keyRings/{}/cryptoKeys",
            entry.word("project")?,
            entry.word("region")?,
            entry.word("key_ring")?
        ),
        name: entry.word("crypto_key")?.to_owned(),
        version: entry.word("crypto_key_version")?.to_owned(),
        algorithm: entry.text("algorithm").to_uppercase(),
        mechanism: entry.choice("algorithm", &ALGORITHMS)?,
    }))
}

impl GcpKey {
    async fn call(&self, path: &str, body: Option<Value>) -> Result<Value, RestError> {
        call(&self.context.connector, &self.credentials, self.context.clock.now(), &format!("{}{path}", self.keys), body.as_ref()).await
    }

    async fn call_version(&self, suffix: &str, body: Option<Value>) -> Result<Value, RestError> {
        self.call(&format!("/{}/cryptoKeyVersions/{}{suffix}", self.name, self.version), body).await
    }
}

#[async_trait]
impl Device for GcpKey {
    fn mechanism(&self) -> Mechanism {
        self.mechanism
    }

    async fn public_key(&self) -> Result<Vec<u8>, KeyError> {
        let response = retry(|error| error.text.contains("PENDING_GENERATION"), || self.call_version("/publicKey", None)).await?;
        if response["algorithm"] != self.algorithm {
            return Err(KeyError::Invalid(format!("the key's algorithm is {}", response["algorithm"])));
        }
        pem::first_block(required(&response, "pem")?.as_bytes()).map(|block| block.der).map_err(|_| KeyError::malformed("public key"))
    }

    async fn generate(&self) -> Result<(), KeyError> {
        let purpose = if self.mechanism.signs() { "ASYMMETRIC_SIGN" } else { "ASYMMETRIC_DECRYPT" };
        let key = json!({ "purpose": purpose, "versionTemplate": { "algorithm": self.algorithm, "protectionLevel": "HSM" } });
        self.call(&format!("?cryptoKeyId={}", self.name), Some(key)).await?;
        Ok(())
    }

    async fn sign(&self, input: &SignInput) -> Result<Vec<u8>, KeyError> {
        let request = json!({ "digest": { format!("sha{}", input.hash_bits()): base64::encode(&input.digest) } });
        base64_field(&self.call_version(":asymmetricSign", Some(request)).await?, "signature")
    }

    async fn decrypt(&self, _: Mechanism, ciphertext: Vec<u8>, _: Vec<u8>) -> Result<Secret<Vec<u8>>, KeyError> {
        let response = self.call_version(":asymmetricDecrypt", Some(json!({ "ciphertext": base64::encode(&ciphertext) }))).await?;
        // Google omits empty fields.
        response.get("plaintext").map_or_else(|| Ok(Vec::new()), |_| base64_field(&response, "plaintext")).map(Secret::new)
    }
}
