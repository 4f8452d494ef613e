//! Logins in progress: state between the redirect to the provider and the callback.
//!
//! Each login is a row that is local to the cluster, so that any node can complete it. Unauthenticated clients can start logins, so the number of
//! rows is fixed: the row follows from a hash of `state`. New logins overwrite abandoned ones.

use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq;

use coffer_crypto::Entropy;
use coffer_crypto::entropy::random_base62;
use coffer_crypto::mac::sha256;
use coffer_sdk::{BarrierError, Storage};
use coffer_types::{Timestamp, Ttl};

/// Prefix of rows that are local to the cluster.
pub(in crate::jwt) const LOCAL: &str = "login/";

/// Maximum number of logins in progress. Beyond that, a new login overwrites one of the oldest. All rows together have some megabytes, at most a
/// hundred.
const ROWS: u16 = 8192;
/// Number of rows to try for a free one.
const TRIES: usize = 4;
/// Maximum duration of a login.
const LIFE: Ttl = Ttl(600);

/// Stored login in progress.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct PendingLogin {
    /// Identifies the login at the provider and in the callback.
    pub(super) state: String,
    pub(super) ends_ms: u64,
    pub(super) role: String,
    /// Expected `nonce` of the ID token.
    pub(super) nonce: String,
    /// Value that the client must repeat to complete the login, if it sent one at the start.
    pub(super) client_nonce: String,
    pub(super) redirect_uri: String,
    /// Proves to the provider that this server requested the code (PKCE, RFC 7636).
    pub(super) code_verifier: String,
    /// Device code for logins on another device, else empty.
    pub(super) device_code: String,
    /// Response that a browser posted.
    pub(super) answer: ProviderResponse,
}

/// Callback parameters of the provider.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct ProviderResponse {
    pub(super) code: String,
    pub(super) id_token: String,
    pub(super) error: String,
}

fn row(state: &str) -> String {
    let [high, low, ..] = sha256(state.as_bytes());
    format!("{LOCAL}{:04x}", u16::from_be_bytes([high, low]) % ROWS)
}

impl PendingLogin {
    fn is_over(&self, now: Timestamp) -> bool {
        self.ends_ms <= now.0
    }

    /// Reports whether the user logs in on another device, without a callback.
    pub(super) fn is_by_device(&self) -> bool {
        !self.device_code.is_empty()
    }

    /// Starts a login with a random state, nonce and code verifier.
    pub(super) fn begin(self, storage: &mut Storage<'_>, entropy: &dyn Entropy, now: Timestamp) -> Result<Self, BarrierError> {
        let (mut state, mut taken_until) = (String::new(), u64::MAX);
        for _ in 0..TRIES {
            let next = format!("st_{}", random_base62(entropy, 24));
            let other: Option<Self> = storage.get_json(&row(&next))?;
            let until = other.filter(|other| !other.is_over(now)).map_or(0, |other| other.ends_ms);
            if until < taken_until {
                (state, taken_until) = (next, until);
            }
            if until == 0 {
                break;
            }
        }
        let begun = Self {
            state,
            ends_ms: now.plus(LIFE).0,
            nonce: format!("n_{}", random_base62(entropy, 24)),
            code_verifier: random_base62(entropy, 43),
            ..self
        };
        begun.save(storage);
        Ok(begun)
    }

    /// Returns the login that `state` identifies, unless it has expired.
    pub(super) fn find(storage: &mut Storage<'_>, state: &str, now: Timestamp) -> Result<Option<Self>, BarrierError> {
        let result: Option<Self> = storage.get_json(&row(state))?;
        let is_it = |result: &Self| bool::from(result.state.as_bytes().ct_eq(state.as_bytes()));
        Ok(result.filter(|result| is_it(result) && !result.is_over(now)))
    }

    /// Writes the row.
    pub(super) fn save(&self, storage: &mut Storage<'_>) {
        storage.put_json(&row(&self.state), self);
    }

    /// Deletes the row, so that the login can't be completed again.
    pub(super) fn end(&self, storage: &mut Storage<'_>) {
        storage.delete(&row(&self.state));
    }
}
