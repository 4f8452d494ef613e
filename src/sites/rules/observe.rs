//! The reaction of a site to another site's report. Greetings, notices, their responses, reservations and discovery all become a
//! [`PeerReport`].

use coffer_state_machine::ReplicationRole;
use coffer_types::Generation;

/// Another site's report of a generation.
#[derive(Clone, Debug)]
pub struct PeerReport {
    /// The latest generation that the other site knows.
    pub generation: Generation,
    /// The source of the report.
    pub evidence: Evidence,
}

/// The source of a report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Evidence {
    /// The generation has begun, and the report doesn't name its primary.
    Unnamed,
    /// The cluster with this id announces its promotion.
    Notice(String),
    /// A former primary has rejected the observer's notice, because it has another successor.
    RejectedNotice,
    /// A candidate requests the generation for itself.
    Reservation,
    /// The primary of the generation has called the observer, which may be unable to call back.
    Request(Claim),
    /// The primary of the generation has responded to the observer.
    Response(Claim),
}

/// A primary that accepts writes. Of two in one generation, the greater one prevails.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    /// False if the cluster was promoted with a filtered copy.
    pub is_complete: bool,
    /// Time of the promotion; zero for the first primary of the set.
    pub promoted_at_ms: u64,
    /// The cluster's id.
    pub cluster_id: String,
}

/// The site that receives a report.
#[derive(Clone, Debug, Default)]
pub struct Observer {
    /// The stored role.
    pub role: ReplicationRole,
    /// Present while the site is a primary that accepts writes.
    pub claim: Option<Claim>,
    /// The link to the site's primary.
    pub link: Link,
    /// Of a primary: the switchover in progress.
    pub handoff: Option<PendingHandoff>,
    /// The cluster id of the stored successor.
    pub successor: Option<String>,
    /// Whether the site has inherited its generation in a DR promotion. The replaced cluster then looks like a rival.
    pub has_inherited_generation: bool,
    /// Whether automatic failover is on.
    pub has_auto_failover: bool,
    /// The cluster that the failover group has elected or registered.
    pub elected: Option<String>,
}

/// The link of a site to its primary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Link {
    /// The site is a primary, or a demoted one that may have writes which its successor lacks.
    #[default]
    None,
    /// The site is a demoted primary, and its successor has all its writes.
    Drained,
    /// An operator has disconnected the secondary.
    Disabled,
    /// The secondary has no stream from a primary that accepts writes. Contains the generation of its last stream, or zero.
    Broken(Generation),
    /// The secondary streams from a primary that accepts writes.
    Streaming,
}

/// A switchover, which reserves the next generation for its target.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PendingHandoff {
    /// The reserved generation.
    pub generation: Generation,
    /// The target's cluster id.
    pub target: String,
    /// Whether the target may take over.
    pub is_committed: bool,
}

/// The next step of an observer. After [`Self::AcceptGeneration`] and [`Self::StoreSuccessor`], the same report may lead to another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reaction {
    /// Nothing changes.
    Ignore,
    /// Reject earlier generations from now on. That fences a primary.
    AcceptGeneration,
    /// Store the reported primary, for the operator.
    StoreSuccessor,
    /// Of a secondary: follow the reported primary.
    Follow,
    /// Of a replaced primary: become a secondary of the reported primary.
    Rejoin,
    /// Become a secondary of the switchover's target without being fenced, which would fail the writes that wait.
    CompleteHandoff,
    /// Begin the next generation, which fences the rival and its secondaries.
    WinTie,
    /// Reject writes, although no later generation has begun.
    LoseTie,
}

impl Evidence {
    fn claim(&self) -> Option<&Claim> {
        match self {
            Self::Request(claim) | Self::Response(claim) => Some(claim),
            Self::Unnamed | Self::Notice(_) | Self::RejectedNotice | Self::Reservation => None,
        }
    }

