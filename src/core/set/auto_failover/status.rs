//! Status and metrics of automatic failover, as this cluster's voter sees it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{OptionFuture, join_all};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::Supervisor;
use crate::set::controller::Controller;
use crate::set::peers::Peers;
use crate::set::record::Member;
use coffer_failover::Group;
use coffer_rules::{Mandate, NotReady, Rehearsal, Survey, VoterCheck, plan_promotion};
use coffer_sdk::EngineError;

const REHEARSAL_INTERVAL: Duration = Duration::from_millis(500);
const READY: &str = "coffer_replication_auto_failover_ready";

impl Supervisor {
    /// The state of the failover group; `Null` if automatic failover is off, or this cluster doesn't vote.
    pub fn failover_status(&self) -> Value {
        let Some(group) = self.voting_group() else { return Value::Null };
        let state = group.state();
        let voters = group.voters();
        let pause = self.expected_pause(&group);
        let policy = self.gate.policy();
        let name = |id: &String| voters.get(id).map(|voter| &voter.name);
        let describe =
            |id: &String| json!({ "id": name(id), "reachable": group.reaches(id), "candidate": state.candidates.contains_key(id) });
        let mut ids = Vec::from_iter(voters.keys());
        ids.sort_by_key(|id| name(id));
        json!({
            "ready": pause.is_ok(),
            "reason": pause.as_ref().err().map(NotReady::to_string),
            "expected_pause_seconds": pause.ok().map(|pause| pause.as_millis().div_ceil(1000)),
            "primary": name(&state.primary),
            "elected": state.election.as_ref().map(|election| name(&election.successor)),
            "failovers": state.failovers,
            "max_loss_seconds": if state.is_synchronous { 0 } else { policy.config.failover.max_async_loss().as_secs() },
            "voters": ids.into_iter().map(describe).collect::<Value>(),
        })
    }

    pub(super) fn measure_failover(&self) {
        metrics::gauge!(READY).set(self.voting_group().map_or(f64::NAN, |group| self.expected_pause(&group).is_ok().into()));
    }

    /// Returns how long writes would pause if the primary's site were lost now. The limit is the time for which logins are held.
    fn expected_pause(&self, group: &Group) -> Result<Duration, NotReady> {
        let config = &self.gate.policy().config;
        group.outlook(config.failover.cooldown).expected_pause(config.durability, self.gate.failover_time())
    }

    /// Plans this cluster's promotion as if the primary were lost, for the status of all sites. Runs until it is dropped.
    pub(super) async fn rehearse_promotions(&self) {
        loop {
            if let Some(group) = self.gate.group() {
                let refused = |error: EngineError| Rehearsal { obstacle: Some(error.to_string()), ..Rehearsal::default() };
                let rehearsal = self.rehearse_promotion(&group).await.unwrap_or_else(refused);
                let site = &self.follower().site;
                let lacks_copy = site.begin().and_then(|mut txn| site.log_tip(&mut txn)).is_err();
                group.set_rehearsal(Rehearsal { lacks_copy, ..rehearsal });
                group.set_checked(VoterCheck::Rehearsal, true);
            }
            sleep(REHEARSAL_INTERVAL).await;
        }
    }

    async fn rehearse_promotion(&self, group: &Group) -> Result<Rehearsal, EngineError> {
        if (self.is_unaudited)() {
            return Err(EngineError::Unavailable("all its audit devices fail".to_owned()));
        }
        if group.has_wrong_clock() {
            return Err(EngineError::Unavailable("its clock differs from those of the other sites".to_owned()));
        }
        let controller = self.follower();
        let site = &controller.site;
        let state = group.state();
        let mut survivors = site.directory()?.members.clone();
        survivors.retain(|_, member| member.site.cluster_id != state.primary && !group.misses(&member.site.cluster_id));
        let unreachable = if site.role().is_secondary() { connect(&controller.peers, group, &survivors).await } else { BTreeMap::new() };
        survivors.retain(|id, _| !unreachable.contains_key(id));
        let mandate = Mandate::Election { is_synchronous: state.is_synchronous };
        let candidate = site.as_candidate(&mut site.begin()?)?;
        let plan = plan_promotion(&candidate, &Survey::caught_up_with(survivors.keys()), mandate);
        let reasons: String = unreachable.iter().map(|(id, reason)| format!("; it can't call {id:?} ({reason})")).collect();
        plan.map_err(|error| EngineError::Unavailable(format!("{error}{reasons}")))?;

        let mut rehearsal = Rehearsal::default();
        let voters = group.voters();
        for (id, member) in survivors.iter().filter(|(_, member)| voters.contains_key(&member.site.cluster_id)) {
            let others = Survey::caught_up_with(survivors.keys().filter(|other| *other != id));
            if plan_promotion(&candidate, &others, mandate).is_err() {
                rehearsal.needs.insert(member.site.cluster_id.clone());
            }
        }
        Ok(rehearsal)
    }

    /// Returns the controller of the role in which this cluster would be promoted.
    fn follower(&self) -> &Controller {
        if self.dr.site.role().is_secondary() { &self.dr } else { &self.performance }
    }

    fn voting_group(&self) -> Option<Arc<Group>> {
        self.gate
            .group()
            .filter(|group| self.gate.policy().config.failover.group.as_ref().is_some_and(|config| config.voters.contains_key(group.id())))
    }
}

/// Opens the connections that a failover needs to the voters among `survivors`. Returns the members that fail, with the reasons.
async fn connect(peers: &Peers, group: &Group, survivors: &BTreeMap<String, Member>) -> BTreeMap<String, String> {
    let state = group.state();
    let voters = group.voters();
    let misses_primary = group.misses(&state.primary);
    let connect_to = async |(id, member): (&String, &Member)| {
        let may_succeed = misses_primary && state.candidates.contains_key(&member.site.cluster_id);
        let preparation = OptionFuture::from(may_succeed.then(|| peers.prepare_to_follow(&member.site)));
        let (connected, _) = tokio::join!(peers.connect(&member.site), preparation);
        Some((id.clone(), connected.err()?))
    };
    let mut calls = Vec::new();
    for survivor in survivors {
        if voters.contains_key(&survivor.1.site.cluster_id) {
            calls.push(connect_to(survivor));
        }
    }
    join_all(calls).await.into_iter().flatten().collect()
}
