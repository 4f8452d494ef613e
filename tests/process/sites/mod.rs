//! Longer tests that need only Coffer, mostly with several sites: `make test SUITE=sites`.

mod alone {
    mod drill;
}
mod audited;
mod auto_failover;
mod auto_snapshots;
mod auto_unseal;
mod contention;
mod control_groups;
mod cut_off;
mod divergence;
mod dr;
mod dr_errors;
mod dr_hand_over;
mod dr_keys;
mod dr_runbooks;
mod durability;
mod failing_primary;
mod health_signals;
mod heavy {
    mod autopilot;
    mod fan_out;
    mod far_behind;
    mod gates;
    mod health;
    mod memory;
    mod restart;
    mod undo;
}
mod histories;
mod identity;
mod jobs;
mod members;
mod migrate {
    mod auto_unseal;
    mod failover;
    mod verify;
}
mod move_out;
mod moving;
mod namespaces {
    mod deletion;
    mod tenants;
}
mod pki;
mod plugins {
    mod catalog;
    mod faults;
    mod page;
    mod requests;
    mod sites;
}
mod primary_calls;
mod recovery;
mod released;
mod replication_set;
mod roles;
mod rollback;
mod root_key;
mod runbooks;
mod seal;
mod secrets_sync {
    mod access;
    mod copies;
    mod failures;
}
mod self_init;
mod set_snapshots;
mod setup;
mod site_addr;
mod slow_requests;
mod snapshots;
mod staleness;
mod standby_reads;
mod stolen_site;
mod switchover;
mod sync_replication;
mod traffic;
mod undo_job;
mod watching;
