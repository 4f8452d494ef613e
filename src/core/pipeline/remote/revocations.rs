//! Revocations whose target another site may have: a paths filter withholds the rows, this site is cut off, or the target is local there.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::sites::Sites;
use crate::access::lease::{LeaseManager, SharedRevocation};
use crate::access::token::id;
use crate::base::{LoopService, SiteSet as _, WriteError, keys, portable};
use crate::mounts::all_paths;
use crate::pipeline::prepare::RouteTarget;
use coffer_sdk::{EngineError, Request, Revocation};
use coffer_types::{NamespaceId, Revision, RowKey, Scope, WalIndex};

const INTERVAL: Duration = Duration::from_secs(2);
/// Minimum lifetime of a shared revocation: the time for a site that has received it before its key.
const RETENTION: Duration = Duration::from_secs(30);

const ONLY_OWN: &str =
    "Other sites keep their local tokens and leases below this prefix. To revoke those too, use -all-sites, or all_sites=true.";
const FILTERED: &str = "a paths filter keeps this mount from this site, so nothing was revoked: send the request to the primary";
const PARTLY_FILTERED: &str = "This site has a paths filter, and has revoked only the leases of the mounts that it has. Repeat the request \
                               at the primary.";
const CUT_OFF: &str = "This site has no primary, and has revoked only its local leases. Other sites may have issued portable ones since. \
                       Repeat the request at the primary.";

impl Sites {
    /// Returns a warning if `request` revokes by prefix, and may miss leases.
    ///
    /// # Errors
    /// If its target is of a mount that this site doesn't receive: an absent row proves nothing then.
    pub fn check_revocation(&self, request: &Request, target: &RouteTarget<'_>) -> Result<Option<&'static str>, EngineError> {
        let Some(revocation) = target.route.revocation else { return Ok(None) };
        let namespace = &target.mounted.mount.namespace.id;
        if revocation == Revocation::Prefix {
            let prefix = format!("{}/", target.captures.get("prefix").trim_end_matches('/'));
            let is_local = self.mounts.router()?.find(namespace, &prefix).is_some_and(|(mounted, _)| mounted.mount.scope != Scope::Shared);
            if is_local || !self.has_other_sites() {
                return Ok(None);
            }
            let spares_other_sites = request.data.flag("all_sites")? != Some(true);
            return Ok(self.check_portable_prefix(namespace, &prefix)?.or(spares_other_sites.then_some(ONLY_OWN)));
        }

        let field = |name| request.data.get(name)?.as_str();
        let of_ids = [field("accessor"), field("lease_id"), Some(target.path)].into_iter().flatten().filter_map(portable::home_mount);
        let mut home_mounts = of_ids.chain(field("token").and_then(id::home_mount));
        if home_mounts.all(|home_mount| self.receives_tokens_of(home_mount, namespace)) {
            Ok(None)
        } else {
            Err(EngineError::invalid(FILTERED))
        }
    }

    fn check_portable_prefix(&self, namespace: &NamespaceId, prefix: &str) -> Result<Option<&'static str>, EngineError> {
        let store = &self.context.store;
        if !self.uses_portable_rows() {
            return Ok(None);
        }
        let is_filtered = store.role().is_secondary() && store.positions().performance.is_filtered();
        let router = self.mounts.router()?;
        match router.find(namespace, prefix) {
            None if is_filtered && router.first_below(namespace, prefix).is_none() => Err(EngineError::invalid(FILTERED)),
            None if is_filtered => Ok(Some(PARTLY_FILTERED)),
            _ => Ok(self.is_cut_off().then_some(CUT_OFF)),
        }
    }
}

/// Returns the service that applies each [`SharedRevocation`] at this site, and on the primary deletes those that all sites have.
pub(crate) fn shared_revocations(sites: Arc<Sites>, leases: Arc<LeaseManager>) -> LoopService {
    LoopService::new("shared revocations", move || run(sites.clone(), leases.clone()))
}

async fn run(sites: Arc<Sites>, leases: Arc<LeaseManager>) {
    let mut applied = AppliedRevocations::new();
    loop {
        sleep(INTERVAL).await;
        if let Err(error) = sites.settle_revocations(&leases, &mut applied).await {
            tracing::warn!(%error, "failed to apply the revocations of other sites, retrying");
        }
    }
}

/// The rows that this node has applied: their revision, the end of the shared log at that time, and the time.
type AppliedRevocations = BTreeMap<RowKey, (Option<Revision>, WalIndex, Instant)>;

impl Sites {
    /// A secondary applies a row before it stores it, unless it lacks the key. Rows of a hand-over reach the primary unapplied too.
    async fn settle_revocations(&self, leases: &LeaseManager, applied: &mut AppliedRevocations) -> Result<(), EngineError> {
        let mut txn = self.context.begin().map_err(WriteError::from)?;
        let (rows, end) = (all_paths(&txn, &keys::shared_revocations())?, txn.reader().positions().performance.wal);
        applied.retain(|row, _| rows.binary_search(row).is_ok());
        if rows.is_empty() || !txn.reader().capabilities().local_writes {
            return Ok(());
        }
        for row in rows {
            let revision = txn.revision(&row)?;
            if applied.get(&row).is_none_or(|(earlier, ..)| *earlier != revision)
                && let Some(revocation) = txn.get_json::<SharedRevocation>(&row)?
            {
                leases.apply_revocation(&revocation).await?;
                applied.insert(row, (revision, end, Instant::now()));
            }
        }
        let due = Vec::from_iter(applied.iter().filter(|(_, (.., applied_at))| applied_at.elapsed() >= RETENTION));
        let Some(newest) = due.iter().map(|(_, (_, wal, _))| *wal).max().filter(|_| txn.reader().capabilities().shared_writes) else {
            return Ok(());
        };
        if self.secondaries_without(Some(newest)).unconfirmed.is_some_and(|sites| sites.is_empty()) {
            let deleted = self.context.write_each(&due, |txn, (row, (revision, ..))| {
                if txn.revision(row)? == *revision {
                    txn.delete((*row).clone());
                }
                Ok(())
            });
            deleted.await?;
        }
        Ok(())
    }
}
