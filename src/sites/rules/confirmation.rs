//! Decides which records may leave the cluster that wrote them: in a response, an external task or a shipment.

use std::fmt;
use std::str::FromStr;

use serde::de::IntoDeserializer;
use serde::{Deserialize, Serialize};

use coffer_types::WalIndex;

/// Durability level of a write, ordered from weakest to strongest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Durability {
    /// Once this cluster has committed it.
    #[default]
    Async,
    /// Once a secondary has committed it too. Without a secondary in sync, with a warning.
    Sync,
    /// Once a secondary has committed it too. Without a secondary in sync, the write is refused.
    SyncStrict,
}

impl fmt::Display for Durability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl FromStr for Durability {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::deserialize(text.into_deserializer()).map_err(|_: serde::de::value::Error| "durability must be async, sync or sync-strict")
    }
}

/// The failover group's reliance on the secondaries of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reliance {
    /// No election expects them to have every write.
    None,
    /// The group may elect one, and expects them to have every acknowledged write.
    Candidates,
    /// The group has committed that it elects none of them.
    Released,
}

/// The state of one log of a present or former primary.
#[derive(Clone, Copy, Debug)]
pub struct LogState {
    /// Whether the cluster is a primary without a secondary that could confirm a write.
    pub is_unprotected: bool,
    /// The last record that a member of the in-sync list has acknowledged.
    pub confirmed: WalIndex,
    /// Whether a wait has timed out, and no member has caught up since.
    pub is_stalled: bool,
    /// The failover group's reliance on the members.
    pub reliance: Reliance,
}

/// The records that may leave the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confirmation {
    /// All: no secondary exists whose promotion could lose one.
    NotNeeded,
    /// All: the secondaries are away, the level allows that, and the failover group can't elect one.
    Waived,
    /// Records up to this one. Later ones wait, and a timeout waives their confirmation.
    Awaited(WalIndex),
    /// Records up to this one. Later ones wait, and fail after a timeout: a promotion would report no loss without them.
    Required(WalIndex),
}

impl LogState {
    /// Returns the records that may leave at `level`.
    pub fn confirmation(&self, level: Durability) -> Confirmation {
        if self.is_unprotected {
            Confirmation::NotNeeded
        } else if level == Durability::SyncStrict || self.reliance == Reliance::Candidates {
            Confirmation::Required(self.confirmed)
        } else if self.is_stalled || self.reliance == Reliance::Released {
            Confirmation::Waived
        } else {
            Confirmation::Awaited(self.confirmed)
        }
    }
}

impl Confirmation {
    /// Reports whether the record `wal` may leave now.
    pub fn releases(self, wal: WalIndex) -> bool {
        match self {
            Self::NotNeeded | Self::Waived => true,
            Self::Awaited(confirmed) | Self::Required(confirmed) => wal <= confirmed,
        }
    }

    /// Reports whether an unconfirmed record must not leave, even after a timeout.
    pub fn is_required(self) -> bool {
        matches!(self, Self::Required(_))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_confirmation_is_waived_only_if_no_promotion_relies_on_it() {
        let confirmed = WalIndex(7);
        for (level, is_stalled, reliance, expected) in [
            (Durability::Sync, false, Reliance::None, Confirmation::Awaited(confirmed)),
            (Durability::Sync, true, Reliance::None, Confirmation::Waived),
            (Durability::Sync, true, Reliance::Candidates, Confirmation::Required(confirmed)),
            (Durability::Sync, false, Reliance::Released, Confirmation::Waived),
            (Durability::SyncStrict, true, Reliance::Released, Confirmation::Required(confirmed)),
        ] {
            assert_eq!(LogState { is_unprotected: false, confirmed, is_stalled, reliance }.confirmation(level), expected);
        }
    }
}
