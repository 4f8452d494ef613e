//! Failure detector: each voter probes all voters. The primary has failed once a majority suspects it, so one broken link causes no
//! failover. A wrong result costs availability, never a confirmed write.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher};
use std::time::Duration;

use openraft::alias::LogIdOf;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::{GroupConfig, GroupState, SecondaryKind, Types, VoterId};
use coffer_rules::{Measurements, Outlook, Rehearsal, VoterReport, is_outvoted};

/// After a pause of this process, the probe in flight fails although the primary may work.
const MISSES_MIN: u32 = 2;
/// Time that an elected site has for its promotion, before the next candidate is elected.
const PROMOTION_TIME_MIN: Duration = Duration::from_secs(4);
/// Commits that one vote or entry waits for: at the sender, at the recipient, and the one that applies it.
const COMMITS_PER_VOTE: u32 = 3;
/// Votes and entries that take as long as a promotion.
const VOTES_PER_PROMOTION: u32 = 5;
/// Times are reported in these steps, so that a status rarely changes.
const TIME_STEP_MS: u128 = 50;

/// Of two candidates, the greater one runs first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Preference {
    /// Replication type of the candidate.
    pub kind: SecondaryKind,
    /// Records that another candidate could not fetch from this one.
    pub dr_wal: u64,
    /// The operator's priority.
    pub priority: usize,
    /// The end of its shared log.
    pub wal: u64,
}

/// A voter's role in replication.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SiteReport {
    /// A primary that accepts shared writes.
    Primary,
    /// A primary that an operator has demoted, and will replace by hand.
    Demoted,
    /// A secondary with a complete and consistent copy.
    Secondary(Preference),
    /// Any other cluster, or a witness.
    Ineligible,
}

/// The response to a probe.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct VoterStatus {
    /// The latest committed state that the voter has. It also reaches voters that are cut off from the leader.
    pub state: GroupState,
    pub report: SiteReport,
    pub has_quorum: bool,
    pub suspects_primary: bool,
    /// Time since the last failover of `state`.
    pub failover_age: Option<Duration>,
    /// The last entry that the voter has applied.
    pub committed: Option<LogIdOf<Types>>,
    /// The last entry that the voter has stored.
    #[serde(default)]
    pub log_end: Option<LogIdOf<Types>>,
    #[serde(default)]
    pub rehearsal: Rehearsal,
    #[serde(default)]
    pub measurements: Measurements,
}

impl VoterStatus {
    /// Covers all but `failover_age`. If two releases compute different digests, they only transfer more.
    pub fn digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        hasher.write(&serde_json::to_vec(&Self { failover_age: None, ..self.clone() }).expect("texts and numbers are JSON"));
        hasher.finish()
    }
}

pub(crate) struct Detector {
    timeout: Duration,
    pub state: GroupState,
    /// The voters of Raft's membership.
    pub voters: BTreeSet<VoterId>,
    /// The last response of each voter, and when its probe was sent.
    responses: BTreeMap<VoterId, (Instant, VoterStatus)>,
    primary_seen_at: Instant,
    misses: u32,
    pub rehearsal: Rehearsal,
    /// The host's part of this voter's measurements.
    pub measured: Measurements,
    /// The durations of each voter's last probes.
    round_trips: BTreeMap<VoterId, [Duration; 3]>,
    /// The voters whose last probe had another time than this voter.
    pub other_clocks: BTreeSet<VoterId>,
    vacant_since: Option<Instant>,
    failed_over_at: Option<Instant>,
}

impl Detector {
    pub fn new(timeout: Duration, state: GroupState) -> Self {
        let (voters, responses, measured, round_trips, other_clocks) = Default::default();
        Self {
            timeout,
            state,
            voters,
            responses,
            measured,
            round_trips,
            other_clocks,
            primary_seen_at: Instant::now(),
            misses: 0,
            rehearsal: Rehearsal::default(),
            vacant_since: None,
            failed_over_at: None,
        }
    }

    /// Adopts a committed `state`, unless it is outdated.
    pub fn observe(&mut self, state: &GroupState) {
        if state.version <= self.state.version {
            return;
        }
        let successor = |state: &GroupState| state.election.clone().map(|election| election.successor);
        if successor(state) != successor(&self.state) {
            self.vacant_since = None;
        }
        if state.election.is_none() && !self.state.is_led_by(&state.primary, state.rank) {
            self.primary_seen_at = Instant::now();
            self.misses = 0;
        }
        if state.failovers > self.state.failovers {
            self.failed_over_at = Some(Instant::now());
        }
        self.state = state.clone();
    }

