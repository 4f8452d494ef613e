//! Activation: how a cluster becomes a secondary, from the primary's token to the adoption of its keys.

pub(super) mod adopt;
pub(super) mod bundle;
pub mod claim;
mod preflight;
pub(super) mod public_key;
