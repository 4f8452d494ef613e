//! Coffer: a clustered, encrypted secrets store with performance replication that speaks the Vault API.
//!
//! Each layer is a crate. Lowest first; each uses only those before it:
//!
//! | folder | what |
//! | --- | --- |
//! | [`types`], [`pool`], [`chaos`] | shared types; blocking work; fault injection, in test builds only |
//! | [`crypto`], [`state_machine`], [`telemetry`] | cryptography; effects of log entries; logs and metrics |
//! | [`template`] | the engine for `{{ }}` templates |
//! | [`snapshot`], [`migrate`], [`config_file`] | snapshot files; backups of Vault and OpenBao; configuration files |
//! | [`sites`] | the rules between sites: roles, promotions, confirmations |
//! | [`storage`] | rows: scopes, read views, atomic commit |
//! | [`barrier`] | encryption of all stored values |
//! | [`sdk`], [`raft`], [`failover`] | the interface of engines; consensus among nodes; consensus among sites |
//! | [`engines`], [`auth`], [`audit`], [`replication`] | secrets engines, auth methods, audit devices, replication between clusters |
//! | [`core`] | the request pipeline: authorization, mounts, tokens, leases |
//! | [`ui`] | the web page |
//! | [`http`], [`cluster`], [`cli`] | the API, connections between nodes, the command line |
//! | [`agent`] | logs in, writes secrets into files, and proxies requests, for applications without a client |
//! | [`server`] | configuration, startup and shutdown |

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
pub use coffer_migrate as migrate;
pub use coffer_pool as pool;
pub use coffer_raft as raft;
pub use coffer_replication as replication;
pub use coffer_sdk as sdk;
pub use coffer_sites as sites;
pub use coffer_snapshot as snapshot;
pub use coffer_state_machine as state_machine;
pub use coffer_storage as storage;
pub use coffer_telemetry as telemetry;
pub use coffer_template as template;
pub use coffer_tls as tls;
pub use coffer_types as types;
pub use coffer_ui as ui;

pub mod server;
