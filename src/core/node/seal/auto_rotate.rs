//! Automatic key rotation: rotates the keyring when its newest key reaches the configured age or number of encryptions. Runs on the active
//! node.

use std::sync::Arc;
use std::time::Duration;

use super::rotate::{KeyStatus, RotateConfig, rotate};
use super::stored::internal;
use crate::base::{LoopService, NodeContext, WriteError};

/// Interval of checks, which read one row. The shortest rotation interval is a day, and the lowest limit of encryptions takes longer too.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Returns the service that rotates the keyring.
pub(crate) fn keyring_rotation(ctx: Arc<NodeContext>) -> LoopService {
    LoopService::new("rotation", move || run(ctx.clone()))
}

async fn run(ctx: Arc<NodeContext>) {
    let mut tick = tokio::time::interval(CHECK_INTERVAL);
    loop {
        tick.tick().await;
        if !ctx.store.role().is_secondary() {
            rotate_if_due(&ctx).await;
        }
    }
}

async fn rotate_if_due(ctx: &NodeContext) {
    let rotated = ctx.write(|txn| {
        let now = ctx.now();
        let newest = KeyStatus::of(ctx).map_err(internal)?;
        let is_due = RotateConfig::read(txn)?.is_due(&newest, now);
        if is_due {
            rotate(ctx, txn, now)?;
        }
        Ok(is_due.then_some(newest))
    });
    match rotated.await {
        Ok(Some(newest)) => tracing::info!(
            term = newest.term.0,
            encryptions = newest.encryptions,
            installed = newest.installed.rfc3339(),
            "rotated the keyring automatically"
        ),
        Ok(None) | Err(WriteError::Sealed(_)) => {}
        Err(error) => tracing::warn!(%error, "failed to rotate the keyring, retrying"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Node, token_row};
    use super::*;
    use coffer_types::{Secret, Timestamp, Ttl};

    async fn node() -> Node {
        let node = Node::new(&Arc::default(), "a");
        let keys = node.init(1, 1).await.keys;
        node.unseal_all(&keys).await;
        node
    }

    fn encryptions(node: &Node) -> u64 {
        KeyStatus::of(&node.ctx).unwrap().encryptions
    }

    async fn write_rows(node: &Node, rows: usize) {
        let write = node.ctx.write(|txn| {
            (0..rows).for_each(|n| txn.put(token_row(&n.to_string()), Secret::new(vec![1])));
            Ok(())
        });
        write.await.unwrap();
    }

    #[track_caller]
    fn check(config: RotateConfig, age: u64, encryptions: u64, expected: bool) {
        let installed = Timestamp(1_770_000_000_000);
        let newest = KeyStatus { installed, encryptions, term: coffer_state_machine::KeyTerm(1), root_key_epoch: 0 };
        assert_eq!(config.is_due(&newest, installed.plus(Ttl(age))), expected);
    }

    #[test]
    fn a_key_is_due_by_age_or_by_use_if_rotation_is_enabled() {
        const DAY: u64 = 24 * 3600;
        let config = RotateConfig { enabled: true, max_operations: 1_000_000, interval: DAY };
        check(config, DAY - 1, 999_999, false);
        check(config, DAY, 0, true);
        check(config, 0, 1_000_000, true);
        check(RotateConfig { enabled: false, ..config }, DAY, 1_000_000, false);
        check(RotateConfig { interval: 0, ..config }, 1000 * DAY, 0, false);
        check(RotateConfig::default(), 1000 * DAY, 3_865_470_565, false);
        check(RotateConfig::default(), 0, 3_865_470_566, true);
    }

    #[tokio::test]
    async fn the_keyring_is_rotated_once_for_each_time_it_is_old_or_used_enough() {
        let node = node().await;
        rotate_if_due(&node.ctx).await;
        assert_eq!(node.term(), 1);
        // The maximum age is reached.
        let config = RotateConfig { interval: 24 * 3600, ..RotateConfig::default() };
        node.ctx
            .write(|txn| {
                config.write(txn);
                rotate(&node.ctx, txn, Timestamp(1))
            })
            .await
            .unwrap();
        rotate_if_due(&node.ctx).await;
        rotate_if_due(&node.ctx).await;
        assert_eq!((node.term(), encryptions(&node)), (3, 0));
        // Below the API's minimum.
        let config = RotateConfig { max_operations: 20, ..RotateConfig::default() };
        let set = node.ctx.write(|txn| {
            config.write(txn);
            Ok(())
        });
        set.await.unwrap();
        write_rows(&node, 18).await;
        rotate_if_due(&node.ctx).await;
        assert_eq!((node.term(), encryptions(&node)), (3, 19));
        write_rows(&node, 1).await;
        rotate_if_due(&node.ctx).await;
        rotate_if_due(&node.ctx).await;
        assert_eq!((node.term(), encryptions(&node)), (4, 0));
        write_rows(&node, 2).await;
        assert_eq!(encryptions(&node), 2);
    }
}
