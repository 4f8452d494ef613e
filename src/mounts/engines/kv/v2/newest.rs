//! Cache for reads of the newest version of keys with many versions, whose record is one large row.
//!
//! Entries cannot be stale: one is used only if its row has the revision that it was read from.

use std::sync::OnceLock;

use parking_lot::{Mutex, MutexGuard};
use quick_cache::Weighter;
use quick_cache::unsync::Cache;
use serde::de::IgnoredAny;

use super::record::KeyRecord;
use super::{load_as, record_name};
use coffer_sdk::{EngineError, Storage};
use coffer_types::Revision;

/// Records with fewer versions are parsed for each read.
const VERSIONS_MIN: usize = 16;
const CACHE_BYTES: u64 = 8 * 1024 * 1024;
const ENTRY_BYTES: usize = 1024;

type Record = KeyRecord<IgnoredAny>;
type RecordCache = Cache<String, (Revision, Record), RecordBytes>;

#[derive(Clone)]
struct RecordBytes;

impl Weighter<String, (Revision, Record)> for RecordBytes {
    fn weight(&self, path: &String, (_, record): &(Revision, Record)) -> u64 {
        let metadata: usize = record.custom_metadata.iter().flatten().map(|(key, value)| key.len() + value.len()).sum();
        (ENTRY_BYTES + path.len() + metadata) as u64
    }
}

/// Most mounts have no such key, and never create the cache.
#[derive(Default)]
pub(super) struct NewestVersions(OnceLock<Mutex<RecordCache>>);

impl NewestVersions {
    fn cache(&self) -> MutexGuard<'_, RecordCache> {
        let cache = self.0.get_or_init(|| Mutex::new(Cache::with_weighter(CACHE_BYTES, RecordBytes)));
        cache.lock()
    }

    /// Returns the record of a key. It may lack all versions but the newest.
    pub(super) fn load(&self, storage: &mut Storage<'_>, path: &str) -> Result<Option<Record>, EngineError> {
        let cached = self.0.get().and_then(|_| self.cache().get(path).cloned());
        if let Some((revision, record)) = cached
            && storage.revision(&record_name(path))? == Some(revision)
        {
            return Ok(Some(record));
        }
        let Some(mut record) = load_as::<IgnoredAny>(storage, path)? else { return Ok(None) };
        if record.versions.len() >= VERSIONS_MIN
            && let Some(revision) = storage.revision(&record_name(path))?
        {
            record.versions = record.versions.split_off(&record.current);
            self.cache().insert(path.to_owned(), (revision, record.clone()));
        }
        Ok(Some(record))
    }
}
