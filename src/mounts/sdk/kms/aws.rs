//! AWS Key Management Service, and managed keys of type `awskms`.

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::{Value, json};

use super::entry::{CURVE, KEY_BITS};
use super::transport::{is_missing, is_throttled, is_transient, send};
use super::{Device, DeviceContext, KeyEntry, KeyError, KeySpec, KeyType, Mechanism, SignInput, base64_field};
use crate::FieldType::Text;
use crate::external::Connector;
use crate::external::aws::{AwsService, JsonApi, endpoint_in};
use crate::external::credentials::{AwsCredentials, AwsSource, CredentialCache};
use crate::external::rest::{RestError, required, retry};
use crate::{Field, FieldData, base64};
use coffer_types::{Secret, Timestamp};

/// Longest message that the service hashes itself.
pub(super) const MESSAGE_BYTES_MAX: usize = 4096;

/// Calls an action of the service at `endpoint`.
///
/// # Errors
/// If the service is unreachable or rejects the request.
pub async fn call(
    connector: &Arc<dyn Connector>,
    credentials: &CredentialCache<AwsSource>,
    now: Timestamp,
    (endpoint, region): (&str, &str),
    action: &str,
    request: &Value,
) -> Result<Value, RestError> {
    let (api, target) = (JsonApi { service: "kms", endpoint, region }, format!("TrentService.{action}"));
    let request = api.request(&credentials.get(connector, now).await?, now, &target, request)?;
    let may_retry = if action.starts_with("Create") { is_throttled } else { is_transient };
    send(connector.as_ref(), credentials, &request, may_retry).await
}

/// The type `awskms`.
pub const TYPE: KeyType = KeyType {
    name: "awskms",
    fields: &[
        Field::new("kms_key", Text, "Id, ARN or alias of the key. Generation needs an alias: alias/NAME. Required."),
        Field::new("key_type", Text, "RSA or ECDSA. Required."),
        CURVE,
        KEY_BITS,
        Field::new("access_key", Text, "Id of an access key. Default: the server's identity."),
        Field::new("secret_key", Text, "Secret of the access key."),
        Field::new("region", Text, "Region of the key.").with_default("us-east-1"),
        Field::new("endpoint", Text, "URL of the service, in the root namespace only."),
    ],
    location: &["kms_key", "key_type", "region"],
    open,
};

struct AwsKey {
    context: DeviceContext,
    credentials: CredentialCache<AwsSource>,
    service: AwsService,
    key_id: String,
    mechanism: Mechanism,
    spec: Option<KeySpec>,
}

fn open(entry: &KeyEntry, context: &DeviceContext) -> Result<Arc<dyn Device>, String> {
    let (region, key_id) = (entry.word("region")?, entry.required("kms_key")?.to_owned());
    let endpoint = endpoint_in(&FieldData(entry.settings.clone()), "endpoint").map_err(|error| error.to_string())?;
    if endpoint.is_some() && !context.is_root {
        return Err("endpoint can be set in the root namespace only".to_owned());
    }
    if entry.flag("allow_generate_key") && !key_id.starts_with("alias/") {
        return Err("with allow_generate_key, kms_key must be an alias: alias/NAME".to_owned());
    }
    let source = match (entry.text("access_key"), entry.text("secret_key")) {
        ("", "") => context.identity.clone()?.aws(region)?,
        ("", _) | (_, "") => return Err("access_key and secret_key must be set together".to_owned()),
        (id, secret) => AwsSource::AccessKey(AwsCredentials {
            access_key: id.to_owned(),
            secret_key: Secret::new(secret.to_owned()),
            session_token: None,
        }),
    };
    let mechanism = entry.choice("key_type", &[("RSA", entry.rsa_mechanism()), ("ECDSA", Mechanism::Ecdsa)])?;
    let service = AwsService::kms(region, endpoint.unwrap_or_default().trim_end_matches('/'));
    Ok(Arc::new(AwsKey {
        context: context.clone(),
        credentials: CredentialCache::new(source),
        service,
        key_id,
        mechanism,
        spec: entry.key_spec(mechanism)?,
    }))
}

impl AwsKey {
    async fn call(&self, action: &str, request: Value) -> Result<Value, RestError> {
        call(
            &self.context.connector,
            &self.credentials,
            self.context.clock.now(),
            (&self.service.url, &self.service.region),
            action,
            &request,
        )
        .await
    }
}

#[async_trait]
impl Device for AwsKey {
    fn mechanism(&self) -> Mechanism {
        self.mechanism
    }

    async fn public_key(&self) -> Result<Vec<u8>, KeyError> {
        base64_field(&self.call("GetPublicKey", json!({ "KeyId": self.key_id })).await?, "PublicKey")
    }

    /// A failure between the two calls leaves an unused key, whose description names the alias.
    async fn generate(&self) -> Result<(), KeyError> {
        let spec = self.spec.map(|spec| match spec {
            KeySpec::Rsa(bits) => format!("RSA_{bits}"),
            KeySpec::Ec(bits) => format!("ECC_NIST_P{bits}"),
        });
        let usage = if self.mechanism.signs() { "SIGN_VERIFY" } else { "ENCRYPT_DECRYPT" };
        let created = self
            .call("CreateKey", json!({ "KeySpec": spec, "KeyUsage": usage, "Description": format!("Coffer: {}", self.key_id) }))
            .await?;
        let alias = json!({ "AliasName": self.key_id, "TargetKeyId": required(&created["KeyMetadata"], "KeyId")? });
        // The service is eventually consistent.
        retry(is_missing, || self.call("CreateAlias", alias.clone())).await?;
        retry(is_missing, || self.call("GetPublicKey", json!({ "KeyId": self.key_id }))).await?;
        Ok(())
    }

    async fn sign(&self, input: &SignInput) -> Result<Vec<u8>, KeyError> {
        let scheme = match (self.mechanism, input.use_pss) {
            (Mechanism::Ecdsa, _) => "ECDSA",
            (_, true) => "RSASSA_PSS",
            (_, false) => "RSASSA_PKCS1_V1_5",
        };
        let (kind, message) = input.message.as_ref().map_or(("DIGEST", &input.digest), |message| ("RAW", message));
        let algorithm = format!("{scheme}_SHA_{}", input.hash_bits());
        let request =
            json!({ "KeyId": self.key_id, "Message": base64::encode(message), "MessageType": kind, "SigningAlgorithm": algorithm });
        base64_field(&self.call("Sign", request).await?, "Signature")
    }

    async fn decrypt(&self, _: Mechanism, ciphertext: Vec<u8>, _: Vec<u8>) -> Result<Secret<Vec<u8>>, KeyError> {
        let request =
            json!({ "KeyId": self.key_id, "CiphertextBlob": base64::encode(&ciphertext), "EncryptionAlgorithm": "RSAES_OAEP_SHA_256" });
        base64_field(&self.call("Decrypt", request).await?, "Plaintext").map(Secret::new)
    }
}