    fn primary_id(&self) -> Option<&String> {
        match self {
            Self::Notice(cluster_id) => Some(cluster_id),
            other => other.claim().map(|claim| &claim.cluster_id),
        }
    }
}

/// Returns the next step of `own` after `report`.
pub fn observe(own: &Observer, report: &PeerReport) -> Reaction {
    debug_assert!(own.claim.is_none() || own.role.is_active_primary(), "only an active primary has a claim");
    if own.role == ReplicationRole::Alone || report.generation < own.role.latest() {
        return Reaction::Ignore;
    }
    if report.evidence == Evidence::Reservation {
        return reserve(own, report.generation);
    }
    match own.link {
        Link::None | Link::Drained => observe_successor(own, report),
        Link::Broken(_) | Link::Streaming if should_follow(own, report) => Reaction::Follow,
        Link::Broken(_) | Link::Streaming | Link::Disabled => Reaction::Ignore,
    }
}

/// A site grants each generation once, so two candidates never both reach a quorum for it.
fn reserve(own: &Observer, generation: Generation) -> Reaction {
    let reserved = own.handoff.as_ref().map(|handoff| handoff.generation).unwrap_or_default();
    if generation > own.role.latest().max(reserved) { Reaction::AcceptGeneration } else { Reaction::Ignore }
}

/// The reaction of a present or former primary.
fn observe_successor(own: &Observer, report: &PeerReport) -> Reaction {
    if let Some(handoff) = &own.handoff
        && handoff.is_committed
        && handoff.generation == report.generation
    {
        match report.evidence.primary_id() {
            Some(id) if *id == handoff.target => return Reaction::CompleteHandoff,
            // Other members may learn of the generation before the target responds.
            None => return Reaction::Ignore,
            Some(_) => {}
        }
    }
    if report.generation > own.role.latest() {
        return Reaction::AcceptGeneration;
    }
    if own.role.is_active_primary() {
        return break_tie(own, &report.evidence);
    }
    let Some(claim) = report.evidence.claim() else { return Reaction::Ignore };
    if own.successor.as_ref() != Some(&claim.cluster_id) {
        Reaction::StoreSuccessor
    } else if own.role.fenced_by().is_some() && own.has_auto_failover && claim.is_complete {
        Reaction::Rejoin
    } else if own.link == Link::Drained && should_follow(own, report) {
        Reaction::Follow
    } else {
        Reaction::Ignore
    }
}

/// Rivals that reach each other compare their claims. The loser waits for the winner's next generation, so the set never loses both.
/// Rivals that only reach their former primary can't compare, and accept its choice.
fn break_tie(own: &Observer, evidence: &Evidence) -> Reaction {
    match (&own.claim, evidence.claim()) {
        (Some(ours), Some(theirs)) if ours > theirs => Reaction::WinTie,
        _ if *evidence == Evidence::RejectedNotice && !own.has_inherited_generation => Reaction::LoseTie,
        _ => Reaction::Ignore,
    }
}

