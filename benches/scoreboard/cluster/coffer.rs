//! A cluster of three Coffer nodes. Runs the binary that cargo built with this program.

use std::path::PathBuf;

use super::vault::{Program, VaultCluster};
use super::{ClusterConfig, System};

/// Environment variable with the path of another binary, to compare two versions.
const BINARY_VARIABLE: &str = "COFFER_BENCH_COFFER";

/// Returns the path of the binary.
pub fn binary() -> PathBuf {
    std::env::var_os(BINARY_VARIABLE).map_or_else(|| env!("CARGO_BIN_EXE_coffer").into(), PathBuf::from)
}

pub fn program() -> Program {
    Program { system: System::Coffer, binary: binary(), lines: "disable_mlock = true\n".into() }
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
    let version = super::server::first_line_of(&binary(), &["version"])?;
    Ok(std::env::var_os(BINARY_VARIABLE).map_or(version.clone(), |path| format!("{version}, NOT built here: {}", path.display())))
}
