//! Certificate and key of this node in its cluster. Stored in the data folder, outside of the replicated state, because a sealed node takes
//! part in Raft too.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, fs, io};

use tokio::sync::watch;

use coffer_crypto::cert::{ClusterCa, NODE_LIFE, PeerCredentials};
use coffer_files::Access;
use coffer_types::Ttl;

const FILE: &str = "node-identity.json";

/// This node's certificate and key. Listener and clients follow [`NodeIdentity::subscribe`].
pub struct NodeIdentity {
    file: Option<PathBuf>,
    life: Ttl,
    current: watch::Sender<Option<Arc<PeerCredentials>>>,
}

impl fmt::Debug for NodeIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NodeIdentity")
    }
}

impl NodeIdentity {
    /// Opens the identity in `folder`, which must exist.
    ///
    /// # Errors
    /// If the file is there but cannot be read.
    pub fn open(folder: &Path) -> io::Result<Self> {
        let file = folder.join(FILE);
        let current = match fs::read(&file) {
            Ok(bytes) => Some(Arc::new(serde_json::from_slice(&bytes)?)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        Ok(Self { file: Some(file), life: NODE_LIFE, current: watch::Sender::new(current) })
    }

    /// Creates an identity in memory: for dev mode and tests.
    pub fn in_memory() -> Self {
        Self { file: None, life: NODE_LIFE, current: watch::Sender::new(None) }
    }

    /// Sets the lifetime of issued certificates, so that tests needn't wait for days.
    pub fn with_certificate_ttl(self, life: Ttl) -> Self {
        Self { life, ..self }
    }

    /// Returns the lifetime of certificates that this node issues, to itself or to other nodes.
    pub fn life(&self) -> Ttl {
        self.life
    }

    /// Returns the present identity; `None` before this node was initialized or has joined.
    pub fn current(&self) -> Option<Arc<PeerCredentials>> {
        self.current.borrow().clone()
    }

    /// Returns a receiver of the identity.
    pub fn subscribe(&self) -> watch::Receiver<Option<Arc<PeerCredentials>>> {
        self.current.subscribe()
    }

    /// Trusts the certificates that `authority` issues, if this node has an identity. Returns whether that is new.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn trust(&self, authority: &ClusterCa) -> io::Result<bool> {
        let trusted = authority.trusted();
        match self.current() {
            Some(current) if current.ca_pem != trusted => {
                self.store(PeerCredentials { ca_pem: trusted, ..PeerCredentials::clone(&current) }).map(|()| true)
            }
            _ => Ok(false),
        }
    }

    /// Stores another identity. The file is replaced atomically.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn store(&self, identity: PeerCredentials) -> io::Result<()> {
        if let Some(file) = &self.file {
            coffer_files::replace(file, &serde_json::to_vec(&identity)?, Access::PRIVATE)?;
        }
        self.current.send_replace(Some(Arc::new(identity)));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use coffer_crypto::cert::PeerId;
    use coffer_types::Timestamp;

    #[test]
    fn an_identity_is_kept_for_its_owner_only() {
        let folder = tempfile::tempdir().unwrap();
        let now = Timestamp::parse_rfc3339("2026-01-01T00:00:00Z").unwrap();
        let identity = ClusterCa::create("c", now).unwrap().issue(&PeerId::Node("a".into()), now, NODE_LIFE).unwrap();
        let kept = NodeIdentity::open(folder.path()).unwrap();
        assert!(kept.current().is_none());
        kept.store(identity.clone()).unwrap();
        let mode = fs::metadata(folder.path().join(FILE)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        let again = NodeIdentity::open(folder.path()).unwrap();
        assert_eq!(*again.current().unwrap(), identity);
        assert_eq!(again.life(), NODE_LIFE);
    }
}
