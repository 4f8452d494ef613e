//! The secondary's side of log shipping: connects to the primary, applies its records, and repairs rows that differ.

pub(crate) mod applier;
pub(crate) mod follower;
pub(crate) mod resync;
mod session;
