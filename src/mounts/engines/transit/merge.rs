//! Merges a key that was rotated on both sides of a failover. Each side has its own version 2 then, and clients hold ciphertexts of both.
//!
//! The primary's version keeps encrypting. The other one becomes its *sibling*, which only decrypts.

use super::key_type::KeyType;
use super::material::Material;
use super::transit_key::{KEYS, TransitKey, Version};
use coffer_types::Secret;

/// Maximum number of siblings of a version: each costs an attempt when a ciphertext is invalid.
const SIBLINGS_MAX: usize = 8;

/// See [`EngineKind::merge`](coffer_sdk::EngineKind::merge).
pub(super) fn merge(row: &str, ours: &[u8], theirs: &[u8]) -> Option<Secret<Vec<u8>>> {
    let merged = if row.starts_with(KEYS) {
        serde_json::to_vec(&merge_keys(serde_json::from_slice(ours).ok()?, &serde_json::from_slice(theirs).ok()?)?)
    } else if row.starts_with("version/") {
        serde_json::to_vec(&merge_versions(serde_json::from_slice(ours).ok()?, serde_json::from_slice(theirs).ok()?)?)
    } else {
        return None;
    };
    merged.ok().map(Secret::new)
}

/// Keys merge if they differ only by rotations. Signatures and HMACs of a sibling would not verify, so other keys conflict.
fn merge_keys(ours: TransitKey, theirs: &TransitKey) -> Option<TransitKey> {
    let is_only_rotated = ours == TransitKey { latest: ours.latest, rotated: ours.rotated, ..theirs.clone() };
    (is_only_rotated && ours.key_type.encrypts() && ours.key_type != KeyType::Managed)
        .then(|| TransitKey { latest: ours.latest.max(theirs.latest), ..ours })
}

pub(super) fn merge_versions(mut ours: Version, theirs: Version) -> Option<Version> {
    if ours.material.managed != theirs.material.managed {
        return None;
    }
    for material in [theirs.material].into_iter().chain(theirs.siblings) {
        if !has_material(&ours, &material) {
            ours.siblings.push(material);
        }
    }
    (ours.siblings.len() <= SIBLINGS_MAX).then_some(ours)
}

pub(super) fn has_material(version: &Version, material: &Material) -> bool {
    let is_equal =
        |own: &Material| own.private.ct_eq(material.private.expose()) && own.public == material.public && own.managed == material.managed;
    is_equal(&version.material) || version.siblings.iter().any(is_equal)
}
