//! Safety snapshot: saved before a cluster becomes a secondary or restores a snapshot, both of which replace all of its data,
//! and before it discards its diverged writes.
//!
//! The file is on the node that was active then, and expires. No writes are acknowledged between the snapshot and the deletion.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::Snapshots;
use super::save::ExtraRows;
use crate::base::WriteBlockGuard;
use coffer_pool::run_blocking;
use coffer_sdk::EngineError;
use coffer_snapshot::{list_files, remove_partial_files, write_file};
use coffer_state_machine::{ApplyOutcome, Batch, Command};
use coffer_types::{Timestamp, Ttl};

/// How often a node removes expired files.
const TIDY_EVERY: Duration = Duration::from_secs(3600);
const BEFORE_SECONDARY: &str = "before-secondary-";
const BEFORE_RESTORE: &str = "before-restore-";
const BEFORE_DISCARD: &str = "before-discard-";
const SUFFIX: &str = ".snap";

/// The stanza `replication`: folder and retention of safety snapshots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SafetySnapshotConfig {
    /// The folder.
    pub folder: PathBuf,
    /// Retention time.
    pub age: Ttl,
    /// Most files of each occasion; the oldest are removed first.
    pub count: usize,
}

/// A saved snapshot. While this is held, the cluster rejects writes.
pub struct SafetySnapshot {
    /// A message for the operator.
    pub told: String,
    _closed: WriteBlockGuard,
}

impl SafetySnapshotConfig {
    /// Removes expired files at intervals, until `stop`.
    pub async fn tidy(self, clock: Arc<dyn coffer_types::Clock>, stop: CancellationToken) {
        let mut tick = tokio::time::interval(TIDY_EVERY);
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                _ = tick.tick() => {}
            }
            let (keep, now) = (self.clone(), clock.now());
            if clock.since_jump().is_none() {
                let _ = run_blocking(move || keep.remove_old(now)).await;
            }
        }
    }

    fn remove_old(&self, now: Timestamp) {
        for prefix in [BEFORE_SECONDARY, BEFORE_RESTORE, BEFORE_DISCARD] {
            self.remove_old_with(prefix, now);
        }
    }

    fn remove_old_with(&self, prefix: &str, now: Timestamp) {
        let files = list_files(&self.folder, |name| made_at(prefix, name).is_some()).unwrap_or_default();
        let too_many = files.len().saturating_sub(self.count);
        for (number, file) in files.iter().enumerate() {
            let is_old = made_at(prefix, &file.name).is_some_and(|made| made.plus(self.age) <= now);
            if !is_old && number >= too_many {
                continue;
            }
            let path = self.folder.join(&file.name);
            match std::fs::remove_file(&path) {
                Ok(()) => {
                    tracing::info!(file = %path.display(), "removed an expired safety snapshot")
                }
                Err(error) => tracing::warn!(file = %path.display(), %error, "failed to remove an expired safety snapshot"),
            }
        }
    }

    /// The retention time as text.
    fn time(&self) -> String {
        format!("for {} ({} of them at most)", self.age.short_string(), self.count)
    }
}

/// Returns the time in the name of a safety snapshot.
fn made_at(prefix: &str, name: &str) -> Option<Timestamp> {
    let digits = name.strip_prefix(prefix)?.strip_suffix(SUFFIX)?;
    digits.bytes().all(|byte| byte.is_ascii_digit()).then(|| digits.parse().ok().map(Timestamp))?
}

impl Snapshots {
    /// The message of a dry run; `None` if this node saves no safety snapshots.
    pub fn announced(&self) -> Option<String> {
        let keep = self.keep.as_ref()?;
        Some(format!(
            "Before that, it saves a snapshot of itself to {} on its active node, which is retained {}. Set skip_snapshot=true to save none.",
            keep.folder.display(),
            keep.time()
        ))
    }

    /// Saves a cluster whose clients can't write what it will lose, and returns the message for the operator.
    ///
    /// # Errors
    /// As [`Self::take_safety_snapshot`].
    pub async fn save_safety_snapshot(&self) -> Result<Option<String>, EngineError> {
        Ok(self.take_safety_snapshot().await?.map(|snapshot| snapshot.told))
    }

    /// Saves the cluster and blocks writes. `None` if this node saves no safety snapshots.
    ///
    /// # Errors
    /// If the snapshot is incomplete, with advice for the operator. The cluster continues as before.
    pub async fn take_safety_snapshot(&self) -> Result<Option<SafetySnapshot>, EngineError> {
        let Some(keep) = &self.keep else { return Ok(None) };
        let closed = self.close().await?;
        let path = self.save_file(keep, BEFORE_SECONDARY, ExtraRows::new()).await?;
        Ok(Some(SafetySnapshot { told: self.told(&path, keep), _closed: closed }))
    }

