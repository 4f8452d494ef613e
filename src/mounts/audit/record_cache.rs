//! The fields that both records of a request contain, so that each device hashes and renders them once.

use bytes::Bytes;
use parking_lot::Mutex;

use super::Hasher;

/// Rendered fields of the request's record.
#[derive(Clone)]
pub(super) struct RenderedFields {
    pub auth: Bytes,
    pub request: Bytes,
}

/// Cache for one request. Its owner replaces it when the caller, the mount or the operation changes.
#[derive(Default)]
pub struct RecordCache(Mutex<Vec<(Hasher, RenderedFields)>>);

impl RecordCache {
    pub(super) fn get(&self, hasher: &Hasher) -> Option<RenderedFields> {
        let entries = self.0.lock();
        entries.iter().find(|(owner, _)| owner.is_clone_of(hasher)).map(|(_, fields)| fields.clone())
    }

    pub(super) fn insert(&self, hasher: &Hasher, fields: RenderedFields) {
        self.0.lock().push((hasher.clone(), fields));
    }
}
