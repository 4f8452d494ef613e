//! Coffer: a clustered, encrypted secrets store with performance replication that speaks the Vault API.
//!
//! Each folder of `src` imports only those below it:
//!
//! | Folder | Crates | Task |
//! | --- | --- | --- |
//! | [`server`] | this one | the process: configuration, startup and shutdown |
//! | `net` | [`http`], [`cluster`] | the API, and connections between nodes |
//! | [`core`] | | one node: the request pipeline, authorization, mounts, tokens, leases, its part in the set |
//! | `clients` | [`cli`], [`agent`], [`ui`] | the command line, agent and proxy, the web page |
//! | `sites` | [`rules`], [`shipping`], [`failover`] | roles and promotions, log shipping, consensus among sites |
//! | `mounts` | [`sdk`], [`engines`], [`auth`], [`audit`] | secrets engines, auth methods, audit devices, and their interface |
//! | `store` | [`state_machine`], [`storage`], [`barrier`], [`raft`] | rows, their encryption, and consensus among nodes |
//! | `formats` | [`snapshot`], [`vault_backup`], [`config_file`], [`template`] | files and messages |
//! | `foundation` | [`types`], [`crypto`], [`tls`], [`telemetry`], [`pool`], [`chaos`] | what all others share |

// The future of a connection contains those of all layers, and the compiler checks each of them for `Send`.
#![recursion_limit = "256"]

pub use coffer_agent as agent;
pub use coffer_audit as audit;
pub use coffer_auth as auth;
pub use coffer_barrier as barrier;
pub use coffer_chaos as chaos;
pub use coffer_cli as cli;
pub use coffer_cluster as cluster;
pub use coffer_config_file as config_file;
pub use coffer_core as core;
pub use coffer_crypto as crypto;
pub use coffer_engines as engines;
pub use coffer_failover as failover;
pub use coffer_http as http;
pub use coffer_pool as pool;
pub use coffer_raft as raft;
pub use coffer_rules as rules;
pub use coffer_sdk as sdk;
pub use coffer_shipping as shipping;
pub use coffer_snapshot as snapshot;
pub use coffer_state_machine as state_machine;
pub use coffer_storage as storage;
pub use coffer_telemetry as telemetry;
pub use coffer_template as template;
pub use coffer_tls as tls;
pub use coffer_types as types;
pub use coffer_ui as ui;
pub use coffer_vault_backup as vault_backup;

// Only the simulator in `tests/sim` uses it, and Cargo has no optional dev-dependencies.
#[cfg(feature = "sim")]
use jepsen as _;

pub mod server;
