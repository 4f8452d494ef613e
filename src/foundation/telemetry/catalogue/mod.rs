//! All metrics: names, kinds, units and descriptions, grouped as in `docs/reference/metrics.md`.
//!
//! Not here: recording values (each folder's `metrics.rs`).

mod cluster;
mod raft;
mod replication;
mod requests;

use std::collections::BTreeMap;
use std::sync::LazyLock;

/// One metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metric {
    /// The internal name, with dots.
    pub name: &'static str,
    /// `gauge`, `counter` or `summary`.
    pub kind: &'static str,
    /// The unit.
    pub unit: &'static str,
    /// The description.
    pub help: &'static str,
    /// Labels that describe the node: see [`set_node_label`](crate::set_node_label).
    pub node_labels: &'static [&'static str],
    /// Whether a server exports the metric before the first event.
    starts_at_zero: bool,
}

impl Metric {
    /// Returns the name in Prometheus' format.
    pub fn exported_name(&self) -> String {
        self.name.replace(['.', '-'], "_")
    }

    /// Adds the label `cluster`, which Vault has on this metric.
    const fn by_cluster(self) -> Self {
        Self { node_labels: &["cluster"], ..self }
    }

    /// Adds the labels `cluster` and `peer_id`.
    const fn by_node(self) -> Self {
        Self { node_labels: &["cluster", "peer_id"], ..self }
    }

    /// For rare events: without a zero before it, `rate` misses the first one, and a panel is empty until then.
    const fn starting_at_zero(self) -> Self {
        Self { starts_at_zero: true, ..self }
    }
}

const fn gauge(name: &'static str, unit: &'static str, help: &'static str) -> Metric {
    Metric { name, kind: "gauge", unit, help, node_labels: &[], starts_at_zero: false }
}

const fn counter(name: &'static str, unit: &'static str, help: &'static str) -> Metric {
    Metric { kind: "counter", ..gauge(name, unit, help) }
}

const fn summary(name: &'static str, unit: &'static str, help: &'static str) -> Metric {
    Metric { kind: "summary", ..gauge(name, unit, help) }
}

/// Metrics with a heading.
type Group = (&'static str, &'static [Metric]);

const GROUPS: &[Group] = &[
    ("Requests, tokens and audit", requests::REQUESTS),
    ("Nodes and clusters", cluster::CLUSTER),
    ("Raft and storage", raft::RAFT),
    ("Automated snapshots", cluster::SNAPSHOTS),
    ("Control groups", cluster::CONTROL_GROUPS),
    ("Managed keys", cluster::MANAGED_KEYS),
    ("External plugins", cluster::PLUGINS),
    ("Replication", replication::REPLICATION),
    ("Agent and proxy", requests::AGENT),
    ("Process", cluster::PROCESS),
];

/// Returns all metrics.
pub fn all_metrics() -> impl Iterator<Item = Metric> {
    GROUPS.iter().flat_map(|(_, metrics)| metrics.iter().copied())
}

/// Returns the internal name of a metric that Prometheus calls `exported`.
pub fn dotted(exported: &str) -> &str {
    static NAMES: LazyLock<BTreeMap<String, &'static str>> =
        LazyLock::new(|| all_metrics().map(|metric| (metric.exported_name(), metric.name)).collect());
    NAMES.get(exported).copied().unwrap_or(exported)
}

/// Registers the descriptions of all metrics.
pub fn describe() {
    for Metric { name, kind, help, .. } in all_metrics() {
        match kind {
            "gauge" => ::metrics::describe_gauge!(name, help),
            "counter" => ::metrics::describe_counter!(name, help),
            _ => ::metrics::describe_histogram!(name, help),
        }
    }
}

/// Registers the counters and summaries that a server exports from its start.
pub fn register_server_metrics() {
    for Metric { name, kind, .. } in all_metrics().filter(|metric| metric.starts_at_zero) {
        match kind {
            "counter" => drop(::metrics::counter!(name)),
            _ => drop(::metrics::histogram!(name)),
        }
    }
}

/// Returns the tables of `docs/reference/metrics.md`.
pub fn metric_tables() -> String {
    let row = |Metric { name, kind, unit, help, node_labels, .. }: &Metric| {
        let labels = if node_labels.is_empty() { String::new() } else { format!(" With `{}`.", node_labels.join("` and `")) };
        format!("| `{name}` | {kind} | {unit} | {help}{labels} |\n")
    };
    let table = |(title, metrics): &Group| {
        let rows: String = metrics.iter().map(row).collect();
        format!("\n## {title}\n\n| Metric | Kind | Unit | Description |\n| --- | --- | --- | --- |\n{rows}")
    };
    let text = "\nIn Prometheus' format, dots and dashes in names are underscores. How to read and watch them: \
                [monitoring](../tasks/monitoring.md).\n";
    format!("{text}{}", GROUPS.iter().map(table).collect::<String>())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_are_unique() {
        let names: BTreeSet<&str> = all_metrics().map(|metric| metric.name).collect();
        assert_eq!(names.len(), all_metrics().count());
        assert_eq!((dotted("vault_raft_storage_entry_size"), dotted("unknown")), ("vault.raft-storage.entry_size", "unknown"));
    }

    /// Returns the metrics in the queries of `file`.
    fn queried(file: &str) -> BTreeSet<String> {
        let text = std::fs::read_to_string(format!("../../../deploy/monitoring/{file}")).unwrap();
        let queries = text.lines().filter(|line| line.contains("expr"));
        let words = queries.flat_map(|line| line.split(|c: char| !c.is_ascii_alphanumeric() && c != '_'));
        words.filter(|word| ["vault_", "coffer_", "process_"].iter().any(|start| word.starts_with(start))).map(str::to_owned).collect()
    }

    #[test]
    fn dashboard_and_alerts_query_existing_metrics() {
        let exported: BTreeSet<String> = all_metrics().map(|metric| metric.exported_name()).collect();
        for (file, count) in [("dashboard.json", 20), ("alerts.yaml", 6)] {
            let queried = queried(file);
            // The name of a route's metric depends on the mount: see `vault.route.OPERATION.MOUNT`.
            let unknown: Vec<&String> = queried.iter().filter(|name| !exported.contains(*name) && *name != "vault_route_").collect();
            assert!(unknown.is_empty() && queried.len() >= count, "{file} queries {unknown:?}, and {} metrics", queried.len());
        }
    }
}