    /// Records the result of a probe that was sent to `id` at `sent`.
    pub fn record(&mut self, id: &str, sent: Instant, status: Option<VoterStatus>) {
        if let Some(status) = &status {
            self.observe(&status.state);
            self.align_cooldown(status);
            let round_trips = self.round_trips.entry(id.to_owned()).or_default();
            round_trips.rotate_right(1);
            round_trips[0] = sent.elapsed();
        }
        if id == self.state.primary {
            let works = |status: &VoterStatus| status.has_quorum && matches!(status.report, SiteReport::Primary | SiteReport::Demoted);
            if status.as_ref().is_some_and(works) {
                self.primary_seen_at = Instant::now();
                self.misses = 0;
            } else {
                self.misses = self.misses.saturating_add(1);
            }
        }
        self.responses.extend(status.map(|status| (id.to_owned(), (sent, status))));
    }

    /// A voter that was away learns of a failover late. Other candidates would wait for it while its cooldown still runs.
    fn align_cooldown(&mut self, status: &VoterStatus) {
        if status.state.failovers != self.state.failovers {
            return;
        }
        let reported = status.failover_age.and_then(|age| Instant::now().checked_sub(age));
        self.failed_over_at = self.failed_over_at.into_iter().chain(reported).min();
    }

    pub fn status(&self, report: SiteReport, committed: Option<LogIdOf<Types>>) -> VoterStatus {
        let suspects_primary = self.misses >= MISSES_MIN && self.primary_seen_at.elapsed() >= self.timeout;
        let failover_age = self.failed_over_at.map(|at| at.elapsed());
        VoterStatus {
            state: self.state.clone(),
            report,
            has_quorum: self.has_quorum(),
            suspects_primary,
            failover_age,
            committed,
            log_end: None,
            rehearsal: self.rehearsal.clone(),
            measurements: self.measurements(),
        }
    }

    fn measurements(&self) -> Measurements {
        let in_steps =
            |time: Duration| Duration::from_millis((time.as_millis() / TIME_STEP_MS * TIME_STEP_MS).try_into().unwrap_or(u64::MAX));
        // One probe may have waited for a connection or a processor.
        let survivors = self.responding().filter(|(id, _)| **id != self.state.primary);
        let round_trip = survivors.filter_map(|(id, _)| self.round_trips.get(id)?.iter().min().copied()).max().unwrap_or_default();
        let silent = self.voters.iter().filter(|id| self.response_of(id).is_none());
        Measurements {
            commit_time: in_steps(self.measured.commit_time),
            round_trip: in_steps(round_trip),
            unreached: silent.chain(&self.measured.unreached).cloned().collect(),
            packets_to: self.measured.packets_to.clone(),
            other_clocks: &self.other_clocks & &self.voters,
            catch_up: self.measured.catch_up.clone(),
            pending: self.measured.pending.clone(),
        }
    }

    fn responding(&self) -> impl Iterator<Item = (&VoterId, &VoterStatus)> {
        self.voters.iter().filter_map(|id| Some((id, self.response_of(id)?)))
    }

    /// Returns the input of the rule of readiness.
    pub fn outlook(&self, cooldown: Duration, name_of: impl Fn(&VoterId) -> String) -> Outlook {
        let report = |(id, status): (&VoterId, &VoterStatus)| {
            (id.clone(), VoterReport { name: name_of(id), rehearsal: status.rehearsal.clone(), measurements: status.measurements.clone() })
        };
        let candidates = self.responding().map(|(id, _)| id).filter(|id| self.state.candidates.contains_key(*id));
        let mut succession = Vec::from_iter(candidates.cloned());
        succession.sort_by_key(|id| Reverse((self.preference(id), id.clone())));
        Outlook {
            state: self.state.clone(),
            voters: self.voters.len(),
            reports: self.responding().map(report).collect(),
            succession,
            timeout: self.timeout,
            turn: self.turn(),
            cooldown_left: self.cooldown_left(cooldown),
            round_trip_max: self.timeout.max(GroupConfig::RAFT_TIMEOUT_MIN) / GroupConfig::ROUND_TRIPS_PER_TIMEOUT,
        }
    }

    /// Reports whether a majority has another time than the voter `id`.
    pub fn is_outvoted(&self, id: &str) -> bool {
        let disagreements = || self.responding().map(|(id, status)| (id, &status.measurements.other_clocks));
        disagreements().any(|(_, others)| others.contains(id)) && is_outvoted(id, self.voters.len(), &disagreements().collect())
    }

    /// Reports whether a majority has had the time of the voter `id` in probes that were sent at `time` or later.
    pub fn has_confirmed_clock(&self, id: &str, time: Instant) -> bool {
        let agrees =
            |voter: &&VoterId| self.response_since(voter, time).is_some_and(|status| !status.measurements.other_clocks.contains(id));
        self.voters.iter().filter(agrees).count() * 2 > self.voters.len()
    }

