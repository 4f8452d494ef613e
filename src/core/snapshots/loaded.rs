//! Loaded snapshot: a backup in a separate store, from which single secrets can be read and recovered.
//!
//! The active node can load one. The snapshot is removed after three days, or when the node is no longer active. Not here: serving requests
//! from it (`pipeline::serve::recover`).

use std::fmt;
use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::{Mutex, MutexGuard};
use serde_json::{Map, Value, json};

use super::SEALED_CONTEXT;
use super::upload::{drain, read_parts};
use super::verify::{Verified, verify};
use crate::base::{ActiveNodeService, BackgroundTask, NodeContext, StartError, UnsealedKeys, keys};
use coffer_barrier::{Keyring, Txn};
use coffer_crypto::entropy::random_uuid;
use coffer_pool::run_blocking;
use coffer_sdk::{ByteStream, ChunkStream, EngineError};
use coffer_snapshot::SnapshotMetadata;
use coffer_storage::restore::load;
use coffer_storage::{ReadView, StateStore};
use coffer_types::{Timestamp, Ttl};

/// Lifetime of a loaded snapshot: Vault's.
const LIFE: Ttl = Ttl(72 * 3600);
const LOOK_EVERY: Duration = Duration::from_secs(60);

const OTHER_KEYS: &str = "the snapshot has other keys than this cluster: only those of this cluster, or of its replication set, can be loaded. \
                          To read another, restore it into a new cluster (operator raft snapshot restore -force)";
const CHANGED: &str = "the snapshot was changed after it was made, or its seal is damaged";
const BUSY: &str = "another snapshot is being loaded, try again later";
const NOTHING: &str = "the request has no snapshot as its body";

/// The loaded snapshot.
pub struct LoadedSnapshots {
    ctx: Arc<NodeContext>,
    /// Folder of the store; `None` where stores need no disk.
    folder: Option<PathBuf>,
    one: Mutex<Option<Arc<Loaded>>>,
    /// Held while a snapshot is being loaded.
    loading: tokio::sync::Mutex<()>,
    task: BackgroundTask,
}

struct Loaded {
    id: String,
    meta: SnapshotMetadata,
    expires: Timestamp,
    keyring: Arc<Keyring>,
    /// Dropped before the folder is removed.
    store: Option<Box<dyn StateStore>>,
    folder: Option<PathBuf>,
}

impl Drop for Loaded {
    fn drop(&mut self) {
        self.store = None;
        self.folder.iter().for_each(|folder| drop(std::fs::remove_dir_all(folder)));
    }
}

impl fmt::Debug for LoadedSnapshots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LoadedSnapshots")
    }
}

impl LoadedSnapshots {
    /// Without a snapshot. No other component uses `folder`.
    pub fn new(ctx: Arc<NodeContext>, folder: Option<PathBuf>) -> Arc<Self> {
        Arc::new(Self { ctx, folder, one: Mutex::default(), loading: tokio::sync::Mutex::default(), task: BackgroundTask::default() })
    }

    fn one(&self) -> MutexGuard<'_, Option<Arc<Loaded>>> {
        self.one.lock()
    }

    /// Loads `upload` and returns the id.
    ///
    /// # Errors
    /// With a text for the operator: the upload is invalid, has other keys, or a snapshot is loaded already.
    pub async fn load(&self, upload: Option<&ByteStream>) -> Result<Map<String, Value>, EngineError> {
        let mut parts = upload.and_then(ByteStream::take).ok_or_else(|| EngineError::invalid(NOTHING))?;
        let loaded = self.load_parts(&mut parts).await;
        if loaded.is_err() {
            drain(&mut parts).await;
        }
        loaded
    }

    async fn load_parts(&self, parts: &mut ChunkStream) -> Result<Map<String, Value>, EngineError> {
        let _one = self.loading.try_lock().map_err(|_| EngineError::Unavailable(BUSY.to_owned()))?;
        if let Some(there) = &*self.one() {
            return Err(EngineError::Invalid(format!("the snapshot {} is loaded already: unload it first", there.id)));
        }
        let keys = self.ctx.keys().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        let id = random_uuid(self.ctx.entropy.as_ref());
        let (store, folder) = (self.ctx.store.clone(), self.folder.as_ref().map(|folder| folder.join(&id)));
        let expires = self.ctx.now().plus(LIFE);
        let name = id.clone();
        let loaded = read_parts(parts, move |source| {
            let unfinished =
                Loaded { id: name, meta: SnapshotMetadata::default(), expires, keyring: keys.keyring.clone(), store: None, folder };
            fill(unfinished, &*store, &keys, source)
        });
        let loaded = Arc::new(loaded.await?);
        tracing::info!(id, made = loaded.meta.created, "loaded a snapshot");
        let status = status_of(&loaded);
        *self.one() = Some(loaded);
        Ok(status)
    }

    /// Decrypts every row of `upload`, and stores nothing.
    ///
    /// # Errors
    /// With a text for the operator: the upload is damaged, or has other keys.
    pub async fn verify(&self, upload: Option<&ByteStream>) -> Result<Verified, EngineError> {
        let mut parts = upload.and_then(ByteStream::take).ok_or_else(|| EngineError::invalid(NOTHING))?;
        let verified = self.verify_parts(&mut parts).await;
        if verified.is_err() {
            drain(&mut parts).await;
        }
        verified
    }

    async fn verify_parts(&self, parts: &mut ChunkStream) -> Result<Verified, EngineError> {
        let _one = self.loading.try_lock().map_err(|_| EngineError::Unavailable(BUSY.to_owned()))?;
        let keys = self.ctx.keys().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        read_parts(parts, move |source| verify(source, &keys.root, &keys.keyring).map_err(|error| EngineError::Invalid(error.to_string())))
            .await
    }

    /// Ids of the loaded snapshots.
    pub fn list(&self) -> Vec<String> {
        self.one().iter().map(|loaded| loaded.id.clone()).collect()
    }

    /// The status of the snapshot `id`.
    pub fn show(&self, id: &str) -> Option<Map<String, Value>> {
        self.one().as_ref().filter(|loaded| loaded.id == id).map(|loaded| status_of(loaded))
    }

    /// Removes the snapshot `id`, and reports whether it existed.
    pub fn unload(&self, id: &str) -> bool {
        self.one().take_if(|loaded| loaded.id == id).is_some()
    }

    /// A transaction that reads the snapshot `id`. Its writes are discarded.
    ///
    /// # Errors
    /// If the snapshot doesn't exist.
    pub fn begin(&self, id: &str) -> Result<Txn, EngineError> {
        let text = "there is no loaded snapshot with this id: load it (again, if another node has become active since)";
        let loaded = self.one().clone().filter(|loaded| loaded.id == id && loaded.expires > self.ctx.now());
        let loaded = loaded.ok_or_else(|| EngineError::invalid(text))?;
        let reader: Arc<dyn ReadView> = loaded.store.as_ref().map(|store| store.reader()).ok_or_else(|| EngineError::invalid(text))?;
        // Its revisions may be those of other values in this node's caches.
        Ok(Txn::new(reader, loaded.keyring.clone(), self.ctx.entropy.clone()).fork_uncached())
    }
}

