//! Dev mode: a cluster of one node with temporary data, initialized and unsealed, which prints its keys.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, bail};

use super::args::Args;
use super::config::{Config, Listener, StorageConfig, StorageKind, Tls, bind_address};
use super::dev_tls::DevTls;
use super::temp_folder::TempFolder;
use coffer_core::node::seal::{InitRequest, UnsealRequest, UnsealerSet};
use coffer_core::{Core, NodeState};
use coffer_files::Access;
use coffer_http::ClientCerts;
use coffer_types::Secret;

/// Timeout for becoming active.
const ACTIVE_TIMEOUT: Duration = Duration::from_secs(30);

/// Temporary data of dev mode, removed on drop.
#[derive(Debug)]
pub struct DevMode {
    folder: TempFolder,
    /// Address to listen on.
    address: String,
    /// Certificates of `-dev-tls`.
    pub tls: Option<DevTls>,
}

impl DevMode {
    /// Prepares dev mode with the settings in `args`.
    ///
    /// # Errors
    /// If the address is invalid, or a folder or certificate cannot be created.
    pub fn make(args: &Args) -> anyhow::Result<Self> {
        let address = listen_address(args);
        let address = bind_address(address, 8200)
            .with_context(|| format!("-dev-listen-address {address:?} must be a host and a port, such as 127.0.0.1:8200"))?;
        let folder = TempFolder::make().context("create a folder for dev mode")?;
        let tls = match args.dev_tls {
            true => Some(DevTls::make(args.dev_tls_cert_dir.as_deref().unwrap_or(folder.path()), &address, &args.dev_tls_names)?),
            false => None,
        };
        Ok(Self { folder, address, tls })
    }

    /// Changes `config` to the settings of dev mode.
    pub fn configure(&self, config: &mut Config) {
        let tls = self.tls.as_ref().map(|tls| Tls {
            cert_file: tls.cert_file.clone(),
            key_file: tls.key_file.clone(),
            suites: Default::default(),
            client_certs: ClientCerts::Asked,
        });
        config.drain_time = coffer_types::Ttl::ZERO;
        config.listeners.insert(0, Listener { address: self.address.clone(), tls, ..Listener::default() });
        let storage = StorageConfig::new(StorageKind::Raft, self.folder.path().join("data"));
        config.storage = Some(StorageConfig { node_id: Some("dev".to_owned()), ..storage });
        config.ui = true;
        if config.seals.current.is_auto() {
            config.warnings.push("dev mode ignores the seal in the configuration".to_owned());
        }
        config.seals = UnsealerSet::default();
    }
}

fn listen_address(args: &Args) -> &str {
    args.dev_listen_address.as_deref().unwrap_or("127.0.0.1:8200")
}

/// Returns the version of the key-value engine at `secret/`, or `None` to mount none.
pub fn kv_version(args: &Args) -> Option<&'static str> {
    match (args.dev, args.dev_no_kv, args.dev_kv_v1) {
        (false, _, _) | (_, true, _) => None,
        (_, _, true) => Some("1"),
        (_, _, false) => Some("2"),
    }
}

/// Information for the operator.
pub struct DevCredentials {
    /// The unseal key, in base64.
    pub unseal_key: String,
    /// The root token.
    pub root_token: String,
}

/// Initializes and unseals the node, and waits until it serves.
///
/// # Errors
/// If a step fails.
pub async fn open(core: &Core, root_token: Option<&str>) -> anyhow::Result<DevCredentials> {
    if root_token.is_some_and(|token| token.trim().is_empty() || token.contains(char::is_whitespace)) {
        bail!("the root token of dev mode must not contain spaces");
    }
    let request = InitRequest {
        secret_shares: 1,
        secret_threshold: 1,
        root_token_id: root_token.map(|token| Secret::new(token.to_owned())),
        ..InitRequest::default()
    };
    let answer = core.seal().init(request).await.context("initialize")?;
    let share = answer.keys.first().context("init returned no key share")?;
    core.seal().unseal(UnsealRequest { key: Some(share.clone()), ..UnsealRequest::default() }).await.context("unseal")?;
    let mut node_state = core.lifecycle().follow_node_state();
    let active = node_state.wait_for(|node_state| *node_state == NodeState::Active);
    match tokio::time::timeout(ACTIVE_TIMEOUT, active).await {
        Ok(Ok(_)) => {}
        _ => bail!("the server did not become active"),
    }
    core.replication().set_dev_root_token(Secret::new(answer.root_token.clone()));
    let unseal_key = answer.keys_base64.first().cloned().unwrap_or_default();
    Ok(DevCredentials { unseal_key, root_token: answer.root_token.clone() })
}

/// Registers each plugin in `directory` under the name of its file.
pub async fn register_plugins(core: &Core, directory: &Path) {
    let files = std::fs::read_dir(directory).inspect_err(|error| tracing::warn!(%error, "failed to read -dev-plugin-dir"));
    for file in files.into_iter().flatten().flatten() {
        match core.mounts().plugins().register_file(file.file_name().to_string_lossy().into_owned()).await {
            Ok(plugin) => tracing::info!(%plugin, "registered a plugin"),
            Err(error) => tracing::warn!(file = ?file.file_name(), %error, "failed to register a plugin"),
        }
    }
}

/// Stores the root token for the command line. Replaces an existing token.
///
/// # Errors
/// If it cannot be written.
pub fn store_token(home: &Path, token: &str) -> std::io::Result<()> {
    coffer_files::replace(&home.join(".vault-token"), token.as_bytes(), Access::PRIVATE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_file_is_private() {
        use std::os::unix::fs::PermissionsExt;
        let home = tempfile::tempdir().unwrap();
        store_token(home.path(), "t").unwrap();
        let file = home.path().join(".vault-token");
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "t");
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
}
