//! `storage`: data folder, name of this node, and the cluster to join.
//!
//! The only storage is `raft`. Vault's storages for single servers, `file` and `inmem`, are the same storage with one node.

use std::path::PathBuf;

use super::{Config, ConfigError};
use coffer_config_file::{Stanza, StanzaReader, read_text};
use coffer_core::node::seal::join::JoinTarget;
use coffer_raft::Placement;

/// Type of the stanza.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StorageKind {
    /// A cluster node.
    #[default]
    Raft,
    /// A single node with a folder.
    File,
    /// A single node whose data is removed with the process.
    InMemory,
}

/// Stanza `storage`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageConfig {
    /// Type of the storage.
    pub kind: StorageKind,
    /// The data folder.
    pub path: PathBuf,
    /// Name of this node. Default: a generated name, stored in the data folder.
    pub node_id: Option<String>,
    /// Nodes of the cluster to join.
    pub retry_join: Vec<JoinTarget>,
    /// Whether this node joins as a non-voter.
    pub joins_without_vote: bool,
    /// `autopilot_redundancy_zone` and `autopilot_upgrade_version`.
    pub placement: Placement,
    /// Performance multiplier: 1 is the fastest failover, 5 is Vault's default.
    pub performance_multiplier: u64,
    /// Whether the active node serves reads under its leader lease, without confirming its leadership.
    pub lease_reads: bool,
    /// Number of entries between snapshots, if configured.
    pub snapshot_threshold: Option<u64>,
    /// Number of entries retained after a snapshot.
    pub trailing_logs: Option<u64>,
}

impl StorageConfig {
    /// Creates a storage in `path` with default settings.
    pub fn new(kind: StorageKind, path: PathBuf) -> Self {
        Self {
            kind,
            path,
            node_id: None,
            retry_join: Vec::new(),
            joins_without_vote: false,
            placement: Placement::default(),
            performance_multiplier: 1,
            lease_reads: false,
            snapshot_threshold: None,
            trailing_logs: None,
        }
    }
}

/// Parses a `storage` stanza.
///
/// # Errors
/// The first invalid setting.
pub fn read(config: &mut Config, file: &str, block: &Stanza) -> Result<StorageConfig, ConfigError> {
    let kind = match block.label.as_str() {
        "raft" => StorageKind::Raft,
        "file" => StorageKind::File,
        "inmem" | "inmem_ha" | "inmem_transactional" | "inmem_transactional_ha" => StorageKind::InMemory,
        other => {
            let text = format!(
                "storage {other:?} is not supported: write storage \"raft\" {{ path = \"/a/folder\" }} instead, which needs no other \
                 service, and move the data in with coffer operator migrate (docs/tasks/move-in.md)"
            );
            return Err(ConfigError::at(file, block.line, text));
        }
    };
    let mut fields = StanzaReader::of(file, block);
    let path = fields.text("path")?.map(PathBuf::from).unwrap_or_default();
    config.disable_clustering |= fields.flag("disable_clustering")?.unwrap_or(false);
    if kind != StorageKind::Raft {
        if kind == StorageKind::File && path.as_os_str().is_empty() {
            return Err(ConfigError::at(file, block.line, "storage \"file\" needs a path"));
        }
        fields.finish(&mut config.warnings);
        return Ok(StorageConfig::new(kind, path));
    }
    let limit = format!("a text of at most {} bytes", Placement::BYTES_MAX);
    let mut short_text = |name| {
        fields.known_text(name, |text| (text.len() <= Placement::BYTES_MAX).then(|| text.to_owned()), &limit).map(Option::unwrap_or_default)
    };
    let mut storage = StorageConfig {
        placement: Placement { zone: short_text("autopilot_redundancy_zone")?, version: short_text("autopilot_upgrade_version")? },
        node_id: fields.text("node_id")?,
        joins_without_vote: fields.flag("retry_join_as_non_voter")?.unwrap_or(false),
        performance_multiplier: fields.number("performance_multiplier")?.filter(|n| *n > 0).unwrap_or(1),
        lease_reads: fields.flag("lease_reads")?.unwrap_or(false),
        snapshot_threshold: fields.number("snapshot_threshold")?.filter(|n| *n > 0),
        trailing_logs: fields.number("trailing_logs")?.filter(|n| *n > 0),
        ..StorageConfig::new(kind, path)
    };
    if storage.performance_multiplier > 10 {
        return Err(ConfigError::at(file, block.line, "performance_multiplier must be at most 10"));
    }
    fields.refuse_below("max_entry_size", 1024 * 1024, "lower max_request_size in each listener")?;
    fields.finish(&mut config.warnings);
    for inner in &block.blocks {
        if inner.name == "retry_join" {
            storage.retry_join.push(retry_join(config, file, inner)?);
        } else {
            config.warnings.ignore(file, &inner.name, inner.line);
        }
    }
    Ok(storage)
}

