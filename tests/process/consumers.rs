//! Real programs that consume events and metrics.

mod vault;
