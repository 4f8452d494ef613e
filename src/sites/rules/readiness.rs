//! Derives from the voters' reports how long writes would pause if the primary's site were lost now. The result is only a report: it
//! changes no candidate and no in-sync list.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Durability, GroupState, SecondaryKind, VoterId};

/// Round trips between the survivors, from the end of the failover timeout to the first acknowledged write.
const ROUND_TRIPS: u32 = 7;
/// Further round trips in which a DR secondary compares its data with a promoted one, and gets that one's keys.
const COMPARISON_ROUND_TRIPS: u32 = 32;
/// Commits of the slowest site that takes part, in that time. They include votes that time out and are repeated.
const COMMITS: u32 = 30;

/// The result of planning a voter's promotion as if the primary were lost.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Rehearsal {
    /// The reason why the promotion would be refused.
    pub obstacle: Option<String>,
    /// The voters without which it would be refused.
    pub needs: BTreeSet<VoterId>,
    /// Whether its own copy is filtered or being repaired, and so proves nothing to another candidate.
    #[serde(default)]
    pub lacks_copy: bool,
}

/// A check whose result a voter reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the fields of a report describe them")]
pub enum VoterCheck {
    Rehearsal,
    CommitTime,
    FullPackets,
    CatchUp,
}

impl VoterCheck {
    /// All checks.
    pub const ALL: [Self; 4] = [Self::Rehearsal, Self::CommitTime, Self::FullPackets, Self::CatchUp];
}

/// A voter's measurements of itself and of its connections.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Measurements {
    /// The duration of its commits. Each vote is one.
    pub commit_time: Duration,
    /// The longest round trip to a voter other than the primary.
    pub round_trip: Duration,
    /// The voters that its calls don't reach, or that its full packets don't.
    pub unreached: BTreeSet<VoterId>,
    /// The candidates to which it has sent full packets, if it reports them. `unreached` covers no packets to others.
    pub packets_to: Option<BTreeSet<VoterId>>,
    /// The voters whose wall clocks differ from its own.
    pub other_clocks: BTreeSet<VoterId>,
    /// Of the primary: the time that each secondary that is behind needs to catch up.
    pub catch_up: BTreeMap<VoterId, Duration>,
    /// The checks that have no result yet. Their defaults look like those of a healthy site.
    pub pending: BTreeSet<VoterCheck>,
}

/// The latest response of a voter.
#[derive(Clone, Debug, Default)]
pub struct VoterReport {
    /// The name that operators see.
    pub name: String,
    /// Whether it could be promoted.
    pub rehearsal: Rehearsal,
    /// The voter's measurements.
    pub measurements: Measurements,
}

/// The input of [`Self::expected_pause`].
#[derive(Clone, Debug)]
pub struct Outlook {
    /// The state of the failover group.
    pub state: GroupState,
    /// The number of voters.
    pub voters: usize,
    /// The voters that have responded recently.
    pub reports: BTreeMap<VoterId, VoterReport>,
    /// The candidates among them, in the order in which they would run.
    pub succession: Vec<VoterId>,
    /// The time until the voters suspect a primary.
    pub timeout: Duration,
    /// The time that a candidate has before the next one runs.
    pub turn: Duration,
    /// The time until the last failover allows another one.
    pub cooldown_left: Duration,
    /// The longest round trip at which the group's heartbeats arrive in time.
    pub round_trip_max: Duration,
}

/// The reason why the loss of the primary would not be repaired in time.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum NotReady {
    #[error("this site reaches no majority of the voters")]
    NoMajority,
    #[error("a failover is in progress")]
    FailingOver,
    #[error("no secondary is a candidate: each is filtered, or lacks acknowledged writes")]
    NoCandidate,
    #[error("without the primary, too few voters respond for a majority")]
    NoSpareVoter,
    #[error("no candidate responds")]
    CandidatesAway,
    #[error("the promotion of a candidate would be refused: {0}")]
    Unpromotable(String),
    #[error(
        "at sync-strict, writes continue after the loss of a site only with two secondaries of each type. Start or activate another, or \
         set durability=sync"
    )]
    NoSpareSecondary,
    #[error("{from} can't call {to}, or its large packets are lost. Check firewalls and the MTU")]
    Unreached { from: String, to: String },
    #[error("a round trip from {0} takes {1:.1?}, which is too long for an election. Raise failover_timeout to twelve round trips")]
    TooDistant(String, Duration),
    #[error("the primary does not respond")]
    PrimaryAway,
    #[error("{0} is still measuring, because a site has just started or changed its role")]
    Measuring(String),
    #[error("writes would pause for more than {}s, because {cause}", limit.as_secs())]
    TooSlow { limit: Duration, cause: Delay },
}

