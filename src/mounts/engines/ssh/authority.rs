//! The certificate authority of a mount: one generated, imported or managed key that signs certificates.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::json;
use ssh_key::certificate::{Builder, Certificate};
use ssh_key::public::KeyData;
use ssh_key::{HashAlg, PublicKey, Signature};

use super::key::{KeyType, PrivateKey};
use super::{Ssh, managed};
use coffer_sdk::managed_key::{KeySelector, ManagedKey, ManagedKeys};
use coffer_sdk::toolkit::run_cpu_bound;
use coffer_sdk::{Body, Call, EngineError, RawBody, Reply, Storage, base64};
use coffer_types::{Revision, Secret};

/// Row of the authority.
pub(super) const ROW: &str = "ca";

#[derive(Serialize, Deserialize)]
struct Stored {
    /// The private key in PKCS#8. Empty with a managed key.
    #[serde(with = "base64::secret")]
    private: Secret<Vec<u8>>,
    /// The public key in the format of OpenSSH.
    public: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    managed: Option<ManagedKey>,
}

enum AuthorityKey {
    Stored(Arc<PrivateKey>),
    Managed(ManagedKey),
}

/// The loaded authority.
pub(super) struct Authority {
    revision: Option<Revision>,
    key: AuthorityKey,
    public: KeyData,
}

fn not_there() -> EngineError {
    EngineError::invalid("keys haven't been configured yet")
}

impl Authority {
    /// Loads the authority of the mount, from memory while its row is unchanged.
    pub(super) fn open(engine: &Ssh, storage: &mut Storage<'_>) -> Result<Arc<Self>, EngineError> {
        let revision = storage.revision(ROW)?;
        if let Some(cached) = engine.authority.load_full().filter(|cached| cached.revision == revision && revision.is_some()) {
            return Ok(cached);
        }
        let stored = storage.get_json::<Stored>(ROW)?.ok_or_else(not_there)?;
        let (public, key) = match (stored.managed, PrivateKey::from_pkcs8(stored.private.expose())) {
            (Some(key), _) => (managed::public_key(&key)?, AuthorityKey::Managed(key)),
            (None, Some(key)) => (key.public()?, AuthorityKey::Stored(Arc::new(key))),
            (None, None) => return Err(EngineError::Internal("the key of the certificate authority does not open".to_owned())),
        };
        let opened = Arc::new(Self { revision, key, public });
        engine.authority.store(Some(opened.clone()));
        Ok(opened)
    }

    /// Rejects a hash algorithm that the key does not support.
    pub(super) fn check_hash(&self, algorithm_signer: &str) -> Result<(), EngineError> {
        if self.public.is_rsa() || algorithm_signer == "default" {
            return Ok(());
        }
        let text = format!("algorithm_signer {algorithm_signer:?} of the role is for RSA keys, and the key of this authority is another");
        Err(EngineError::Invalid(text))
    }

    /// Signs the certificate that each call of `build` returns.
    pub(super) async fn sign(
        &self,
        keys: &ManagedKeys,
        hash: Option<HashAlg>,
        build: impl Fn() -> Result<Builder, EngineError>,
    ) -> Result<Certificate, EngineError> {
        match &self.key {
            AuthorityKey::Managed(key) => managed::sign(keys, key, hash, [build()?, build()?]).await,
            AuthorityKey::Stored(key) => {
                let (key, public, certificate) = (key.clone(), self.public.clone(), build()?);
                run_cpu_bound(public.is_rsa(), move || sign_with(certificate, &public, |message| key.sign(hash, message))).await?
            }
        }
    }
}

pub(super) fn sign_with(
    certificate: Builder,
    public: &KeyData,
    sign: impl Fn(&[u8]) -> Option<Signature>,
) -> Result<Certificate, EngineError> {
    certificate
        .sign(&Signer { public, sign: &sign })
        .map_err(|error| EngineError::Invalid(format!("this certificate cannot be signed: {error}")))
}

/// The signer interface of the library.
struct Signer<'a> {
    public: &'a KeyData,
    sign: &'a dyn Fn(&[u8]) -> Option<Signature>,
}

impl signature::Signer<Signature> for Signer<'_> {
    fn try_sign(&self, message: &[u8]) -> Result<Signature, signature::Error> {
        (self.sign)(message).ok_or_else(signature::Error::new)
    }
}

impl From<&Signer<'_>> for KeyData {
    fn from(signer: &Signer<'_>) -> Self {
        signer.public.clone()
    }
}

pub(super) fn managed_keys(storage: &mut Storage<'_>) -> Result<Vec<ManagedKey>, EngineError> {
    Ok(storage.get_json::<Stored>(ROW)?.and_then(|stored| stored.managed).into_iter().collect())
}

