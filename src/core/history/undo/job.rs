//! The input of an undo that runs as a job. Not here: sending its pages (`pipeline::serve::undo_job`).

use serde::{Deserialize, Serialize};

use crate::access::control_group::{Approval, Payload};
use crate::base::keys;
use crate::jobs::JobKind;
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::Request;
use coffer_types::undo::UndoPager;

/// The request that has started an undo, and its position.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct UndoJob {
    /// Token, address and headers of each page.
    pub payload: Payload,
    /// Path of the request's namespace.
    pub namespace: String,
    /// Covers all pages, while its approvers still may approve.
    pub approval: Option<Approval>,
    pub pager: UndoPager,
    /// Number of the next page of the result.
    pub next_page: u64,
    /// Generation of the primary that has written the pages so far.
    pub generation: u64,
    /// Time of the last page.
    pub updated_ms: u64,
}

impl UndoJob {
    /// Returns the kind of the job that `request` starts.
    pub fn kind(request: &Request) -> JobKind {
        JobKind::Undo { request_id: request.id.to_string(), token_hash: Self::token_hash(request) }
    }

    pub fn token_hash(request: &Request) -> String {
        blake3::hash(request.token.as_ref().map_or("", |token| token.expose()).as_bytes()).to_hex().to_string()
    }

    /// Returns `None` once the job has stopped.
    pub fn read(txn: &mut Txn, id: &str) -> Result<Option<Self>, BarrierError> {
        txn.get_json(&keys::job_input(id))
    }

    pub fn write(&self, txn: &mut Txn, id: &str) {
        txn.put_json(keys::job_input(id), self);
    }
}
