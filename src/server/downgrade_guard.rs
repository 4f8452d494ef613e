//! Marks the data folder while features are in use that an earlier release would ignore or damage.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use coffer_core::Core;
use coffer_pool::run_blocking;
use coffer_raft::disk::SystemDisk;
use coffer_raft::{EarliestRelease, set_downgrade_guard};
use coffer_types::Feature;

const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Keeps the guard in `raft_folder` current until `stop`. A sealed node leaves it unchanged.
pub async fn run(core: Arc<Core>, raft_folder: PathBuf, stop: CancellationToken) {
    let mut node_state = core.lifecycle().follow_node_state();
    let mut guarded = None;
    loop {
        let mut has_failed = false;
        if !core.context().is_sealed() {
            let (core, folder, former) = (core.clone(), raft_folder.clone(), guarded.take());
            let updated = async { run_blocking(move || update(&core, &folder, former)).await? };
            guarded = updated.await.inspect_err(|error| tracing::warn!(%error, "failed to update the downgrade guard")).ok();
            has_failed = guarded.is_none();
        }
        tokio::select! {
            () = stop.cancelled() => return,
            () = core.feature_usage().changed() => {}
            Ok(()) = node_state.changed() => {}
            () = tokio::time::sleep(RETRY_DELAY), if has_failed => {}
        }
    }
}

/// Returns the features that are guarded now. `former` is `None` if the state of the guard is unknown.
fn update(core: &Core, raft_folder: &Path, former: Option<Vec<Feature>>) -> anyhow::Result<Vec<Feature>> {
    let features = core.feature_usage().in_use()?;
    if former.as_ref() == Some(&features) {
        return Ok(features);
    }
    set_downgrade_guard(&SystemDisk, raft_folder, features.iter().copied().map(earliest_release).max())?;
    if features != former.unwrap_or_default() {
        let names: Vec<_> = features.iter().copied().map(Feature::name).collect();
        tracing::info!(features = ?names, "updated the features that prevent a downgrade");
    }
    Ok(features)
}

fn earliest_release(feature: Feature) -> EarliestRelease {
    match feature {
        Feature::History | Feature::Portable | Feature::DeletionProtection => EarliestRelease::V0_2,
        _ => EarliestRelease::V0_3,
    }
}
