//! Client counts: which clients were active in each month, as `sys/internal/counters/activity` reports.
//!
//! A client is an entity, or all tokens without an entity that have the same policies and namespace. Each client is one row per month. Requests only touch
//! memory: [`service`] stores new clients once a minute, so a crash loses at most the clients whose only requests of the month were in that
//! minute.
//!
//! Not here: the API (`api::activity`).

mod report;
mod service;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::Arc;

use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use serde::{Deserialize, Serialize};

pub use report::{ActiveClient, ActivityReport, ClientCounts, CountsByMount};
pub use service::ActivityService;

use super::{TokenEntry, client_id};
use crate::access::policy::RESPONSE_WRAPPING;
use crate::base::{NodeContext, keys};
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::Caller;
use coffer_storage::{ReadView, StorageError};
use coffer_types::limits::PAGE_NAMES_MAX;
use coffer_types::{Month, NamespaceId, RowKey, Term, Timestamp};

/// Most clients in memory. When they are exceeded, all are cleared and compared with the stored ones again.
const CLIENTS_IN_MEMORY_MAX: usize = 100_000;

/// Mount id in rows of clients whose token was created by another token.
const TOKEN_MOUNT: &str = "token";

/// Settings of `sys/internal/counters/config`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ActivityConfig {
    /// Whether clients are counted. `None` for the default, which is to count them.
    pub enabled: Option<bool>,
    /// Number of months that a report covers by default.
    pub default_report_months: u32,
    /// Number of past months that are stored.
    pub retention_months: u32,
}

impl Default for ActivityConfig {
    fn default() -> Self {
        Self { enabled: None, default_report_months: 12, retention_months: 24 }
    }
}

impl ActivityConfig {
    /// Reads the settings.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn read(txn: &mut Txn) -> Result<Self, BarrierError> {
        Ok(txn.get_json(&keys::config("activity"))?.unwrap_or_default())
    }
    /// Reports whether clients are counted.
    pub fn counts(self) -> bool {
        self.enabled.unwrap_or(true)
    }
}

/// Records active clients of this cluster on the active node.
pub struct ActivityLog {
    context: Arc<NodeContext>,
    seen: RwLock<SeenClients>,
}

/// Clients that were active since the node became active.
#[derive(Default)]
struct SeenClients {
    /// Month of `entities` and `policies`.
    month: Option<Month>,
    /// On a standby: term of the active node that has counted these clients.
    counted_by: Option<Term>,
    entities: HashSet<String>,
    /// Policies of tokens without an entity.
    policies: HashMap<NamespaceId, HashSet<Vec<String>>>,
    /// Number of `entities` and sets of `policies`.
    count: usize,
    /// Rows that may not be stored yet.
    unsaved: Vec<RowKey>,
}

impl fmt::Debug for ActivityLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ActivityLog")
    }
}

impl ActivityLog {
    /// Creates an empty log.
    pub fn new(context: Arc<NodeContext>) -> Self {
        Self { context, seen: RwLock::default() }
    }

    /// Records the client that uses `token`.
    pub fn record(&self, token: &TokenEntry, now: Timestamp) {
        let month = Month::of(now);
        if !is_client(token) || self.seen().contains(token, month, None) {
            return;
        }
        self.seen_mut().insert(token, month, None);
    }

    /// On a standby of the leader of `term`: reports whether that node has counted the client that uses `token`. The first request of a
    /// client returns `false`, and is forwarded. Another leader may not have stored the clients of the one before, and counts them again.
    pub fn is_counted(&self, token: &TokenEntry, now: Timestamp, term: Term) -> bool {
        let month = Month::of(now);
        if !is_client(token) || self.seen().contains(token, month, Some(term)) {
            return true;
        }
        self.seen_mut().insert(token, month, Some(term));
        false
    }

    /// Visits the clients of each month from `first` to `last`, some of them twice. Reads every name, so call it on a blocking thread.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn scan(
        &self,
        reader: &dyn ReadView,
        first: Month,
        last: Month,
        mut visit: impl FnMut(ActiveClient<'_>),
    ) -> Result<(), StorageError> {
        let unsaved = self.seen().unsaved.clone();
        let mut month = first;
        while month <= last {
            let under = keys::active_clients_in(month);
            let mut after = None::<Arc<str>>;
            loop {
                let stored = reader.list(&under, after.as_deref(), PAGE_NAMES_MAX)?;
                stored.iter().filter_map(|path| ActiveClient::parse(path)).for_each(&mut visit);
                match stored.last() {
                    Some(last) if stored.len() == PAGE_NAMES_MAX => after = Some(last.clone()),
                    _ => break,
                }
            }
            unsaved.iter().filter(|row| under.contains(row)).filter_map(|row| ActiveClient::parse(&row.path)).for_each(&mut visit);
            month = month.next();
        }
        Ok(())
    }

    /// Returns the first month whose clients are stored.
    pub fn oldest_retained(&self, config: ActivityConfig) -> Month {
        Month::of(self.context.now()).minus(config.retention_months)
    }

    fn seen(&self) -> RwLockReadGuard<'_, SeenClients> {
        self.seen.read()
    }
    fn seen_mut(&self) -> RwLockWriteGuard<'_, SeenClients> {
        self.seen.write()
    }
}

/// Root tokens and wrapping tokens are not clients.
fn is_client(token: &TokenEntry) -> bool {
    !token.is_root() && token.policies != [RESPONSE_WRAPPING]
}

impl SeenClients {
    fn contains(&self, token: &TokenEntry, month: Month, counted_by: Option<Term>) -> bool {
        let is_known = match token.entity_id.as_str() {
            "" => self.policies.get(&token.namespace).is_some_and(|sets| sets.contains(&token.policies)),
            entity_id => self.entities.contains(entity_id),
        };
        is_known && self.month == Some(month) && self.counted_by == counted_by
    }

    fn insert(&mut self, token: &TokenEntry, month: Month, counted_by: Option<Term>) {
        if self.month != Some(month) || self.counted_by != counted_by || self.count >= CLIENTS_IN_MEMORY_MAX {
            self.entities.clear();
            self.policies.clear();
            (self.month, self.counted_by, self.count) = (Some(month), counted_by, 0);
        }
        let (is_new, kind) = match token.entity_id.as_str() {
            "" => (self.policies.entry(token.namespace.clone()).or_default().insert(token.policies.clone()), "token"),
            entity_id => (self.entities.insert(entity_id.to_owned()), "entity"),
        };
        self.count += usize::from(is_new);
        if is_new && counted_by.is_none() {
            let mount = if token.mount_id.is_empty() { TOKEN_MOUNT } else { &token.mount_id };
            let (entity_id, policies, namespace) = (token.entity_id.clone(), token.policies.clone(), token.namespace.clone());
            let id = client_id(&Caller { entity_id, policies, namespace, ..Caller::default() });
            self.unsaved.push(keys::active_client(month, &token.namespace.add_suffix(mount.to_owned()), &format!("{kind}/{id}")));
        }
    }
}
