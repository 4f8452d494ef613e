//! Paths of the API that require the capability `sudo`, for callers without a server, such as `-output-policy`.
//!
//! The server uses its routes. A test in `core::api` compares the two.

/// `+` stands for one part of a path; `*` at the end for all that follows, at least one part.
const PATHS: &[&str] = &[
    "auth/token/accessors",
    "auth/token/revoke-orphan",
    "sys/audit",
    "sys/audit/*",
    "sys/auth/*",
    "sys/config/auditing/request-headers",
    "sys/config/auditing/request-headers/+",
    "sys/config/cors",
    "sys/config/group-policy-application",
    "sys/config/history",
    "sys/config/ui/headers",
    "sys/config/ui/headers/+",
    "sys/history/local/purge",
    "sys/history/purge",
    "sys/hold",
    "sys/hold/update",
    "sys/internal/counters/activity/export",
    "sys/jobs/+/cancel",
    "sys/jobs/+/retry",
    "sys/leases",
    "sys/leases/lookup/*",
    "sys/leases/revoke-entity/+",
    "sys/leases/revoke-force/*",
    "sys/leases/revoke-prefix/*",
    "sys/leases/search",
    "sys/leases/top",
    "sys/plugins/catalog/+/+",
    "sys/plugins/pins",
    "sys/plugins/pins/+/+",
    "sys/plugins/runtimes/catalog",
    "sys/plugins/runtimes/catalog/+/+",
    "sys/raw",
    "sys/raw/*",
    "sys/rekey/backup",
    "sys/rekey/recovery-key-backup",
    "sys/remount",
    "sys/replication/dr/primary/secondary-token",
    "sys/replication/dr/secondary/divergence/discard",
    "sys/replication/dr/secondary/divergence/hand-over",
    "sys/replication/drill",
    "sys/replication/performance/divergence/discard",
    "sys/replication/performance/divergence/export/*",
    "sys/replication/performance/divergence/hand-over",
    "sys/replication/performance/divergence/take-over",
    "sys/replication/performance/primary/compromised",
    "sys/replication/performance/primary/secondary-token",
    "sys/replication/performance/reindex",
    "sys/replication/primary/secondary-token",
    "sys/replication/reindex",
    "sys/revoke-force/*",
    "sys/revoke-prefix/*",
    "sys/rotate",
    "sys/rotate/keyring",
    "sys/rotate/recovery/init",
    "sys/seal",
    "sys/sites/authority",
    "sys/sites/invitations",
    "sys/sites/invitations/+",
    "sys/sites/removal-notes",
    "sys/step-down",
    "sys/storage/raft/snapshot-auto/config",
    "sys/storage/raft/snapshot-auto/config/+",
    "sys/storage/raft/snapshot-auto/credentials/+",
    "sys/storage/raft/snapshot-auto/saved/+",
    "sys/storage/raft/snapshot-auto/set-config",
    "sys/storage/raft/snapshot-auto/set-config/+",
    "sys/upgrade/finish",
];

/// Reports whether a call to `path` requires `sudo`.
pub fn requires_sudo(path: &str) -> bool {
    let path = path.trim_end_matches('/');
    PATHS.iter().any(|pattern| {
        let mut parts = path.split('/');
        pattern.split('/').all(|segment| match (segment, parts.next()) {
            ("*", Some(_)) => {
                parts.by_ref().for_each(drop);
                true
            }
            ("+", Some(_)) => true,
            (segment, part) => part == Some(segment),
        }) && parts.next().is_none()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_match_completely() {
        for (path, expected) in [
            ("sys/auth/up", true),
            ("sys/auth/up/tune", true),
            ("sys/auth", false),
            ("sys/auth/", false),
            ("sys/plugins/catalog/secret/kv", true),
            ("sys/plugins/catalog/secret", false),
            ("sys/replication/performance/primary/enable", false),
            ("sys/seal-status", false),
            ("sys/seal/", true),
            ("secret/data/sys/seal", false),
        ] {
            assert_eq!(requires_sudo(path), expected, "{path}");
        }
    }
}
