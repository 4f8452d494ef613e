//! Queries the members that may know a later primary: continuously, on the active node. Not here: before a promotion (`survey`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, MissedTickBehavior};

use super::Controller;
use crate::replication::record::{Member, members};
use coffer_sdk::EngineError;

const TICK: Duration = Duration::from_millis(500);
/// Delay between two queries of one member.
const QUERY_INTERVAL: Duration = Duration::from_secs(2);

impl Controller {
    /// Runs on the active node until it is dropped.
    pub async fn watch_members(self: Arc<Self>) {
        // Members without a time have a query in flight.
        let mut next_query: BTreeMap<String, Option<Instant>> = BTreeMap::new();
        let mut queries = FuturesUnordered::new();
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                Some(id) = queries.next() => next_query.extend([(id, Some(Instant::now() + QUERY_INTERVAL))]),
                _ = tick.tick() => {
                    next_query.retain(|_, at| at.is_none_or(|at| at > Instant::now()));
                    for (id, member) in self.members_to_query().unwrap_or_default() {
                        if !next_query.contains_key(&id) {
                            next_query.insert(id.clone(), None);
                            queries.push(self.exchange_states(id, member));
                        }
                    }
                }
            }
        }
    }

    /// A working stream proves that both ends agree on the primary, so a healthy set makes no queries.
    fn members_to_query(&self) -> Result<BTreeMap<String, Member>, EngineError> {
        let role = self.site.role();
        let is_following = role.is_secondary() && self.site.has_active_primary();
        if role.set().is_none() || !self.site.is_in_service() || is_following {
            return Ok(BTreeMap::new());
        }
        let mut members = members(&mut self.site.begin()?, self.log)?;
        for secondary in self.streams.secondaries().iter().filter(|secondary| secondary.is_following && role.is_active_primary()) {
            members.remove(&secondary.id);
        }
        Ok(members)
    }

    pub async fn exchange_states(&self, id: String, member: Member) -> String {
        if let Some(theirs) = self.peers.query(&member, None).await {
            match self.observe_response(&theirs).await {
                Ok(()) => self.responded_members().extend([id.clone()]),
                Err(error) => tracing::warn!(%error, member = id, "failed to store what a member has reported, retrying"),
            }
        }
        id
    }

    /// Ids of the members that have responded since this node became active.
    pub fn responded_members(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.responses.members.lock().expect("no holder of this lock panics")
    }
}
