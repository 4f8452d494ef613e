//! Makes unwrapping an activation token idempotent for one cluster, without making the token reusable for others.
//!
//! A secondary sends a claim with its token: a keyed hash of the token that only this cluster can compute. If the response is lost (the
//! primary's active node fails at that time), the cluster repeats the request with the same claim, and gets the same response until the
//! token would have expired. The token itself is deleted with the first response, so it is of no use to others.

use serde::{Deserialize, Serialize};

use super::Activation;
use super::bundle::ActivationBundle;
use crate::base::{Footprint, SealedError, WriteError, keys};
use crate::set::record::SecondaryRecord;
use coffer_barrier::{BarrierError, Txn};
use coffer_crypto::kdf;
use coffer_crypto::mac::MacKey;
use coffer_sdk::EngineError;
use coffer_types::{Secret, Timestamp};

/// The field of `sys/wrapping/unwrap` with the claim.
pub const CLAIM: &str = "activation_claim";
/// Length of a claim: 32 bytes in hexadecimal.
const CLAIM_LEN: usize = 64;

/// A response that was returned for a claim, stored under the wrapping token.
#[derive(Serialize, Deserialize)]
struct ClaimedActivation {
    claim: String,
    payload: String,
    expires_ms: u64,
}

/// Reads the claim in `data`, if there is a valid one.
///
/// # Errors
/// If the field is not text.
pub fn claim_in(data: &coffer_sdk::FieldData) -> Result<Option<Secret<String>>, EngineError> {
    let claim = data.text(CLAIM)?.filter(|text| text.len() == CLAIM_LEN && text.bytes().all(|byte| byte.is_ascii_hexdigit()));
    Ok(claim.map(Secret::new))
}

/// Records that a wrapped response is returned. If it was an activation, marks its secondary as activated and stores the response for
/// repetitions with `claim`. `token` is the stored form of the token, which would have expired at `expires_ms`.
///
/// # Errors
/// If storage cannot be read.
pub fn record_unwrap(
    txn: &mut Txn,
    creation_path: &str,
    payload: &Secret<String>,
    claim: Option<&Secret<String>>,
    (token, expires_ms): (&str, u64),
) -> Result<(), BarrierError> {
    let Some(bundle) = bundle_of(creation_path, payload) else { return Ok(()) };
    // The new secondary may be the only one that could confirm this write.
    Footprint::exempt_current();
    if let Some(record) = SecondaryRecord::read(txn, bundle.log(), &bundle.secondary_id)? {
        txn.put(keys::secondary(bundle.log(), &bundle.secondary_id), SecondaryRecord { is_used: true, ..record }.row());
    }
    if let Some(claim) = claim {
        txn.put_json(keys::expiration(expires_ms, &format!("activation/{token}")), &true);
        let claimed = ClaimedActivation { claim: claim.expose().clone(), payload: payload.expose().clone(), expires_ms };
        txn.put_json(keys::activation(token), &claimed);
    }
    Ok(())
}

/// Extends an activation that is wrapped again.
///
/// # Errors
/// If storage cannot be read.
pub fn rewrapped(txn: &mut Txn, creation_path: &str, payload: &Secret<String>, expires_ms: u64) -> Result<(), BarrierError> {
    let Some(bundle) = bundle_of(creation_path, payload) else { return Ok(()) };
    if let Some(record) = SecondaryRecord::read(txn, bundle.log(), &bundle.secondary_id)? {
        txn.put(keys::secondary(bundle.log(), &bundle.secondary_id), SecondaryRecord { expires_ms, ..record }.row());
    }
    Ok(())
}

fn bundle_of(creation_path: &str, payload: &Secret<String>) -> Option<ActivationBundle> {
    let is_activation = creation_path.starts_with("sys/replication/") && creation_path.ends_with("/secondary-token");
    is_activation.then(|| serde_json::from_str(payload.expose()).ok().and_then(|envelope| ActivationBundle::of_envelope(&envelope)))?
}

/// Returns the response that `token` was exchanged for, if it was exchanged with the same claim.
///
/// # Errors
/// If storage cannot be read.
pub fn replay_activation(
    txn: &mut Txn,
    token: &str,
    claim: &Secret<String>,
    now: Timestamp,
) -> Result<Option<Secret<String>>, BarrierError> {
    let claimed: Option<ClaimedActivation> = txn.get_json(&keys::activation(token))?;
    let again = claimed.filter(|claimed| now.0 < claimed.expires_ms && claim.ct_eq(claimed.claim.as_bytes()));
    Ok(again.map(|claimed| {
        tracing::info!("repeated the response to an activation token for the cluster that claimed it");
        Footprint::exempt_current();
        Secret::new(claimed.payload)
    }))
}

impl Activation {
    /// Computes this cluster's claim for `token`. It is equal on all nodes of this cluster and on no other.
    pub(super) fn claim(&self, token: &Secret<String>) -> Result<Secret<String>, SealedError> {
        let barrier_keys = self.ctx.keys()?;
        let key = kdf::derive(barrier_keys.root.secret.expose(), "activation claim");
        Ok(Secret::new(MacKey::new(key.expose()).sign_hex(token.expose().as_bytes())))
    }

    /// Marks the secondary as activated when it connects, however it received its certificate.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn note_use(&self, secondary_id: &str) -> Result<(), WriteError> {
        let record = SecondaryRecord::read(&mut self.ctx.begin()?, self.log, secondary_id).map_err(EngineError::from)?;
        if record.is_none_or(|record| record.is_used) {
            return Ok(());
        }
        self.ctx
            .write(|txn| {
                if let Some(record) = SecondaryRecord::read(txn, self.log, secondary_id)?.filter(|record| !record.is_used) {
                    txn.put(keys::secondary(self.log, secondary_id), SecondaryRecord { is_used: true, ..record }.row());
                }
                Ok(())
            })
            .await
    }
}
