//! Keys of a cluster that a move has initialized, until the restore replaces them. They are stored in `~/.coffer-migrate`, so that another run
//! can continue after an interruption. The cluster has no data by then.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use serde_json::{Value, json};

use crate::call::ApiCall;
use crate::client::Client;
use crate::failure::Failure;
use crate::token_file;
use coffer_types::Secret;

const FILE: &str = ".coffer-migrate";

/// Unseal key and root token of an initialized cluster without data.
pub(super) struct NewCluster {
    key: Secret<String>,
    token: Secret<String>,
}

fn path() -> Option<PathBuf> {
    token_file::path().ok().map(|token| token.with_file_name(FILE))
}

impl NewCluster {
    /// Initializes the cluster at the client's address. With auto-unseal, its key is a recovery key.
    ///
    /// # Errors
    /// If the cluster cannot be initialized, or the keys cannot be stored.
    pub(super) fn create(client: &Client, has_auto_unseal: bool) -> Result<Self, Failure> {
        let (shares, keys) = match has_auto_unseal {
            true => (json!({ "recovery_shares": 1, "recovery_threshold": 1 }), "recovery_keys"),
            false => (json!({ "secret_shares": 1, "secret_threshold": 1 }), "keys"),
        };
        let init = ApiCall::put("sys/init", shares);
        let created = client.envelope(&init).map_err(|error| error.during("Error initializing"))?.unwrap_or_default();
        let text = |value: Option<&Value>| Secret::new(value.and_then(Value::as_str).unwrap_or_default().to_owned());
        let cluster = Self { key: text(created.get(keys).and_then(|keys| keys.get(0))), token: text(created.get("root_token")) };
        cluster.store(client.address())?;
        Ok(cluster)
    }

    fn store(&self, address: &str) -> Result<(), Failure> {
        let Some(path) = path() else { return Ok(()) };
        let write = || -> std::io::Result<()> {
            Self::forget();
            let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
            let stored = Secret::new(json!({ "address": address, "key": self.key.expose(), "token": self.token.expose() }).to_string());
            file.write_all(stored.expose().as_bytes())?;
            file.sync_all()
        };
        write().map_err(|error| Failure::local(format!("cannot write {}: {error}", path.display())))
    }

    /// Returns the keys that an interrupted run has stored for the cluster at `address`.
    pub(super) fn find(address: &str) -> Option<Self> {
        let stored = Secret::new(fs::read(path()?).ok()?);
        let stored: Value = serde_json::from_slice(stored.expose()).ok()?;
        let text = |name: &str| Some(Secret::new(stored.get(name)?.as_str()?.to_owned()));
        (stored["address"] == address).then_some(Self { key: text("key")?, token: text("token")? })
    }

    /// Reports whether the unsealed cluster accepts the root token: it may have been replaced since.
    pub(super) fn is_at(&self, client: &Client) -> bool {
        client.clone().with_token(Some(self.token.clone())).send(&ApiCall::get("auth/token/lookup-self")).is_ok()
    }

    /// Deletes the stored keys.
    pub(super) fn forget() {
        // Best effort: the keys open nothing after the restore.
        let _ = path().map(fs::remove_file);
    }

    /// Unseals the node, if it is sealed, and returns a client with the root token.
    ///
    /// # Errors
    /// If the node cannot be unsealed.
    pub(super) fn open(self, client: Client) -> Result<Client, Failure> {
        let unseal = ApiCall::put("sys/unseal", json!({ "key": self.key.expose() }));
        client.envelope(&unseal).map_err(|error| error.during("Error unsealing"))?;
        Ok(client.with_token(Some(self.token)))
    }
}
