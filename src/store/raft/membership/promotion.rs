//! Judges the members of a leader's group, for the rule that chooses the voters (`voters`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use openraft::{RaftMetrics, ServerState};
use tokio::time::Instant;

use super::voters::{self, Candidate, Step, Voting};
use super::{has_answered, has_placements, is_committed, is_joint};
use crate::network::contact::RoundTrips;
use crate::types::{LogId, MemberInfo, Types};
use coffer_types::NodeId;

/// A learner that lacks at most this number of entries has caught up.
const CAUGHT_UP_ENTRIES: u64 = 500;
/// Time for which settings are cached while the membership stays the same, because each committed entry causes an observation.
const SETTINGS_AGE_MAX: Duration = Duration::from_secs(1);

/// The settings of autopilot that decide who votes.
#[derive(Clone, Copy, Debug)]
pub struct VoterSettings {
    /// Time for which a learner must respond before it votes.
    pub stabilization_time: Duration,
    /// A spare replaces a voter that is silent for longer.
    pub last_contact_threshold: Duration,
    /// Whether members with a higher upgrade version take the votes.
    pub migrates: bool,
}

impl Default for VoterSettings {
    fn default() -> Self {
        Self { stabilization_time: Duration::ZERO, last_contact_threshold: Duration::from_secs(10), migrates: true }
    }
}

/// Returns the settings; `None` while they can't be read.
pub type VoterSettingsSource = Box<dyn Fn() -> Option<VoterSettings> + Send + Sync>;

/// State of the leader's choice.
pub struct Promotions {
    /// Without a source, the defaults apply.
    source: Arc<OnceLock<VoterSettingsSource>>,
    /// With the time and the membership for which they were read.
    settings: Option<(VoterSettings, Instant, Option<LogId>)>,
    round_trips: RoundTrips,
    /// A learner that is silent for this time is not stable.
    silence_max: Duration,
    /// Since when each learner has responded to this leader.
    stable_since: BTreeMap<u64, Instant>,
    /// The term in which this node leads, and since when.
    leading: Option<(u64, Instant)>,
}

impl Promotions {
    pub fn new(source: Arc<OnceLock<VoterSettingsSource>>, round_trips: RoundTrips, silence_max: Duration) -> Self {
        Self { source, settings: None, round_trips, silence_max, stable_since: BTreeMap::new(), leading: None }
    }

    /// Records which learners respond. Returns the step that this node should take now, and the state to publish.
    pub fn observe(&mut self, metrics: &RaftMetrics<Types>) -> (Option<Step>, Option<Voting>) {
        let membership = metrics.membership_config.membership();
        let responding = membership.non_write_voter_ids().filter(|id| has_answered(*id, self.silence_max, metrics));
        self.stable_since = responding.map(|id| (id, self.stable_since.get(&id).copied().unwrap_or_else(Instant::now))).collect();
        if metrics.state != ServerState::Leader {
            return (None, None);
        }
        let (_, elected) = self.leading.filter(|(term, _)| *term == metrics.current_term).unwrap_or((0, Instant::now()));
        self.leading = Some((metrics.current_term, elected));
        let has_placements = has_placements(metrics);
        if !has_placements && membership.non_write_voter_ids().next().is_none() {
            return (None, None);
        }
        let Some(settings) = self.settings(*metrics.membership_config.log_id()) else { return (None, None) };
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let (eligible, replicas): (Vec<_>, Vec<_>) = membership.nodes().partition(|(id, seat)| seat.wants_vote || voters.contains(id));
        let candidates = Vec::from_iter(eligible.into_iter().map(|(id, seat)| {
            let (is_voter, is_leader) = (voters.contains(id), *id == metrics.id);
            // A new leader has no responses yet, so it waits for them.
            let responds =
                || has_answered(*id, settings.last_contact_threshold, metrics) || elected.elapsed() < settings.last_contact_threshold;
            let is_ready = if is_voter { responds() } else { self.is_ripe(*id, &settings, metrics) };
            let is_fit = is_leader || is_ready && !self.yields_as_sealed(*id, seat);
            Candidate { id: NodeId(*id), placement: &seat.member.placement, is_voter, is_leader, is_fit }
        }));
        let (step, phase) = voters::next_step(&candidates, settings.migrates);
        let voting = has_placements.then(|| Voting {
            phase,
            target_version: voters::target_version(&candidates).to_owned(),
            read_replicas: replicas.into_iter().map(|(id, _)| NodeId(*id)).collect(),
        });
        // The voters that a demotion relies on must have responded to this leader.
        let is_unproven = |other: &Candidate<'_>| {
            other.is_voter && other.is_fit && !other.is_leader && !has_answered(other.id.0, self.silence_max, metrics)
        };
        let is_safe = |step: &Step| matches!(step, Step::Promote(_)) || !candidates.iter().any(is_unproven);
        (step.filter(|step| is_committed(metrics) && !is_joint(metrics) && is_safe(step)), voting)
    }

    fn settings(&mut self, membership: Option<LogId>) -> Option<VoterSettings> {
        if self.settings.is_none_or(|(_, read, of)| of != membership || read.elapsed() >= SETTINGS_AGE_MAX) {
            let settings = self.source.get().map_or(Some(VoterSettings::default()), |source| source());
            self.settings = settings.map(|settings| (settings, Instant::now(), membership));
        }
        self.settings.map(|(settings, ..)| settings)
    }

    fn is_ripe(&self, learner: u64, settings: &VoterSettings, metrics: &RaftMetrics<Types>) -> bool {
        let matched = metrics.replication.as_ref().and_then(|peers| peers.get(&learner).copied().flatten());
        let has_caught_up = matched.is_some_and(|matched| matched.index + CAUGHT_UP_ENTRIES >= metrics.last_log_index.unwrap_or(0));
        has_caught_up && self.stable_since.get(&learner).is_some_and(|since| since.elapsed() >= settings.stabilization_time)
    }

    /// A sealed member can't become active, so it yields to another one where a placement offers a choice.
    fn yields_as_sealed(&self, id: u64, seat: &MemberInfo) -> bool {
        !seat.member.placement.is_empty() && self.round_trips.of(id).is_sealed() == Some(true)
    }
}
