//! The expiry of the batch token that an operator keeps for a promotion. Batch tokens are not stored, so their creation notes it.

use crate::access::policy::PolicyStore;
use crate::access::token::TokenEntry;
use crate::base::keys;
use crate::set::site::LocalSite;
use coffer_barrier::Txn;
use coffer_sdk::{EngineError, FieldData, Operation};
use coffer_types::Ttl;

const EXPIRY: &str = "coffer_replication_dr_token_seconds_left";
const PROMOTE: &str = "sys/replication/dr/secondary/promote";
/// Tokens with a shorter TTL are not kept for a disaster, and their creation writes nothing.
const TTL_MIN: Ttl = Ttl(24 * 3600);

/// Stores the expiry of a new token if it can promote a DR secondary, and outlives all earlier such tokens.
///
/// # Errors
/// If storage cannot be read.
pub fn note_token(txn: &mut Txn, policies: &PolicyStore, token: &TokenEntry) -> Result<(), EngineError> {
    if !token.is_batch || !token.parent.is_empty() || token.creation_ttl_secs < TTL_MIN.0 {
        return Ok(());
    }
    let acl = policies.acl_for_policies(&token.namespace, &token.policies)?;
    let may_promote = token.namespace.is_root() && acl.decide(Operation::Update, PROMOTE, &FieldData::default(), None).is_allowed;
    if may_promote && txn.get_json::<u64>(&keys::dr_token_expiry())? < token.expires_ms {
        txn.put_json(keys::dr_token_expiry(), &token.expires_ms);
    }
    Ok(())
}

/// Sets the gauge, on the active node of a DR primary or secondary.
pub(crate) fn measure_token_expiry(site: &LocalSite, is_active: bool) {
    let read = || site.begin().ok()?.get_json::<u64>(&keys::dr_token_expiry()).ok()?;
    let expires_ms = (is_active && site.role().set().is_some()).then(read).flatten();
    let left = expires_ms.map(|at| std::time::Duration::from_millis(at.saturating_sub(site.ctx.now().0)));
    metrics::gauge!(EXPIRY).set(left.map_or(f64::NAN, |left| left.as_secs_f64()));
}