/// `POST config/ca`.
pub(super) async fn configure(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let data = call.data();
    let text = |field| data.text(field).map(Option::unwrap_or_default);
    let (private, public) = (Secret::new(text("private_key")?), text("public_key")?);
    let (has_private, has_public) = (!private.expose().trim().is_empty(), !public.trim().is_empty());
    let refused = |text: &str| Err(EngineError::invalid(text));
    let selector = KeySelector::parse(data)?;
    let is_made = match data.flag("generate_signing_key")? {
        generates if selector.is_some() && (generates == Some(true) || has_private || has_public) => {
            return refused("a managed key excludes generate_signing_key, public_key and private_key");
        }
        _ if selector.is_some() => false,
        Some(true) if has_private || has_public => {
            return refused("public_key and private_key must not be set when generate_signing_key is set to true");
        }
        Some(false) if !has_public => return refused("missing public_key"),
        Some(false) if !has_private => return refused("missing private_key"),
        None if has_private != has_public => {
            return refused("only one of public_key and private_key set; both must be set to use, or both must be blank to auto-generate");
        }
        _ => !has_private,
    };
    let key_type = KeyType::parse(data.text("key_type")?.as_deref().unwrap_or("ssh-rsa"), data.integer("key_bits")?.unwrap_or(0))?;
    if storage.exists(ROW)? {
        return refused("keys are already configured; delete them before reconfiguring");
    }
    if let Some(selector) = selector {
        let key = call.mount.managed_keys.get()?.bind(&selector).await?;
        let public = written(managed::public_key(&key)?)?;
        storage.put_json(ROW, &Stored { private: Secret::default(), public: public.clone(), managed: Some(key) });
        return Ok(Reply::json(json!({ "public_key": public })));
    }
    let key = if is_made { make(call, key_type).await? } else { given(private.expose(), &public)? };
    // A complete line is returned as it was given, with its comment.
    let is_line = public.split_whitespace().count() > 1 && public.trim_end().lines().count() == 1;
    let public = if is_line { public } else { written(key.public()?)? };
    storage.put_json(ROW, &Stored { private: key.to_pkcs8()?, public: public.clone(), managed: None });
    storage.mark_critical();
    Ok(Reply::json(json!({ "public_key": public })))
}

/// Generates a key, on the CPU pool if that is slow.
pub(super) async fn make(call: &Call<'_>, key_type: KeyType) -> Result<PrivateKey, EngineError> {
    let entropy = call.mount.entropy.clone();
    run_cpu_bound(key_type.is_slow(), move || PrivateKey::generate(key_type, entropy.as_ref())).await?
}

fn given(private: &str, public: &str) -> Result<PrivateKey, EngineError> {
    let failure = "Unable to parse private_key as an SSH private key: it must be an RSA, ECDSA or Ed25519 key in PEM, without a passphrase";
    let key = PrivateKey::from_pem(private).ok_or_else(|| EngineError::invalid(failure))?;
    let public = parse_public(public).map_err(|why| EngineError::Invalid(format!("could not parse public_key provided value: {why}")))?;
    if key.public()? != public { Err(EngineError::invalid("public_key is not the public half of private_key")) } else { Ok(key) }
}

/// Parses a public key in the format of OpenSSH, or only its base64 part.
///
/// # Errors
/// With a text for the client.
pub(super) fn parse_public(text: &str) -> Result<KeyData, String> {
    let mut words = text.split_whitespace();
    let (first, second) = (words.next().unwrap_or_default(), words.next());
    let bytes = base64::decode(second.unwrap_or(first)).map_err(|error| error.to_string())?;
    let key = PublicKey::from_bytes(&bytes).map_err(|_| "this is no public key of SSH".to_owned())?;
    match key.key_data() {
        KeyData::Certificate(_) => Err("this is a certificate, not a public key".to_owned()),
        key => Ok(key.clone()),
    }
}

/// Formats a public key for OpenSSH.
fn written(public: KeyData) -> Result<String, EngineError> {
    let text = PublicKey::new(public, "").to_openssh();
    Ok(text.map_err(|_| EngineError::Internal("a public key could not be written".to_owned()))? + "\n")
}

/// `GET config/ca`.
pub(super) fn read(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let stored = storage.get_json::<Stored>(ROW)?.ok_or_else(not_there)?;
    Ok(Reply::json(json!({ "public_key": stored.public })))
}

/// `GET public_key`: plain text, for `curl` on servers that trust this authority.
pub(super) fn public_key(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let stored = storage.get_json::<Stored>(ROW)?.ok_or_else(not_there)?;
    Ok(Body::Raw(RawBody { content_type: "text/plain", bytes: stored.public.into(), is_missing: false }).into())
}
