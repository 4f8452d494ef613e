//! Rotates the signing keys of identity tokens on schedule. Runs on the active node of a cluster that isn't a secondary.
//!
//! The keys of the root namespace are read at each check. Those of other namespaces are in a queue by time, so a check costs nothing for a
//! namespace without a key to rotate.

use std::sync::Arc;
use std::time::Duration;

use super::key_store::{delete, find, put};
use crate::base::{LoopService, NodeContext, WriteError, identity_keys};
use coffer_types::{NamespaceId, RowKey};

/// Interval between checks. Without keys, a check reads two empty lists.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// Entries of the rotation queue that are listed at once.
const PAGE_ENTRIES: usize = 16;

/// Returns the service that rotates the keys.
pub(crate) fn signing_key_rotation(ctx: Arc<NodeContext>) -> LoopService {
    LoopService::new("identity token keys", move || run(ctx.clone()))
}

async fn run(ctx: Arc<NodeContext>) {
    let mut tick = tokio::time::interval(CHECK_INTERVAL);
    loop {
        tick.tick().await;
        if ctx.store.role().is_secondary() || ctx.is_held().unwrap_or(true) {
            continue;
        }
        if let Err(error) = rotate_due(&ctx).await {
            tracing::warn!(%error, "failed to list the signing keys of identity tokens");
        }
    }
}

/// Rotates all keys whose time has come, each in its own log entry.
pub(crate) async fn rotate_due(ctx: &NodeContext) -> Result<(), WriteError> {
    for name in key_names(ctx, &NamespaceId::ROOT)? {
        rotate(ctx, &NamespaceId::ROOT, &name, None).await;
    }
    let (now, mut after) = (ctx.now(), None::<Arc<str>>);
    loop {
        let page = ctx.begin()?.stored_paths(&identity_keys::oidc_rotations(), after.as_deref(), PAGE_ENTRIES)?;
        for path in &page {
            let entry = identity_keys::split_oidc_rotation(path).filter(|(due_ms, ..)| *due_ms <= now.0);
            let Some((due_ms, namespace, name)) = entry else { return Ok(()) };
            rotate(ctx, &namespace, name, Some(identity_keys::oidc_rotation(due_ms, &namespace, name))).await;
        }
        let Some(last) = page.last() else { return Ok(()) };
        after = Some(last.clone());
    }
}

/// Rotates a key if its time has come, and deletes `entry` from the queue. A failure is only logged, so that other keys still rotate.
async fn rotate(ctx: &NodeContext, namespace: &NamespaceId, name: &str, entry: Option<RowKey>) {
    let rotated = ctx.write(|txn| {
        let now = ctx.now();
        if let Some(entry) = &entry {
            txn.delete(entry.clone());
        }
        let Some(mut key) = find(txn, namespace, name)?.filter(|key| key.rotates_ms <= now.0) else { return Ok(false) };
        let verification = key.verification_ttl;
        key.rotate_scheduled(ctx.entropy.as_ref(), verification, now)?;
        put(txn, namespace, name, &key)?;
        Ok(true)
    });
    match rotated.await {
        Ok(true) => tracing::info!(%namespace, key = name, "rotated a signing key of identity tokens"),
        Ok(false) => {}
        Err(error) => tracing::warn!(%namespace, key = name, %error, "failed to rotate a signing key of identity tokens"),
    }
}

/// Deletes the keys of a deleted namespace, with their entries in the queue.
///
/// # Errors
/// See [`WriteError`].
pub async fn delete_keys(ctx: &NodeContext, namespace: &NamespaceId) -> Result<(), WriteError> {
    for name in key_names(ctx, namespace)? {
        ctx.write(|txn| Ok(delete(txn, namespace, &name)?)).await?;
    }
    Ok(())
}

fn key_names(ctx: &NodeContext, namespace: &NamespaceId) -> Result<Vec<String>, WriteError> {
    Ok(ctx.begin()?.children(&identity_keys::oidc_all(namespace, "key"), None, usize::MAX)?)
}
