//! Endpoints of the core at `sys/`, `auth/token/` and `identity/`: one file for each area of the API, with its table of endpoints
//! ([`SystemApi`](crate::base::SystemApi)).
//!
//! Not here: the services that the handlers call (`access`, `mounts`, `node`, `replication`, `snapshots`).

mod activity;
mod audit;
mod capabilities;
mod config;
mod counters;
mod dr_replication;
mod endpoints;
mod events;
mod ha;
mod hold;
pub mod identity;
mod in_flight;
mod internal_ui;
mod keys;
mod leases;
mod locked_users;
mod metrics;
mod mfa;
mod monitor;
mod mount_config;
mod mount_plugin;
mod mount_view;
mod mounts;
mod namespaces;
mod options;
mod password_policies;
mod plugins;
mod policies;
mod quotas;
mod raft;
mod remount;
mod replication;
mod seal;
mod server_info;
mod shares;
mod snapshot_auto;
mod specs;
#[cfg(test)]
mod specs_tests;
#[cfg(test)]
mod tests;
mod token;
mod token_roles;
mod tools;
mod tune;
mod wrapping;

pub use activity::ActivityApi;
pub use audit::AuditApi;
pub use capabilities::CapabilitiesApi;
pub use config::ConfigApi;
pub use counters::CountersApi;
pub use dr_replication::DrReplicationApi;
pub use endpoints::CoreEndpoints;
pub use events::{Event, EventsApi};
pub use ha::HaApi;
pub use hold::HoldApi;
pub use in_flight::InFlightApi;
pub use internal_ui::InternalUiApi;
pub use keys::KeyringApi;
pub use leases::LeasesApi;
pub use locked_users::LockedUsersApi;
pub use metrics::MetricsApi;
pub use mfa::MfaApi;
pub use monitor::log_stream;
pub use mount_view::running_version;
pub use mounts::MountsApi;
pub use namespaces::NamespacesApi;
pub use options::{CoreOptions, StandbyReads, UnauthenticatedAccess};
pub use password_policies::PasswordPoliciesApi;
pub use plugins::PluginsApi;
pub use policies::PoliciesApi;
pub use quotas::QuotasApi;
pub use raft::{RaftApi, takes_snapshot};
pub use remount::RemountApi;
pub use replication::ReplicationApi;
pub use seal::SealApi;
pub use server_info::ServerInfoApi;
pub use shares::{KeyShareApi, UnauthenticatedAccessSwitch};
pub use snapshot_auto::SnapshotAutoApi;
pub use specs::{SpecsApi, route_base};
pub use token::TokenApi;
pub use tools::ToolsApi;
pub use wrapping::WrappingApi;
