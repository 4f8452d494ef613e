//! The fields of `sys/replication/config` about automatic failover. Turning it on needs all voters, turning it off only the primary.

use std::ops::RangeInclusive;
use std::time::Duration;

use serde_json::{Map, Value, json};
use tokio::time::timeout;

use crate::base::NodeCheck;
use crate::set::record::{FailoverSettings, ReplicationConfig, complete_members, members, own_identity};
use crate::set::site::cannot;
use crate::set::{Replication, dry_run};
use coffer_crypto::entropy::random_uuid;
use coffer_failover::{Group, GroupConfig, JoinToken};
use coffer_rules::Durability;
use coffer_sdk::{Call, EngineError};
use coffer_types::limits::FAILOVER_VOTERS_MIN;
use coffer_types::{go_duration, object};

const DAY: Duration = Duration::from_secs(24 * 3600);
const FORMATION_TIMEOUT: Duration = Duration::from_secs(10);
const NOT_FORMED: &str = "The sites have not agreed on a candidate yet, so no failover is possible. Watch `coffer replication topology`.";
const NOT_CLOSED: &str = "The failover group has not confirmed this. Sites that are cut off from this one may still elect another primary, \
                          which replaces this one when they reconnect.";
const NOT_A_TOKEN: &str = "witness must be the content of the file join-token in the data folder of a witness, or empty to remove it";

impl FailoverSettings {
    pub(in crate::set) fn describe(&self) -> Map<String, Value> {
        object(json!({
            "auto_failover": self.group.is_some(),
            "failover_timeout": self.timeout.as_secs(),
            "failover_cooldown": self.cooldown.as_secs(),
            "failover_priority": self.priority,
            "max_lag": self.max_lag.as_secs(),
            "witness": self.witness_addr(),
        }))
    }

    fn witness_addr(&self) -> &str {
        self.witness.as_ref().and_then(|(_, witness)| witness.addrs.first()).map_or("", String::as_str)
    }
}

fn update_duration(call: &Call<'_>, name: &str, range: RangeInclusive<Duration>, value: &mut Duration) -> Result<(), EngineError> {
    *value = call.data().ttl(name)?.map_or(*value, |ttl| Duration::from_secs(ttl.0));
    let min = go_duration(*range.start());
    let max = go_duration(*range.end());
    if range.contains(value) { Ok(()) } else { Err(cannot(&format!("{name} must be between {min} and {max}"))) }
}

impl Replication {
    /// Applies the fields of `call` to `settings`. Returns the join secret of a witness that it names.
    pub(super) async fn update_failover(&self, call: &Call<'_>, settings: &mut FailoverSettings) -> Result<String, EngineError> {
        update_duration(call, "failover_timeout", GroupConfig::TIMEOUTS, &mut settings.timeout)?;
        update_duration(call, "failover_cooldown", Duration::ZERO..=DAY, &mut settings.cooldown)?;
        update_duration(call, "max_lag", Duration::from_secs(1)..=DAY, &mut settings.max_lag)?;
        if let Some(ids) = call.data().texts("failover_priority")?.filter(|ids| *ids != settings.priority) {
            self.check_priority(&ids)?;
            settings.priority = ids;
        }
        let is_on = call.data().flag("auto_failover")?.unwrap_or(settings.group.is_some());
        let witness_before = settings.witness.clone();
        let mut join_secret = String::new();
        match call.data().text("witness")?.filter(|text| text != settings.witness_addr()).as_deref() {
            None => {}
            Some("") => settings.witness = None,
            Some(_) if !is_on => return Err(cannot("a witness needs auto_failover=true")),
            Some(text) => {
                let token = JoinToken::parse(text).ok_or_else(|| cannot(NOT_A_TOKEN))?;
                settings.witness = Some((token.id, token.voter));
                join_secret = token.secret;
            }
        }
        if !is_on {
            settings.group = None;
        } else if settings.group.is_none() || settings.witness != witness_before {
            settings.group = Some(self.plan_group(settings).await?);
            settings.set = self.supervisor.widest_set();
        }
        settings.group.iter_mut().for_each(|group| group.timeout = settings.timeout);
        Ok(join_secret)
    }

    fn check_priority(&self, ids: &[String]) -> Result<(), EngineError> {
        let mut txn = self.site.begin()?;
        let mut members = members(&mut txn, self.log)?;
        let complete = complete_members(&mut txn, self.log)?;
        if let Some(id) = ids.iter().find(|id| members.contains_key(*id) && !complete.contains(*id)) {
            return Err(cannot(&format!("failover_priority: {id:?} has a paths filter, so it can't replace the primary")));
        }
        members.extend(self.supervisor.own_clusters()?);
        let names = Vec::from_iter(members.keys().cloned()).join(", ");
        match ids.iter().find(|id| members.remove(*id).is_none()) {
            Some(id) => Err(cannot(&format!("failover_priority: {id:?} is repeated or no member. The members are: {names}"))),
            None => Ok(()),
        }
    }

