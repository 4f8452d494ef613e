//! The floor of releases, and the end of an upgrade. Not here: the names of releases (`coffer_types::release`).

use super::NodeContext;
use super::node_checks::NodeCheck;
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::EngineError;
use coffer_types::release::{Release, upgraded_row};

/// Stores that no node of the previous release is part of the set.
pub fn put_upgraded(txn: &mut Txn) {
    txn.put_json(upgraded_row(), &true);
}

impl NodeContext {
    /// Reports whether the upgrade to this release is finished. It is in a new cluster.
    pub(crate) fn is_upgraded(&self) -> Result<bool, EngineError> {
        Ok(self.store.get(&upgraded_row()).map_err(BarrierError::from)?.is_some())
    }

    /// Finishes the upgrade, unless it is finished. From then on, the previous release can't start or join.
    ///
    /// # Errors
    /// With a text for the operator that names a node which runs the previous release, or doesn't respond.
    pub(crate) async fn require_upgraded(&self) -> Result<(), EngineError> {
        if self.is_upgraded()? {
            return Ok(());
        }
        self.require_all_nodes(NodeCheck::Upgraded).await?;
        let write = self.write(|txn| {
            put_upgraded(txn);
            Ok(())
        });
        write.await?;
        tracing::info!("finished the upgrade, the previous release can no longer start or join");
        Ok(())
    }

    /// Checks that `subject`, a node or a site of `release`, may be part of the set.
    pub(crate) fn admit_release(&self, subject: &str, release: Release) -> Result<(), EngineError> {
        release.require(Release::floor(self.is_upgraded()?)).map_err(|error| EngineError::Invalid(format!("{subject} {error}")))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::SecondaryService;
    use crate::testing::TestCore;
    use coffer_sdk::Operation::Update;
    use coffer_shipping::ControlPlane;
    use coffer_types::release::NAMES;

    /// Returns the errors for a node that joins with `names`, for a new secondary, and for one that returns.
    async fn errors(test: &TestCore, names: &[&str]) -> [String; 3] {
        let join = json!({"server_id": "a", "answer": "YQ==", "cluster_addr": "a:8201", "api_addr": "http://a:8200", "features": names});
        let report = if names.is_empty() { String::new() } else { json!({"member": {"features": names}}).to_string() };
        [
            test.call(Update, "sys/storage/raft/bootstrap/answer", join).await.unwrap_err().to_string(),
            test.core.bootstrap("eu", Release::of(names)).await.err().unwrap_or_default(),
            test.core.replication().admit("eu", report.as_bytes()).err().unwrap_or_default(),
        ]
    }

    async fn check(test: &TestCore, names: &[&str], refusal: Option<&str>) {
        for error in errors(test, names).await {
            assert!(refusal.map_or(!error.contains("upgrade"), |refusal| error.contains(refusal)), "{names:?}: {error}");
        }
    }

    #[tokio::test]
    async fn nodes_and_sites_below_the_floor_are_refused_with_the_way_to_upgrade() {
        let test = TestCore::new(&[]).await;
        let ctx = test.core.context();
        assert!(ctx.is_upgraded().unwrap(), "a new cluster needs no command");
        let forget = ctx.write(|txn| {
            txn.delete(upgraded_row());
            Ok(())
        });
        forget.await.unwrap();
        for names in [&[][..], &NAMES[2..]] {
            check(&test, names, Some("upgrade to 0.3.0 first, or stop all nodes and start them with this release")).await;
        }
        check(&test, &NAMES[1..], None).await;

        test.call(Update, "sys/upgrade/finish", json!({})).await.unwrap();
        check(&test, &NAMES[1..], Some("0.4.0 is required")).await;
        check(&test, &NAMES, None).await;
    }
}
