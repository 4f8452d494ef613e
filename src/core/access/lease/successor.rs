//! Portable leases: any site renews and revokes them. The owner expires a lease, and the primary does so if the owner doesn't.
//!
//! A revocation is recorded and confirmed before the external system is changed, and is final. So no site renews what another one has
//! deleted, and two sites may revoke the same lease.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::MutexGuard;

use super::lookup::{LeaseRecord, find};
use super::revoke::is_portable_secret;
use super::{LeaseManager, metrics};
use crate::access::Lease;
use crate::base::{keys, portable, stored_time};
use coffer_barrier::Txn;
use coffer_sdk::{Caller, EngineError};

/// Time for which the primary leaves a due lease to an owner that is connected.
const OWNER_GRACE_MS: u64 = 30_000;
/// Time after which a recorded revocation is attempted again, because its site may have failed.
const REVOCATION_TIMEOUT_MS: u64 = 15_000;

const CUT_OFF: &str = "this lease is portable, and this site is cut off from the others: use another site";
const FOREIGN: &str = "this lease comes from the backup of a replication set, which may have renewed it since. If that set is lost, \
                       revoke it with sys/leases/revoke";
const LEFT_SET: &str = "this lease belongs to the replication set that this cluster has left";

impl LeaseManager {
    /// Makes this site the owner of a lease that it issues or renews, if that is portable.
    pub(super) fn claim(&self, txn: &mut Txn, lease: &mut Lease) -> Result<(), EngineError> {
        if portable::is_portable(&lease.id) {
            self.check_membership()?;
            lease.owner = self.ctx.sites()?.own_id();
            txn.require_confirmation();
        }
        Ok(())
    }

    /// Checks that this site may change portable leases.
    pub(super) fn check_membership(&self) -> Result<(), EngineError> {
        let sites = self.ctx.sites()?;
        if sites.has_left() {
            return Err(EngineError::invalid(LEFT_SET));
        }
        if sites.is_cut_off() {
            return Err(EngineError::Unavailable(CUT_OFF.to_owned()));
        }
        Ok(())
    }

    /// Reports whether the primary still expects `owner` to revoke a lease that was due at `due_ms`.
    pub(super) fn awaits_owner(&self, owner: &str, due_ms: u64) -> Result<bool, EngineError> {
        Ok(self.ctx.sites()?.is_streaming(owner) && self.ctx.now().0 < due_ms + OWNER_GRACE_MS)
    }

    /// Lists an expired lease from the backup of another cluster as irrevocable, unless it was renewed here. Returns whether it did.
    pub(super) fn abandon_if_foreign(txn: &mut Txn, lease: &Lease) -> Result<bool, EngineError> {
        let is_foreign =
            stored_time(txn, &keys::foreign_restore())?.is_some_and(|restored| lease.renewed_ms.unwrap_or(lease.issued_ms) <= restored.0);
        if is_foreign {
            Self::mark_irrevocable(txn, lease.clone(), FOREIGN);
        }
        Ok(is_foreign)
    }

    /// Records in `txn` that the secret of a portable lease is about to be revoked.
    pub(super) fn record_revocation(&self, txn: &mut Txn, lease: &Lease) -> Result<(), EngineError> {
        self.check_membership()?;
        let now_ms = self.ctx.now().0;
        if lease.is_irrevocable {
            txn.delete(keys::irrevocable_lease(&lease.id));
        }
        let recorded = Lease { is_revoking: true, is_irrevocable: false, expires_ms: lease.expires_ms.min(now_ms), ..lease.clone() };
        Self::reschedule(txn, Box::new(recorded), now_ms + REVOCATION_TIMEOUT_MS);
        txn.require_confirmation();
        Ok(())
    }

