//! Startup banner in Vault's format, which scripts parse.

use std::fmt::Write;
use std::path::Path;
use std::time::Duration;

use super::config::{Config, Listener, StorageConfig, StorageKind};
use coffer_types::{API_VERSION, Ttl};

pub fn settings(config: &Config, api_addr: &str, cluster_addr: &str, storage: &str) -> String {
    let mut rows = vec![
        ("Api Address".to_owned(), api_addr.to_owned()),
        ("Cluster Address".to_owned(), format!("https://{cluster_addr}")),
        ("Log Level".to_owned(), config.log.level.clone().unwrap_or_else(|| "info".to_owned())),
        ("Storage".to_owned(), storage.to_owned()),
        ("Version".to_owned(), format!("Vault v{API_VERSION} (Coffer {})", coffer_types::release())),
    ];
    for (number, listener) in config.listeners.iter().enumerate() {
        rows.push((format!("Listener {}", number + 1), describe(listener, cluster_addr, config.request_duration(listener))));
    }
    rows.sort();
    let mut out = String::from("==> Vault server configuration:\n\n");
    for (name, value) in rows {
        let _ = writeln!(out, "{name:>24}: {value}");
    }
    out.push_str("\n==> Vault server started! Log data will stream in below:\n");
    out
}

/// Describes the storage as the configuration names it. Vault's storages for single servers are the same store here, with one node.
pub fn storage(config: &Config) -> String {
    let of_one = |name: &str, place: &str| format!("{name} (one node on the embedded store, in {place})");
    match &config.storage {
        Some(StorageConfig { kind: StorageKind::File, path, .. }) => of_one("file", &path.display().to_string()),
        Some(StorageConfig { kind: StorageKind::InMemory, .. }) => of_one("inmem", "a temporary folder"),
        _ => "raft".to_owned(),
    }
}

fn describe(listener: &Listener, cluster_addr: &str, longest: Duration) -> String {
    format!(
        "{} (addr: {:?}, cluster address: {:?}, max_request_duration: {:?}, max_request_size: \"{}\", tls: {:?})",
        listener.kind(),
        listener.address,
        listener.cluster_address.as_deref().unwrap_or(cluster_addr),
        Ttl(longest.as_secs()).go_string(),
        listener.max_request_bytes,
        if listener.tls.is_some() { "enabled" } else { "disabled" },
    )
}

/// Facts that only a dev server prints.
pub struct Dev<'d> {
    /// Address of the API.
    pub api_addr: &'d str,
    /// File with the certificate authority that clients must trust, if the server uses TLS.
    pub ca_file: Option<&'d Path>,
    /// The unseal key.
    pub unseal_key: &'d str,
    /// The root token.
    pub root_token: &'d str,
    /// Whether the root token was stored for the command line.
    pub is_stored: bool,
}

/// Returns the text. It contains secrets, which are printed on purpose.
pub fn dev(dev: &Dev<'_>) -> String {
    let Dev { api_addr, unseal_key, root_token, .. } = dev;
    let trust = dev.ca_file.map(|file| format!("    $ export VAULT_CACERT='{}'\n", file.display())).unwrap_or_default();
    let variables = if trust.is_empty() { "variable" } else { "variables" };
    let stored = match dev.is_stored {
        true => "the command line\nclient already has the root token.",
        false => "the root token is\nnot stored anywhere: use it with `login` or VAULT_TOKEN.",
    };
    format!(
        "\
WARNING! dev mode is on: this server keeps its data only until it ends, is
unsealed already, and shows its root token and its only unseal key here.

To use it, set the following environment {variables}:

    $ export VAULT_ADDR='{api_addr}'
{trust}
The unseal key is not needed unless you seal the server; {stored}

Unseal Key: {unseal_key}
Root Token: {root_token}

Development mode should NOT be used in production installations!

"
    )
}
