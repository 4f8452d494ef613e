//! The commands, one file per group.
//!
//! Not here: the lookup of commands (`command`), output (`output`).

mod agent;
mod audit;
mod auth;
mod backup;
mod data;
mod debug;
mod drill;
mod events;
mod explain;
mod generate_config;
mod health;
mod history;
mod jobs;
mod kv;
mod lease;
mod lease_owners;
mod local;
mod login;
mod monitor;
mod mount_flags;
mod mounts;
mod namespace;
mod operator;
mod pki;
mod plugin;
mod policy;
mod recover;
mod replication;
mod secrets;
mod server;
mod setup;
mod shell;
mod site;
mod ssh;
mod status;
mod sync;
mod token;
mod transit;

pub use agent::FLAGS as AGENT_FLAGS;
pub use kv::secret_path::find_mount as mount_of;
pub use local::version_text;
pub use server::FLAGS as SERVER_FLAGS;
pub use setup::INCOMPLETE_CLUSTER_FILE;

use super::command::Command;

/// Tables of all commands.
pub const TABLES: &[&[Command]] = &[
    agent::COMMANDS,
    audit::COMMANDS,
    auth::COMMANDS,
    backup::COMMANDS,
    data::COMMANDS,
    debug::COMMANDS,
    drill::COMMANDS,
    events::COMMANDS,
    generate_config::COMMANDS,
    health::COMMANDS,
    history::COMMANDS,
    history::undo::COMMANDS,
    jobs::COMMANDS,
    kv::COMMANDS,
    kv::metadata::COMMANDS,
    kv::history::COMMANDS,
    kv::versions::COMMANDS,
    lease::COMMANDS,
    lease_owners::COMMANDS,
    local::COMMANDS,
    login::COMMANDS,
    monitor::COMMANDS,
    namespace::COMMANDS,
    operator::COMMANDS,
    operator::autopilot::COMMANDS,
    operator::copy::COMMANDS,
    operator::diagnose::COMMANDS,
    operator::finish_upgrade::COMMANDS,
    operator::generate_root::COMMANDS,
    operator::init::COMMANDS,
    operator::inspect::COMMANDS,
    operator::raft::COMMANDS,
    operator::migrate::COMMANDS,
    operator::recover::COMMANDS,
    operator::rekey::COMMANDS,
    operator::restart::COMMANDS,
    operator::snapshot::COMMANDS,
    operator::usage::COMMANDS,
    pki::COMMANDS,
    pki::issue::COMMANDS,
    pki::relation::COMMANDS,
    plugin::COMMANDS,
    policy::COMMANDS,
    explain::COMMANDS,
    recover::COMMANDS,
    replication::COMMANDS,
    secrets::COMMANDS,
    server::COMMANDS,
    setup::COMMANDS,
    shell::COMMANDS,
    site::COMMANDS,
    site::NODE_COMMANDS,
    ssh::COMMANDS,
    status::COMMANDS,
    sync::COMMANDS,
    token::COMMANDS,
    transit::COMMANDS,
];
