//! Time-based one-time passwords (TOTP, RFC 6238), for the `totp` engine and the second factor of logins: stored keys, codes, and QR codes.

mod code;
pub mod picture;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::base64;
use coffer_crypto::hash::Hash;
use coffer_types::Secret;

/// A stored key.
#[derive(Clone, Serialize, Deserialize)]
pub struct TotpKey {
    /// The secret.
    #[serde(with = "base64::secret")]
    pub key: Secret<Vec<u8>>,
    /// The service that verifies the codes.
    pub issuer: String,
    /// The account at the service.
    pub account_name: String,
    /// The validity of a code in seconds; never zero.
    pub period: u64,
    /// The hash algorithm of the codes.
    pub algorithm: Algorithm,
    /// The number of digits of a code.
    pub digits: u32,
    /// The number of periods before and after the current one whose codes are valid too.
    pub skew: u64,
}

/// The hash algorithm of the codes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Algorithm {
    /// SHA-1, which all authenticator apps support.
    #[default]
    #[serde(rename = "SHA1")]
    Sha1,
    /// SHA-256.
    #[serde(rename = "SHA256")]
    Sha256,
    /// SHA-512.
    #[serde(rename = "SHA512")]
    Sha512,
}

impl Algorithm {
    /// Returns the algorithm with this number in rows of Vault and OpenBao.
    pub fn of_number(number: u64) -> Option<Self> {
        [Self::Sha1, Self::Sha256, Self::Sha512].get(usize::try_from(number).ok()?).copied()
    }

    /// Parses a name; empty for the default.
    pub fn parse(name: &str) -> Option<Self> {
        Some(match name {
            "" | "SHA1" => Self::Sha1,
            "SHA256" => Self::Sha256,
            "SHA512" => Self::Sha512,
            _ => return None,
        })
    }

    /// Returns the name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sha1 => "SHA1",
            Self::Sha256 => "SHA256",
            Self::Sha512 => "SHA512",
        }
    }

    fn hash(self) -> Hash {
        match self {
            Self::Sha1 => Hash::Sha1,
            Self::Sha256 => Hash::Sha2_256,
            Self::Sha512 => Hash::Sha2_512,
        }
    }
}

impl TotpKey {
    /// Returns the settings for responses, without the secret.
    pub fn to_response_data(&self) -> Value {
        json!({
            "account_name": self.account_name,
            "algorithm": self.algorithm.name(),
            "digits": self.digits,
            "issuer": self.issuer,
            "period": self.period,
        })
    }

    /// Returns the code for the period with this number.
    pub fn code(&self, period: u64) -> String {
        code::code(self.algorithm.hash(), &self.key, self.digits, period)
    }

    /// Returns the number of the period that `sent` is a code of; `None` if the code is invalid at `now`, in seconds.
    pub fn period_of(&self, sent: &str, now: u64) -> Option<u64> {
        code::period_of(sent, now / self.period, self.skew, |period| self.code(period))
    }
}
