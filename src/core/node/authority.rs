//! Certificate authority of a cluster that has lost its own: after a restore of a snapshot with other keys, the stored authority can't be
//! decrypted.
//!
//! The first active node creates a new one. Nodes use their certificates until these are renewed, so every node trusts both authorities.

use std::sync::Arc;

use async_trait::async_trait;

use super::identity::NodeIdentity;
use super::seal::Seal;
use crate::base::cluster_identity::ClusterIdentity;
use crate::base::{ActiveNodeService, NodeContext, StartError, WriteError, keys};
use coffer_barrier::decrypt_value;
use coffer_crypto::cert::ClusterCa;
use coffer_pool::run_blocking;
use coffer_sdk::EngineError;
use coffer_state_machine::copied_key;
use coffer_types::{Secret, Timestamp, explain_json_error};

/// Trusts the cluster's certificate authority, and presents a certificate of it. A DR secondary also trusts the authority of its primary,
/// which it takes over with its promotion: then all nodes accept each other's new certificates. Returns whether anything has changed.
///
/// # Errors
/// With a text for the log.
pub async fn follow_authority(ctx: &NodeContext, identity: &Arc<NodeIdentity>) -> Result<bool, String> {
    let text = |error: &dyn std::fmt::Display| error.to_string();
    let key = keys::cluster_ca();
    let mut txn = ctx.begin().map_err(|error| text(&error))?;
    let own: ClusterCa = txn.get_json(&key).map_err(|error| text(&error))?.ok_or("this cluster has no authority")?;
    let copied = copied_key(&key).map(|copy| txn.get_raw(&copy)).transpose().map_err(|error| text(&error))?.flatten();
    let trusted = match copied {
        Some(copied) => {
            let held = ctx.keys().map_err(|error| text(&error))?;
            let copied = decrypt_value(&held.keyring, &key, &copied).map_err(|error| text(&error))?;
            let copied: ClusterCa = serde_json::from_slice(copied.expose()).map_err(|error| explain_json_error(&error))?;
            own.also_trusting(&copied.trusted())
        }
        None => own,
    };
    let (identity, now) = (identity.clone(), ctx.now());
    run_blocking(move || present(&identity, &trusted, now)).await.map_err(|error| text(&error))?
}

fn present(identity: &NodeIdentity, authority: &ClusterCa, now: Timestamp) -> Result<bool, String> {
    let Some(current) = identity.current() else { return Ok(false) };
    // Other nodes have trusted a known authority for as long as this one.
    let is_known = current.ca_pem.contains(&authority.cert_pem);
    if !is_known || authority.is_issuer_of(&current).map_err(|error| error.to_string())? {
        return identity.trust(authority).map_err(|error| error.to_string());
    }
    let peer = current.describe().map_err(|error| error.to_string())?.peer;
    let issued = authority.issue(&peer, now, identity.life()).map_err(|error| error.to_string())?;
    tracing::info!("this node presents a certificate of the cluster's new authority");
    identity.store(issued).map(|()| true).map_err(|error| error.to_string())
}

/// Creates a missing authority before other services of the active node start.
pub struct ClusterCaService(pub Arc<Seal>);

#[async_trait]
impl ActiveNodeService for ClusterCaService {
    fn name(&self) -> &'static str {
        "authority"
    }

    fn runs_on_dr_secondary(&self) -> bool {
        true
    }

    async fn start(&self) -> Result<(), StartError> {
        if self.make_if_lost().await.map_err(|error| StartError::new("authority", error))? {
            tracing::warn!(
                "created a new certificate authority for this cluster, because the key of the old one can no longer be decrypted"
            );
        }
        // Before this node issues a certificate to a secondary: the cluster port must accept it at once.
        if let Err(error) = trust(&self.0).await {
            tracing::warn!(error, "failed to store the cluster's certificate authority, retrying soon");
        }
        Ok(())
    }

    async fn stop(&self) {}
}

/// Trusts the stored authority, on every node: after each change of its row, and after this node was unsealed. Runs until it is dropped.
///
/// `cluster` repeats it at intervals, in case the file cannot be written.
pub async fn follow(seal: Arc<Seal>) {
    let mut unsealed = seal.changes();
    loop {
        match trust(&seal).await {
            Ok(true) => tracing::info!("this node trusts the cluster's new certificate authority"),
            Ok(false) => {}
            Err(error) => tracing::debug!(error, "the cluster's certificate authority is not known yet"),
        }
        tokio::select! {
            () = seal.authority.changed() => {}
            changed = unsealed.changed() => if changed.is_err() { return },
        }
    }
}

/// Adds the stored authority to those that this node trusts. Returns whether that is new.
async fn trust(seal: &Seal) -> Result<bool, String> {
    follow_authority(seal.ctx(), seal.identity()).await
}

impl ClusterCaService {
    async fn make_if_lost(&self) -> Result<bool, WriteError> {
        let ctx = self.0.ctx();
        if ctx.store.get(&keys::cluster_ca()).map_err(coffer_barrier::BarrierError::from)?.is_some() {
            return Ok(false);
        }
        let previous_ca = self.0.identity().current().map(|identity| identity.ca_pem.clone()).unwrap_or_default();
        let internal = |error: String| EngineError::Internal(error);
        ctx.write(|txn| {
            if txn.exists(&keys::cluster_ca())? {
                return Ok(false);
            }
            let stored = txn.get_raw(&keys::cluster_identity_plaintext())?;
            let cluster = stored.and_then(|row| serde_json::from_slice(&row).ok());
            let cluster: ClusterIdentity = cluster.unwrap_or_else(|| ClusterIdentity::fresh(ctx.entropy.as_ref(), None));
            let authority = ClusterCa::create(&cluster.id, ctx.now()).map_err(|error| internal(error.to_string()))?;
            let authority = ClusterCa { before_pem: previous_ca.clone(), ..authority };
            txn.put(keys::cluster_identity(), cluster.row());
            txn.put(keys::cluster_ca(), Secret::new(serde_json::to_vec(&authority).map_err(|error| internal(error.to_string()))?));
            txn.delete(keys::cluster_identity_plaintext());
            Ok(true)
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::testing::TestCore;
    use coffer_state_machine::Command;

    /// After a restore with other keys, the next node to join has a certificate of the new authority.
    #[tokio::test]
    async fn a_standby_trusts_a_new_authority_at_once() {
        let test = TestCore::new(&[]).await;
        let (seal, ctx) = (test.core.seal(), &test.node.context);
        let new = ClusterCa::create("c", ctx.now()).unwrap();
        test.node.raft.lead(false);
        let mut txn = ctx.begin().unwrap();
        txn.put(keys::cluster_ca(), Secret::new(serde_json::to_vec(&new).unwrap()));
        test.node.raft.apply(&Command::Write(txn.into_batch(ctx.now())));
        let mut identity = seal.identity().subscribe();
        let trusts_new = identity.wait_for(|identity| identity.as_ref().is_some_and(|identity| identity.ca_pem == new.trusted()));
        tokio::time::timeout(Duration::from_secs(5), trusts_new).await.expect("it doesn't wait for the next check").unwrap();
    }
}
