//! Checks of local destinations between snapshots. They run apart from requests, because a network folder can block.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use super::AutoSnapshots;
use super::config::{AutoConfig, StorageTarget};
use super::status::Status;
use coffer_sdk::EngineError;

/// The faults of a folder.
#[derive(Clone, Debug, Default)]
pub(super) struct FolderState {
    /// Why this node can't write there.
    pub obstacle: Option<String>,
    /// URL of a snapshot that this node has saved there, and that is gone.
    pub missing: Option<String>,
}

/// A folder, and the URL of the newest snapshot if this node has saved it.
pub(super) type Folders = BTreeMap<String, (String, Option<String>)>;

impl AutoSnapshots {
    /// Returns the local destinations, by the name of their configuration.
    pub(super) fn folders(&self) -> Result<Folders, EngineError> {
        let (Ok(mut txn), mut folders) = (self.ctx.begin(), Folders::new()) else { return Ok(Folders::new()) };
        for schedule in self.schedules(&mut txn)? {
            if let Ok(AutoConfig { storage: StorageTarget::Local { .. }, path_prefix, .. }) = schedule.config {
                let saved = Status::read(&mut txn, &schedule.name)?.saved.filter(|saved| saved.node == self.ctx.own_name());
                folders.insert(schedule.name, (path_prefix, saved.map(|saved| saved.url)));
            }
        }
        Ok(folders)
    }
}

/// Blocks. Leaves nothing in the folders, and creates none.
pub(super) fn check(folders: Folders) -> BTreeMap<String, FolderState> {
    let state = |folder: &str, newest: Option<String>| {
        let existing = Path::new(folder).ancestors().find(|path| path.exists()).unwrap_or(Path::new("."));
        let is_gone = |file: &str| std::fs::metadata(file).is_err_and(|error| error.kind() == ErrorKind::NotFound);
        FolderState {
            obstacle: tempfile::tempfile_in(existing).err().map(|error| format!("it can't write to {folder}: {}", error.kind())),
            missing: newest.filter(|url| url.strip_prefix("file://").is_some_and(is_gone)),
        }
    };
    folders.into_iter().map(|(name, (folder, newest))| (name, state(&folder, newest))).collect()
}