/// The longest part of a pause.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Delay {
    #[error("{0} is behind, and catches up too slowly")]
    Lag(String),
    #[error("a commit at {0} takes {1:.1?}")]
    Commits(String, Duration),
    #[error("a round trip from {0} takes {1:.1?}")]
    RoundTrips(String, Duration),
    #[error("the DR secondary {0} would first compare its data with the successor's")]
    Comparison(String),
    #[error("{0} would run first, and can't take over")]
    Turn(String),
    #[error("the failover_cooldown of the last failover still runs")]
    Cooldown,
}

/// The parts of a pause after the failover timeout.
type Delays = Vec<(Duration, Delay)>;

impl Outlook {
    /// Returns how long writes would pause at `level` after the loss of the primary.
    ///
    /// # Errors
    /// With the first obstacle, or if the pause would exceed `limit`.
    pub fn expected_pause(&self, level: Durability, limit: Duration) -> Result<Duration, NotReady> {
        let delays = self.delays(level)?;
        if !self.reports.contains_key(&self.state.primary) {
            return Err(NotReady::PrimaryAway);
        }
        let pause = delays.iter().fold(self.timeout, |sum, (time, _)| sum.saturating_add(*time));
        match delays.into_iter().max_by_key(|(time, _)| *time) {
            Some((_, cause)) if pause > limit => Err(NotReady::TooSlow { limit, cause }),
            _ => match self.reports.iter().find(|(id, report)| !report.measurements.pending.is_empty() || self.lacks_packets(id, report)) {
                Some((_, report)) => Err(NotReady::Measuring(report.name.clone())),
                None => Ok(pause),
            },
        }
    }

    /// Reports whether all candidates lag behind the primary, and two of them exchange full packets. A primary whose large packets are lost
    /// may have the report of only one.
    pub fn is_primary_dispensable(&self) -> bool {
        let candidates = &self.state.candidates;
        let reaches = |from: &VoterId, to: &VoterId| self.reports.get(from).map(|report| !report.measurements.unreached.contains(to));
        let has_partner = |(one, kind): (&VoterId, &SecondaryKind)| {
            let mut others = candidates.iter().filter(|(other, its_kind)| *other != one && *its_kind == kind);
            others.any(|(other, _)| reaches(one, other) == Some(true) && reaches(other, one) != Some(false))
        };
        candidates.keys().all(|id| !self.catch_up(id).is_zero()) && candidates.iter().any(has_partner)
    }

    /// Reports whether the candidate `id` has yet to send a full packet to another one: either of them has just become a candidate.
    fn lacks_packets(&self, id: &VoterId, report: &VoterReport) -> bool {
        let lacks_one = |sent: &BTreeSet<VoterId>| self.succession.iter().any(|other| other != id && !sent.contains(other));
        self.succession.contains(id) && report.measurements.packets_to.as_ref().is_some_and(lacks_one)
    }

    fn delays(&self, level: Durability) -> Result<Delays, NotReady> {
        self.check_voters(level)?;
        let mut waits = vec![(self.cooldown_left.saturating_sub(self.timeout), Delay::Cooldown)];
        let mut obstacle = None;
        for id in &self.succession {
            match self.takeover(id, level) {
                Ok(delays) => return Ok([waits, delays].concat()),
                Err(error) => drop(obstacle.get_or_insert(error)),
            }
            waits.push((self.turn, Delay::Turn(self.reports[id].name.clone())));
        }
        Err(obstacle.unwrap_or(NotReady::CandidatesAway))
    }

