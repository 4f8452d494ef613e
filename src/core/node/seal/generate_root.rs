//! Generates a root token for holders of a threshold of shares, or a DR operation token on a DR secondary. The token is returned XORed with a one-time
//! password, or encrypted with a PGP key.

use std::fmt;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::collector::{Collector, ShareOutcome, base64_any};
use super::recipients::{encrypt_token, recipient};
use super::stored::UnsealKey;
use super::{Seal, SealError, ShareRequest};
use crate::base::{RootKey, UnsealedKeys};
use coffer_crypto::{Entropy, entropy};
use coffer_pgp::PgpKey;
use coffer_types::Secret;

/// Length of a root token (`hvs.` and 24 characters), and of the one-time password for it.
const OTP_LENGTH: usize = 28;

/// `POST sys/generate-root/attempt`.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub struct GenerateRootRequest {
    /// One-time password. Generated if it is missing.
    pub otp: String,
    /// PGP key that encrypts the token instead of a password, in base64.
    pub pgp_key: String,
}

impl fmt::Debug for GenerateRootRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("GenerateRootRequest(***)")
    }
}

/// Status of the operation.
#[derive(Clone, PartialEq, Eq, Serialize)]
pub struct GenerateRootStatus {
    /// Nonce of the operation.
    pub nonce: String,
    /// Whether an operation is in progress.
    pub started: bool,
    /// Number of shares that were provided.
    pub progress: usize,
    /// Number of shares that are required.
    pub required: u8,
    /// Whether the token was generated.
    pub complete: bool,
    /// Base64, without padding, of token XOR password; or the token encrypted with the PGP key, in base64.
    pub encoded_token: String,
    /// Copy of `encoded_token`, unless that is a DR operation token.
    pub encoded_root_token: String,
    /// Fingerprint of the PGP key, or empty.
    pub pgp_fingerprint: String,
    /// Generated one-time password. Only in the response to the start.
    pub otp: String,
    /// Required length of a one-time password.
    pub otp_length: usize,
}

impl fmt::Debug for GenerateRootStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GenerateRootStatus({} of {})", self.progress, self.required)
    }
}

/// An operation in progress.
pub(super) struct Attempt {
    collector: Collector,
    encoding: TokenEncoding,
}

/// Protection of the token in the response.
#[derive(Clone)]
enum TokenEncoding {
    Otp(Secret<String>),
    Pgp(Arc<PgpKey>),
}

impl TokenEncoding {
    fn encode(&self, token: &Secret<String>, source: &dyn Entropy) -> Result<String, SealError> {
        match self {
            Self::Otp(otp) => encode_token(token, otp).ok_or_else(|| SealError::failed("token and password differ in length")),
            Self::Pgp(key) => encrypt_token(key, source, token),
        }
    }
}

impl Seal {
    /// `GET sys/generate-root/attempt`.
    ///
    /// # Errors
    /// Unless this node is active.
    pub fn generate_root_status(&self) -> Result<GenerateRootStatus, SealError> {
        self.needs_active()?;
        let required = self.seal_config()?.map_or(0, |config| config.secret_threshold);
        let progress = self.progress();
        let collector = progress.generate_root.as_ref().map(|attempt| &attempt.collector);
        Ok(GenerateRootStatus {
            nonce: collector.map_or_else(String::new, |collector| collector.nonce().to_owned()),
            started: collector.is_some(),
            progress: collector.map_or(0, Collector::progress),
            required,
            complete: false,
            encoded_token: String::new(),
            encoded_root_token: String::new(),
            pgp_fingerprint: match progress.generate_root.as_ref().map(|attempt| &attempt.encoding) {
                Some(TokenEncoding::Pgp(key)) => key.fingerprint(),
                _ => String::new(),
            },
            otp: String::new(),
            otp_length: OTP_LENGTH,
        })
    }

    /// `POST sys/generate-root/attempt`.
    ///
    /// # Errors
    /// If an operation is in progress, or the password has the wrong length.
    pub fn generate_root_start(&self, request: &GenerateRootRequest) -> Result<GenerateRootStatus, SealError> {
        self.needs_active()?;
        self.needs_shares()?;
        if !request.pgp_key.is_empty() && !request.otp.is_empty() {
            return Err(SealError::invalid("otp and pgp_key exclude each other"));
        }
        if !request.otp.is_empty() && request.otp.len() != OTP_LENGTH {
            return Err(SealError::invalid("OTP string is wrong length"));
        }
        let source = self.ctx.entropy.as_ref();
        let pgp_key = Some(&request.pgp_key).filter(|key| !key.is_empty());
        let pgp_key = pgp_key.map(|key| recipient(key, self.ctx.now())).transpose()?;
        let is_ours = request.otp.is_empty() && pgp_key.is_none();
        let otp = if is_ours { entropy::random_base62(source, OTP_LENGTH) } else { request.otp.clone() };
        let encoding = pgp_key.map_or_else(|| TokenEncoding::Otp(Secret::new(otp.clone())), |key| TokenEncoding::Pgp(Arc::new(key)));
        {
            let mut progress = self.progress();
            if progress.generate_root.is_some() {
                return Err(SealError::invalid("root generation already in progress"));
            }
            let collector = Collector::new(entropy::random_uuid(source));
            progress.generate_root = Some(Attempt { collector, encoding });
        }
        tracing::warn!("the generation of a root token was started");
        let status = self.generate_root_status()?;
        Ok(GenerateRootStatus { otp: if is_ours { otp } else { String::new() }, ..status })
    }