    async fn plan_group(&self, settings: &FailoverSettings) -> Result<GroupConfig, EngineError> {
        if settings.group.is_none() {
            self.ctx.require_all_nodes(NodeCheck::Responds).await?;
        }
        let voters = self.supervisor.collect_voters(settings).await?;
        if voters.len() < FAILOVER_VOTERS_MIN {
            return Err(cannot(&format!(
                "automatic failover needs {FAILOVER_VOTERS_MIN} voters, and this set would have {}: without a majority, a lost site looks like a \
                 broken link. Activate another site, or start `coffer witness` and pass its join token as witness",
                voters.len().max(1)
            )));
        }
        if let Some(config) = settings.group.clone() {
            let present = config.voters.keys().chain(&config.leaving).cloned().collect();
            return Ok(config.with_voters(voters, present));
        }
        let (id, founder) = (random_uuid(self.ctx.entropy.as_ref()), own_identity(&mut self.site.begin()?)?.cluster_id);
        Ok(GroupConfig { id, founder, timeout: settings.timeout, voters, stolen: [].into(), leaving: [].into() })
    }

    /// Pairs the witness, or closes the group, before `config` is stored. Returns a warning.
    pub(super) async fn prepare_group(
        &self,
        call: &Call<'_>,
        before: &ReplicationConfig,
        config: &ReplicationConfig,
        join_secret: &str,
    ) -> Result<Option<String>, EngineError> {
        let settings = &config.failover;
        let is_dry_run = dry_run::is_requested(call)?;
        if settings.group.is_none() {
            return Ok((before.failover.group.is_some() && !self.close_group(is_dry_run).await).then(|| NOT_CLOSED.to_owned()));
        }
        if before.failover.group.is_none() || !join_secret.is_empty() {
            self.supervisor.update_witness(settings, join_secret, is_dry_run).await.map_err(|reason| {
                EngineError::Unavailable(format!(
                    "failed to pair the witness ({reason}). Check that it runs at {}. A witness of another set needs an empty data folder",
                    settings.witness_addr()
                ))
            })?;
        }
        let loss = go_duration(settings.max_async_loss());
        Ok((config.durability == Durability::Async).then(|| {
            format!("Durability is async: a failover can lose the writes of the last {loss}. With durability=sync, it loses none.")
        }))
    }

    /// Returns a warning if the voters can't replace a broken connection, or elect their leader, within the timeout.
    pub(super) fn warn_of_distance(&self, settings: &FailoverSettings) -> Result<Option<String>, EngineError> {
        let Some(group) = &settings.group else { return Ok(None) };
        let mut members = members(&mut self.site.begin()?, self.log)?;
        members.retain(|_, member| group.voters.contains_key(&member.site.cluster_id));
        let round_trips = members.iter().filter_map(|(id, member)| Some((self.peers.distance(&member.site).round_trip?, id)));
        let Some((round_trip, id)) = round_trips.max() else { return Ok(None) };
        let needed = round_trip * GroupConfig::ROUND_TRIPS_PER_TIMEOUT;
        Ok((needed > settings.timeout).then(|| {
            format!(
                "The round trip to {id:?} is {} ms, so a failover_timeout of {} can cause needless failovers. Set failover_timeout={}s.",
                round_trip.as_millis(),
                go_duration(settings.timeout),
                needed.as_millis().div_ceil(1000)
            )
        }))
    }

    async fn close_group(&self, is_dry_run: bool) -> bool {
        let Some(group) = self.gate.group().filter(|group| group.has_quorum()) else { return false };
        match group.state().close(group.id(), self.gate.rank()) {
            Some(closed) => is_dry_run || group.propose(closed).await.is_ok(),
            None => group.state().is_closed,
        }
    }

    /// Starts or stops the voter after the settings have changed. Waits until a new group could fail over, or returns a warning.
    pub(super) async fn await_group(&self, is_new: bool) -> Option<String> {
        self.gate.supervision.wake.notify_one();
        let is_ready = |group: &Group| !group.state().candidates.is_empty() && group.voters().keys().all(|id| group.reaches(id));
        let formed = self.gate.until(self.log, || self.gate.group().filter(|group| is_ready(group)));
        (is_new && timeout(FORMATION_TIMEOUT, formed).await.is_err()).then(|| NOT_FORMED.to_owned())
    }

    /// Refuses to disable this type of replication if its secondaries would elect another primary.
    pub(super) fn check_auto_failover_is_off(&self) -> Result<(), EngineError> {
        let policy = self.gate.policy();
        let role = self.site.role();
        let is_on = policy.config.failover.group.is_some() && role.set().is_some_and(|set| set.as_str() == policy.config.failover.set);
        if is_on && role.is_active_primary() {
            return Err(cannot("the secondaries would elect another primary: set auto_failover=false at sys/replication/config first"));
        }
        Ok(())
    }
}