    /// Saves a cluster that is closed for a restore. Returns the message for the operator; `None` if this node saves no safety snapshots.
    pub(super) async fn save_before_restore(&self, has_same_keys: bool) -> Result<Option<String>, EngineError> {
        let Some(keep) = &self.keep else { return Ok(None) };
        let path = self.save_file(keep, BEFORE_RESTORE, ExtraRows::new()).await?;
        Ok(Some(format!(
            "The replaced state was saved to {file} on the node {node}, and is kept {time}. To return to it: coffer operator raft snapshot \
             restore {flag} {file}",
            file = path.display(),
            node = self.ctx.own_name(),
            time = keep.time(),
            flag = if has_same_keys { "-exact" } else { "-force" },
        )))
    }

    /// Saves the cluster with its `diverged` rows in force. Returns the message for the operator; `None` if this node saves no safety
    /// snapshots.
    pub(crate) async fn save_before_discard(&self, diverged: ExtraRows) -> Result<Option<String>, EngineError> {
        let Some(keep) = &self.keep else { return Ok(None) };
        let path = self.save_file(keep, BEFORE_DISCARD, diverged).await?;
        Ok(Some(format!(
            "The discarded values are in the snapshot {} on the node {}, which is kept {}. To get one back, use coffer recover.",
            path.display(),
            self.ctx.own_name(),
            keep.time(),
        )))
    }

    /// Rejects writes until the guard is dropped, and waits for those that were admitted earlier.
    pub(super) async fn close(&self) -> Result<WriteBlockGuard, EngineError> {
        let closed = self.ctx.block_writes();
        let last = Command::Write(Batch { at: self.ctx.now(), ..Batch::default() });
        let reason = match self.ctx.raft.propose(&last).await {
            Ok(ApplyOutcome::Committed(_)) => return Ok(closed),
            Ok(_) => "the cluster rejects writes now".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(EngineError::Unavailable(format!("nothing was changed: {reason}")))
    }

    async fn save_file(&self, keep: &SafetySnapshotConfig, prefix: &'static str, overlay: ExtraRows) -> Result<PathBuf, EngineError> {
        let name = format!("{prefix}{:013}{SUFFIX}", self.ctx.now().0);
        let path = keep.folder.join(&name);
        let refused = |why: &dyn std::fmt::Display| {
            EngineError::Unavailable(format!(
                "this cluster could not save a snapshot of itself to {}: {why}. Nothing was changed. Free disk space there, set kept_snapshots_path to \
                 another folder, or set skip_snapshot=true to lose the cluster's data",
                path.display()
            ))
        };
        let room = self.room.clone().acquire_owned().await.map_err(|closed| refused(&closed))?;
        let mut source = self.open_in(room, CancellationToken::new(), overlay).map_err(|error| refused(&error))?;
        let (keeping, now) = (keep.clone(), self.ctx.now());
        let written = run_blocking(move || {
            let written = remove_partial_files(&keeping.folder, |name| made_at(prefix, name).is_some())
                .and_then(|()| write_file(&keeping.folder, &name, &mut source, u64::MAX));
            if written.is_ok() {
                keeping.remove_old(now);
            }
            written
        });
        let bytes = written.await.map_err(|error| refused(&error))?.map_err(|error| refused(&error))?;
        tracing::warn!(file = %path.display(), bytes, "saved a safety snapshot before the data of this cluster are replaced");
        Ok(path)
    }

    fn told(&self, path: &Path, keep: &SafetySnapshotConfig) -> String {
        format!(
            "What this cluster held was saved to {file} on the node {node}, and is kept {time}. To bring it back, start another cluster \
             and call there: coffer operator raft snapshot restore -force {file}. It then has the unseal keys that this cluster had until now.",
            file = path.display(),
            node = self.ctx.own_name(),
            time = keep.time()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_old_or_too_much_goes_and_nothing_else() {
        let temp = tempfile::tempdir().unwrap();
        let keep = SafetySnapshotConfig { folder: temp.path().to_owned(), age: Ttl(10), count: 2 };
        let name = |at: u64| format!("{BEFORE_SECONDARY}{at:013}{SUFFIX}");
        let others =
            ["before-secondary-.snap", "before-secondary-12x.snap", "before-restore-0000000099000.snap", "vault-snapshot-1.snap", "0"]
                .map(str::to_owned);
        for file in others.iter().cloned().chain([1000, 5000, 9000].map(name)) {
            std::fs::write(temp.path().join(file), "x").unwrap();
        }
        let left = || -> Vec<String> {
            let files = list_files(temp.path(), |name| !others.iter().any(|other| other == name)).unwrap();
            files.into_iter().map(|file| file.name).collect()
        };
        keep.remove_old(Timestamp(9000));
        assert_eq!(left(), [name(5000), name(9000)]);
        keep.remove_old(Timestamp(14_999));
        assert_eq!(left().len(), 2);
        keep.remove_old(Timestamp(15_000));
        assert_eq!(left(), [name(9000)]);
        assert_eq!(list_files(temp.path(), |_| true).unwrap().len(), others.len() + 1);
    }
}