fn should_follow(own: &Observer, report: &PeerReport) -> bool {
    // Following a filtered primary deletes data, so it needs an operator.
    let Some(claim) = report.evidence.claim().filter(|claim| claim.is_complete) else { return false };
    if report.generation > own.role.generation() || own.elected.as_ref() == Some(&claim.cluster_id) {
        return true;
    }
    match own.link {
        Link::Streaming => false,
        // A reservation has raised the stored generation, so the one of the stream decides.
        Link::Broken(streamed) if (Generation(1)..report.generation).contains(&streamed) => true,
        // Within a generation, change only to addresses that are known to work.
        _ => matches!(report.evidence, Evidence::Response(_)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::role::tests::{primary, secondary};
    use Evidence::{Notice, RejectedNotice, Request, Reservation, Response, Unnamed};
    use Reaction::{AcceptGeneration, CompleteHandoff, Follow, Ignore, LoseTie, Rejoin, StoreSuccessor, WinTie};
    use coffer_state_machine::{PrimaryState, SyncState};

    fn claim(cluster_id: &str, promoted_at_ms: u64) -> Claim {
        Claim { is_complete: true, promoted_at_ms, cluster_id: cluster_id.to_owned() }
    }

    fn filtered() -> Claim {
        Claim { is_complete: false, ..claim("b", 99) }
    }

    #[track_caller]
    fn check(own: &Observer, generation: u64, evidence: Evidence, expected: Reaction) {
        assert_eq!(observe(own, &PeerReport { generation: Generation(generation), evidence }), expected);
    }

    #[test]
    fn any_report_of_a_later_generation_fences_a_primary() {
        let own = Observer { role: primary(5, PrimaryState::Active), ..Observer::default() };
        for evidence in [Unnamed, Notice("b".into()), RejectedNotice, Reservation, Request(filtered()), Response(claim("b", 1))] {
            check(&own, 6, evidence.clone(), AcceptGeneration);
            check(&own, 4, evidence, Ignore);
        }
    }

    #[test]
    fn the_last_complete_promotion_wins_a_tie() {
        let own = Observer { role: primary(5, PrimaryState::Active), claim: Some(claim("a", 10)), ..Observer::default() };
        check(&own, 5, Request(claim("b", 9)), WinTie);
        check(&own, 5, Request(filtered()), WinTie);
        check(&own, 5, Request(claim("b", 11)), Ignore);
        check(&own, 5, RejectedNotice, LoseTie);
        check(&Observer { has_inherited_generation: true, ..own }, 5, RejectedNotice, Ignore);
    }

    #[test]
    fn a_handoff_reserves_its_generation_for_the_target() {
        let handoff = Some(PendingHandoff { generation: Generation(6), target: "b".into(), is_committed: true });
        let own = Observer { role: primary(5, PrimaryState::Demoting), handoff, ..Observer::default() };
        check(&own, 6, Notice("b".into()), CompleteHandoff);
        check(&own, 6, Notice("c".into()), AcceptGeneration);
        check(&own, 6, Unnamed, Ignore);
        check(&own, 6, Reservation, Ignore);
        check(&own, 7, Reservation, AcceptGeneration);
    }

    #[test]
    fn a_replaced_primary_rejoins_only_with_automatic_failover() {
        let mut own = Observer { role: primary(5, PrimaryState::Fenced(Generation(6))), ..Observer::default() };
        check(&own, 6, Request(claim("b", 1)), StoreSuccessor);
        own.successor = Some("b".into());
        check(&own, 6, Request(claim("b", 1)), Ignore);
        own.has_auto_failover = true;
        check(&own, 6, Request(claim("b", 1)), Rejoin);
        check(&own, 6, Request(filtered()), Ignore);
    }

    #[test]
    fn a_secondary_leaves_its_primary_only_for_a_better_one() {
        let own = |link| Observer { role: secondary(5, SyncState::Streaming), link, successor: Some("b".into()), ..Observer::default() };
        check(&own(Link::Streaming), 6, Request(claim("b", 1)), Follow);
        check(&own(Link::Streaming), 6, Request(filtered()), Ignore);
        check(&own(Link::Streaming), 6, Unnamed, Ignore);
        check(&own(Link::Streaming), 5, Response(claim("b", 1)), Ignore);
        check(&own(Link::Broken(Generation(4))), 5, Request(claim("b", 1)), Follow);
        check(&own(Link::Broken(Generation(5))), 5, Request(claim("b", 1)), Ignore);
        check(&own(Link::Broken(Generation(5))), 5, Response(claim("b", 1)), Follow);
        check(&own(Link::Disabled), 6, Response(claim("b", 1)), Ignore);
        check(&own(Link::Drained), 5, Response(claim("b", 1)), Follow);
        check(&own(Link::None), 5, Response(claim("b", 1)), Ignore);
    }
}
