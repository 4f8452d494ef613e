//! The Merkle root in the status. Any client can request it, and it is a hash of megabytes: so it is computed outside the runtime's
//! threads, by one request at a time, and once for each read view.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::check::root;
use coffer_pool::run_blocking_in_place;
use coffer_state_machine::WalLog;
use coffer_storage::ReadView;
use coffer_types::Scope;

/// Cache for the rows of one log.
#[derive(Default)]
pub struct MerkleRootCache(Mutex<Option<(Weak<dyn ReadView>, String)>>);

impl MerkleRootCache {
    /// Returns the root in hexadecimal.
    pub(super) fn get(&self, view: &Arc<dyn ReadView>, log: WalLog) -> String {
        run_blocking_in_place(|| {
            let mut cached = self.0.lock();
            let key = Arc::downgrade(view);
            cached.take_if(|(cached_view, _)| !cached_view.ptr_eq(&key));
            cached.get_or_insert_with(|| (key, compute(view.as_ref(), log))).1.clone()
        })
    }
}

fn compute(view: &dyn ReadView, log: WalLog) -> String {
    hex::encode(match log {
        WalLog::Performance => root(&view.pages(Scope::Shared)),
        WalLog::Dr => root(&[view.pages(Scope::Shared), view.pages(Scope::Local)].concat()),
    })
}
