//! This node: seal, joining a cluster, lifecycle, autopilot and health.
//!
//! Not here: services of the active node (other folders of `core`), other clusters (`set`).

pub mod authority;
pub mod autopilot;
pub mod drill;
pub mod health;
pub mod identity;

pub mod lifecycle;
pub mod seal;
pub mod usage;
