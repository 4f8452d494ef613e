//! The stored settings of portable tokens, leases and certificates.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Selects the mounts whose credentials all sites share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PortableSettings {
    /// The setting of mounts without one of their own.
    pub is_enabled: bool,
    /// Overrides, by the id of a mount.
    pub mounts: BTreeMap<String, bool>,
    /// Age of its shared data at which a site refuses portable tokens.
    pub max_staleness_secs: u64,
}

impl Default for PortableSettings {
    fn default() -> Self {
        Self { is_enabled: false, mounts: BTreeMap::new(), max_staleness_secs: 300 }
    }
}

impl PortableSettings {
    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Reports whether the shared mount `id` issues portable credentials.
    pub fn applies_to(&self, id: &str) -> bool {
        self.mounts.get(id).copied().unwrap_or(self.is_enabled)
    }

    /// Reports whether any mount may do so.
    pub fn is_in_use(&self) -> bool {
        self.is_enabled || self.mounts.values().any(|is_portable| *is_portable)
    }

    /// See [`Self::max_staleness_secs`].
    pub fn max_staleness(&self) -> Duration {
        Duration::from_secs(self.max_staleness_secs)
    }
}
