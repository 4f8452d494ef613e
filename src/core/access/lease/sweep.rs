//! Processes one entry of the expiration queue: a step of a token's sweep, or an attempt to revoke a lease.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::lookup::{LeaseRecord, find};
use super::{LeaseManager, metrics};
use crate::access::control_group::DeferredRequest;
use crate::access::policy::RESPONSE_WRAPPING;
use crate::access::token::entry::read_entry;
use crate::access::token::revoke::orphan;
use crate::access::token::{TokenEntry, TokenStore};
use crate::access::{Lease, StoredLease};
use crate::base::{WriteError, keys, portable};
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::EngineError;
use coffer_types::{Backoff, KeyPrefix, RowKey, Scope, Secret, Timestamp};

/// Number of rows of one kind that a step deletes.
const STEP_ROWS: usize = 50;
/// Maximum number of attempts to revoke a lease.
const ATTEMPTS_MAX: u32 = 6;
/// Delays of retries, before jitter. The longest is more than a week.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_secs(10 << 16));
/// Delay of a revocation while the lease's external task still runs.
const TASK_DELAY_MS: u64 = 2_000;

/// Entry of the expiration queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ExpirationEntry {
    pub(super) at_ms: u64,
    pub(super) what: ExpiringItem,
    pub(super) row: RowKey,
}

/// Subject of a queue entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ExpiringItem {
    /// Token with this key.
    Token(String),
    /// Lease with this id.
    Lease(String),
    /// Leases of the revoked token with this key that are in the other scope.
    RemainingLeases(String),
    /// Failed logins of a user: see `access::lockout`.
    Lockout(String),
    /// External task: see `external_tasks`.
    Intent(String),
    /// Result of an activation token with this key: see `core::set::activation`.
    Activation(String),
    /// Salt of the idempotent login with this id: see `access::token::repeatable`.
    Login(String),
}

impl ExpirationEntry {
    /// Parses the path of a queue entry.
    pub(super) fn parse(path: &str) -> Option<Self> {
        let (at_ms, what) = keys::split_expiration(path)?;
        let row = RowKey::new(keys::expiration(at_ms, what).scope, path);
        let what = match what.split_once('/')? {
            ("token", key) => ExpiringItem::Token(key.to_owned()),
            ("token-leases", key) => ExpiringItem::RemainingLeases(key.to_owned()),
            ("lockout", name) => ExpiringItem::Lockout(name.to_owned()),
            ("activation", token) => ExpiringItem::Activation(token.to_owned()),
            ("login", id) => ExpiringItem::Login(id.to_owned()),
            ("intent", id) => ExpiringItem::Intent(id.to_owned()),
            ("lease", id) => ExpiringItem::Lease(id.to_owned()),
            _ => return None,
        };
        Some(Self { at_ms, what, row })
    }
}

/// The last rows that a token's sweep has listed. The next step continues there, instead of stepping over their tombstones.
#[derive(Default, PartialEq, Eq)]
pub(super) struct SweepCursor {
    child: Option<Arc<str>>,
    lease: Option<Arc<str>>,
    cubbyhole: Option<Arc<str>>,
}

fn next_page(txn: &Txn, prefix: &KeyPrefix, after: &mut Option<Arc<str>>) -> Result<Vec<Arc<str>>, BarrierError> {
    let page = txn.stored_paths(prefix, after.as_deref(), STEP_ROWS)?;
    if let Some(last) = page.last() {
        *after = Some(last.clone());
    }
    Ok(page)
}