    fn check_voters(&self, level: Durability) -> Result<(), NotReady> {
        let is_majority = |count: usize| count * 2 > self.voters;
        if !is_majority(self.reports.len()) {
            return Err(NotReady::NoMajority);
        }
        if self.state.election.is_some() {
            return Err(NotReady::FailingOver);
        }
        if self.state.candidates.is_empty() {
            return Err(NotReady::NoCandidate);
        }
        if !is_majority(self.survivors().count()) {
            return Err(NotReady::NoSpareVoter);
        }
        let has_spare = |kind| self.survivors().filter(|id| self.state.candidates.get(*id) == Some(kind)).count() >= 2;
        let has_promotable = self.succession.iter().any(|id| self.check_promotion(id).is_ok());
        if level == Durability::SyncStrict && has_promotable && !self.state.candidates.values().all(has_spare) {
            return Err(NotReady::NoSpareSecondary);
        }
        // Any survivor may lead the group, or run first.
        if let Some(report) =
            self.survivors().map(|id| &self.reports[id]).find(|report| report.measurements.round_trip > self.round_trip_max)
        {
            return Err(NotReady::TooDistant(report.name.clone(), report.measurements.round_trip));
        }
        let mut pairs = self.survivors().flat_map(|from| self.survivors().map(move |to| (from, to)));
        match pairs.find(|(from, to)| self.reports[*from].measurements.unreached.contains(*to)) {
            Some((from, to)) => Err(NotReady::Unreached { from: self.reports[from].name.clone(), to: self.reports[to].name.clone() }),
            None => Ok(()),
        }
    }

    fn survivors(&self) -> impl Iterator<Item = &VoterId> {
        self.reports.keys().filter(|id| **id != self.state.primary)
    }

    /// A rehearsal assumes that the voters it needs respond, and have a complete copy.
    fn check_promotion(&self, id: &VoterId) -> Result<(), NotReady> {
        let rehearsal = &self.reports[id].rehearsal;
        let obstacle_at = |needed| match self.reports.get(needed) {
            None => Some("it needs an in-sync site that does not respond".to_owned()),
            Some(report) => report.rehearsal.lacks_copy.then(|| format!("it needs {}, whose copy is being repaired", report.name)),
        };
        rehearsal
            .obstacle
            .clone()
            .or_else(|| rehearsal.needs.iter().find_map(obstacle_at))
            .map_or(Ok(()), |reason| Err(NotReady::Unpromotable(reason)))
    }

    /// Returns the delays if `successor` takes over with the fastest sites that suffice.
    fn takeover(&self, successor: &VoterId, level: Durability) -> Result<Delays, NotReady> {
        self.check_promotion(successor)?;
        let mut partners = Vec::from_iter(self.survivors().filter(|id| *id != successor));

        partners.sort_by_key(|id| self.reports[*id].measurements.commit_time);
        let mut takes_part = partners.get(..self.voters / 2).ok_or(NotReady::NoSpareVoter)?.to_vec();
        takes_part.push(successor);
        takes_part.extend(&self.reports[successor].rehearsal.needs);
        let mut needs_records = Vec::from_iter((level > Durability::Async).then_some(successor));
        // At `sync`, a successor also waits for a secondary that is no candidate, as long as that one receives records.
        let can_confirm = |id: &&VoterId| match self.state.candidates.get(*id) {
            None => level == Durability::Sync && !self.catch_up(id).is_zero(),
            kind => level > Durability::Async && kind == self.state.candidates.get(successor),
        };
        let confirmer = partners.iter().copied().filter(can_confirm).min_by_key(|id| self.catch_up(id));
        if level == Durability::SyncStrict && confirmer.is_none() {
            return Err(NotReady::NoSpareSecondary);
        }
        takes_part.extend(confirmer);
        needs_records.extend(confirmer);

        let name = |id: &VoterId| self.reports[id].name.clone();
        let commit_time = |id: &VoterId| self.reports[id].measurements.commit_time;
        let round_trip = self.reports[successor].measurements.round_trip;
        let mut delays = vec![(round_trip.saturating_mul(ROUND_TRIPS), Delay::RoundTrips(name(successor), round_trip))];
        let copy = confirmer.filter(|_| self.state.candidates.get(successor) == Some(&SecondaryKind::Dr));
        delays.extend(copy.map(|id| (round_trip.saturating_mul(COMPARISON_ROUND_TRIPS), Delay::Comparison(name(id)))));
        let slowest = takes_part.into_iter().max_by_key(|id| commit_time(id));
        delays.extend(slowest.map(|id| (commit_time(id).saturating_mul(COMMITS), Delay::Commits(name(id), commit_time(id)))));
        let furthest = needs_records.into_iter().max_by_key(|id| self.catch_up(id));
        delays.extend(furthest.map(|id| (self.catch_up(id), Delay::Lag(name(id)))));
        Ok(delays)
    }

