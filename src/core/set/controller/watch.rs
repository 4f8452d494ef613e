//! The loop that calls other sites, on the active node: it queries the members that may know a later primary, and notifies replaced
//! primaries. Not here: the calls before a promotion (`peers::survey`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use parking_lot::MutexGuard;
use tokio::time::{MissedTickBehavior, sleep};

use super::Controller;
use crate::set::protocol::PromotionNotice;
use crate::set::record::{Member, members};
use coffer_sdk::EngineError;

const TICK: Duration = Duration::from_millis(500);
/// Delay between two queries of one member.
const QUERY_INTERVAL: Duration = Duration::from_secs(2);

/// Equal calls run one after the other. A notice with new content doesn't wait for the delay of the last one.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum CallId {
    Query { member: String },
    Notice { addrs: Vec<String>, authority: String, notice: PromotionNotice },
}

/// Returns the delay before its repetition.
type PeerCall<'a> = BoxFuture<'a, Duration>;

impl Controller {
    /// Runs on the active node until it is dropped.
    pub async fn watch_peers(self: Arc<Self>) {
        let mut running_ids = BTreeSet::new();
        let mut running = FuturesUnordered::new();
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                Some(id) = running.next() => {
                    running_ids.remove(&id);
                }
                _ = tick.tick() => {
                    self.site.follow_stored_primary();
                    for (id, call) in self.needed_calls().unwrap_or_default() {
                        if running_ids.insert(id.clone()) {
                            running.push(call.then(sleep).map(|()| id));
                        }
                    }
                    self.measure_unacknowledged();
                }
            }
        }
    }

    fn needed_calls(&self) -> Result<Vec<(CallId, PeerCall<'_>)>, EngineError> {
        let mut calls = Vec::new();
        let role = self.site.role();
        let Some(set) = role.set() else { return Ok(calls) };
        for (id, member) in self.members_to_query()? {
            let query = self.exchange_states(id.clone(), member).map(|()| QUERY_INTERVAL);
            calls.push((CallId::Query { member: id }, query.boxed()));
        }
        let record = self.site.role_record()?;
        for former in &record.replaced {
            let notice = self.current_notice(set, &role, &record);
            let id =
                CallId::Notice { addrs: former.cluster_addrs.clone(), authority: former.identity.ca_pem.clone(), notice: notice.clone() };
            calls.push((id, self.notify(former.clone(), notice).boxed()));
        }
        Ok(calls)
    }

    /// A working stream proves that both ends agree on the primary, so a healthy set makes no queries.
    fn members_to_query(&self) -> Result<BTreeMap<String, Member>, EngineError> {
        let role = self.site.role();
        let is_following = role.is_secondary() && self.site.has_active_primary();
        if !self.site.is_in_service() || is_following {
            return Ok(BTreeMap::new());
        }
        let mut members = members(&mut self.site.begin()?, self.log)?;
        for secondary in self.streams.secondaries().iter().filter(|secondary| secondary.is_following && role.is_active_primary()) {
            members.remove(&secondary.id);
        }
        Ok(members)
    }

    pub async fn exchange_states(&self, id: String, member: Member) {
        let Ok(theirs) = self.peers.query(&member, None).await else { return };
        match self.observe_response(&theirs).await {
            Ok(()) => self.responded_members().extend([id]),
            Err(error) => tracing::warn!(%error, member = id, "failed to store what a member has reported, retrying"),
        }
    }

    /// Ids of the members that have responded since this node became active.
    pub fn responded_members(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.responses.members.lock()
    }
}
