//! Tests with real server processes: crashes, encryption of all stored and sent data, replication between clusters, and the command line.

#![allow(clippy::unwrap_used, reason = "tests")]

mod acme;
mod agent;
mod approle;
mod audited;
mod auto_snapshots;
mod auto_unseal;
mod aws_identity;
mod aws_kms;
mod aws_login;
mod browser;
mod bucket;
mod cert;
mod cluster;
mod contention;
mod dashboards;
mod database;
#[expect(dead_code, reason = "the engines' own tests use more of it")]
#[path = "../../src/engines/test_servers/mod.rs"]
mod databases;
mod dr;
mod dr_errors;
mod dr_keys;
mod dr_leases;
mod dr_runbooks;
mod durability;
mod events;
mod far_behind;
mod folders;
mod follow;
mod full_disk;
mod gates;
mod health_signals;
mod histories;
mod hsm;
mod identity;
mod injector;
mod load;
mod local_rows;
mod long_list;
mod members;
mod moto;
mod move_in;
mod moving;
mod namespaces;
mod node;
mod oidc;
mod operation;
mod page;
mod paths_filters;
mod pgp;
mod pki;
mod plaintext_scanner;
#[cfg(feature = "chaos")]
mod planted;
mod recover;
mod recovery;
mod registration;
mod relay;
mod released;
mod replication;
mod roles;
mod runbooks;
mod safety_snapshot;
mod seal;
mod secrecy;
mod self_signed;
mod site_switch;
mod sites;
mod slow_connections;
mod snapshots;
mod ssh;
mod standby_reads;
mod task_pages;
mod traffic;
mod transit;
mod upgrade;
mod watching;
#[path = "../it/without_cloud.rs"]
mod without_cloud;
