//! The sites that store a new credential.

use coffer_types::site_headers::FALLBACK_REASON;

/// Storage location of a new token, lease or certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placement {
    /// In this cluster, as configured.
    Local,
    /// In this cluster, because no primary accepts the write.
    Fallback,
    /// At all sites.
    Portable,
}

impl Placement {
    /// Returns the home mount of an id that the mount `mount_id` issues.
    pub fn home_mount(self, mount_id: &str) -> Option<&str> {
        (self == Self::Portable).then_some(mount_id)
    }

    /// Returns the warning for the client that receives `credential`.
    pub fn warning(self, credential: &str) -> Option<String> {
        (self == Self::Fallback).then(|| format!("This {credential} is local to this site, and is lost with it: {FALLBACK_REASON}."))
    }
}