impl LeaseManager {
    /// Runs one step of a token's sweep: marks it as revoked if it has expired, then deletes its leases, children and rows in bounded
    /// parts. The queue entry stays until nothing is left.
    pub(super) fn sweep_token(
        &self,
        txn: &mut Txn,
        due: &ExpirationEntry,
        key: &str,
        cursor: &mut SweepCursor,
        now: Timestamp,
    ) -> Result<(), BarrierError> {
        let Some(entry) = read_entry(txn, key)? else {
            txn.delete(due.row.clone());
            return Ok(());
        };
        if !entry.is_revoked {
            if entry.is_live(now) {
                // The token was renewed, and its new expiration has an entry of its own.
                txn.delete(due.row.clone());
                return Ok(());
            }
            self.tokens.revoke(txn, key, now)?;
            if !entry.is_limited {
                return Ok(());
            }
            // A concurrent use of the token has written its row and conflicts with the mark, so the sweep can continue at once.
        }
        if Self::sweep_revoked(&self.tokens, txn, key, &entry, cursor, now)? {
            txn.delete(due.row.clone());
        }
        Ok(())
    }

    /// Sweeps the revoked token `id` at once, if there is one, so that a new token can have its id. One step suffices unless the token has
    /// very many children, leases or cubbyhole entries.
    pub(crate) fn release_token_id(tokens: &TokenStore, txn: &mut Txn, id: &Secret<String>, now: Timestamp) -> Result<(), EngineError> {
        let key = tokens.hash_token(txn, id)?;
        if let Some(entry) = read_entry(txn, &key)?.filter(|entry| entry.is_revoked) {
            Self::sweep_revoked(tokens, txn, &key, &entry, &mut SweepCursor::default(), now)?;
        }
        Ok(())
    }

    /// Deletes a bounded part of the leases, children and rows of a revoked token. Reports whether nothing is left.
    fn sweep_revoked(
        tokens: &TokenStore,
        txn: &mut Txn,
        key: &str,
        entry: &TokenEntry,
        cursor: &mut SweepCursor,
        now: Timestamp,
    ) -> Result<bool, BarrierError> {
        let began = Instant::now();
        let is_from_start = *cursor == SweepCursor::default();
        let index = keys::token_children(key);
        let children = next_page(txn, &index, &mut cursor.child)?;
        let mut is_done = children.len() < STEP_ROWS;
        for child in children.iter().map(|path| path[index.path.len()..].to_owned()) {
            if txn.is_half_full() {
                is_done = false;
                break;
            }
            if entry.spares_children {
                orphan(txn, key, &child)?;
            } else {
                tokens.revoke_tree(txn, &child, now, 1)?;
                txn.delete(keys::token_child(key, &child));
            }
        }
        let scope = portable::scope_of(key);
        is_done &= Self::expire_page(txn, &keys::token_leases(scope, key), &mut cursor.lease, now)? < STEP_ROWS;
        let cubbyhole = next_page(txn, &keys::cubbyholes(key), &mut cursor.cubbyhole)?;
        is_done &= cubbyhole.len() < STEP_ROWS;
        for path in cubbyhole {
            txn.delete(RowKey::new(scope, path));
        }
        if is_done {
            *cursor = SweepCursor::default();
        }
        // Earlier steps may have had conflicts, so only a step from the start proves that nothing is left.
        is_done &= is_from_start;
        if is_done {
            if scope == Scope::Local && !txn.stored_paths(&keys::token_leases(Scope::Shared, key), None, 1)?.is_empty() {
                Self::queue_remaining_leases(txn, key, now);
            }
            if scope == Scope::Local && entry.policies == [RESPONSE_WRAPPING] {
                DeferredRequest::delete(txn, &entry.accessor)?;
            }
            txn.delete(keys::token(key));
            if !entry.parent.is_empty() {
                txn.delete(keys::token_child(&entry.parent, key));
            }
            txn.delete(keys::expiration(now.0, &format!("token/{key}")));
            metrics::swept(began);
        }
        Ok(is_done)
    }

    /// Expires the next leases in the `index` of a token, and returns their number.
    fn expire_page(txn: &mut Txn, index: &KeyPrefix, after: &mut Option<Arc<str>>, now: Timestamp) -> Result<usize, BarrierError> {
        let page = next_page(txn, index, after)?;
        for path in &page {
            Self::expire_now(txn, &path[index.path.len()..], now)?;
            txn.delete(RowKey::new(index.scope, path.clone()));
        }
        Ok(page.len())
    }

