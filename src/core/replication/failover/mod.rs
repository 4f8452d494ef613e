//! Failover between clusters: promotions, fencing of replaced primaries, and the point where two histories diverged.

pub mod fence;
mod forget;
pub mod history;
pub(super) mod notify;
pub(super) mod outage_return;
mod promote;
pub mod promotions;
#[cfg(test)]
pub(super) mod tests;