    fn catch_up(&self, id: &VoterId) -> Duration {
        self.reports.get(&self.state.primary).and_then(|primary| primary.measurements.catch_up.get(id)).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SecondaryKind::{Dr, Performance};
    use Durability::{Async, Sync, SyncStrict};

    const LIMIT: Duration = Duration::from_secs(12);

    fn millis(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    /// The first site is the primary, and all others are candidates in their order.
    fn healthy(sites: &[&str]) -> Outlook {
        let report = |id: &&str| ((*id).to_owned(), VoterReport { name: (*id).to_owned(), ..VoterReport::default() });
        let succession = Vec::from_iter(sites[1..].iter().map(|id| (*id).to_owned()));
        let candidates = succession.iter().map(|id| (id.clone(), Performance)).collect();
        Outlook {
            state: GroupState { primary: sites[0].into(), candidates, ..GroupState::default() },
            voters: sites.len(),
            reports: sites.iter().map(report).collect(),
            succession,
            timeout: millis(5000),
            turn: millis(5000),
            cooldown_left: Duration::ZERO,
            round_trip_max: millis(416),
        }
    }

    fn report<'a>(outlook: &'a mut Outlook, id: &str) -> &'a mut VoterReport {
        outlook.reports.get_mut(id).unwrap()
    }

    fn lose(outlook: &mut Outlook, id: &str) {
        outlook.reports.remove(id);
        outlook.succession.retain(|other| other != id);
    }

    /// `expected` is the pause in milliseconds, or a part of the reason.
    #[track_caller]
    fn check(sites: &[&str], level: Durability, change: impl FnOnce(&mut Outlook), expected: Result<u64, &str>) {
        let mut outlook = healthy(sites);
        change(&mut outlook);
        match (outlook.expected_pause(level, LIMIT), expected) {
            (Err(reason), Err(expected)) => assert!(reason.to_string().contains(expected), "{reason}"),
            (pause, expected) => assert_eq!(pause.map_err(|reason| reason.to_string()), expected.map(millis).map_err(str::to_owned)),
        }
    }

    const THREE: &[&str] = &["p", "s", "t"];
    const FIVE: &[&str] = &["p", "s", "t", "u", "v"];

    #[test]
    fn a_set_is_ready_only_if_a_successor_could_accept_writes() {
        let refuse = |outlook: &mut Outlook, id| report(outlook, id).rehearsal.obstacle = Some("no quorum".into());
        check(THREE, SyncStrict, |_| {}, Ok(5000));
        check(THREE, Sync, |outlook| lose(outlook, "t"), Err("too few voters"));
        check(THREE, Sync, |outlook| lose(outlook, "p"), Err("the primary does not respond"));
        check(THREE, Sync, |outlook| ["s", "t"].into_iter().for_each(|id| refuse(outlook, id)), Err("refused: no quorum"));
        check(THREE, Sync, |outlook| refuse(outlook, "s"), Ok(10_000));
        check(THREE, SyncStrict, |outlook| outlook.state.candidates.extend([("t".into(), Dr)]), Err("two secondaries of each type"));
    }

    #[test]
    fn the_settings_must_allow_a_takeover_in_time() {
        let apart =
            |ms| move |outlook: &mut Outlook| outlook.reports.values_mut().for_each(|report| report.measurements.round_trip = millis(ms));
        check(THREE, SyncStrict, apart(400), Ok(7800));
        check(THREE, SyncStrict, apart(450), Err("Raise failover_timeout"));
        check(FIVE, SyncStrict, |outlook| report(outlook, "v").measurements.round_trip = millis(900), Err("from v takes 900.0ms"));
        for (ms, expected) in [(4000, Ok(5000)), (9000, Ok(9000)), (60_000, Err("failover_cooldown"))] {
            check(THREE, SyncStrict, |outlook| outlook.cooldown_left = millis(ms), expected);
        }
    }

    #[test]
    fn a_promotion_gets_no_proof_from_a_site_that_is_being_repaired() {
        let repair = |outlook: &mut Outlook| {
            for id in ["s", "t", "u"] {
                report(outlook, id).rehearsal.needs.insert("v".into());
            }
            report(outlook, "v").rehearsal = Rehearsal { obstacle: Some("interrupted".into()), lacks_copy: true, ..Rehearsal::default() };
        };
        check(FIVE, Sync, repair, Err("it needs v, whose copy is being repaired"));
    }

    #[test]
    fn a_check_without_a_result_is_no_evidence() {
        for (id, pending) in THREE.iter().flat_map(|id| VoterCheck::ALL.map(|pending| (id, pending))) {
            let start = |outlook: &mut Outlook| report(outlook, id).measurements.pending.extend([pending]);
            check(THREE, SyncStrict, start, Err(&format!("{id} is still measuring")));
        }
    }

