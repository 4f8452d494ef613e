//! Operators' calls and their texts.

mod audit;
mod auto_failover;
mod check;
mod compromised;
mod config;
mod description;
mod drill;
mod filters;
mod forget;
mod health;
mod invitations;
mod lag_probe;
mod merkle_root;
mod plugin_files;
mod portable;
mod primary;
mod promote;
mod removal;
mod secondaries;
mod secondary;
mod status;
mod switchover;
mod topology;

pub use health::HealthSource;
pub(crate) use health::clock_skew_ms;
pub use merkle_root::MerkleRootCache;
pub use plugin_files::warn_of_missing;
