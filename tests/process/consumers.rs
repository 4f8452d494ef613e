//! Real programs that consume events and metrics.

mod prometheus;
mod vault;
