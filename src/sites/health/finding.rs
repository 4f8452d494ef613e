//! Findings: their kinds and severities.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A problem, with the way to resolve it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// The name of its [`Kind`]. It is text, so that the findings of a later release can be shown.
    pub name: String,
    /// The urgency.
    pub severity: Severity,
    /// The affected site; `None` for the set.
    pub site: Option<String>,
    /// The affected node.
    pub node: Option<String>,
    /// The problem.
    pub message: String,
    /// The action that resolves it. Commands are in backticks.
    pub advice: String,
    /// The section of the manual.
    pub runbook: String,
}

/// The urgency of a finding.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// There is no finding.
    #[default]
    Ok,
    /// Nothing has failed.
    Notice,
    /// Clients are served, but a protection is missing.
    Warning,
    /// Clients get errors, or soon will.
    Critical,
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Ok => "ok",
            Self::Notice => "notice",
            Self::Warning => "warning",
            Self::Critical => "critical",
        })
    }
}

macro_rules! kinds {
    ($($(#[$doc:meta])* $variant:ident = $name:literal,)*) => {
        /// The kinds of findings. Causes come before their effects.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Kind {
            $($(#[$doc])* $variant,)*
        }

        impl Kind {
            /// All kinds, in order.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// Returns the name in reports, metrics and the runbook.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

kinds! {
    /// Another site has become the primary.
    Failover = "failover",
    /// No site accepts shared writes.
    NoPrimary = "no_primary",
    /// Several sites accept shared writes.
    TwoPrimaries = "two_primaries",
    /// A site is silent on purpose.
    Drill = "drill",
    /// No active node of a site responds.
    SiteUnreachable = "site_unreachable",
    /// A site refuses requests.
    SiteClosed = "site_closed",
    /// No secondary confirms writes.
    NoSecondaryInSync = "no_secondary_in_sync",
    /// A node does not respond.
    NodeUnreachable = "node_unreachable",
    /// A node is sealed.
    NodeSealed = "node_sealed",
    /// A node does not follow the log of its cluster.
    NodeBehind = "node_behind",
    /// A site loses its quorum with the next node.
    NoFailureTolerance = "no_failure_tolerance",
    /// A disk is nearly full.
    DiskFull = "disk_full",
    /// An audit device fails.
    AuditDeviceFailing = "audit_device_failing",
    /// The set has less protection than its operator has intended.
    ProtectionLowered = "protection_lowered",
    /// A node could not load its configuration or certificate again.
    ReloadFailed = "reload_failed",
    /// A cluster with auto-unseal has no recovery keys.
    NoRecoveryKeys = "no_recovery_keys",
    /// Some requests have no audit record.
    AuditIncomplete = "audit_incomplete",
    /// The configuration of a node has an unknown key.
    UnknownSetting = "unknown_setting",
    /// The certificate of a node expires soon.
    CertificateExpires = "certificate_expires",
    /// A site follows no primary.
    SecondaryDisconnected = "secondary_disconnected",
    /// A secondary is far behind.
    ReplicationLag = "replication_lag",
    /// A site has writes that the primary lacks.
    DivergedWrites = "diverged_writes",
    /// A replaced primary may still accept writes.
    UnfencedPrimary = "unfenced_primary",
    /// A stolen site has the root key.
    RootKeyExposed = "root_key_exposed",
    /// No site would replace the primary.
    FailoverNotReady = "failover_not_ready",
    /// A node would stay sealed after a restart.
    AutoUnsealFailing = "auto_unseal_failing",
    /// Clocks differ.
    ClockSkew = "clock_skew",
    /// The last automated snapshot has failed.
    BackupFailing = "backup_failing",
    /// The newest verified snapshot is too old.
    BackupOld = "backup_old",
    /// A candidate could not run a schedule of the set.
    BackupNotReady = "backup_not_ready",
    /// A job fails.
    JobFailing = "job_failing",
    /// A credential is not rotated.
    RotationFailing = "rotation_failing",
    /// A destination of secrets sync refuses a login or a secret.
    SecretsSyncRefused = "secrets_sync_refused",
    /// A destination of secrets sync lacks a change for too long.
    SecretsSyncBehind = "secrets_sync_behind",
    /// Leases can't be revoked.
    IrrevocableLeases = "irrevocable_leases",
    /// Rotations and revocations are held.
    RotationsHeld = "rotations_held",
    /// The token that promotes a DR secondary expires soon.
    DrTokenExpires = "dr_token_expires",
    /// The default issuer of a PKI mount expires soon.
    IssuerExpires = "issuer_expires",
    /// All nodes run one release, and the previous one is still admitted.
    UpgradeUnfinished = "upgrade_unfinished",
    /// Nodes run different releases.
    MixedReleases = "mixed_releases",
    /// A point of the production checklist is open.
    Checklist = "checklist",
}

impl Kind {
    /// Returns the section of the manual.
    pub fn runbook(self) -> String {
        format!("docs/runbooks/findings.md#{}", self.name())
    }
}
