//! Model checker for the in-sync list: writes, shipping, joins and promotions in every order. Any step may never happen, which covers
//! crashes, pauses and partitions.

use std::collections::{BTreeSet, HashSet};

use crate::replication::record::{InSyncList, LogTip};

const IDS: [&str; 3] = ["a", "b", "c"];
const GENERATION_MAX: u64 = 3;
const RECORDS_MAX: usize = 4;

/// A rule that the model breaks on purpose.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Bug {
    NoFence,
    NoComparison,
    RanksByLength,
    JoinsAtOnce,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Record {
    generation: u64,
    writer: usize,
    list: InSyncList,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Site {
    generation: u64,
    is_primary: bool,
    log: Vec<Record>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct State {
    sites: [Site; 3],
    /// The longest log that was acknowledged to a client.
    confirmed: Vec<Record>,
}

impl Site {
    fn last(&self) -> &Record {
        self.log.last().unwrap()
    }

    fn tip(&self, bug: Option<Bug>) -> LogTip {
        let generation = if bug == Some(Bug::RanksByLength) { 0 } else { self.last().generation };
        LogTip { generation, wal: self.log.len() as u64, latest: self.generation }
    }
}

fn others(site: usize) -> impl Iterator<Item = usize> {
    (0..IDS.len()).filter(move |other| *other != site)
}

impl State {
    fn new(members: &[&str]) -> Self {
        let list = InSyncList::of(IDS[0], &members.iter().map(|id| (*id).to_owned()).collect());
        let log = vec![Record { generation: 1, writer: 0, list }];
        Self { sites: [0, 1, 2].map(|site| Site { generation: 1, is_primary: site == 0, log: log.clone() }), confirmed: log }
    }

    /// The primary appends a record with its next list.
    fn write(&self, writer: usize, bug: Option<Bug>) -> Option<Self> {
        let (site, mut next) = (&self.sites[writer], self.clone());
        let complete: BTreeSet<String> = others(writer).map(|other| IDS[other].to_owned()).collect();
        let is_confirmed = self.confirmed.starts_with(&site.log) || bug == Some(Bug::JoinsAtOnce);
        let list = site.last().list.next(IDS[writer], &complete, &complete, is_confirmed);
        next.sites[writer].log.push(Record { generation: site.generation, writer, list });
        (site.is_primary && site.log.len() < RECORDS_MAX).then_some(next)
    }

    /// The secondary `to` becomes equal to the primary `from`. Returns an error if that acknowledges a second history.
    fn ship(&self, from: usize, to: usize) -> Result<Option<Self>, String> {
        let (primary, secondary, mut next) = (&self.sites[from], &self.sites[to], self.clone());
        let is_voter = primary.last().list.members.contains(IDS[to]);
        if !primary.is_primary || secondary.generation > primary.generation || !is_voter && !self.confirmed.starts_with(&primary.log) {
            return Ok(None);
        }
        next.sites[to] = Site { is_primary: false, ..primary.clone() };
        if primary.log.starts_with(&self.confirmed) {
            next.confirmed.clone_from(&primary.log);
        } else if !self.confirmed.starts_with(&primary.log) {
            return Err(format!("{from} ships another history to {to}: {self:#?}"));
        }
        Ok(Some(next))
    }

    /// Promotes `candidate`, which reaches the sites in the bit mask `reached`. A refusal leaves them fenced.
    fn promote(&self, candidate: usize, reached: usize, bug: Option<Bug>) -> Option<Self> {
        let (site, mut next) = (&self.sites[candidate], self.clone());
        let reached: Vec<usize> = others(candidate).filter(|other| reached & 1 << other > 0).collect();
        let generation = reached.iter().map(|other| self.sites[*other].generation).fold(site.generation, u64::max) + 1;
        for other in reached.iter().filter(|_| bug != Some(Bug::NoFence)) {
            (next.sites[*other].generation, next.sites[*other].is_primary) = (generation, false);
        }
        let covers = |other: usize| site.tip(bug).covers(&self.sites[other].tip(bug)) || bug == Some(Bug::NoComparison);
        if site.last().list.allows_promotion(IDS[candidate], |id| reached.iter().any(|other| IDS[*other] == id && covers(*other))) {
            let promoted = &mut next.sites[candidate];
            (promoted.generation, promoted.is_primary) = (generation, true);
            promoted.log.push(Record { generation, writer: candidate, list: site.last().list.clone() });
        }
        (generation <= GENERATION_MAX).then_some(next)
    }
}

/// Returns the number of states, or one in which a confirmed write is lost.
fn explore(members: &[&str], bug: Option<Bug>) -> Result<usize, String> {
    let (mut queue, mut seen) = (vec![State::new(members)], HashSet::new());
    while let Some(state) = queue.pop() {
        for site in 0..IDS.len() {
            let mut successors = Vec::from_iter(state.write(site, bug));
            successors.extend((0..1 << IDS.len()).filter(|mask| mask & 1 << site == 0).filter_map(|mask| state.promote(site, mask, bug)));
            for other in others(site) {
                successors.extend(state.ship(site, other)?);
            }
            queue.extend(successors.into_iter().filter(|next| !seen.contains(next) && seen.insert(next.clone())));
        }
    }
    Ok(seen.len())
}

#[test]
fn no_order_of_events_loses_a_confirmed_write() {
    for members in [&IDS[1..], &IDS[1..2]] {
        let states = explore(members, None).unwrap_or_else(|violation| panic!("{violation}"));
        assert!(states > 500, "{states} states");
    }
}

#[test]
fn each_rule_is_needed() {
    for (bug, members) in [(Bug::NoFence, 2), (Bug::NoComparison, 2), (Bug::RanksByLength, 2), (Bug::JoinsAtOnce, 1)] {
        assert!(explore(&IDS[1..=members], Some(bug)).is_err(), "{bug:?} was not found");
    }
}
