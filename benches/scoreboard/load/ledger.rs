//! Records attempted and acknowledged writes per key, to find lost writes after a crash. `tests/scoreboard.rs` tests it.

use std::fs;
use std::path::Path;

use serde::{Deserialize, Serialize};

/// Writes of one key. Each write contains the number of its attempt, starting with one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Number of writes sent.
    pub attempts: u64,
    /// Number of writes acknowledged.
    pub acknowledged: u64,
    /// Last acknowledged attempt.
    pub last_acknowledged: u64,
    /// Several clients wrote the key concurrently, in an unknown order.
    #[serde(default)]
    pub contended: bool,
}

impl Entry {
    /// Reports whether the stored state of a key matches the acknowledged writes. `attempt` is the newest value, `versions` the number of
    /// versions.
    ///
    /// No acknowledged write may be missing. The newest value is the last acknowledged attempt, or a later one without a response. The
    /// number of versions is between the acknowledged and the sent writes. For a contended key, any attempt may be the newest.
    pub fn is_consistent(&self, attempt: u64, versions: u64) -> bool {
        let oldest = if self.contended { 1 } else { self.last_acknowledged };
        (oldest..=self.attempts).contains(&attempt) && (self.acknowledged..=self.attempts).contains(&versions)
    }
}

/// Writes of all keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger {
    pub keys: Vec<Entry>,
}

impl Ledger {
    /// Reads the ledger at `path`. Empty if the file does not exist.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        if !path.exists() {
            return Ok(Self::default());
        }
        Ok(serde_json::from_str(&fs::read_to_string(path)?)?)
    }

    /// # Errors
    /// If the file cannot be written.
    pub fn write(&self, path: &Path) -> anyhow::Result<()> {
        Ok(fs::write(path, serde_json::to_string(self)?)?)
    }
}