fn status_of(loaded: &Loaded) -> Map<String, Value> {
    coffer_types::object(json!({
        "cluster_id": loaded.meta.cluster_id,
        "created_at": loaded.meta.created,
        "expires_at": loaded.expires.rfc3339(),
        "snapshot_id": loaded.id,
        "status": "ready",
    }))
}

/// Copies all rows of `source` into a new store, if this cluster's keys decrypt them.
fn fill(mut loaded: Loaded, like: &dyn StateStore, held: &UnsealedKeys, source: impl Read) -> Result<Loaded, EngineError> {
    let failed = |error: &dyn fmt::Display| EngineError::Unavailable(format!("failed to store the snapshot for reading: {error}"));
    if let Some(folder) = &loaded.folder {
        std::fs::create_dir_all(folder).map_err(|error| failed(&error))?;
    }
    let store = like.empty(&loaded.folder.clone().unwrap_or_default().join("state")).map_err(|error| failed(&error))?;
    let summary = load(&*store, source).map_err(|error| failed(&error))?;
    loaded.store = Some(store);
    let summary = summary.map_err(|error| EngineError::Invalid(error.to_string()))?;
    let reader = loaded.store.as_ref().map(|store| store.reader()).ok_or_else(|| EngineError::invalid(CHANGED))?;
    let row = |key| reader.get(&key).map_err(|error| failed(&error));
    let opened = row(keys::keyring())?.and_then(|row| held.root.open_keyring(&row.value).ok());
    let (root, keyring) = opened.ok_or_else(|| EngineError::invalid(OTHER_KEYS))?;
    let is_unchanged = root.cipher.decrypt(SEALED_CONTEXT, &summary.sealed).is_ok_and(|digest| digest.expose()[..] == summary.digest);
    if !is_unchanged {
        return Err(EngineError::invalid(CHANGED));
    }
    let keyring = match row(keys::former_keys())? {
        Some(former) => root.add_former_keys(&keyring, &former.value).map_err(|_| EngineError::invalid(CHANGED))?,
        None => keyring,
    };
    loaded.keyring = Arc::new(keyring.with_former_keys_of(&held.keyring));
    loaded.meta = summary.meta;
    Ok(loaded)
}

/// Runs on the active node: removes the snapshot when it expires, or when the node stops being active.
pub struct LoadedSnapshotsPart(pub Arc<LoadedSnapshots>);

#[async_trait]
impl ActiveNodeService for LoadedSnapshotsPart {
    fn name(&self) -> &'static str {
        "loaded snapshots"
    }

    async fn start(&self) -> Result<(), StartError> {
        // A killed process has left it behind.
        if let Some(folder) = self.0.folder.clone() {
            let _ = run_blocking(move || std::fs::remove_dir_all(folder)).await;
        }
        let loaded = self.0.clone();
        self.0.task.start(async move {
            loop {
                tokio::time::sleep(LOOK_EVERY).await;
                let now = loaded.ctx.now();
                drop(loaded.one().take_if(|one| one.expires <= now));
            }
        });
        Ok(())
    }

    async fn stop(&self) {
        self.0.task.stop().await;
        drop(self.0.one().take());
    }
}