    /// The time of a vote at the slowest voter. A primary whose commits take longer than half the timeout leaves the group.
    pub fn vote_time(&self) -> Duration {
        let slowest = self.responding().map(|(_, status)| status.measurements.commit_time).max().unwrap_or_default();
        slowest.min(self.timeout / 2) * COMMITS_PER_VOTE
    }

    /// The time that a candidate has before the next one runs.
    fn turn(&self) -> Duration {
        self.timeout.max(PROMOTION_TIME_MIN).max(self.vote_time() * VOTES_PER_PROMOTION)
    }

    /// A response expires before the others suspect this voter, so a primary that is cut off stops before it is replaced.
    pub fn response_of(&self, id: &str) -> Option<&VoterStatus> {
        self.responses.get(id).filter(|(sent, _)| sent.elapsed() < self.timeout * 4 / 5).map(|(_, status)| status)
    }

    /// Returns the last response of `id`, if its probe was sent at `time` or later.
    pub fn response_since(&self, id: &str, time: Instant) -> Option<&VoterStatus> {
        self.responses.get(id).filter(|(sent, _)| *sent >= time).map(|(_, status)| status)
    }

    pub fn has_quorum(&self) -> bool {
        self.is_majority(|_| true)
    }

    fn is_majority(&self, agrees: impl Fn(&VoterStatus) -> bool) -> bool {
        self.voters.iter().filter(|id| self.response_of(id).is_some_and(&agrees)).count() * 2 > self.voters.len()
    }

    /// Reports whether the candidate `id` should run now. Each better candidate gets some time first.
    pub fn should_run(&mut self, id: &str, cooldown: Duration) -> bool {
        if !self.is_vacant(cooldown) {
            self.vacant_since = None;
            return false;
        }
        let vacant_for = self.vacant_since.get_or_insert_with(Instant::now).elapsed();
        let Some(own) = self.preference(id) else { return false };
        let elected = self.state.election.as_ref().map(|election| election.successor.as_str());
        if elected == Some(id) {
            return true;
        }
        let precedes = |other: &&VoterId| elected == Some(other) || (self.preference(other), other.as_str()) > (Some(own), id);
        let delay: Duration = self.state.candidates.keys().filter(precedes).map(|_| self.turn()).sum();
        vacant_for >= delay
    }

    fn cooldown_left(&self, cooldown: Duration) -> Duration {
        self.failed_over_at.map_or(Duration::ZERO, |at| cooldown.saturating_sub(at.elapsed()))
    }

    fn is_vacant(&self, cooldown: Duration) -> bool {
        if self.state.election.is_some() {
            return self.has_quorum();
        }
        let has_cooled_down = self.cooldown_left(cooldown).is_zero();
        has_cooled_down && self.is_majority(|status| status.suspects_primary && status.state.version == self.state.version)
    }

    /// Returns `None` unless `id` is a candidate that responds, and has the role for which it is listed.
    fn preference(&self, id: &str) -> Option<Preference> {
        match self.response_of(id)?.report {
            SiteReport::Secondary(preference) if self.state.candidates.get(id) == Some(&preference.kind) => Some(preference),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn only_later_probes_of_a_majority_confirm_a_clock() {
        let jumped_at = Instant::now() + HOUR;
        for (sent, differs, expected) in [(jumped_at, false, true), (jumped_at, true, false), (jumped_at - HOUR, false, false)] {
            let mut detector = Detector::new(HOUR, GroupState::default());
            detector.voters = ["a", "b", "c"].map(VoterId::from).into();
            let mut status = detector.status(SiteReport::Ineligible, None);
            detector.record("a", jumped_at, Some(status.clone()));
            status.measurements.other_clocks.extend(differs.then(|| "a".into()));
            detector.record("b", sent, Some(status));
            assert_eq!(detector.has_confirmed_clock("a", jumped_at), expected, "{differs}");
        }
    }

    #[test]
    fn a_voter_that_returns_counts_the_cooldown_from_the_failover() {
        let kind = SecondaryKind::Performance;
        let state =
            GroupState { version: 1, primary: "a".into(), candidates: [("b".into(), kind)].into(), failovers: 1, ..Default::default() };
        let report = SiteReport::Secondary(Preference { kind, dr_wal: 0, priority: 0, wal: 0 });
        let mut detector = Detector::new(HOUR, GroupState::default());
        detector.voters = ["a", "b", "c"].map(VoterId::from).into();
        for (id, age) in [("c", HOUR), ("b", Duration::ZERO)] {
            let status = VoterStatus {
                state: state.clone(),
                has_quorum: true,
                suspects_primary: true,
                failover_age: Some(age),
                ..detector.status(report, None)
            };
            detector.record(id, Instant::now(), Some(status));
        }
        assert!(!detector.should_run("b", HOUR * 2));
        assert!(detector.should_run("b", HOUR));
    }
}