    #[test]
    fn the_survivors_must_reach_each_other_in_both_directions() {
        for (from, to) in [("s", "t"), ("t", "s")] {
            let block = |outlook: &mut Outlook| report(outlook, from).measurements.unreached.extend([to.to_owned()]);
            check(THREE, Async, block, Err(&format!("{from} can't call {to}")));
            check(FIVE, SyncStrict, block, Err(&format!("{from} can't call {to}")));
        }
        check(THREE, SyncStrict, |outlook| report(outlook, "t").measurements.unreached.extend(["p".to_owned()]), Ok(5000));
    }

    #[test]
    fn a_new_candidate_counts_once_full_packets_have_passed_in_both_directions() {
        let sent = |from, to: &'static [&str]| {
            move |outlook: &mut Outlook| {
                report(outlook, from).measurements.packets_to = Some(to.iter().map(|id| (*id).to_owned()).collect())
            }
        };
        check(THREE, SyncStrict, sent("t", &[]), Err("t is still measuring"));
        check(FIVE, SyncStrict, sent("s", &["t", "u"]), Err("s is still measuring"));
        check(THREE, SyncStrict, sent("t", &["s"]), Ok(5000));
        check(THREE, SyncStrict, sent("p", &[]), Ok(5000));
    }

    #[test]
    fn a_slow_site_counts_if_the_takeover_needs_it() {
        let slow = |id, ms| move |outlook: &mut Outlook| report(outlook, id).measurements.commit_time = millis(ms);
        check(THREE, SyncStrict, slow("t", 200), Ok(11_000));
        check(THREE, SyncStrict, slow("t", 250), Err("more than 12s, because a commit at t takes 250.0ms"));
        check(THREE, SyncStrict, slow("p", 1000), Ok(5000));
        check(FIVE, Async, slow("t", 1000), Ok(5000));
        check(THREE, Async, |outlook| report(outlook, "s").measurements.round_trip = millis(300), Ok(7100));
    }

    #[test]
    fn a_second_dr_secondary_compares_its_data_before_it_confirms() {
        let apart = |ms| {
            move |outlook: &mut Outlook| {
                outlook.state.candidates.values_mut().for_each(|kind| *kind = Dr);
                report(outlook, "s").measurements.round_trip = millis(ms);
            }
        };
        check(THREE, SyncStrict, apart(100), Ok(8900));
        check(THREE, Sync, apart(200), Err("t would first compare its data"));
        check(THREE, Async, apart(200), Ok(6400));
    }

    #[test]
    fn lag_counts_if_a_write_would_wait_for_that_site() {
        let lag =
            |id: &'static str, time| move |outlook: &mut Outlook| report(outlook, "p").measurements.catch_up.extend([(id.into(), time)]);
        check(THREE, SyncStrict, lag("t", millis(7000)), Ok(12_000));
        check(THREE, SyncStrict, lag("t", Duration::MAX), Err("t is behind"));
        check(THREE, Async, lag("t", Duration::MAX), Ok(5000));
        check(THREE, Sync, lag("t", Duration::MAX), Err("t is behind"));
        let drop_out = |outlook: &mut Outlook| {
            outlook.state.candidates.remove("t");
            outlook.succession.pop();
        };
        check(THREE, Sync, drop_out, Ok(5000));
        let fall_behind = |outlook: &mut Outlook| {
            drop_out(outlook);
            lag("t", Duration::MAX)(outlook);
        };
        check(THREE, Sync, fall_behind, Err("t is behind"));
        check(THREE, Sync, lag("s", Duration::MAX), Err("s is behind"));
        check(FIVE, SyncStrict, lag("t", Duration::MAX), Ok(5000));
    }

    #[test]
    fn a_primary_is_dispensable_if_all_candidates_lag_and_two_reach_each_other() {
        let mut outlook = healthy(THREE);
        for (id, expected) in [("s", false), ("t", true)] {
            report(&mut outlook, "p").measurements.catch_up.insert(id.into(), Duration::MAX);
            assert_eq!(outlook.is_primary_dispensable(), expected);
        }
        outlook.reports.remove("t");
        assert!(outlook.is_primary_dispensable(), "s reaches t");
        report(&mut outlook, "s").measurements.unreached.insert("t".into());
        assert!(!outlook.is_primary_dispensable());
    }
}
