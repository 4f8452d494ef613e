//! `seal "pkcs11"`: an AES key of a hardware security module encrypts the auto-unseal key.

mod cbc_hmac;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use tokio::sync::Mutex;
use tokio::time::timeout;

use coffer_core::node::seal::{Unsealer, WrappedKey};
use coffer_sdk::kms::KeyError;
use coffer_sdk::kms::pkcs11::{SessionMode, Token, TokenUser, failed, gcm};
use coffer_types::Secret;

const CONTEXT: &[u8] = b"coffer pkcs11 seal v1";
const KEY_BYTES: u64 = 32;
/// Precedes a ciphertext of `cbc_hmac`, whose key id is the JSON list of both labels.
const CBC_PREFIX: &str = "cbc:";
const DAMAGED: &str = "the stored auto-unseal key is damaged";
/// Timeout of a call. The module may be reached through a network.
const CALL_MAX: Duration = Duration::from_secs(30);

/// The key, and the PIN of the user who may use it.
#[derive(Clone, Debug)]
pub struct HsmKey {
    /// Path of the vendor's library.
    pub library: String,
    /// Token with the key.
    pub token: Token,
    /// PIN of the user.
    pub pin: Secret<String>,
    /// Label of the key.
    pub label: String,
    /// Label of the HMAC key, with AES-CBC. `None` selects AES-GCM.
    pub hmac_label: Option<String>,
    /// Whether to generate missing keys.
    pub is_generated: bool,
    /// Whether the module generates the nonce, and requires a zeroed buffer for it.
    pub module_generates_iv: bool,
}

/// Client of a module. Calls block and run one at a time, so a silent module occupies a single thread.
#[derive(Clone, Debug)]
pub struct Hsm {
    key: HsmKey,
    user: Arc<Mutex<TokenUser>>,
}

impl Hsm {
    /// Doesn't load the library yet.
    pub fn new(key: HsmKey) -> Self {
        Self { user: Arc::new(Mutex::new(TokenUser::new(key.library.clone(), key.token.clone(), key.pin.clone()))), key }
    }

    async fn call<T: Send + 'static>(
        &self,
        run: impl FnOnce(&HsmKey, &Session) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let (key, user) = (self.key.clone(), self.user.clone());
        let call = async move {
            let user = user.lock_owned().await;
            let call = tokio::task::spawn_blocking(move || user.with_session(SessionMode::NewLogin, |session| Ok(run(&key, session)?)));
            call.await.map_err(|error| error.to_string())?.map_err(|error| match error {
                KeyError::WrongPin(text) => format!("{text}: correct the PIN and restart this node"),
                other => other.to_string(),
            })
        };
        timeout(CALL_MAX, call).await.unwrap_or_else(|_| Err(format!("{} has not responded in time", self.key.library)))
    }
}

fn find(session: &Session, label: &str) -> Result<Option<ObjectHandle>, String> {
    let template = [Attribute::Class(ObjectClass::SECRET_KEY), Attribute::Label(label.as_bytes().to_vec())];
    match session.find_objects(&template).map_err(failed("failed to find the key"))?.as_slice() {
        [] => Ok(None),
        [key] => Ok(Some(*key)),
        keys => Err(format!("the token has {} keys {label:?}", keys.len())),
    }
}

/// Finds a key that the cluster is sealed with.
fn find_used(session: &Session, label: &str) -> Result<ObjectHandle, String> {
    find(session, label)?.ok_or_else(|| format!("the token has no key {label:?}, which the cluster is sealed with"))
}

/// Purpose of a key.
#[derive(Clone, Copy)]
enum KeyPurpose {
    Aes,
    Hmac,
}

fn find_or_generate(session: &Session, key: &HsmKey, label: &str, purpose: KeyPurpose) -> Result<ObjectHandle, String> {
    if let Some(handle) = find(session, label)? {
        return Ok(handle);
    }
    let (name, mechanism, usage) = match purpose {
        KeyPurpose::Aes => ("AES", Mechanism::AesKeyGen, [Attribute::Encrypt(true), Attribute::Decrypt(true)]),
        KeyPurpose::Hmac => ("HMAC", Mechanism::GenericSecretKeyGen, [Attribute::Sign(true), Attribute::Verify(true)]),
    };
    if !key.is_generated {
        return Err(format!("the token has no key {label:?}: create an {name} key, or set generate_key = \"true\""));
    }
    let template = [
        Attribute::Token(true),
        Attribute::Private(true),
        Attribute::Sensitive(true),
        Attribute::Extractable(false),
        Attribute::ValueLen(KEY_BYTES.into()),
        Attribute::Label(label.as_bytes().to_vec()),
    ];
    session.generate_key(&mechanism, &[&template[..], &usage].concat()).map_err(failed("failed to generate the key"))
}

#[async_trait]
impl Unsealer for Hsm {
    fn kind(&self) -> &'static str {
        "pkcs11"
    }

    fn name(&self) -> String {
        self.key.label.clone()
    }

    async fn encrypt(&self, key: &Secret<Vec<u8>>) -> Result<Option<WrappedKey>, String> {
        let plain = key.clone();
        let encrypted = self.call(move |key, session| {
            let handle = find_or_generate(session, key, &key.label, KeyPurpose::Aes)?;
            if let Some(label) = &key.hmac_label {
                return cbc_hmac::encrypt(session, handle, find_or_generate(session, key, label, KeyPurpose::Hmac)?, plain.expose());
            }
            gcm::encrypt(session, handle, plain.expose(), CONTEXT, key.module_generates_iv)
        });
        let (label, ciphertext) = (&self.key.label, STANDARD.encode(encrypted.await?));
        Ok(Some(match &self.key.hmac_label {
            Some(hmac) => {
                WrappedKey { key_id: serde_json::json!([label, hmac]).to_string(), ciphertext: format!("{CBC_PREFIX}{ciphertext}") }
            }
            None => WrappedKey { key_id: label.clone(), ciphertext },
        }))
    }

    async fn decrypt(&self, wrapped: &WrappedKey) -> Result<Option<Secret<Vec<u8>>>, String> {
        if let Some(ciphertext) = wrapped.ciphertext.strip_prefix(CBC_PREFIX) {
            let bytes = STANDARD.decode(ciphertext).map_err(|_| DAMAGED)?;
            let [aes, hmac]: [String; 2] = serde_json::from_str(&wrapped.key_id).map_err(|_| DAMAGED)?;
            let plain =
                self.call(move |_, session| cbc_hmac::decrypt(session, find_used(session, &aes)?, find_used(session, &hmac)?, &bytes));
            return plain.await.map(Some);
        }
        let bytes = STANDARD.decode(&wrapped.ciphertext).map_err(|_| DAMAGED)?;
        let label = wrapped.key_id.clone();
        let plain = self.call(move |_, session| {
            let (nonce, ciphertext) = bytes.split_at_checked(gcm::NONCE_BYTES).ok_or(DAMAGED)?;
            let handle = find_used(session, &label)?;
            let mut nonce = nonce.to_vec();
            session.decrypt(&gcm::mechanism(&mut nonce, CONTEXT)?, handle, ciphertext).map(Secret::new).map_err(failed("failed to decrypt"))
        });
        plain.await.map(Some)
    }
}
