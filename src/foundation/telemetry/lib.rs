//! Logs and metrics of this process. Secrets can't get here: `Secret` has no `Display`.
//!
//! Not here: recording metrics (each folder's `metrics.rs`), audit records (`audit`).

mod catalogue;
mod exposition;
mod file_system;
mod host;
mod log_file;
mod log_rate_limit;
mod logs;
mod metrics;
mod monitor;
mod process;
mod systemd;

pub use catalogue::metric_tables;
pub use catalogue::{Metric, all_metrics, register_server_metrics};
pub use exposition::set_node_label;
pub use file_system::FileSystemUsage;
pub use host::host_info;
pub use log_file::LogRotation;
pub use log_rate_limit::LogRateLimit;
pub use logs::{Level, LogOptions, Logs, LogsError, UnknownLogger, log_levels, override_log_level, reset_log_level};
pub use metrics::{export as export_metrics, format as metrics_format, install as install_metrics, millis};
pub use monitor::{LogMonitor, MonitorError};
pub use systemd::notify_systemd;
