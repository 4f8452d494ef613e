//! The state machine as openraft sees it: applying entries, snapshots and log compaction.

pub(crate) mod adapter;
pub(crate) mod compaction;
#[cfg(test)]
mod installation_tests;
pub(crate) mod snapshot;
