//! Managed keys of type `pkcs11`.

use std::sync::Arc;

use async_trait::async_trait;
use cryptoki::error::{Error, RvError};
use cryptoki::mechanism::rsa::{PkcsMgfType, PkcsOaepParams, PkcsOaepSource, PkcsPssParams};
use cryptoki::mechanism::{Mechanism as ModuleMechanism, MechanismType};
use cryptoki::object::Attribute;
use cryptoki::session::Session;

use super::gcm::{self, NONCE_BYTES, TAG_BYTES};
use super::objects::KeyObjects;
use super::{SessionMode, Token, TokenUser, failed};
use crate::Field;
use crate::FieldType::{Flag, Integer, Text};
use crate::kms::entry::{CURVE, KEY_BITS};
use crate::kms::public_key::der_signature;
use crate::kms::{Device, DeviceContext, KeyEntry, KeyError, KeyType, Mechanism, SignInput};
use coffer_crypto::hash::Hash;
use coffer_types::{Secret, parse_lenient_bool};

/// The type `pkcs11`.
pub const TYPE: KeyType = KeyType {
    name: "pkcs11",
    fields: &[
        Field::new("library", Text, "Name of a kms_library in the server's configuration. Required."),
        Field::new("token_label", Text, "Label of the token. Either this or slot is required."),
        Field::new("slot", Text, "Number of the slot, which may differ between hosts."),
        Field::new("pin", Text, "PIN of the token's user. Required."),
        Field::new("key_label", Text, "Label of the key. This or key_id is required."),
        Field::new("key_id", Text, "CKA_ID of the key: a text, or hexadecimal digits after 0x."),
        Field::new(
            "mechanism",
            Text,
            "0x0001 (RSA PKCS #1 v1.5), 0x000D (RSA-PSS), 0x0009 (RSA-OAEP), 0x1041 (ECDSA) or 0x1087 (AES-GCM). Required.",
        ),
        CURVE,
        KEY_BITS,
        Field::new("force_rw_session", Text, "true opens all sessions for writing, which some modules demand."),
        Field::new("module_generates_iv", Flag, "For AES-GCM, passes a zeroed IV that the module fills, as AWS CloudHSM requires."),
        Field::new("max_parallel", Integer, "Number of concurrent sessions on each node, up to 64.").with_default("1"),
    ],
    location: &["library", "token_label", "slot", "key_label", "key_id", "mechanism"],
    open,
};

struct ModuleKey {
    user: Arc<TokenUser>,
    objects: Arc<KeyObjects>,
    force_rw_session: bool,
    module_generates_iv: bool,
}

fn number(text: &str) -> Option<u64> {
    text.strip_prefix("0x").map_or_else(|| text.parse().ok(), |digits| u64::from_str_radix(digits, 16).ok())
}

fn open(entry: &KeyEntry, context: &DeviceContext) -> Result<Arc<dyn Device>, String> {
    let name = entry.required("library")?;
    let (_, library) = context.libraries.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).ok_or_else(|| {
        let names: Vec<_> = context.libraries.iter().map(|(name, _)| name).collect();
        format!("library {name:?} is not a kms_library of this node for this namespace, which has {names:?}")
    })?;
    let token = match (entry.text("token_label"), entry.text("slot")) {
        ("", slot) => Token::Slot(number(slot).ok_or("token_label, or a number in slot, is required")?),
        (label, "") => Token::Label(label.to_owned()),
        _ => return Err("only one of token_label and slot can be set".to_owned()),
    };
    let mechanism = match number(entry.text("mechanism")) {
        Some(0x0001) => Mechanism::RsaPkcs1,
        Some(0x000D) => Mechanism::RsaPss,
        Some(0x0009) => Mechanism::RsaOaep,
        Some(0x1041) => Mechanism::Ecdsa,
        Some(0x1087) => Mechanism::AesGcm,
        _ => return Err("mechanism must be one of 0x0001, 0x000D, 0x0009, 0x1041, 0x1087".to_owned()),
    };
    let mut names = Vec::from_iter(entry.required("key_label").map(|label| Attribute::Label(label.into())));
    if let Ok(id) = entry.required("key_id") {
        names.push(Attribute::Id(
            id.strip_prefix("0x").map_or_else(|| Ok(id.into()), hex::decode).map_err(|_| "key_id is not hexadecimal after 0x")?,
        ));
    }
    if names.is_empty() {
        return Err("key_label or key_id is required".to_owned());
    }
    if entry.text("pin").contains(['\r', '\n']) {
        return Err("pin contains a line break, as from the end of a file: remove it, because each wrong PIN costs an attempt".to_owned());
    }
    let module_generates_iv = entry.flag("module_generates_iv");
    if module_generates_iv && mechanism != Mechanism::AesGcm {
        return Err("module_generates_iv applies only to the mechanism 0x1087".to_owned());
    }
    Ok(Arc::new(ModuleKey {
        module_generates_iv,
        user: Arc::new(TokenUser::new(library.clone(), token, Secret::new(entry.required("pin")?.to_owned()))),
        objects: Arc::new(KeyObjects { names, mechanism, spec: entry.key_spec(mechanism)? }),
        force_rw_session: entry
            .required("force_rw_session")
            .map_or(Some(false), parse_lenient_bool)
            .ok_or("force_rw_session must be true or false")?,
    }))
}

