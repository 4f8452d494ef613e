//! Prometheus' text format as it is exported: with the labels of this node, and without gauges that have no value.
//!
//! Both happen on export, so that recording a value costs nothing more, and stored handles survive a change of a label.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Write;
use std::sync::LazyLock;

use parking_lot::Mutex;

use super::catalogue::all_metrics;

/// Values of node labels, by name.
type NodeLabels = BTreeMap<&'static str, String>;

static NODE_LABELS: Mutex<NodeLabels> = Mutex::new(BTreeMap::new());

/// Names of the node labels of each metric, by its exported name.
static LABELS_BY_METRIC: LazyLock<HashMap<String, &'static [&'static str]>> =
    LazyLock::new(|| all_metrics().map(|metric| (metric.exported_name(), metric.node_labels)).collect());

/// Sets a label that describes this node. The metrics that declare the label have it from now on.
pub fn set_node_label(name: &'static str, value: &str) {
    let escaped = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
    NODE_LABELS.lock().insert(name, escaped);
}

/// Completes the text that the recorder has rendered.
pub fn finish(rendered: &str) -> String {
    let labels = NODE_LABELS.lock().clone();
    finish_with(rendered, &labels)
}

fn finish_with(rendered: &str, values: &NodeLabels) -> String {
    let mut text = String::with_capacity(rendered.len());
    // The recorder cannot remove a gauge, so NaN marks those without a value. Exported by one node, such as a former leader, it would
    // turn the `sum` and `avg` of all nodes into NaN.
    for line in rendered.lines().filter(|line| !line.ends_with(" NaN")) {
        let (name, rest) = line.split_at(line.find(['{', ' ']).unwrap_or(line.len()));
        let declared = LABELS_BY_METRIC.get(name).copied().unwrap_or_default();
        let labels: Vec<String> = declared.iter().filter_map(|label| Some(format!("{label}=\"{}\"", values.get(label)?))).collect();
        // Writing to a string cannot fail.
        let _ = match rest.strip_prefix('{') {
            _ if labels.is_empty() => writeln!(text, "{line}"),
            Some(rest) => writeln!(text, "{name}{{{},{rest}", labels.join(",")),
            None => writeln!(text, "{name}{{{}}}{rest}", labels.join(",")),
        };
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_declaring_metrics_get_node_labels() {
        let values = NodeLabels::from([("cluster", "c".to_owned()), ("peer_id", "n".to_owned())]);
        for (line, expected) in [
            ("vault_core_active 1", r#"vault_core_active{cluster="c"} 1"#),
            (r#"vault_token_count{namespace="root"} 2"#, r#"vault_token_count{cluster="c",namespace="root"} 2"#),
            ("vault_raft_storage_stats_fsm_pending 0", r#"vault_raft_storage_stats_fsm_pending{cluster="c",peer_id="n"} 0"#),
            ("vault_raft_peers 3", "vault_raft_peers 3"),
            ("# TYPE vault_core_active gauge", "# TYPE vault_core_active gauge"),
        ] {
            assert_eq!(finish_with(line, &values), format!("{expected}\n"));
            assert_eq!(finish_with(line, &NodeLabels::new()), format!("{line}\n"));
        }
    }

    #[test]
    fn gauges_without_a_value_are_left_out() {
        assert_eq!(finish_with("a NaN\nb{c=\"NaN\"} 1\nb{c=\"d\"} NaN\n", &NodeLabels::new()), "b{c=\"NaN\"} 1\n");
    }
}