    pub(super) fn queue_remaining_leases(txn: &mut Txn, key: &str, now: Timestamp) {
        txn.put_json(keys::expiration(now.0, &format!("token-leases/{key}")), &true);
    }

    /// Runs one step for [`ExpiringItem::RemainingLeases`].
    pub(super) async fn sweep_remaining_leases(&self, due: &ExpirationEntry, key: &str) -> Result<(), EngineError> {
        let scope = if portable::is_portable(key) { Scope::Local } else { Scope::Shared };
        let mut txn = self.begin()?;
        if Self::expire_page(&mut txn, &keys::token_leases(scope, key), &mut None, self.ctx.now())? == 0 {
            txn.delete(due.row.clone());
        }
        self.settle(txn, self.ctx.now()).await
    }

    /// Makes a lease due now, because its token was revoked.
    pub(super) fn expire_now(txn: &mut Txn, id: &str, now: Timestamp) -> Result<(), BarrierError> {
        let row = keys::lease(id);
        let Some(StoredLease::Secret(mut lease)) = txn.get_json(&row)? else { return Ok(()) };
        if lease.is_irrevocable || lease.is_revoking {
            return Ok(());
        }
        txn.delete(keys::expiration(lease.due_ms, &lease.due_name()));
        lease.expires_ms = lease.expires_ms.min(now.0);
        lease.due_ms = now.0;
        // A site whose clock is behind would renew it.
        lease.is_revoking = portable::is_portable(id);
        txn.put_json(keys::expiration(lease.due_ms, &lease.due_name()), &true);
        txn.put_json(row, &StoredLease::Secret(lease));
        Ok(())
    }

    /// Revokes the lease `id`, or schedules a retry.
    ///
    /// # Errors
    /// If neither can be stored.
    pub(super) async fn sweep_lease(&self, due: &ExpirationEntry, id: &str) -> Result<(), EngineError> {
        let now = self.ctx.now();
        let mut txn = self.begin()?;
        let lease = match find(&mut txn, id)? {
            Some(LeaseRecord::Secret(lease)) if lease.due_ms == due.at_ms && !lease.is_irrevocable => lease,
            _ => {
                txn.delete(due.row.clone());
                return self.settle(txn, now).await;
            }
        };
        if txn.exists(&keys::external_task(id))? {
            // The lease's external task still runs.
            Self::reschedule(&mut txn, lease, now.0 + TASK_DELAY_MS);
            return self.settle(txn, now).await;
        }
        if self.abandon_if_orphaned(&mut txn, &lease) {
            return self.settle(txn, now).await;
        }
        if !portable::is_portable(id) {
            let is_held = Self::hold_expiry(&mut txn, &lease)?;
            return if is_held { self.settle(txn, now).await } else { self.revoke_expired(txn, &lease).await };
        }
        if Self::abandon_if_foreign(&mut txn, &lease)? {
            return self.settle(txn, now).await;
        }
        self.record_revocation(&mut txn, &lease)?;
        if !self.ctx.commit(txn, now).await?.is_done() {
            return Ok(());
        }
        let mut txn = self.begin()?;
        let Some(LeaseRecord::Secret(recorded)) = find(&mut txn, id)? else { return Ok(()) };
        self.revoke_expired(txn, &recorded).await
    }

    pub(super) fn reschedule(txn: &mut Txn, mut lease: Box<Lease>, due_ms: u64) {
        txn.delete(keys::expiration(lease.due_ms, &lease.due_name()));
        lease.due_ms = due_ms;
        txn.put_json(keys::expiration(due_ms, &lease.due_name()), &true);
        txn.put_json(keys::lease(&lease.id), &StoredLease::Secret(lease));
    }