impl ModuleKey {
    async fn call<T: Send + 'static>(
        &self,
        writes: bool,
        call: impl FnOnce(&KeyObjects, &Session) -> Result<T, KeyError> + Send + 'static,
    ) -> Result<T, KeyError> {
        let (user, objects) = (self.user.clone(), self.objects.clone());
        let mode = if writes || self.force_rw_session { SessionMode::ReadWrite } else { SessionMode::ReadOnly };
        tokio::task::spawn_blocking(move || user.with_session(mode, |session| call(&objects, session)))
            .await
            .map_err(|error| error.to_string())?
    }
}

/// Returns the hash, its mask generation function, and the `DigestInfo` up to the digest (RFC 8017, 9.2).
fn hash_parameters(hash: Hash) -> (MechanismType, PkcsMgfType, [u8; 19]) {
    let (algorithm, mask, arc, len) = match hash {
        Hash::Sha2_384 => (MechanismType::SHA384, PkcsMgfType::MGF1_SHA384, 2, 48),
        Hash::Sha2_512 => (MechanismType::SHA512, PkcsMgfType::MGF1_SHA512, 3, 64),
        _ => (MechanismType::SHA256, PkcsMgfType::MGF1_SHA256, 1, 32),
    };
    (algorithm, mask, [0x30, 17 + len, 0x30, 0x0d, 0x06, 0x09, 0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x02, arc, 0x05, 0x00, 0x04, len])
}

/// Modules have many codes for a wrong ciphertext. Clients don't receive them: they would be a padding oracle.
fn decryption_error(error: Error) -> KeyError {
    use RvError::{DeviceError, DeviceRemoved, SessionClosed, SessionHandleInvalid, TokenNotPresent};
    match error {
        Error::Pkcs11(DeviceError | DeviceRemoved | SessionClosed | SessionHandleInvalid | TokenNotPresent, _) => {
            failed("failed to decrypt")(error).into()
        }
        _ => KeyError::Invalid("the device cannot decrypt the ciphertext".to_owned()),
    }
}

#[async_trait]
impl Device for ModuleKey {
    fn mechanism(&self) -> Mechanism {
        self.objects.mechanism
    }

    fn allow_login(&self) {
        self.user.allow_login();
    }

    async fn public_key(&self) -> Result<Vec<u8>, KeyError> {
        self.call(false, KeyObjects::public_key).await
    }

    async fn generate(&self) -> Result<(), KeyError> {
        self.call(true, KeyObjects::generate).await
    }

    async fn sign(&self, input: &SignInput) -> Result<Vec<u8>, KeyError> {
        let (digest, (hash_alg, mgf, digest_info)) = (input.digest.clone(), hash_parameters(input.hash));
        self.call(false, move |objects, session| {
            let key = objects.private(session)?;
            let sign = |mechanism, data: &[u8]| session.sign(&mechanism, key, data).map_err(failed("failed to sign"));
            Ok(match objects.mechanism {
                Mechanism::Ecdsa => {
                    der_signature(&sign(ModuleMechanism::Ecdsa, &digest)?).ok_or_else(|| KeyError::malformed("signature"))?
                }
                Mechanism::RsaPss => {
                    sign(ModuleMechanism::RsaPkcsPss(PkcsPssParams { hash_alg, mgf, s_len: (digest.len() as u64).into() }), &digest)?
                }
                _ => sign(ModuleMechanism::RsaPkcs, &[&digest_info[..], &digest].concat())?,
            })
        })
        .await
    }

    async fn encrypt(&self, plaintext: Secret<Vec<u8>>, associated: Vec<u8>) -> Result<Vec<u8>, KeyError> {
        let generates_iv = self.module_generates_iv;
        self.call(false, move |objects, session| {
            Ok(gcm::encrypt(session, objects.private(session)?, plaintext.expose(), &associated, generates_iv)?)
        })
        .await
    }

    async fn decrypt(&self, mechanism: Mechanism, mut ciphertext: Vec<u8>, associated: Vec<u8>) -> Result<Secret<Vec<u8>>, KeyError> {
        if ciphertext.len() < NONCE_BYTES + TAG_BYTES {
            return Err(KeyError::Invalid("the ciphertext is too short".to_owned()));
        }
        self.call(false, move |objects, session| {
            let oaep = |hash, mask| ModuleMechanism::RsaPkcsOaep(PkcsOaepParams::new(hash, mask, PkcsOaepSource::empty()));
            let (nonce, data) = ciphertext.split_at_mut(if mechanism == Mechanism::AesGcm { NONCE_BYTES } else { 0 });
            let mechanism = match mechanism {
                Mechanism::AesGcm => gcm::mechanism(nonce, &associated)?,
                Mechanism::RsaOaepSha1 => oaep(MechanismType::SHA1, PkcsMgfType::MGF1_SHA1),
                _ => oaep(MechanismType::SHA256, PkcsMgfType::MGF1_SHA256),
            };
            session.decrypt(&mechanism, objects.private(session)?, data).map(Secret::new).map_err(decryption_error)
        })
        .await
    }
}
