//! Metrics of nodes, their cluster, automated snapshots, and the process.

use super::{Metric, counter, gauge, summary};

pub const CLUSTER: &[Metric] = &[
    gauge("vault.core.active", "0 or 1", "Whether this node is the active one.").by_cluster(),
    gauge("vault.core.unsealed", "0 or 1", "Whether this node is unsealed.").by_cluster(),
    gauge(
        "coffer_health_finding",
        "0 or 1",
        "Whether `coffer health` shows a warning or worse, by `set`, `finding`, `site` and `node`. On the active node of each site.",
    ),
    gauge("coffer_auto_unseal_failing", "0 or 1", "Whether the last check of auto-unseal failed."),
    summary("vault.core.leadership_lost", "ms", "How long this node was active, each time that it stopped.").starting_at_zero(),
    counter("vault.core.step_down.count", "times", "Times that this node was told to step down.").starting_at_zero(),
    counter("vault.core.leadership_setup_failed", "times", "Failures to become active, by `part`."),
    summary("vault.ha.rpc.client.forward", "ms", "Duration of a request that this standby forwarded to the active node."),
    counter("vault.ha.rpc.client.forward.errors", "requests", "Forwarded requests without a response."),
    gauge("vault.autopilot.healthy", "0 or 1", "Whether all nodes are unsealed, respond in time and lack few entries. On the active node."),
    gauge(
        "vault.autopilot.failure_tolerance",
        "nodes",
        "Number of healthy voters that can fail without losing the quorum. On the active node.",
    ),
    gauge("vault.autopilot.node.healthy", "0 or 1", "Whether a node is healthy, by `node_id`. On the active node."),
    gauge("coffer_cluster_connections_open", "connections", "Connections to the cluster port, by `class` of peer."),
    counter("coffer_cluster_connections_refused_total", "connections", "Rejected connections to the cluster port, by `reason`."),
    counter("coffer_cluster_dials_failed_total", "attempts", "Failed attempts to connect to another node."),
    counter("coffer_standby_reads_total", "requests", "Reads that this node served as a standby, without forwarding them."),
    counter("coffer_cluster_forwarded_total", "requests", "Forwarded requests, by destination `to` (active node, primary) and `outcome`."),
    counter("coffer_cluster_snapshot_bytes_total", "bytes", "Size of transferred snapshots, by `direction`."),
    gauge(
        "coffer_certificate_seconds_left",
        "s",
        "Time until a certificate or its chain expires, by `certificate`: `cluster`, or `listener` with its `address`.",
    ),
    counter("coffer_cluster_certificate_renewals_total", "times", "Renewals of this node's cluster certificate, by `outcome`."),
    gauge(
        "coffer_service_registration_up_to_date",
        "0 or 1",
        "Whether Consul or Kubernetes (`registry`) has the current state of this node.",
    ),
];

pub const SNAPSHOTS: &[Metric] = &[
    gauge(
        "vault.autosnapshots.last.success.time",
        "s",
        "Time of the last successful snapshot, since 1970, by `snapshot_config_name`. On the active node.",
    ),
    gauge("vault.autosnapshots.snapshot.size", "bytes", "Size of that snapshot."),
    gauge("vault.autosnapshots.total.snapshot.size", "bytes", "Total size of the configuration's snapshots."),
    summary("vault.autosnapshots.save.duration", "ms", "Duration of saving a snapshot."),
    counter("vault.autosnapshots.save.errors", "attempts", "Failed snapshots, which are retried."),
];

pub const PLUGINS: &[Metric] = &[
    gauge("coffer_plugin_mounts_failed", "mounts", "Mounts that return 503 because their `plugin` doesn't start. On the active node."),
    counter("coffer_plugin_starts_total", "processes", "Starts of a `plugin`, by `outcome`: started or failed."),
    counter("coffer_plugin_crashes_total", "processes", "Processes of a `plugin` that exited, or failed their health check."),
    counter(
        "coffer_plugin_calls_failed_total",
        "calls",
        "Calls without a response of the `plugin`, by `reason`: timeout, connection or overload.",
    ),
    counter("coffer_plugin_log_lines_dropped_total", "lines", "Log lines of a `plugin` beyond 100 in a second."),
];

pub const CONTROL_GROUPS: &[Metric] = &[counter(
    "coffer_control_group_requests_total",
    "requests",
    "Controlled requests, by `stage`: deferred, or completed after approval.",
)];

pub const MANAGED_KEYS: &[Metric] = &[
    counter("coffer_managed_key_calls_total", "calls", "Operations with a `key`."),
    counter("coffer_managed_key_errors_total", "calls", "Failed operations with a `key`."),
    summary("coffer_managed_key_call_ms", "ms", "Duration of an operation with a `key`, including its wait for a session."),
    gauge("coffer_managed_key_queue_length", "calls", "Operations with a `key` that wait or run. The limit is 256."),
];

pub const PROCESS: &[Metric] = &[
    gauge("process_start_time_seconds", "s", "Start time of the process, since 1970."),
    gauge("process_cpu_seconds_total", "s", "CPU time of the process."),
    gauge("process_resident_memory_bytes", "bytes", "Resident memory of the process."),
    gauge("process_open_fds", "files", "Open files and sockets."),
    gauge("process_max_fds", "files", "Maximum number of open files and sockets."),
    gauge("process_threads", "threads", "Threads."),
    gauge("coffer_runtime_tasks", "tasks", "Async tasks."),
    gauge("vault.runtime.num_goroutines", "tasks", "The same, under Vault's name."),
    gauge("vault.runtime.alloc_bytes", "bytes", "Resident memory of the heap and the stacks."),
    gauge("vault.runtime.sys_bytes", "bytes", "Address space that is reserved for the heap and the stacks."),
];
