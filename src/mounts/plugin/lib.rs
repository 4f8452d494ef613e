//! Plugin host: runs binaries that were built for Vault or OpenBao as child processes, and calls them with gRPC over mutual TLS.
//!
//! A plugin's messages are outside input. It reaches the server only through the [`MountServices`] of its own mounts.
//! Not here: the catalog and the rows of mounts (`core::mounts::plugins`), tokens and leases (`core::pipeline`).

mod backend;
mod binary;
mod database;
mod host;
mod metrics;
mod process;
pub mod wire;

pub use backend::{
    CallGuard, Epoch, LeaseState, LoginState, MountServices, MountSetup, MountStatus, PluginMount, PluginReply, PluginRequest,
    PluginResponse, READ_ONLY, TokenRenewal,
};
pub use binary::{PluginEntry, PluginFile, PluginType, parse_version};
pub use host::{HostConfig, PluginHost, Probe};
pub use process::{launcher, tls};

use coffer_sdk::EngineError;

/// Maximum length of a plugin's text in errors, in characters.
const TEXT_CHARS_MAX: usize = 4096;

/// Reason why a plugin doesn't run. The text is for the operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct StartError(pub String);

impl StartError {
    fn new(step: &str, cause: impl std::fmt::Display) -> Self {
        Self(format!("{step}: {}", truncate(&cause.to_string())))
    }

    /// Converts to the error of a request that needs the plugin `name`.
    pub fn unavailable(&self, name: &str) -> EngineError {
        EngineError::PluginDown(format!("plugin {name:?} is not running: {self}"))
    }
}

impl From<EngineError> for StartError {
    fn from(error: EngineError) -> Self {
        Self(error.to_string())
    }
}

fn truncate(text: &str) -> String {
    text.chars().take(TEXT_CHARS_MAX).collect()
}
