//! A cluster of three Coffer nodes. Runs the binary that cargo built with this program.

use std::path::PathBuf;

use super::vault::{Program, VaultCluster};
use super::{ClusterConfig, System};

/// Environment variable with the path of another binary, to compare two versions.
const BINARY_VARIABLE: &str = "COFFER_BENCH_COFFER";

/// Returns the path of the binary.
pub fn binary() -> PathBuf {
    let configured = std::env::var_os(BINARY_VARIABLE).and_then(|path| std::path::absolute(path).ok());
    configured.unwrap_or_else(coffer_testkit::cluster::program)
}

pub fn program() -> Program {
    Program { system: System::Coffer, binary: binary(), lines: String::new() }
}

/// Starts a cluster and prepares it for the load.
///
/// # Errors
/// If a node does not start or does not join.
pub fn start(config: &ClusterConfig) -> anyhow::Result<VaultCluster> {
    VaultCluster::start(&program(), config)
}

/// Returns the version of the binary.
pub fn version() -> anyhow::Result<String> {
    let version = super::programs::first_line_of(&binary(), &["version"])?;
    Ok(std::env::var_os(BINARY_VARIABLE).map_or(version.clone(), |path| format!("{version}, NOT built here: {}", path.display())))
}
