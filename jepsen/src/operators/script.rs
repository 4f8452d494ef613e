//! Scripts: the sites of a seed, and the actions that operators and clients take there.
//!
//! A script doesn't depend on the state of the sites, so any of its steps can be left out. A step finds its site when it runs.

use std::time::Duration;

use crate::rng::Rng;

macro_rules! actions {
    ($($(#[$doc:meta])* $action:ident: $weight:literal,)*) => {
        /// An action of an operator or a client, or a fault.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Action {
            $($(#[$doc])* $action,)*
        }

        impl Action {
            /// All actions, with their relative frequencies.
            pub const ALL: &[(Self, usize)] = &[$((Self::$action, $weight),)*];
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
    PromoteDr: 4,
    /// The runbook: demote a cluster, and promote its DR secondary.
    SwitchToDr: 2,
    /// A replaced cluster becomes the DR secondary of its successor.
    RejoinDr: 2,
    SetFilter: 4,
    RemoveFilter: 1,
    RotateKeyring: 2,
    Rekey: 1,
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
    /// Revokes a token, or spends its last use.
    RevokeToken: 3,
    LoseSite: 3,
    ReturnSite: 3,
    /// Cuts a site off from all others. Its clients still reach it.
    IsolateSite: 4,
    CutLink: 1,
    Reconnect: 3,
    /// One of the faults of `nemesis`.
    NodeFault: 2,
    Wait: 1,
}

/// Actions that most seeds enable: few promises are at risk without an outage and a promotion.
const COMMON: [Action; 7] =
    [Action::Promote, Action::PromoteDr, Action::LoseSite, Action::ReturnSite, Action::IsolateSite, Action::Reconnect, Action::WriteSecret];

impl Action {
    /// Actions without which this one finds nothing to do.
    fn prerequisites(self) -> &'static [Self] {
        match self {
            Self::Activate => &[Self::Leave],
            Self::RejoinDr => &[Self::SwitchToDr],
            Self::HandOver | Self::Discard => &[Self::IsolateSite, Self::Promote, Self::Reconnect],
            Self::RenewCredential | Self::RevokeCredential => &[Self::IssueCredential],
            _ => &[],
        }
    }
}

/// Initial role of a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SiteKind {
    Primary,
    Secondary,
    FilteredSecondary,
    DrSecondaryOf(usize),
}

/// One step of a script.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    /// Position in the complete script.
    pub number: usize,
    pub action: Action,
    /// Seed of the step's choices.
    pub seed: u64,
    /// Delay before the step.
    pub delay: Duration,
}

/// The sites and steps of a seed.
#[derive(Clone, Debug)]
pub struct Script {
    pub sites: Vec<SiteKind>,
    pub steps: Vec<Step>,
}

impl Script {
    /// Draws the script of `seed`. Each seed enables a random subset of the actions, so that rare pairs come up.
    pub fn of(seed: u64) -> Self {
        let mut rng = Rng::new(seed, "script");
        let mut sites = vec![SiteKind::Primary];
        for _ in 0..rng.between(2, 4) {
            let has_dr = |site| sites.contains(&SiteKind::DrSecondaryOf(site));
            let kind = match rng.below(10) {
                0..4 if sites.len() > 1 && !has_dr(0) => SiteKind::DrSecondaryOf(0),
                4 if sites.len() > 1 && !has_dr(1) => SiteKind::DrSecondaryOf(1),
                0 | 5..8 => SiteKind::FilteredSecondary,
                _ => SiteKind::Secondary,
            };
            sites.push(kind);
        }
        let permille = *rng.pick(&[150, 250, 500]);
        let enabled = Action::ALL.iter().filter(|(action, _)| rng.permille(if COMMON.contains(action) { 650 } else { permille }));
        let mut actions: Vec<Action> = enabled.flat_map(|(action, weight)| std::iter::repeat_n(*action, *weight)).collect();
        actions.extend(actions.clone().into_iter().flat_map(Action::prerequisites));
        actions.push(Action::WriteSecret);
        let mut draw = |number| {
            let delay_ms = *rng.pick(&[0, 50, 300, 300, 1000, 3000]);
            Step { number, action: *rng.pick(&actions), seed: rng.number(), delay: Duration::from_millis(delay_ms) }
        };
        Self { sites, steps: (0..STEPS).map(&mut draw).collect() }
    }
}

/// Number of steps of a complete script.
pub const STEPS: usize = 40;
