//! The loop that calls other sites, on the active node: it queries the members that may know a later primary, and notifies replaced
//! primaries. Not here: the choice of those members (`search`), the calls before a promotion (`peers::survey`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use parking_lot::MutexGuard;
use tokio::time::{Instant, MissedTickBehavior, sleep};

use super::Controller;
use super::search::{QUERY_INTERVAL, Search};
use crate::set::protocol::PromotionNotice;
use crate::set::record::Member;
use coffer_sdk::EngineError;

const TICK: Duration = Duration::from_millis(500);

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
        let mut search = None;
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                Some(id) = running.next() => {
                    running_ids.remove(&id);
                }
                _ = tick.tick() => {
                    self.site.follow_stored_primary();
                    for (id, call) in self.needed_calls(&mut search).unwrap_or_default() {
                        if running_ids.insert(id.clone()) {
                            running.push(call.then(sleep).map(|()| id));
                        }
                    }
                    self.measure_unacknowledged();
                }
            }
        }
    }

    fn needed_calls(&self, search: &mut Option<Search>) -> Result<Vec<(CallId, PeerCall<'_>)>, EngineError> {
        let role = self.site.role();
        let Some(set) = role.set() else { return Ok(Vec::new()) };
        let mut calls = self.needed_queries(search)?;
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
    fn needed_queries(&self, search: &mut Option<Search>) -> Result<Vec<(CallId, PeerCall<'_>)>, EngineError> {
        let role = self.site.role();
        let is_following = role.is_secondary() && self.site.has_active_primary();
        let ongoing = search.take();
        if !self.site.is_in_service() || is_following {
            return Ok(Vec::new());
        }
        let directory = self.site.directory()?;
        let (ids, delay) = if role.is_active_primary() {
            let following = self.linked();
            (directory.members.keys().filter(|id| !following.contains(*id)).collect(), QUERY_INTERVAL)
        } else {
            let search = search.insert(ongoing.unwrap_or_else(|| Search::begin(&directory, Instant::now())));
            search.members(&directory, self.responses.reported_primary.lock().as_deref(), Instant::now())
        };
        let query = |id: &String| {
            let query = self.exchange_states(id.clone(), directory.members[id].clone()).map(move |()| delay);
            (CallId::Query { member: id.clone() }, query.boxed())
        };
        Ok(ids.into_iter().map(query).collect())
    }

    pub async fn exchange_states(&self, id: String, member: Member) {
        let Ok(theirs) = self.peers.query(&member, None).await else { return };
        if theirs.follows.is_some() && theirs.generation >= self.site.role().latest().0 {
            self.responses.reported_primary.lock().clone_from(&theirs.follows);
        }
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