    async fn revoke_expired(&self, mut txn: Txn, lease: &Lease) -> Result<(), EngineError> {
        let (id, now, began) = (lease.id.as_str(), self.ctx.now(), Instant::now());
        match self.mounts.revoke(lease, &mut txn).await {
            Ok(()) => {
                Self::remove(&mut txn, lease);
                metrics::revoked(began);
            }
            Err(error) => {
                metrics::failed();
                // A lease waits for its plugin indefinitely.
                let failures = lease.failures + u32::from(!matches!(error, EngineError::PluginDown(_)));
                tracing::warn!(lease = id, failures, %error, "revoking a lease failed");
                // Discard what the engine wrote before it failed.
                txn = self.begin()?;
                let Some(LeaseRecord::Secret(mut lease)) = find(&mut txn, id)? else { return Ok(()) };
                lease.failures = failures;
                // The external system may be reachable from the owner only. So another site lists the lease, and keeps it due.
                let is_own = !portable::is_portable(id) || self.ctx.sites()?.own_id() == lease.owner;
                if failures >= ATTEMPTS_MAX && !is_own {
                    txn.put_json(keys::irrevocable_lease(id), &true);
                }
                if failures >= ATTEMPTS_MAX && is_own {
                    Self::mark_irrevocable(&mut txn, *lease, &error.to_string());
                } else {
                    lease.revoke_error = error.to_string().chars().take(crate::access::stored_lease::ERROR_CHARS_MAX).collect();
                    Self::reschedule(&mut txn, lease, now.0 + self.retry_delay_ms(failures.min(ATTEMPTS_MAX)));
                }
            }
        }
        self.settle(txn, now).await
    }

    /// Commits. After a conflict, the next run repeats the step.
    pub(super) async fn settle(&self, txn: Txn, now: Timestamp) -> Result<(), EngineError> {
        self.ctx.commit(txn, now).await.map(|_| ()).map_err(EngineError::from)
    }

    /// Exponential back-off with jitter: the delay after this number of failures.
    pub(super) fn retry_delay_ms(&self, failures: u32) -> u64 {
        let full = RETRY_BACKOFF.delay(failures.saturating_sub(1)).as_secs() * 1000;
        let random = u64::from(u16::from_be_bytes(coffer_crypto::entropy::random(self.ctx.entropy.as_ref())));
        full / 2 + full * random / 65_535
    }

    /// Postpones an entry that can't be read, so that it doesn't block the others.
    pub(super) async fn postpone(&self, due: &ExpirationEntry) -> Result<(), WriteError> {
        let what = match &due.what {
            ExpiringItem::Token(key) => format!("token/{key}"),
            ExpiringItem::Lease(id) => format!("lease/{id}"),
            ExpiringItem::RemainingLeases(key) => format!("token-leases/{key}"),
            ExpiringItem::Lockout(name) => format!("lockout/{name}"),
            ExpiringItem::Activation(token) => format!("activation/{token}"),
            ExpiringItem::Login(id) => format!("login/{id}"),
            ExpiringItem::Intent(id) => format!("intent/{id}"),
        };
        let later = self.ctx.now().0 + 3_600_000;
        self.ctx
            .write(|txn| {
                txn.delete(due.row.clone());
                txn.put_json(keys::expiration(later, &what), &true);
                Ok(())
            })
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_due_row_says_when_and_what() {
        let due = |row: RowKey| ExpirationEntry::parse(&row.path).map(|due| (due.at_ms, due.what));
        assert_eq!(due(keys::expiration(7, "token/ab")), Some((7, ExpiringItem::Token("ab".to_owned()))));
        assert_eq!(due(keys::expiration(u64::MAX, "lease/a/b/c")), Some((u64::MAX, ExpiringItem::Lease("a/b/c".to_owned()))));
        assert_eq!(ExpirationEntry::parse("sys/lease/due/zz/token/a"), None);
        assert_eq!(ExpirationEntry::parse("sys/lease/id/a"), None);
    }
}
