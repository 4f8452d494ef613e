//! Queries the members that may know a later primary: continuously on the active node, and once before a promotion.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, MissedTickBehavior, sleep, timeout};

use super::discovery::{Direction, SiteState};
use super::{Member, is_same_member, members};
use crate::replication::Replication;
use coffer_sdk::EngineError;
use coffer_types::Generation;

const TICK: Duration = Duration::from_millis(500);
/// Delay between two queries of one member.
const QUERY_INTERVAL: Duration = Duration::from_secs(2);
/// Time limit for the responses before a promotion.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(1);
/// Time limit for catching up with a primary that a survey has found.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// What the other members have reported before a promotion.
#[derive(Debug, Default)]
pub(in crate::replication) struct Survey {
    /// The latest generation that any of them knows.
    pub generation: Generation,
    /// The latest primary besides the one that this cluster follows.
    other_primary: Option<SiteState>,
}

impl Survey {
    /// API address of a cluster that was promoted since this one lost its primary.
    pub fn other_primary_addr(&self) -> Option<&str> {
        Some(&self.other_primary.as_ref()?.claim.as_ref()?.site.api_addr)
    }
}

impl Replication {
    /// Runs on the active node until it is dropped.
    pub(in crate::replication) async fn watch_members(self: Arc<Self>) {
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

    /// Publishes the directory after each change, and when this cluster's own addresses may have changed. Runs until it is dropped.
    pub(in crate::replication) async fn maintain_directory(self: Arc<Self>) {
        loop {
            if let Err(error) = self.publish_directory().await {
                tracing::warn!(%error, "failed to publish the members of the replication set, retrying");
            }
            let _ = timeout(QUERY_INTERVAL, self.directory_changed.notified()).await;
        }
    }

    /// A working stream proves that both ends agree on the primary, so a healthy set makes no queries.
    fn members_to_query(&self) -> Result<BTreeMap<String, Member>, EngineError> {
        let role = self.role();
        if role.set().is_none() || !self.is_in_service() || role.is_secondary() && self.has_active_primary() {
            return Ok(BTreeMap::new());
        }
        let mut members = members(&mut self.begin()?)?;
        for secondary in self.streams.secondaries().iter().filter(|secondary| secondary.is_following && role.is_active_primary()) {
            members.remove(&secondary.id);
        }
        Ok(members)
    }

    async fn exchange_states(&self, id: String, member: Member) -> String {
        if let Some(theirs) = self.query(&member).await {
            match self.learn(&theirs, Direction::Response).await {
                Ok(()) => self.responded_members().extend([id.clone()]),
                Err(error) => tracing::warn!(%error, member = id, "failed to store what a member has reported, retrying"),
            }
        }
        id
    }

    /// Ids of the members that have responded since this node became active.
    pub(in crate::replication) fn responded_members(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.responded.lock().expect("no holder of this lock panics")
    }

    /// Queries all members but this secondary's primary, which the promotion notifies. Changes nothing here.
    pub(in crate::replication) async fn survey(&self) -> Result<Survey, EngineError> {
        if self.is_dr() {
            return Ok(Survey::default());
        }
        let (members, primary) = (members(&mut self.begin()?)?, self.role_record()?.primary);
        let is_primary =
            |member: &Member| primary.as_ref().is_some_and(|primary| is_same_member(&primary.identity.ca_pem, &member.site.ca_pem));
        let queries = members.values().filter(|member| !is_primary(member)).map(|member| timeout(SURVEY_TIMEOUT, self.query(member)));
        let states: Vec<SiteState> = join_all(queries).await.into_iter().flatten().flatten().collect();
        let generation = Generation(states.iter().map(|state| state.generation).max().unwrap_or_default());
        let primaries = states.into_iter().filter(|state| state.claim.is_some() && state.generation >= self.role().generation().0);
        Ok(Survey { generation, other_primary: primaries.max_by_key(|state| state.generation) })
    }

    /// Follows the primary that `survey` has found, if any, and waits for its records. The promotion then replaces that one.
    pub(in crate::replication) async fn catch_up(&self, survey: &Survey) -> Result<(), EngineError> {
        let Some(primary) = &survey.other_primary else { return Ok(()) };
        self.learn(primary, Direction::Response).await?;
        let is_following = self.role_record()?.primary.is_some() && self.role().generation().0 >= primary.generation;
        let has_caught_up = || {
            let status = self.streams.sync_status();
            self.has_active_primary() && !status.is_comparing && status.behind_ms == Some(0)
        };
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        while is_following && !has_caught_up() && Instant::now() < deadline {
            sleep(TICK / 10).await;
        }
        Ok(())
    }
}
