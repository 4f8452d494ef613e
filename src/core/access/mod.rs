//! Access control: policies, identities, tokens, leases, MFA, lockouts, quotas, password policies and response wrapping, as rows in the
//! caller's transaction.
//!
//! Not here: the API (`api`), mounts (behind [`MountDirectory`]).

pub mod control_group;
pub(crate) mod entity_epoch;
pub mod identity;
pub mod lease;
pub mod lockout;
pub mod mfa;
mod mount_directory;
pub mod oidc;
pub mod password_policy;
pub mod policy;
pub mod quota;
pub(crate) mod stored_lease;
pub mod token;
pub mod ttl;
pub mod wrapping;

pub use mount_directory::{MountDirectory, MountInfo, Renewed};
pub use stored_lease::{Lease, Origin, StoredLease};
