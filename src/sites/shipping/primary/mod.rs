//! The primary's side of log shipping: accepts streams, ships records, and retains them for disconnected secondaries.

mod accept;
pub(crate) mod fan_out;
pub(crate) mod feed;
pub(crate) mod filter;
pub(crate) mod hold;
pub(crate) mod records;
pub(crate) mod retention;
pub(crate) mod session;
pub(crate) mod shipper;
