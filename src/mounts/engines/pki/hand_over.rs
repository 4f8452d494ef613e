//! Diverged writes: a certificate is handed over with its revocation, and the revocation lists follow.

use super::{certs, crl, keys, revoke, role, unified, urls};
use coffer_sdk::{Mount, Storage};
use coffer_types::{Secret, Timestamp};

/// Returns the API path of a row.
pub(super) fn api_path(_: &Mount, row: &str) -> String {
    const PATHS: [(&str, &str); 9] = [
        ("issuer-name/", "issuer/"),
        ("key-name/", "key/"),
        (certs::ROOTS, "cert/"),
        (role::ROWS, "roles/"),
        (keys::PRIVATE, "key/"),
        (certs::CERTS, "cert/"),
        (revoke::REVOKED, "cert/"),
        (revoke::ISSUERS, "cert/"),
        (unified::CERTS, "cert/"),
    ];
    let object = PATHS.iter().find_map(|(folder, path)| Some([path, row.strip_prefix(folder)?].concat()));
    object.unwrap_or_else(|| match row.split_once('/') {
        Some(("revocation-queue", _)) => "certs/revocation-queue".to_owned(),
        Some(("cluster", "path")) => "config/cluster".to_owned(),
        Some(("unified", _)) => "certs/unified-revoked".to_owned(),
        Some(("listed" | "expires", entry)) => ["cert/", entry.rsplit('.').next().unwrap_or(entry)].concat(),
        _ => row.to_owned(),
    })
}

/// A cluster keeps its own bookkeeping of lists, queues and tidying.
pub(super) fn merge(row: &str, ours: &[u8], _: &[u8]) -> Option<Secret<Vec<u8>>> {
    (row.starts_with("cluster/") && row != urls::CLUSTER).then(|| Secret::new(ours.to_vec()))
}

/// The revocation may be older than the last complete list, so no delta list would have it.
pub(super) fn rebuild_lists(row: &str, storage: &mut Storage<'_>, now: Timestamp) {
    if let Some((authority, _)) = row.strip_prefix(revoke::LISTED).and_then(|entry| entry.split_once('/')) {
        storage.delete(&[revoke::LISTED_COUNT, authority].concat());
        storage.put_json(crl::CHANGED, &now.0);
    }
}
