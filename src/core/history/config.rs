//! Settings of the history, and the window that it covers.

use serde::{Deserialize, Serialize};

use super::rows::Window;
use super::{History, HistoryReader};
use crate::base::history_keys::{self, Stamp};
use coffer_barrier::Txn;
use coffer_sdk::EngineError;
use coffer_state_machine::SyncState;
use coffer_types::{Scope, Timestamp};

const OFF: &str = "this cluster keeps no history: turn it on with sys/config/history retention=72h";
const SYNCING: &str = "this site is comparing its data with its primary, and its history is incomplete: try again later";
const STARTING: &str = "the history of this cluster has not begun yet, try again";

/// A promotion, an activation and a restore rewrite all rows of the scope `Node` in one entry, so its history must stay small.
pub(super) const NODE_BYTES_MAX: u64 = 128 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct HistoryConfig {
    /// Zero while history is off.
    pub retention_secs: u64,
    /// Limit for each scope.
    pub max_bytes: u64,
    /// When history was last turned on. A window of another epoch has a gap.
    pub epoch: Stamp,
}

impl Default for HistoryConfig {
    fn default() -> Self {
        Self { retention_secs: 0, max_bytes: 1 << 30, epoch: Stamp(0) }
    }
}

impl HistoryConfig {
    pub fn is_enabled(&self) -> bool {
        self.retention_secs > 0
    }

    pub fn read(txn: &mut Txn) -> Result<Self, EngineError> {
        Ok(txn.get_json(&history_keys::config())?.unwrap_or_default())
    }

    pub(super) fn bytes_max(&self, scope: Scope) -> u64 {
        if scope == Scope::Node { NODE_BYTES_MAX } else { self.max_bytes }
    }

    pub(super) fn oldest_time(&self, now: Timestamp) -> Timestamp {
        Timestamp(now.0.saturating_sub(self.retention_secs.saturating_mul(1000)))
    }
}

impl History {
    pub(crate) fn config(&self) -> HistoryConfig {
        ***self.config.get(|| HistoryConfig::read(&mut self.begin().ok()?).ok())
    }

    pub(crate) fn configure(&self, txn: &mut Txn, mut config: HistoryConfig) -> Result<(), EngineError> {
        if config.is_enabled() && !HistoryConfig::read(txn)?.is_enabled() {
            config.epoch = self.next_stamp()?;
            txn.put_json(
                history_keys::window(Scope::Shared),
                &Window { epoch: config.epoch, start: config.epoch, full_start: Some(config.epoch) },
            );
        }
        txn.put_json(history_keys::config(), &config);
        Ok(())
    }

    /// Returns the first stamp from which the history of `scope` has every change, except in partitions with a horizon.
    pub(crate) fn start(&self, reader: &HistoryReader, scope: Scope) -> Result<Stamp, EngineError> {
        let config = self.config();
        if !config.is_enabled() {
            return Err(EngineError::invalid(OFF));
        }
        if reader.view.role().sync().is_some_and(|sync| sync != SyncState::Streaming) {
            return Err(EngineError::Unavailable(SYNCING.to_owned()));
        }
        let window = reader.window(scope)?.filter(|window| window.epoch == config.epoch);
        let window = window.ok_or_else(|| EngineError::Unavailable(STARTING.to_owned()))?;
        Ok(window.start.max(Stamp::at(config.oldest_time(self.ctx.now()))))
    }

    /// Returns the time of the history, which is ahead of this node's clock if that of an earlier leader was.
    pub(crate) fn now(&self) -> Result<Timestamp, EngineError> {
        Ok(self.next_stamp()?.time())
    }

    /// Checks that `time` is within the window of `scope`.
    pub(crate) fn check_time(&self, reader: &HistoryReader, scope: Scope, time: Timestamp) -> Result<(), EngineError> {
        let first = self.start(reader, scope)?.time();
        let now = self.now()?;
        if (first..=now).contains(&time) {
            return Ok(());
        }
        let [time, first, now] = [time, first, now].map(Timestamp::rfc3339);
        Err(EngineError::Invalid(format!("{time} is outside the history, which covers {first} to {now}")))
    }
}
