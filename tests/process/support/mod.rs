//! Code that the tests of several modules share. The launchers of servers are in `coffer_testkit`.

pub mod agent;
pub mod agent_clouds;
pub mod auto_failover;
pub mod auto_snapshots;
pub mod aws;
pub mod browser;
pub mod bucket;
pub mod certificate_authority;
pub mod control_groups;
pub mod data_folder;
pub mod database_plugin;
pub mod deployment;
pub mod divergence;
pub mod dr;
pub mod failing_primary;
pub mod follow;
pub mod hsm;
pub mod jobs;
pub mod load;
pub mod managed_keys;
pub mod manual;
pub mod migrate;
pub mod mount_identity;
pub mod move_out;
pub mod namespaces;
pub mod oidc;
pub mod openbao;
pub mod page;
pub mod pair;
pub mod plaintext_scanner;
pub mod plugins;
pub mod portable;
pub mod relay;
pub mod roles;
pub mod root_rotation;
pub mod scripts;
pub mod small_disk;
pub mod snapshots;
pub mod switchover;
pub mod sync_replication;
pub mod undo;
pub mod upgrade;
pub mod vault_server;

use std::time::Duration;

pub const TIMEOUT: Duration = Duration::from_secs(60);
