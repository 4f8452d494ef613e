//! Handlers for other sites, and for the streams.

mod control_plane;
mod last_writes;
mod members;
mod removed_mounts;
mod revocations;
mod root_key;
mod secondaries;
