//! Metrics of plugins, by their names in the catalog.

use metrics::{Gauge, counter, gauge};

pub fn started(plugin: &str, is_success: bool) {
    let outcome = if is_success { "started" } else { "failed" };
    counter!("coffer_plugin_starts_total", "plugin" => plugin.to_owned(), "outcome" => outcome).increment(1);
}

pub fn crashed(plugin: &str) {
    counter!("coffer_plugin_crashes_total", "plugin" => plugin.to_owned()).increment(1);
}

pub fn call_failed(plugin: &str, reason: &'static str) {
    counter!("coffer_plugin_calls_failed_total", "plugin" => plugin.to_owned(), "reason" => reason).increment(1);
}

pub fn dropped_log_lines(plugin: &str) -> metrics::Counter {
    counter!("coffer_plugin_log_lines_dropped_total", "plugin" => plugin.to_owned())
}

/// Counts one mount as failed until it is dropped.
pub struct FailedMount(Gauge);

impl FailedMount {
    pub fn new(plugin: &str) -> Self {
        let gauge = gauge!("coffer_plugin_mounts_failed", "plugin" => plugin.to_owned());
        gauge.increment(1);
        Self(gauge)
    }
}

impl Drop for FailedMount {
    fn drop(&mut self) {
        self.0.decrement(1);
    }
}
