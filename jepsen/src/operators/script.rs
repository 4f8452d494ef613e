//! Scripts: the sites of a seed, and the actions that operators and clients take there.
//!
//! A script doesn't depend on the state of the sites, so any of its steps can be left out. A step finds its site when it runs.

use std::time::Duration;

use super::geography::Location;
use crate::core::Rng;

macro_rules! actions {
    ($($(#[$doc:meta])* $action:ident: $weight:literal,)* ; $($(#[$fault_doc:meta])* $fault:ident,)*) => {
        /// An action of an operator or a client, or a fault.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[allow(missing_docs, reason = "most names say everything")]
        pub enum Action {
            $($(#[$doc])* $action,)*
            $($(#[$fault_doc])* $fault,)*
            /// Partial faults begin. If a site still reports `ready`, the primary is lost, and writes must resume in time.
            LoseReadyPrimary,
            /// The clocks of one site are wrong by hours for a while.
            JumpClock,
        }

        impl Action {
            /// The actions of all scripts, with their relative frequencies.
            pub const ALL: &[(Self, usize)] = &[$((Self::$action, $weight),)*];
            /// The faults that unattended scripts add.
            const UNATTENDED: &[Self] = &[$(Self::$fault,)*];
        }
    };
}

actions! {
    /// A cluster without replication becomes a secondary.
    Activate: 2,
    /// A secondary disables replication.
    Leave: 1,
    Revoke: 1,
    Demote: 1,
    Promote: 4,
    ForcePromote: 2,
    UpdatePrimary: 3,
    /// The runbook: demote, promote, and point the old primary at the new one.
    SwitchSites: 2,
    /// The runbook: a secondary replaces a primary that is cut off and accepts a write. That one follows it later.
    FailOver: 1,
    PromoteDr: 4,
    /// The runbook: demote a cluster, and promote its DR secondary.
    SwitchToDr: 2,
    /// A replaced cluster becomes the DR secondary of its successor.
    RejoinDr: 2,
    Switchover: 3,
    DrSwitchover: 2,
    /// Sets the durability and the staleness limit.
    SetDurability: 2,
    SetFilter: 4,
    RemoveFilter: 1,
    RotateKeyring: 2,
    Rekey: 1,
    /// From key shares to auto-unseal, or back.
    MigrateSeal: 1,
    SaveSnapshot: 2,
    RestoreSnapshot: 2,
    RecoverQuorum: 1,
    EnableMount: 2,
    EnableLocalMount: 2,
    MoveMount: 3,
    DisableMount: 2,
    CreateNamespace: 2,
    DeleteNamespace: 1,
    HandOver: 2,
    Discard: 1,
    WriteSecret: 4,
    DeleteSecret: 3,
    /// A client sends the `X-Vault-Index` of its write.
    ReadOwnWrite: 3,
    /// Rotates the transit key, and encrypts with the new version.
    RotateTransitKey: 4,
    IssueCredential: 3,
    RenewCredential: 3,
    RevokeCredential: 1,
    LogIn: 4,
    UpdateUser: 3,
    DeleteUser: 3,
    /// Revokes a token, or spends its last use. Without a DR secondary, another site than the token's revokes it.
    RevokeToken: 3,
    LoseSite: 3,
    ReturnSite: 3,
    /// Cuts a site off from all others. Its clients still reach it.
    IsolateSite: 4,
    CutLink: 1,
    Reconnect: 3,
    /// Nodes crash or pause, or their disks or connections are impaired.
    NodeFault: 2,
    Wait: 1,
    ;
    /// All nodes of a site pause, with their clocks.
    PauseSite,
    CutOneWay,
    FlapLinks,
    /// The disks of a site are full or hang, or its firewall rejects the other sites.
    ImpairSite,
    SilenceBroker,
    /// The target of a switchover in a healthy set stops. A site must take over in time.
    LoseTarget,
    /// The primary of a healthy set stops, pauses, is cut off or impaired, perhaps after another site. A set that has reported
    /// `ready` must accept writes again in time.
    LosePrimary,
    /// A site of a healthy set restarts at once, with disks from some seconds ago.
    RollBackSite,
}

/// Actions that most seeds enable: few promises are at risk without an outage and a promotion.
const COMMON: [Action; 7] =
    [Action::Promote, Action::PromoteDr, Action::LoseSite, Action::ReturnSite, Action::IsolateSite, Action::Reconnect, Action::WriteSecret];

/// Seeds from this one on draw strict scripts.
const FIRST_STRICT_SEED: u64 = 100_000;
/// Seeds from this one on draw unattended scripts.
const FIRST_UNATTENDED_SEED: u64 = 200_000;
/// From this seed on, operators take all actions while automatic failover is on.
const FIRST_CONTESTED_SEED: u64 = 300_000;

/// From this seed on, tokens and leases are portable, and the three kinds of scripts above repeat.
const FIRST_PORTABLE_SEED: u64 = 500_000;

/// From this seed on, the set keeps a history, and the three kinds repeat again.
const FIRST_HISTORY_SEED: u64 = 800_000;

/// From this seed on, unattended scripts have only partial faults, and the loss of the primary during them.
const FIRST_PARTIAL_SEED: u64 = 2_000_000;
/// From this seed on, those scripts also have portable tokens, jumps of a clock, and late duplicates of logins.
const FIRST_TIME_FAULT_SEED: u64 = 3_000_000;
const PARTIAL_STEPS: usize = 6;

/// Actions that automatic failover makes unnecessary.
const MANUAL_FAILOVERS: [Action; 8] = [
    Action::Demote,
    Action::Promote,
    Action::UpdatePrimary,
    Action::SwitchSites,
    Action::FailOver,
    Action::PromoteDr,
    Action::SwitchToDr,
    Action::RejoinDr,
];

/// Actions with which an operator waives the promises of `sync-strict`.
const WAIVERS: [Action; 8] = [
    Action::SetDurability,
    Action::ForcePromote,
    Action::Leave,
    Action::Revoke,
    Action::SetFilter,
    Action::RestoreSnapshot,
    Action::RecoverQuorum,
    Action::Discard,
];

impl Action {
    /// Actions without which this one finds nothing to do.
    fn prerequisites(self) -> &'static [Self] {
        match self {
            Self::Activate => &[Self::Leave],
            Self::Leave => &[Self::Activate],
            Self::Demote => &[Self::Promote],
            Self::ReturnSite => &[Self::LoseSite],
            Self::Reconnect => &[Self::CutLink],
            Self::RemoveFilter => &[Self::SetFilter],
            Self::RejoinDr => &[Self::SwitchToDr],
            Self::HandOver | Self::Discard => &[Self::FailOver],
            Self::RenewCredential | Self::RevokeCredential => &[Self::IssueCredential],
            _ => &[],
        }
    }
}

/// Initial role of a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SiteKind {
    /// The performance primary.
    Primary,
    /// A performance secondary with all shared data.
    Secondary,
    /// A performance secondary with a paths filter.
    FilteredSecondary,
    /// A DR secondary of that site.
    DrSecondaryOf(usize),
    /// A cluster without replication, which may be activated later.
    Unaffiliated,
}

/// One step of a script.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    /// Position in the complete script.
    pub number: usize,
    /// The operator call, client request or fault.
    pub action: Action,
    /// Seed of the step's choices.
    pub seed: u64,
    /// Delay before the step.
    pub delay: Duration,
}

/// The sites and steps of a seed.
#[derive(Clone, Debug)]
pub struct Script {
    /// The seed.
    pub seed: u64,
    /// The initial roles.
    pub sites: Vec<SiteKind>,
    /// Whether the set runs at `sync-strict` or is unattended, and operators force nothing. Then no write may be lost that was acknowledged or read.
    pub is_strict: bool,
    /// Whether automatic failover is on.
    pub has_auto_failover: bool,
    /// Whether tokens and leases are portable.
    pub is_portable: bool,
    /// Whether the set keeps a history, and accidents are undone.
    pub has_history: bool,
    /// Whether clocks jump, logins arrive again after their tokens were revoked, and some applications use proxies.
    pub has_time_faults: bool,
    /// By site; empty if all are in one region.
    pub locations: Vec<Location>,
    /// Whether every site has three nodes.
    pub is_full_size: bool,
    /// Otherwise, the site with three nodes. The others have one, because most faults are between sites.
    with_standbys: Option<usize>,
    /// The steps, in order.
    pub steps: Vec<Step>,
}

impl Script {
    /// Draws the script of `seed`. Each seed enables a random subset of the actions, and repeats one pair of them often. Consecutive seeds
    /// go through all pairs.
    pub fn of(seed: u64) -> Self {
        if seed >= FIRST_PARTIAL_SEED {
            let has_time_faults = seed >= FIRST_TIME_FAULT_SEED;
            let first = FIRST_UNATTENDED_SEED + if has_time_faults { FIRST_PORTABLE_SEED - FIRST_STRICT_SEED } else { 0 };
            let mut script = Self { seed, has_time_faults, ..Self::of(first + seed % (FIRST_CONTESTED_SEED - FIRST_UNATTENDED_SEED)) };
            script.steps.truncate(PARTIAL_STEPS);
            for step in &mut script.steps {
                step.action = if has_time_faults && step.number % 3 == 0 { Action::JumpClock } else { Action::LoseReadyPrimary };
            }
            return script;
        }
        let mut rng = Rng::new(seed).fork("script");
        let count = Action::ALL.len() as u64;
        let focus = [seed % count, (seed + seed / count) % count].map(|at| Action::ALL[at as usize].0);
        let density = *rng.choose(&[0.15, 0.25, 0.5]);
        let enabled = Action::ALL.iter().filter(|(action, _)| rng.chance(if COMMON.contains(action) { 0.65 } else { density }));
        let mut actions: Vec<Action> = enabled.flat_map(|(action, weight)| std::iter::repeat_n(*action, *weight)).collect();
        actions.extend(focus.repeat(actions.len() / 8 + 1));
        actions.extend(actions.clone().into_iter().flat_map(Action::prerequisites));
        actions.push(Action::WriteSecret);
        let is_portable = (FIRST_PORTABLE_SEED..FIRST_HISTORY_SEED).contains(&seed);
        let has_history = seed >= FIRST_HISTORY_SEED;
        let kind = match seed {
            FIRST_HISTORY_SEED.. => seed - FIRST_HISTORY_SEED + FIRST_STRICT_SEED,
            FIRST_PORTABLE_SEED.. => seed - FIRST_PORTABLE_SEED + FIRST_STRICT_SEED,
            _ => seed,
        };
        let (mut sites, is_strict) = (draw_sites(&mut rng, focus), (FIRST_STRICT_SEED..FIRST_CONTESTED_SEED).contains(&kind));
        if is_strict {
            actions.retain(|action| !WAIVERS.contains(action));
            actions.extend([Action::FailOver; 3]);
            sites[1] = SiteKind::Secondary;
        }
        let has_auto_failover = kind >= FIRST_UNATTENDED_SEED;
        if has_auto_failover {
            sites = draw_voting_sites(&mut rng);
        }
        if has_auto_failover && is_strict {
            actions.retain(|action| !MANUAL_FAILOVERS.contains(action));
            let frequent = [Action::LosePrimary, Action::Reconnect, Action::ReturnSite, Action::Rekey, Action::Wait];
            actions.extend([Action::UNATTENDED, &frequent].concat().repeat(actions.len() / 20 + 1));
        } else if has_auto_failover {
            actions.extend([Action::PauseSite, Action::CutOneWay, Action::FlapLinks, Action::ImpairSite, Action::SilenceBroker]);
        }
        let with_standbys = (rng.chance(0.2) || focus.contains(&Action::RecoverQuorum)).then(|| rng.index(2));
        let mut network_rng = Rng::new(seed).fork("network");
        let shares_times = is_portable || has_history || sites.iter().any(|kind| matches!(kind, SiteKind::DrSecondaryOf(_)));
        let locations = if network_rng.chance(0.7) { Location::draw(&mut network_rng, sites.len(), shares_times) } else { Vec::new() };
        let is_full_size = has_auto_failover && is_strict && sites.len() == 3 && network_rng.chance(0.5);
        let mut draw = |number| {
            let delay = Duration::from_millis(*rng.choose(&[0, 50, 300, 300, 1000, 3000]));
            Step { number, action: *rng.choose(&actions), seed: rng.next_u64(), delay }
        };
        Self {
            seed,
            sites,
            is_strict,
            has_auto_failover,
            is_portable,
            has_history,
            has_time_faults: false,
            locations,
            is_full_size,
            with_standbys,
            steps: (0..STEPS).map(&mut draw).collect(),
        }
    }

    /// Three sites, all 400 ms apart, and no steps. They have the recommended settings for an odd `seed`, and else the defaults.
    pub fn for_round_trips(seed: u64) -> Self {
        let is_recommended = seed % 2 == 1;
        Self {
            seed,
            sites: vec![SiteKind::Primary, SiteKind::Secondary, SiteKind::Secondary],
            is_strict: is_recommended,
            has_auto_failover: is_recommended,
            is_portable: is_recommended,
            has_history: is_recommended,
            has_time_faults: false,
            locations: vec![Location { access_delay: Duration::from_millis(100), ..Location::default() }; 3],
            is_full_size: false,
            with_standbys: None,
            steps: Vec::new(),
        }
    }

    /// Reports whether the set must lose no write and heal, although no operator promotes a site.
    pub fn is_unattended(&self) -> bool {
        self.has_auto_failover && self.is_strict
    }

    /// Reports whether the sites are regions apart.
    pub fn is_distant(&self) -> bool {
        !self.locations.is_empty()
    }

    /// Returns the number of nodes of a site.
    pub fn nodes(&self, site: usize) -> usize {
        if self.is_full_size || self.with_standbys == Some(site) { 3 } else { 1 }
    }
}

/// Draws three to five sites, among them those that the actions in `focus` need.
fn draw_sites(rng: &mut Rng, focus: [Action; 2]) -> Vec<SiteKind> {
    use SiteKind::{DrSecondaryOf, FilteredSecondary, Primary, Secondary, Unaffiliated};
    let needed = |action| match action {
        Action::Activate => Some(Unaffiliated),
        Action::PromoteDr | Action::SwitchToDr | Action::RejoinDr | Action::DrSwitchover | Action::RevokeToken | Action::RecoverQuorum => {
            Some(DrSecondaryOf(0))
        }
        Action::FailOver | Action::Switchover | Action::HandOver | Action::Discard => Some(Secondary),
        _ => None,
    };
    let mut sites = vec![Primary, *rng.choose(&[Secondary, FilteredSecondary])];
    sites.extend(focus.into_iter().filter_map(needed));
    let count = rng.index(3) + 3;
    while sites.len() < count {
        sites.push(match rng.below(20) {
            0..7 => DrSecondaryOf(0),
            7..9 => DrSecondaryOf(1),
            9..14 => FilteredSecondary,
            14..19 => Secondary,
            _ => Unaffiliated,
        });
    }
    sites
}

/// Draws sites that have a candidate and three voters. A filtered third site votes as a witness does.
fn draw_voting_sites(rng: &mut Rng) -> Vec<SiteKind> {
    use SiteKind::{DrSecondaryOf, FilteredSecondary, Primary, Secondary};
    let others: [&[SiteKind]; 7] = [
        &[Secondary, Secondary],
        &[Secondary, FilteredSecondary],
        &[Secondary, DrSecondaryOf(0)],
        &[DrSecondaryOf(0), DrSecondaryOf(0)],
        &[Secondary, Secondary, FilteredSecondary],
        &[Secondary; 4],
        &[Secondary, DrSecondaryOf(0), DrSecondaryOf(1)],
    ];
    [&[Primary], *rng.choose(&others)].concat()
}

/// Number of steps of a complete script.
pub const STEPS: usize = 40;
