//! Azure Key Vault, and managed keys of type `azurekeyvault`.

use std::sync::Arc;

use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use super::entry::KEY_BITS;
use super::public_key::rsa_spki;
use super::transport::send_with_token;
use super::{Device, DeviceContext, KeyEntry, KeyError, KeySpec, KeyType, Mechanism, SignInput};
use crate::Field;
use crate::FieldType::Text;
use crate::external::Connector;
use crate::external::credentials::{AzureIdentity, AzureSource, CredentialCache};
use crate::external::rest::{RestError, encode};
use coffer_types::{Secret, Timestamp};

/// Clouds, with the host for logins and the domain of vaults.
pub const ENVIRONMENTS: [(&str, &str, &str); 3] = [
    ("AzurePublicCloud", "login.microsoftonline.com", "vault.azure.net"),
    ("AzureUSGovernmentCloud", "login.microsoftonline.us", "vault.usgovcloudapi.net"),
    ("AzureChinaCloud", "login.chinacloudapi.cn", "vault.azure.cn"),
];

/// Posts `body` to `url`, which has no query, or reads `url`.
///
/// # Errors
/// If the service is unreachable or rejects the request.
pub async fn call(
    connector: &Arc<dyn Connector>,
    credentials: &CredentialCache<AzureIdentity>,
    now: Timestamp,
    url: &str,
    body: Option<&Value>,
) -> Result<Value, RestError> {
    send_with_token(connector, credentials, now, &format!("{url}?api-version=7.4"), body).await
}

/// The type `azurekeyvault`.
pub const TYPE: KeyType = KeyType {
    name: "azurekeyvault",
    fields: &[
        Field::new("vault_name", Text, "Name of the key vault. Required."),
        Field::new("key_name", Text, "Name of the key, whose newest version is used. Required."),
        Field::new("key_type", Text, "RSA-HSM or RSA. Required."),
        KEY_BITS,
        Field::new("tenant_id", Text, "Id of the Microsoft Entra tenant. Required."),
        Field::new("client_id", Text, "Id of an application, or of one of the server's identities."),
        Field::new("client_secret", Text, "Secret of the application. Default: the server's identity."),
        Field::new("environment", Text, "AzurePublicCloud, AzureUSGovernmentCloud or AzureChinaCloud.").with_default("AZUREPUBLICCLOUD"),
        Field::new("resource", Text, "Domain of the key vault, such as managedhsm.azure.net. Default: that of the environment."),
    ],
    location: &["vault_name", "key_name", "environment", "resource"],
    open,
};

#[derive(Clone)]
struct AzureKey {
    /// Empty for the newest one.
    version: String,
    context: DeviceContext,
    credentials: Arc<CredentialCache<AzureIdentity>>,
    url: String,
    key_type: &'static str,
    mechanism: Mechanism,
    spec: Option<KeySpec>,
}

fn open(entry: &KeyEntry, context: &DeviceContext) -> Result<Arc<dyn Device>, String> {
    let (login_host, domain) = entry.choice("environment", &ENVIRONMENTS.map(|(name, login_host, domain)| (name, (login_host, domain))))?;
    let resource = if entry.text("resource").is_empty() { domain } else { entry.word("resource")? };
    if !context.is_root && resource != domain && resource != domain.replacen("vault", "managedhsm", 1) {
        return Err("a resource outside of the environment can be set in the root namespace only".to_owned());
    }
    let tenant_id = entry.word("tenant_id")?;
    let source = match entry.text("client_secret") {
        "" => context.identity.clone()?.azure(login_host, tenant_id, entry.text("client_id"))?,
        secret => AzureSource::ClientSecret {
            token_url: format!("https://{login_host}/{tenant_id}/oauth2/v2.0/token"),
            client_id: entry.required("client_id")?.to_owned(),
            client_secret: Secret::new(secret.to_owned()),
        },
    };
    Ok(Arc::new(AzureKey {
        context: context.clone(),
        version: String::new(),
        credentials: Arc::new(CredentialCache::new(AzureIdentity { source, resource: format!("https://{resource}") })),
        url: format!("https://{}.{resource}/keys/{}", entry.word("vault_name")?, entry.word("key_name")?),
        key_type: entry.choice("key_type", &[("RSA-HSM", "RSA-HSM"), ("RSA", "RSA")])?,
        mechanism: entry.rsa_mechanism(),
        spec: entry.key_spec(Mechanism::Rsa)?,
    }))
}

fn decode(value: &Value) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(value.as_str()?.trim_end_matches('=')).ok()
}

impl AzureKey {
    async fn call(&self, path: &str, body: Option<Value>) -> Result<Value, RestError> {
        call(&self.context.connector, &self.credentials, self.context.clock.now(), &format!("{}/{path}", self.url), body.as_ref()).await
    }

    async fn operate(&self, operation: &str, algorithm: &str, input: &[u8]) -> Result<Vec<u8>, KeyError> {
        let response = self
            .call(&format!("{}/{operation}", self.version), Some(json!({ "alg": algorithm, "value": URL_SAFE_NO_PAD.encode(input) })))
            .await?;
        decode(&response["value"]).ok_or_else(|| KeyError::malformed("value"))
    }
}

#[async_trait]
impl Device for AzureKey {
    fn mechanism(&self) -> Mechanism {
        self.mechanism
    }

    async fn public_key(&self) -> Result<Vec<u8>, KeyError> {
        let key = &self.call(&self.version, None).await?["key"];
        decode(&key["n"])
            .zip(decode(&key["e"]))
            .and_then(|(modulus, exponent)| rsa_spki(&modulus, &exponent))
            .ok_or_else(|| KeyError::malformed("RSA key"))
    }

    async fn newest_version(&self) -> Result<Option<String>, KeyError> {
        let response = self.call("", None).await?;
        Ok(response["key"]["kid"].as_str().and_then(|url| url.rsplit('/').next()).map(encode))
    }

    fn at_version(&self, version: &str) -> Option<Arc<dyn Device>> {
        Some(Arc::new(Self { version: version.to_owned(), ..self.clone() }))
    }

    async fn generate(&self) -> Result<(), KeyError> {
        let bits = self.spec.map(|(KeySpec::Rsa(bits) | KeySpec::Ec(bits))| bits);
        let operations = if self.mechanism.signs() { ["sign", "verify"] } else { ["encrypt", "decrypt"] };
        self.call("create", Some(json!({ "kty": self.key_type, "key_size": bits, "key_ops": operations }))).await?;
        Ok(())
    }

    async fn sign(&self, input: &SignInput) -> Result<Vec<u8>, KeyError> {
        self.operate("sign", &format!("{}{}", if input.use_pss { "PS" } else { "RS" }, input.hash_bits()), &input.digest).await
    }

    async fn decrypt(&self, _: Mechanism, ciphertext: Vec<u8>, _: Vec<u8>) -> Result<Secret<Vec<u8>>, KeyError> {
        self.operate("decrypt", "RSA-OAEP-256", &ciphertext).await.map(Secret::new)
    }
}
