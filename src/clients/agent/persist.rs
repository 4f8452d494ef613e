//! Persistent cache: passes the token and the leases of templates to the next agent, such as from a pod's init container to its sidecar. The
//! application then keeps the credentials that it read at its start.
//!
//! The file is encrypted with a key that is derived from the pod's service account token. Not here: responses of the proxy, which stay in
//! memory.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::config::Persist;
use super::file::{self, Owner};
use super::render::SavedLease;
use coffer_crypto::aead::AeadKey;
use coffer_crypto::{OsEntropy, kdf};
use coffer_types::Secret;

const FILE_NAME: &str = "coffer-agent-cache";
/// Purpose of the key, and version of the format.
const FORMAT: &str = "agent cache 1";

/// State of the previous agent.
pub struct SavedState {
    /// Token of auto-auth.
    pub token: Secret<String>,
    /// Leases of the token.
    pub leases: Vec<SavedLease>,
}

/// Plaintext of the file.
#[derive(Serialize, Deserialize)]
struct StoredState<T> {
    token: T,
    leases: Vec<SavedLease>,
}

/// The file of the cache.
#[derive(Clone)]
pub struct CacheFile {
    path: PathBuf,
    token_file: PathBuf,
}

/// Returns the state of the previous agent, and the file if this agent saves its own state.
///
/// # Errors
/// With `exit_on_err`, if the file exists and cannot be restored.
pub fn open(config: &Persist) -> Result<(Option<SavedState>, Option<CacheFile>), String> {
    let file = CacheFile { path: config.folder.join(FILE_NAME), token_file: config.token_file.clone() };
    let restored = match file.read() {
        Ok(restored) => restored,
        Err(reason) if config.exit_on_err => return Err(format!("cannot restore the persistent cache: {reason}")),
        Err(reason) => {
            tracing::warn!(reason, "failed to restore the persistent cache, logging in again");
            None
        }
    };
    if restored.is_none() || config.keep_after_import {
        return Ok((restored, Some(file)));
    }
    std::fs::remove_file(&file.path).map_err(|error| failure(&file.path, &error))?;
    Ok((restored, None))
}

impl CacheFile {
    /// Replaces the file; blocks. A failure is only logged: the next agent then requests new leases.
    pub fn save(&self, token: &Secret<String>, leases: Vec<SavedLease>) {
        let write = || {
            let state = StoredState { token: token.expose(), leases };
            let plaintext = Secret::new(serde_json::to_vec(&state).map_err(|error| error.to_string())?);
            let encrypted = self.key()?.encrypt(&OsEntropy, FORMAT.as_bytes(), plaintext.expose());
            file::replace(&self.path, &encrypted, Some(0o600), &Owner::default()).map_err(|error| failure(&self.path, &error))
        };
        if let Err(reason) = write() {
            tracing::warn!(reason, "failed to save the persistent cache");
        }
    }

    fn read(&self) -> Result<Option<SavedState>, String> {
        let encrypted = match std::fs::read(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|error| failure(&self.path, &error))?,
        };
        let invalid = || format!("{} is damaged, or belongs to another service account token", self.path.display());
        let plaintext = self.key()?.decrypt(FORMAT.as_bytes(), &encrypted).map_err(|_| invalid())?;
        let StoredState { token, leases } = serde_json::from_slice(plaintext.expose()).map_err(|_| invalid())?;
        Ok(Some(SavedState { token: Secret::new(token), leases }))
    }

    /// Reads the service account token each time, because Kubernetes rotates it.
    fn key(&self) -> Result<AeadKey, String> {
        let token = Secret::new(std::fs::read(&self.token_file).map_err(|error| failure(&self.token_file, &error))?);
        if token.expose().is_empty() {
            return Err(format!("{} contains no token", self.token_file.display()));
        }
        AeadKey::new(kdf::derive(token.expose(), FORMAT).expose()).map_err(|error| error.to_string())
    }
}

fn failure(path: &Path, error: &std::io::Error) -> String {
    format!("{}: {error}", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the configuration of a cache that has the token `hvs.saved`.
    fn saved(folder: &Path) -> Persist {
        let config = Persist { folder: folder.to_owned(), token_file: folder.join("jwt"), keep_after_import: false, exit_on_err: false };
        std::fs::write(&config.token_file, "of this pod").unwrap();
        open(&config).unwrap().1.unwrap().save(&Secret::new("hvs.saved".to_owned()), Vec::new());
        config
    }

    /// Returns whether the token is restored, and whether the agent goes on saving.
    fn restore(config: &Persist) -> Result<(bool, bool), String> {
        open(config).map(|(state, file)| (state.is_some_and(|state| state.token.ct_eq(b"hvs.saved")), file.is_some()))
    }

    #[test]
    fn the_file_is_encrypted_and_restored_once_unless_it_is_kept() {
        let folder = tempfile::tempdir().unwrap();
        let config = saved(folder.path());
        assert!(!String::from_utf8_lossy(&std::fs::read(folder.path().join(FILE_NAME)).unwrap()).contains("hvs.saved"));
        assert_eq!(restore(&Persist { keep_after_import: true, ..config.clone() }), Ok((true, true)));
        assert_eq!(restore(&config), Ok((true, false)));
        assert_eq!(restore(&config), Ok((false, true)));
    }

    #[test]
    fn another_service_account_token_restores_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let config = saved(folder.path());
        std::fs::write(&config.token_file, "of another pod").unwrap();
        assert_eq!(restore(&config), Ok((false, true)));
        assert!(restore(&Persist { exit_on_err: true, ..config }).unwrap_err().ends_with("belongs to another service account token"));
    }
}
