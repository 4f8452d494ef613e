//! Short tests that need only Coffer: `make test`.

mod agent;
mod every_command;
mod agent_clouds {
    mod azure;
    mod gcp;
}
mod agent_service;
mod api;
mod approle;
mod auto_failover;
mod cert;
mod cli;
mod completion;
mod conditions;
mod crossings;
mod dashboards;
mod dev;
mod enforcement;
mod events;
mod finish_upgrade;
mod folders;
mod injector;
mod listeners;
mod local_rows;
mod lost_output;
mod manual;
mod migrate;
mod named_files;
mod namespaces;
mod operation;
mod outcomes;
mod paths_filters;
mod portable {
    mod rejections;
    mod repairs;
    mod tokens;
}
mod recover;
mod registration;
mod released;
mod removals;
mod replication;
mod safety_snapshot;
mod secrecy;
mod self_signed;
mod service;
mod settings;
mod single;
mod slow_connections;
mod snapshots;
mod ssh;
mod sync_replication;
mod transit;
mod undo;
mod variables;
