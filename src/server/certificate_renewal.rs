//! Renews the API certificate that `coffer setup` has put into the data folder. The key stays the same.
//!
//! The authority is behind the barrier, so a sealed node renews nothing: see `coffer site renew`.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use tokio_util::sync::CancellationToken;

use coffer_authority::{NODE_CERT_FILE, NodeCertificate};
use coffer_core::{Core, NodeState};
use coffer_files::Access;
use coffer_http::TlsIdentity;
use coffer_pool::run_blocking;

const CHECK_INTERVAL: Duration = Duration::from_secs(600);

/// Checks the certificates of `listeners` at an interval, and when the node's state or an authority changes. Also deletes expired invitations.
pub async fn run(core: Arc<Core>, folder: PathBuf, mut listeners: Vec<Arc<TlsIdentity>>, stop: CancellationToken) {
    let own_file = folder.join(NODE_CERT_FILE);
    listeners.retain(|tls| tls.cert_file() == own_file);
    let mut node_state = core.lifecycle().follow_node_state();
    let authorities = core.replication().watch_api_authorities();
    loop {
        let state = node_state.borrow_and_update().clone();
        let check = async {
            if matches!(state, NodeState::Active | NodeState::Standby { .. }) && !listeners.is_empty() {
                let error = renew(&core, &own_file, &listeners).await.err().map(|error| format!("{error:#}"));
                if let Some(error) = &error {
                    tracing::error!(file = %own_file.display(), error, "failed to renew the API certificate, retrying");
                }
                core.health_reporter().set_renewal_error(error);
            }
            if matches!(state, NodeState::Active)
                && let Err(error) = core.replication().delete_expired_invitations().await
            {
                tracing::debug!(%error, "failed to delete expired invitations, retrying");
            }
            tokio::select! {
                Ok(()) = node_state.changed() => {}
                () = authorities.changed() => {}
                () = tokio::time::sleep(CHECK_INTERVAL) => {}
            }
        };
        if stop.run_until_cancelled(check).await.is_none() {
            return;
        }
    }
}

async fn renew(core: &Core, file: &Path, listeners: &[Arc<TlsIdentity>]) -> anyhow::Result<()> {
    let now = core.context().now();
    let current_chain = tokio::fs::read_to_string(file).await?;
    let current = NodeCertificate::parse(&current_chain)?;
    let authority = core.replication().api_authority(&current.host)?;
    if !current.needs_renewal(now) && authority.as_ref().is_none_or(|authority| authority.has_issued(&current_chain)) {
        return Ok(());
    }
    let authority = authority.with_context(|| format!("this cluster has no authority for {}", current.host))?;
    anyhow::ensure!(authority.shares_root_with(&current_chain), "the authority for {} is of another root", current.host);
    let chain = authority.issue(&current.host, &current.public_key, now)?;
    let (file, listeners) = (file.to_owned(), listeners.to_vec());
    let install = move || -> anyhow::Result<()> {
        coffer_files::replace(&file, chain.as_bytes(), Access::PRIVATE)?;
        Ok(listeners.iter().try_for_each(|tls| tls.reload())?)
    };
    run_blocking(install).await??;
    tracing::info!(host = current.host, "renewed the API certificate");
    Ok(())
}