fn retry_join(config: &mut Config, file: &str, block: &Stanza) -> Result<JoinTarget, ConfigError> {
    let mut fields = StanzaReader::of(file, block);
    let leader_api_addr = fields.address("leader_api_addr")?.unwrap_or_default();
    let auto_join = fields.text("auto_join")?.unwrap_or_default();
    let auto_join_scheme = fields.text("auto_join_scheme")?.unwrap_or_default();
    let auto_join_port = fields.number("auto_join_port")?.unwrap_or(0);
    let auto_join_port = u16::try_from(auto_join_port)
        .map_err(|_| ConfigError::at(file, block.line, format!("auto_join_port must be at most 65535, but is {auto_join_port}")))?;
    let mut pem = |inline: &str| -> Result<String, ConfigError> {
        let text = fields.text(inline)?;
        match fields.text(&format!("{inline}_file"))? {
            None => Ok(text.unwrap_or_default()),
            Some(path) => {
                read_text(path.as_ref()).map_err(|error| ConfigError::at(file, block.line, format!("cannot read {path}: {error}")))
            }
        }
    };
    let leader_ca_cert = pem("leader_ca_cert")?;
    let leader_client_cert = pem("leader_client_cert")?;
    let leader_client_key = pem("leader_client_key")?;
    let leader_tls_servername = fields.text("leader_tls_servername")?.unwrap_or_default();
    fields.finish(&mut config.warnings);
    let target = JoinTarget {
        leader_api_addr,
        auto_join,
        auto_join_scheme,
        auto_join_port,
        leader_ca_cert,
        leader_client_cert,
        leader_client_key,
        leader_tls_servername,
    };
    target.discovery().map_err(|why| ConfigError::at(file, block.line, format!("retry_join: {why}")))?;
    Ok(target)
}

#[cfg(test)]
mod tests {
    use super::super::{SHAPE, read::merge};
    use super::*;
    use coffer_config_file::parse;

    #[test]
    fn retry_join_names_a_node_or_discovers_nodes() {
        let load = |text: &str| {
            let mut config = Config::default();
            let text = format!("storage \"raft\" {{\n path = \"/d\"\n retry_join {{ {text} }}\n}}");
            merge(&mut config, "c", &parse("c", &text, &SHAPE).unwrap()).map(|()| (config.storage.unwrap().retry_join, config.warnings))
        };
        let (targets, warnings) =
            load(r#"auto_join = "provider=k8s namespace=ns label_selector=\"a=b\"" auto_join_scheme = "http" auto_join_port = 8210"#)
                .unwrap();
        let discovery = targets[0].discovery().unwrap().unwrap();
        assert_eq!((discovery.label_selector.as_str(), discovery.api_addr("::1"), warnings.len()), ("a=b", "http://[::1]:8210".into(), 0));
        for (text, expected) in [
            ("", "c:3: retry_join: must provide leader address or auto-join metadata"),
            (r#"auto_join = "provider=k8s" leader_api_addr = "http://a""#, "c:3: retry_join: cannot provide both leader address"),
            (r#"auto_join = "provider=k8s" auto_join_port = 70000"#, "c:3: auto_join_port must be at most 65535"),
            (r#"auto_join = "provider=gce""#, "c:3: retry_join: auto_join: provider \"gce\" is not supported"),
        ] {
            let error = load(text).unwrap_err().to_string();
            assert!(error.starts_with(expected), "{error}");
        }
    }

    /// Configurations of Vault's image, of tutorials, and of client libraries' test suites.
    #[test]
    fn vaults_single_server_storages_are_a_cluster_of_one() {
        for (text, kind, path) in [
            (r#"{"storage": {"file": {"path": "/vault/file"}}, "default_lease_ttl": "168h"}"#, StorageKind::File, "/vault/file"),
            ("storage \"file\" {\n  path = \"/data\"\n}", StorageKind::File, "/data"),
            (r#"backend "file" { path = "/data" }"#, StorageKind::File, "/data"),
            (r#"storage "inmem" {}"#, StorageKind::InMemory, ""),
            (r#"backend "inmem" { }"#, StorageKind::InMemory, ""),
            (r#"{"backend": {"inmem": {}}}"#, StorageKind::InMemory, ""),
            (r#"{"storage": [{"inmem": {}}]}"#, StorageKind::InMemory, ""),
            (r#"{"storage": {"inmem_ha": {}}}"#, StorageKind::InMemory, ""),
        ] {
            let mut config = Config::default();
            merge(&mut config, "c", &parse("c", text, &SHAPE).unwrap()).unwrap();
            assert_eq!((config.storage, config.warnings.len()), (Some(StorageConfig::new(kind, path.into())), 0), "{text}");
        }
    }
}