    /// Revokes a portable lease, in transactions of its own. Returns one that only deletes its rows, if that is left to do. The token
    /// of `caller` is a precondition of the first.
    pub(super) async fn revoke_portable(&self, id: &str, caller: Option<&Caller>) -> Result<Option<Txn>, EngineError> {
        let recorded = self.ctx.write(|txn| {
            if let Some(caller) = caller {
                self.tokens.check_caller(txn, caller, self.ctx.now())?;
            }
            let Some(LeaseRecord::Secret(lease)) = find(txn, id)? else { return Ok(()) };
            self.check_revocable(txn, &lease)?;
            self.record_revocation(txn, &lease)
        });
        recorded.await?;
        let began = Instant::now();
        let mut txn = self.begin()?;
        let Some(LeaseRecord::Secret(lease)) = find(&mut txn, id)? else { return Ok(None) };
        self.mounts.revoke(&lease, &mut txn).await?;
        // The rows of an engine may be the revocation itself.
        let has_engine_rows = !txn.is_read_only();
        Self::remove(&mut txn, &lease);
        metrics::revoked(began);
        if has_engine_rows {
            return self.settle(txn, self.ctx.now()).await.map(|()| None);
        }
        Ok(Some(txn))
    }

    /// As [`Self::revoke`], but deletes the rows of a portable lease in the background, which saves the client a round trip.
    ///
    /// # Errors
    /// If the engine fails to revoke the lease.
    pub(crate) async fn revoke_for_client(self: &Arc<Self>, txn: &mut Txn, id: &str, caller: &Caller) -> Result<(), EngineError> {
        if !is_portable_secret(txn, id)? {
            return self.revoke(txn, id).await;
        }
        let Some(removal) = Box::pin(self.revoke_portable(id, Some(caller))).await? else { return Ok(()) };
        let guard = RemovalGuard::new(self.clone(), id.to_owned());
        self.spawn(async move {
            // Otherwise the recorded revocation is attempted again.
            if let Err(error) = guard.leases.settle(removal, guard.leases.ctx.now()).await {
                tracing::debug!(%error, "failed to delete a revoked lease");
            }
            drop(guard);
        });
        Ok(())
    }

    /// Reports whether this node has revoked the lease `id`, and is deleting its rows.
    pub(crate) fn is_being_removed(&self, id: &str) -> bool {
        self.removals().contains(id)
    }

    fn removals(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.removals.lock()
    }
}

/// Hides a revoked lease from lookups until it is dropped.
struct RemovalGuard {
    leases: Arc<LeaseManager>,
    id: String,
}

impl RemovalGuard {
    fn new(leases: Arc<LeaseManager>, id: String) -> Self {
        leases.removals().insert(id.clone());
        Self { leases, id }
    }
}

