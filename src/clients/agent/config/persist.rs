//! `persist`: the file that passes the token and its leases to the next agent.

use std::path::PathBuf;

use super::auto_auth::{SERVICE_ACCOUNT, kind};
use coffer_config_file::{ConfigError, Stanza, StanzaReader, Warnings};

/// The stanza `persist` in `cache`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Persist {
    /// Folder of the file.
    pub folder: PathBuf,
    /// File with the service account token, from which the key is derived.
    pub token_file: PathBuf,
    /// Whether an agent that has restored the file keeps and updates it.
    pub keep_after_import: bool,
    /// Whether the agent exits if the file cannot be restored.
    pub exit_on_err: bool,
}

/// Reads the stanza.
pub fn read(warnings: &mut Warnings, file: &str, block: &Stanza) -> Result<Persist, ConfigError> {
    let mut fields = StanzaReader::of(file, block);
    let kind = kind(&mut fields, file, block)?;
    if kind != "kubernetes" {
        return Err(ConfigError::at(file, block.line, format!("persist {kind:?} is not supported: \"kubernetes\" is")));
    }
    let persist = Persist {
        folder: fields.text("path")?.ok_or_else(|| ConfigError::at(file, block.line, "persist needs a path: a folder"))?.into(),
        token_file: fields.text("service_account_token_file")?.map_or_else(|| SERVICE_ACCOUNT.into(), PathBuf::from),
        keep_after_import: fields.flag("keep_after_import")?.unwrap_or(false),
        exit_on_err: fields.flag("exit_on_err")?.unwrap_or(false),
    };
    fields.finish(warnings);
    Ok(persist)
}
