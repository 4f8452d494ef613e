//! Protects the secrets in this process: no core dumps, no debugger, private files, and a warning about swap.

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::stat::{Mode, umask};

use super::cgroup::Cgroup;

/// Applies all protections. Failures are logged and not fatal.
pub fn apply() {
    if let Err(error) = setrlimit(Resource::RLIMIT_CORE, 0, 0) {
        tracing::warn!(%error, "failed to disable core dumps");
    }
    #[cfg(target_os = "linux")]
    if let Err(error) = nix::sys::prctl::set_dumpable(false) {
        tracing::warn!(%error, "failed to block debuggers");
    }
    // RocksDB creates files with default permissions, and the operator may have created the folder.
    umask(Mode::S_IRWXG | Mode::S_IRWXO);
    raise_open_files();
    if can_swap() {
        tracing::warn!("this machine has swap: secrets may be written to disk in clear, unless swap is encrypted");
    }
}

/// RocksDB and many connections need more open files than the default of 1024.
fn raise_open_files() {
    if let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE)
        && soft < hard
        && let Err(error) = setrlimit(Resource::RLIMIT_NOFILE, hard, hard)
    {
        tracing::warn!(%error, "failed to raise the limit of open files");
    }
}

pub(super) fn can_swap() -> bool {
    let has_swap = std::fs::read_to_string("/proc/swaps").is_ok_and(|text| text.lines().count() > 1);
    has_swap && !Cgroup::current().is_some_and(|cgroup| cgroup.forbids_swap())
}