impl Drop for RemovalGuard {
    fn drop(&mut self) {
        self.leases.removals().remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::Ordering;

    use parking_lot::Mutex;
    use serde_json::json;

    use super::*;
    use crate::access::lease::NewLease;
    use crate::access::token::testing::TokenFixture;
    use crate::base::{Placement, RemoteCommit, SiteSet, WriteError};
    use coffer_barrier::SharedPart;
    use coffer_sdk::{LeaseSpec, Mount, Operation};
    use coffer_storage::ReadView;
    use coffer_types::{MountId, Ttl};

    /// A primary without connected secondaries, whose id the test changes.
    struct LonePrimary(Mutex<&'static str>);

    #[async_trait::async_trait]
    impl SiteSet for LonePrimary {
        fn issues_portable(&self, _: &str) -> bool {
            true
        }
        fn is_cut_off(&self) -> bool {
            false
        }
        fn staleness(&self) -> Option<String> {
            None
        }
        fn clock_skew(&self) -> std::time::Duration {
            std::time::Duration::ZERO
        }
        fn has_unfenced_primary(&self) -> bool {
            false
        }
        fn has_other_sites(&self) -> bool {
            false
        }
        fn has_left(&self) -> bool {
            false
        }
        fn has_exposed_tokens(&self) -> bool {
            false
        }
        async fn check_certificates(&self) -> Result<(), EngineError> {
            Ok(())
        }
        fn own_id(&self) -> String {
            (*self.0.lock()).to_owned()
        }
        fn is_streaming(&self, _: &str) -> bool {
            false
        }
        async fn require_of_secondaries(&self, _: crate::base::NodeCheck) -> Result<(), EngineError> {
            Ok(())
        }
        async fn confirm(&self) -> Result<(), EngineError> {
            Ok(())
        }
        async fn commit_on_primary(&self, _: SharedPart, _: &dyn ReadView, _: bool) -> Result<RemoteCommit, WriteError> {
            unreachable!("this is the primary")
        }
    }

    async fn with_lease() -> (TokenFixture, Arc<LonePrimary>, String) {
        let fixture = TokenFixture::new().await;
        let site = Arc::new(LonePrimary(Mutex::new("owner")));
        fixture.node.context.set_sites(&(site.clone() as Arc<dyn SiteSet>));
        let mount = Mount { id: MountId::new(portable::NO_MOUNT), ..fixture.mount("db/") };
        let spec = LeaseSpec { ttl: Ttl(100), renewable: true, ..LeaseSpec::default() };
        let registered = fixture.write(|txn| {
            let token = fixture.tokens.find(txn, &fixture.root, fixture.now())?;
            let new = NewLease { path: "db/creds/a", mount: &mount, spec: &spec, token: &token, placement: Placement::Portable };
            fixture.leases.register(txn, new, fixture.now())
        });
        let id = registered.await.unwrap().id;
        (fixture, site, id)
    }

    #[tokio::test]
    async fn a_lease_that_a_successor_cannot_revoke_is_listed_until_its_owner_returns() {
        let (fixture, site, id) = with_lease().await;
        let listed = async || fixture.data(&fixture.root, Operation::Read, "sys/leases/count", json!({"type": "irrevocable"})).await;
        *site.0.lock() = "successor";
        fixture.mounts.fails.store(true, Ordering::Relaxed);
        for _ in 0..10 {
            fixture.node.clock.advance(600);
            fixture.sweep().await;
        }
        assert_eq!(listed().await["lease_count"], 1);

        *site.0.lock() = "owner";
        fixture.mounts.fails.store(false, Ordering::Relaxed);
        fixture.node.clock.advance(600);
        fixture.sweep().await;
        assert_eq!(*fixture.mounts.revoked.lock(), [id]);
        assert_eq!(listed().await["lease_count"], 0);
    }

    #[tokio::test]
    async fn the_revocation_of_a_lease_checks_its_caller_in_its_own_transaction() {
        let (fixture, _site, id) = with_lease().await;
        let caller = Caller { entity_id: "leaver".to_owned(), entity_epoch: Some(0), ..Caller::default() };
        let mut txn = fixture.node.context.begin().unwrap();
        fixture.write(|txn| Ok(crate::access::entity_epoch::raise(txn, "leaver", fixture.now())?)).await.unwrap();
        assert!(matches!(fixture.leases.revoke_for_client(&mut txn, &id, &caller).await, Err(EngineError::Denied)));
        assert!(fixture.mounts.revoked.lock().is_empty());
    }

    #[tokio::test]
    async fn a_delayed_renewal_does_not_shorten_a_later_one() {
        let (fixture, _site, id) = with_lease().await;
        let mut txn = fixture.node.context.begin().unwrap();
        let Some(LeaseRecord::Secret(lease)) = find(&mut txn, &id).unwrap() else { panic!("no lease") };
        let (later, ..) = fixture.leases.renew(&mut txn, *lease, Ttl::ZERO, fixture.now().plus(Ttl(50))).await.unwrap();
        let (delayed, ..) = fixture.leases.renew(&mut txn, later.clone(), Ttl::ZERO, fixture.now()).await.unwrap();
        assert_eq!(delayed.expires_ms, later.expires_ms);
    }
}
