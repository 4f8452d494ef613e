//! Revocation of all leases below a path, for jobs.

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

use super::LeaseManager;
use super::lookup::{LeaseRecord, find};
use super::workers::WORKERS_PER_MOUNT;
use crate::access::Lease;
use crate::access::token::entry::read_entry;
use crate::base::row_locks::RowLockGuard;
use crate::base::{WriteError, keys, portable};
use crate::jobs::{JobSpec, JobStore, PagedScan, ProgressCounter, count_rows};
use coffer_barrier::{BarrierError, Txn};
use coffer_rules::Action;
use coffer_sdk::EngineError;
use coffer_types::limits::CONFLICT_RETRIES_MAX;
use coffer_types::{RowKey, Scope, Timestamp};

/// Number of tokens in each tree that are marked at once. The others are invalid with their ancestor, and the sweep marks them.
const MARKED_PER_TREE: usize = 4;

/// Handling of a failed revocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnFailure {
    /// Keep the lease, and fail at once.
    Stop,
    /// List the lease as irrevocable, and fail after all other leases.
    Continue,
    /// Delete the lease, although the secret stays valid in the external system.
    Forget,
}

/// One pass over leases.
pub(crate) struct BulkRevocation<'a> {
    leases: &'a LeaseManager,
    on_failure: OnFailure,
    spares_secrets: bool,
    /// Whether a lease whose secret is being created is left to the expiration worker, which needs its mount.
    cancels_creations: bool,
    progress: &'a ProgressCounter,
    last_error: Option<EngineError>,
}

impl LeaseManager {
    pub(crate) fn bulk<'a>(&'a self, on_failure: OnFailure, progress: &'a ProgressCounter) -> BulkRevocation<'a> {
        BulkRevocation { leases: self, on_failure, spares_secrets: false, cancels_creations: false, progress, last_error: None }
    }

    /// Runs a job that revokes the leases at its path, and waits for it. Stores no new job if there are none.
    pub(crate) async fn run_job(&self, jobs: &JobStore, spec: &JobSpec) -> Result<(), EngineError> {
        let is_lease = self.begin()?.exists(&keys::lease(spec.path.trim_end_matches('/')))?;
        if is_lease || self.has_leases(&spec.path)? || jobs.contains(&spec.kind)? {
            jobs.run(spec).await?;
        }
        Ok(())
    }

    fn has_leases(&self, prefix: &str) -> Result<bool, EngineError> {
        Ok(self.ctx.has_rows(&keys::leases(Scope::Local, prefix))? || self.ctx.has_rows(&keys::leases(Scope::Shared, prefix))?)
    }

    async fn revoke_with_worker(&self, lease: &Lease) -> Result<(), EngineError> {
        let _worker = self.workers.acquire(&lease.mount_id, &lease.id).await;
        let mut row_lock = RowLockGuard::default();
        for _ in 0..CONFLICT_RETRIES_MAX {
            let mut txn = self.begin()?;
            self.revoke(&mut txn, &lease.id).await?;
            if self.ctx.commit_with_lock(txn, self.ctx.now(), &mut row_lock).await?.is_done() {
                return Ok(());
            }
        }
        Err(WriteError::Conflict.into())
    }
}

