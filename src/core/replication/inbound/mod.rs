//! Handlers for other sites, and for the streams.

mod control_plane;
mod members;
mod removed_mounts;
mod secondaries;
