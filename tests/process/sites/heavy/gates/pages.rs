//! Huge pages: the kernel clears 2 MiB at once, while requests wait.

use coffer_testkit::cluster::Cluster;

/// Checks that huge pages are disabled: reads waited up to 50 ms for them.
pub(super) fn huge_pages_are_disabled(cluster: &Cluster) {
    for node in &cluster.nodes {
        let pid = node.pid().expect("it runs");
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("a running process has a status file");
        // Kernels without huge pages have no such line, or report 0.
        let line = status.lines().find_map(|line| line.strip_prefix("THP_enabled:"));
        assert!(line.is_none_or(|enabled| enabled.trim() == "0"), "{pid} uses huge pages: {line:?}");
    }
}