impl BulkRevocation<'_> {
    /// With `true`, deletes the leases of secrets without calling their engine, unless their revocation is already pending.
    pub fn spare_secrets(self, spares_secrets: bool) -> Self {
        Self { spares_secrets, ..self }
    }

    /// Revokes all leases below `prefix`, and the lease whose id is `prefix` without its final slash.
    pub async fn revoke_prefix(mut self, prefix: &str) -> Result<(), EngineError> {
        self.cancels_creations = self.on_failure != OnFailure::Forget;
        let named = keys::lease(prefix.trim_end_matches('/'));
        if self.leases.begin()?.exists(&named)? {
            self.revoke_page(&[named], |_| true).await?;
        }
        self.revoke_in(&portable::SCOPES, prefix, |_| true).await
    }

    /// Revokes the selected leases below `prefix`. A secondary leaves portable ones to its primary: a filter may only hide their mount.
    pub async fn revoke_selected(self, prefix: &str, is_selected: impl Fn(&LeaseRecord) -> bool + Sync) -> Result<(), EngineError> {
        let scopes = self.leases.ctx.swept_scopes();
        self.revoke_in(scopes, prefix, is_selected).await
    }

    async fn revoke_in(
        mut self,
        scopes: &[Scope],
        prefix: &str,
        is_selected: impl Fn(&LeaseRecord) -> bool + Sync,
    ) -> Result<(), EngineError> {
        for &scope in scopes {
            let rows = keys::leases(scope, prefix);
            self.progress.add_total(count_rows(&self.leases.ctx, &rows).await?);
            let mut scan = PagedScan::new(&self.leases.ctx, &rows);
            while let Some(page) = scan.next_page().await? {
                self.revoke_page(&page, &is_selected).await?;
            }
        }
        self.last_error.map_or(Ok(()), Err)
    }

    async fn revoke_page(&mut self, page: &[RowKey], is_selected: impl Fn(&LeaseRecord) -> bool) -> Result<(), EngineError> {
        let LeaseManager { ctx, tokens, .. } = self.leases;
        let mut token_keys = Vec::new();
        let (mut secrets, mut spared, mut incomplete) = (Vec::new(), Vec::new(), Vec::new());
        let mut txn = self.leases.begin()?;
        for id in page.iter().filter_map(|row| keys::split_lease(&row.path)) {
            match find(&mut txn, id)?.filter(&is_selected) {
                Some(LeaseRecord::Token(key, _)) => token_keys.push(key),
                Some(LeaseRecord::Secret(lease)) if self.spares_secrets && !is_ending(&mut txn, &lease, ctx.now())? => {
                    spared.push(lease.id)
                }
                Some(LeaseRecord::Secret(lease)) if self.cancels_creations && txn.exists(&keys::external_task(id))? => {
                    incomplete.push(*lease)
                }
                Some(LeaseRecord::Secret(lease)) => secrets.push(*lease),
                None => {}
            }
        }
        drop(txn);
        ctx.write_each(&token_keys, |txn, key| Ok(tokens.revoke_tree(txn, key, ctx.now(), MARKED_PER_TREE)?)).await?;
        let removed = ctx.write_each(&spared, |txn, id| {
            if let Some(LeaseRecord::Secret(lease)) = find(txn, id)?
                && !is_ending(txn, &lease, ctx.now())?
            {
                LeaseManager::remove(txn, &lease);
            }
            Ok(())
        });
        removed.await?;
        for lease in incomplete {
            if !ctx.write(|txn| LeaseManager::cancel_creation(txn, &lease.id, ctx.now())).await? {
                secrets.push(lease);
            }
        }
        self.progress.advance(page.len() - secrets.len());
        self.revoke_secrets(secrets).await
    }

    async fn revoke_secrets(&mut self, mut secrets: Vec<Lease>) -> Result<(), EngineError> {
        while !secrets.is_empty() {
            // Concurrent revocations can deadlock in a database, or time out in its connection pool. So they are repeated one at a
            // time, for as long as that helps.
            let mut may_repeat = secrets.len() > 1;
            for (lease, error) in self.revoke_until_failure(&mut secrets).await {
                let result = if may_repeat { self.leases.revoke_with_worker(&lease).await } else { Err(error) };
                may_repeat = result.is_ok();
                match result {
                    Ok(()) => self.progress.advance(1),
                    Err(error) => self.handle_failure(&lease, error).await?,
                }
            }
        }
        Ok(())
    }

    /// Revokes `secrets` concurrently. After a failure, starts no more of them. Returns the failures.
    async fn revoke_until_failure(&self, secrets: &mut Vec<Lease>) -> Vec<(Lease, EngineError)> {
        let mut running = FuturesUnordered::new();
        let mut failures = Vec::new();
        loop {
            while failures.is_empty()
                && running.len() < WORKERS_PER_MOUNT
                && let Some(lease) = secrets.pop()
            {
                running.push(async move { self.leases.revoke_with_worker(&lease).await.map_err(|error| (lease, error)) });
            }
            match running.next().await {
                Some(Ok(())) => self.progress.advance(1),
                Some(Err(failure)) => failures.push(failure),
                None => return failures,
            }
        }
    }

    async fn handle_failure(&mut self, lease: &Lease, error: EngineError) -> Result<(), EngineError> {
        let LeaseManager { ctx, mounts, .. } = self.leases;
        let may_revoke = !ctx.is_held()? && ctx.permits(Action::ExpireLeases, Scope::Local).is_ok();
        if self.on_failure == OnFailure::Stop || !may_revoke {
            return Err(error);
        }
        let is_forced = self.on_failure == OnFailure::Forget;
        let stored = ctx.write(|txn| {
            match find(txn, &lease.id)? {
                Some(LeaseRecord::Secret(lease)) if is_forced => LeaseManager::remove(txn, &lease),
                Some(LeaseRecord::Secret(lease)) if !lease.is_irrevocable => {
                    LeaseManager::mark_irrevocable(txn, *lease, &error.to_string())
                }
                _ => {}
            }
            Ok(())
        });
        stored.await?;
        // No retry can revoke the lease of a closed mount.
        if is_forced || mounts.is_closed(&lease.mount_id) {
            self.progress.advance(1);
        } else {
            self.last_error = Some(error);
        }
        Ok(())
    }
}

/// Reports whether the secret of `lease` is to be revoked anyway: the lease has expired or failed, or its token is revoked.
fn is_ending(txn: &mut Txn, lease: &Lease, now: Timestamp) -> Result<bool, BarrierError> {
    let is_due = lease.expires_ms <= now.0 || lease.is_revoking || lease.is_irrevocable;
    Ok(is_due || read_entry(txn, &lease.token_key)?.is_some_and(|token| token.is_revoked))
}
