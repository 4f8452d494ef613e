//! Request pipeline, without middleware: each step returns the value that the next one needs. Each folder imports only those below it.
//!
//! | Folder | Task |
//! | --- | --- |
//! | `serve` | entry points: the active node, a standby, a plugin, and the calls of secondaries. Retries |
//! | `stages` | runs an authorized request: lockout, handler, login, lease, wrapping, commit, external task |
//! | `remote` | everything that involves the primary: forwarding, remote commits, catching up |
//! | `admission` | slots, classes and rate limits |
//! | `prepare` | routes, identifies, authorizes and audits a request |
//!
//! One request is one transaction: every stage reads and writes in it. Optimistic concurrency: on a conflict the request runs again, up to
//! a limit. A write with an unknown outcome is reported as such.
//!
//! An endpoint declares how it passes the pipeline ([`coffer_sdk::Route`]). Rules that apply before routing are in `prepare::path_rules`.
//!
//! Not here: rules for tokens, policies, leases and wrapping (`access`), the router (`mounts`).

pub mod admission;
pub mod prepare;
pub mod remote;
pub mod serve;
pub mod stages;
#[cfg(test)]
mod tests;

pub use admission::{Arrival, OVERLOADED, RateLimitDecision};
pub use prepare::CHROOT_HEADER;
pub use serve::Pipeline;
