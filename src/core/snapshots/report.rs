//! The result of a restore, for its response.

use serde_json::{Value, json};

/// Maximum number of paths in a message.
const NAMED_MAX: usize = 20;

/// Effects of a restore on access and keys.
#[derive(Default)]
pub(super) struct RestoreReport {
    /// Paths of deleted users, roles and policies that exist again.
    pub returned: Vec<String>,
    /// Paths of those that get earlier settings.
    pub reverted: Vec<String>,
    /// One path for each key or key version that the snapshot lacks.
    pub lost_keys: Vec<String>,
    /// Tokens and secret IDs of the snapshot that were revoked or spent since.
    pub revoked_credentials: usize,
    /// Local tokens that the snapshot lacks.
    pub ended_tokens: usize,
    /// Leases that the snapshot lacks.
    pub newer_leases: usize,
}

/// Names the first `paths`, and counts the others.
pub(super) fn list(paths: &[String]) -> String {
    match paths.split_at_checked(NAMED_MAX) {
        Some((named, others)) if !others.is_empty() => format!("{}, and {} more", named.join(", "), others.len()),
        _ => paths.join(", "),
    }
}

impl RestoreReport {
    pub fn counts(&self) -> Value {
        json!({
            "returned": self.returned.len(),
            "reverted": self.reverted.len(),
            "lost_keys": self.lost_keys.len(),
            "revoked_credentials": self.revoked_credentials,
            "ended_tokens": self.ended_tokens,
            "newer_leases": self.newer_leases,
        })
    }

    pub fn warnings(&self) -> Vec<String> {
        let mut keys = self.lost_keys.clone();
        keys.dedup();
        let lines = [
            (self.returned.len(), format!("deleted user(s), role(s) or policies exist again: {}.", list(&self.returned))),
            (
                self.reverted.len(),
                format!("user(s), role(s) or policies have earlier settings or passwords again: {}.", list(&self.reverted)),
            ),
            (
                self.lost_keys.len(),
                format!("newer key(s) or key version(s) are gone, so their ciphertexts can't be read: {}.", list(&keys)),
            ),
            (self.revoked_credentials, "token(s) or secret ID(s) of the snapshot were revoked or spent since, and stay so.".to_owned()),
            (self.ended_tokens, "newer token(s) are revoked. Their holders must log in again.".to_owned()),
            (
                self.newer_leases,
                "newer lease(s) stay until they expire. Those of mounts that the snapshot lacks are being revoked.".to_owned(),
            ),
        ];
        lines.into_iter().filter(|(count, _)| *count > 0).map(|(count, text)| format!("{count} {text}")).collect()
    }
}
