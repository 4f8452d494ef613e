//! Checks of destinations between snapshots. They run apart from requests, because a network folder or a bucket can block.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use super::AutoSnapshots;
use super::config::StorageTarget;
use super::destination::is_in_bucket;
use super::schedules::Schedule;
use super::status::{SavedSnapshot, Status};
use coffer_pool::run_blocking;
use coffer_sdk::EngineError;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Number of checks for each listing of a bucket, whose requests cost money.
const BUCKET_ROUNDS: u64 = 6;

/// The faults of a destination.
#[derive(Clone, Debug, Default)]
pub(super) struct DestinationState {
    /// Why this node can't write to the folder.
    pub obstacle: Option<String>,
    /// URL of the newest snapshot, if it is gone.
    pub missing: Option<String>,
}

impl AutoSnapshots {
    /// Runs on every node, because each may become the one that saves. Never returns.
    pub(crate) async fn check_destinations(&self) {
        for round in (0..BUCKET_ROUNDS).cycle() {
            let schedules = self.with_newest().unwrap_or_default();
            self.destinations.lock().retain(|name, _| schedules.iter().any(|(schedule, _)| schedule.name == *name));
            for (schedule, newest) in schedules {
                let name = schedule.name.clone();
                if let Some(state) = self.check(schedule, newest, round == 0).await {
                    self.destinations.lock().insert(name, state);
                }
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Returns why this node can't write to folders, by the name of their configuration.
    pub(crate) fn obstacles(&self) -> BTreeMap<String, String> {
        self.destinations.lock().iter().filter_map(|(name, state)| Some((name.clone(), state.obstacle.clone()?))).collect()
    }

    fn with_newest(&self) -> Result<Vec<(Schedule, Option<SavedSnapshot>)>, EngineError> {
        let Ok(mut txn) = self.ctx.begin() else { return Ok(Vec::new()) };
        let mut schedules = Vec::new();
        for schedule in self.schedules(&mut txn)? {
            let newest = Status::read(&mut txn, &schedule.name)?.saved;
            schedules.push((schedule, newest));
        }
        Ok(schedules)
    }

    /// Returns `None` if the earlier state still applies.
    async fn check(&self, schedule: Schedule, newest: Option<SavedSnapshot>, lists_bucket: bool) -> Option<DestinationState> {
        let Ok(config) = schedule.config else { return Some(DestinationState::default()) };
        if matches!(config.storage, StorageTarget::Local { .. }) {
            let own = newest.filter(|saved| saved.node == self.ctx.own_name()).map(|saved| saved.url);
            return run_blocking(move || check_folder(&config.path_prefix, own)).await.ok();
        }
        let is_saving = self.task.lock().is_some() && self.is_responsible(schedule.owner);
        let Some(newest) = newest.filter(|saved| is_saving && is_in_bucket(&config, &saved.url)) else {
            return Some(DestinationState::default());
        };
        if !lists_bucket {
            return None;
        }
        // A bucket may permit writes only. The next snapshot reports any other error.
        let files = self.list_saved(&schedule.name, schedule.owner, config).await.ok();
        let is_gone = files.is_some_and(|files| files.iter().all(|file| !newest.url.ends_with(&file.name)));
        Some(DestinationState { obstacle: None, missing: is_gone.then_some(newest.url) })
    }
}

/// Blocks. Leaves nothing in the folder, and creates none.
fn check_folder(folder: &str, newest: Option<String>) -> DestinationState {
    let existing = Path::new(folder).ancestors().find(|path| path.exists()).unwrap_or(Path::new("."));
    let is_gone = |file: &str| std::fs::metadata(file).is_err_and(|error| error.kind() == ErrorKind::NotFound);
    DestinationState {
        obstacle: tempfile::tempfile_in(existing).err().map(|error| format!("it can't write to {folder}: {}", error.kind())),
        missing: newest.filter(|url| url.strip_prefix("file://").is_some_and(is_gone)),
    }
}