    /// `DELETE sys/generate-root/attempt`.
    ///
    /// # Errors
    /// Unless this node is active.
    pub fn generate_root_cancel(&self) -> Result<(), SealError> {
        self.needs_active()?;
        self.progress().generate_root = None;
        Ok(())
    }

    /// `POST sys/generate-root/update`: adds a share, and generates the token with the last one.
    ///
    /// # Errors
    /// If no operation is in progress, the share is invalid, or the shares are wrong.
    pub async fn generate_root_update(&self, request: &ShareRequest) -> Result<GenerateRootStatus, SealError> {
        let share = request.share()?;
        let held = self.needs_active()?;
        let threshold = self.seal_config()?.map_or(u8::MAX, |config| config.secret_threshold);
        let (collected, encoding) = {
            let mut progress = self.progress();
            let attempt = progress.generate_root.as_mut().ok_or_else(|| SealError::invalid("no root generation in progress"))?;
            let nonce = attempt.collector.nonce();
            if request.nonce != nonce {
                let text = format!("incorrect nonce supplied; nonce for this root generation operation is \"{nonce}\"");
                return Err(SealError::Invalid(text));
            }
            (attempt.collector.add(share, threshold), attempt.encoding.clone())
        };
        match collected {
            ShareOutcome::More => self.generate_root_status(),
            ShareOutcome::Duplicate => Err(SealError::invalid("given key has already been provided during this generation operation")),
            ShareOutcome::Unfit(error) => {
                Err(SealError::Invalid(format!("root generation aborted: failed to compute combined key: {error}")))
            }
            ShareOutcome::Combined(combined) => {
                let verified = self.verify_shares(combined, &held);
                verified.map_err(|error| SealError::Invalid(format!("root generation aborted: root key verification failed: {error}")))?;
                let started = self.generate_root_status()?;
                let is_dr = self.ctx.store.dr_role().is_secondary();
                let token = match is_dr {
                    true => self.create_dr_token().await?,
                    false => self.ctx.write(|txn| self.first_rows.root_token(txn, self.ctx.now(), None)).await?,
                };
                let encoded = encoding.encode(&token, self.ctx.entropy.as_ref())?;
                self.progress().generate_root = None;
                tracing::warn!(is_dr, "a root token, or a DR operation token, was generated");
                Ok(GenerateRootStatus {
                    complete: true,
                    progress: usize::from(threshold),
                    encoded_root_token: if is_dr { String::new() } else { encoded.clone() },
                    encoded_token: encoded,
                    ..started
                })
            }
        }
    }

    /// Checks that the combined shares decrypt this node's root key.
    pub(super) fn verify_shares(&self, combined: Secret<Vec<u8>>, held: &Arc<UnsealedKeys>) -> Result<UnsealKey, SealError> {
        let wrong = || SealError::invalid("the shares are not those of this seal");
        let unseal_key = UnsealKey::new(combined).ok_or_else(wrong)?;
        let opened: RootKey = self.open_root_key(&unseal_key)?.ok_or_else(wrong)?;
        if held.root == opened { Ok(unseal_key) } else { Err(wrong()) }
    }
}

fn xor(left: &[u8], right: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    (left.len() == right.len()).then(|| Zeroizing::new(left.iter().zip(right).map(|(l, r)| l ^ r).collect()))
}

fn encode_token(token: &Secret<String>, otp: &Secret<String>) -> Option<String> {
    xor(token.expose().as_bytes(), otp.expose().as_bytes()).map(|bytes| STANDARD_NO_PAD.encode(&*bytes))
}

/// `sys/decode-token`: decodes the token in `encoded`.
///
/// # Errors
/// With a text for the client.
pub fn decode_token(encoded: &str, otp: &str) -> Result<Secret<String>, String> {
    if encoded.is_empty() || otp.is_empty() {
        return Err("provided 'encoded_token' or 'otp' is empty".to_owned());
    }
    let bytes = base64_any(encoded).ok_or("error decoding base64'd root token")?;
    let token = xor(&bytes, otp.as_bytes()).ok_or("encoded token and OTP differ in length")?;
    String::from_utf8(token.to_vec()).map(Secret::new).map_err(|_| "the OTP is not that of this token".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_encoded_and_decoded_with_its_password() {
        let token = Secret::new("hvs.0123456789abcdefghijklmn".to_owned());
        let otp = Secret::new("A1b2C3d4E5f6G7h8I9j0K1l2M3n4".to_owned());
        let encoded = encode_token(&token, &otp).unwrap();
        assert_eq!(decode_token(&encoded, otp.expose()).unwrap().expose(), token.expose());
        assert!(decode_token(&encoded, "short").is_err());
        assert!(decode_token("", "x").is_err());
        assert!(decode_token("***", "x").is_err());
    }
}
