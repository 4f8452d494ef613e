//! This cluster in one type of replication: its role, its identity and its addresses. Calls no other site, and changes no role.

mod addresses;
mod copied;
mod directory;
mod errors;
mod identity;
mod secondaries;

use std::sync::Arc;

use tokio::sync::watch;

pub use addresses::{cluster_addr, configured_addrs, merge_addrs, parse_addrs};
pub use directory::Directory;
pub use errors::cannot;
pub(crate) use secondaries::is_revocation;

use crate::base::{NodeContext, WriteError, keys};
use crate::set::protocol::PrimaryContact;
use crate::set::record::RoleRecord;
use coffer_barrier::Txn;
use coffer_crypto::cert::PeerId;
use coffer_rules::SecondaryKind;
use coffer_sdk::EngineError;
use coffer_shipping::ReplicationHandle;
use coffer_state_machine::{ReplicationRole, WalLog};

/// This cluster in one type of replication.
pub struct LocalSite {
    pub log: WalLog,
    pub ctx: Arc<NodeContext>,
    pub streams: ReplicationHandle,
    pub dr_streams: ReplicationHandle,
    /// Publishes the primary's addresses and the credentials for it.
    pub contact: watch::Sender<Option<PrimaryContact>>,
    pub api_addr: String,
    pub own_cluster_addr: String,
    /// URL of a load balancer before the cluster ports of all nodes.
    pub site_addr: Option<String>,
    pub directory: directory::DirectoryCache,
}

impl LocalSite {
    /// The name in the certificate of the member `id`.
    pub fn peer_id(&self, id: &str) -> PeerId {
        if self.is_dr() { PeerId::DrSecondary(id.to_owned()) } else { PeerId::Secondary(id.to_owned()) }
    }

    /// The role of this cluster in this type of replication.
    pub fn role(&self) -> ReplicationRole {
        self.ctx.store.role_in(self.log)
    }

    pub fn belongs_to(&self, set: &str) -> bool {
        self.role().set().is_some_and(|own| own.as_str() == set)
    }

    /// Name of the type in texts.
    pub fn name(&self) -> &'static str {
        self.log.name()
    }

    /// Prefix of the API paths of the type.
    pub fn api_path(&self) -> &'static str {
        match self.log {
            WalLog::Performance => "sys/replication/performance",
            WalLog::Dr => "sys/replication/dr",
        }
    }

    pub fn is_dr(&self) -> bool {
        self.log == WalLog::Dr
    }

    /// Starts a transaction on the current read view.
    pub fn begin(&self) -> Result<Txn, EngineError> {
        self.ctx.begin().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))
    }

    pub fn role_record(&self) -> Result<RoleRecord, EngineError> {
        Ok(RoleRecord::read(&mut self.begin()?, self.log)?)
    }

    /// Changes the row that describes the role, and other rows with it. The role stays the same.
    pub async fn change_record(
        &self,
        mut change: impl FnMut(&mut Txn, &mut RoleRecord) -> Result<(), EngineError> + Send,
    ) -> Result<(), EngineError> {
        let written = self
            .ctx
            .write(|txn| {
                let mut record = RoleRecord::read(txn, self.log)?;
                change(txn, &mut record)?;
                txn.put(keys::replication_role(self.log), record.row());
                Ok(())
            })
            .await;
        self.refresh();
        written.map_err(|error| match error {
            WriteError::Engine(error) => error,
            other => EngineError::Unavailable(other.to_string()),
        })
    }

    pub fn reconnect(&self) {
        self.refresh();
        self.streams.reconnect();
    }

    /// Publishes the stored address of the primary. Must run on the active node.
    pub fn refresh(&self) {
        self.publish_contact();
    }

    /// Reconnects if the stored primary is not the published one: the call that stored it may have been cancelled after its commit.
    pub fn follow_stored_primary(&self) {
        if self.publish_contact() {
            self.streams.reconnect();
        }
    }

    /// Reports whether the contact has changed.
    fn publish_contact(&self) -> bool {
        let record = self.ctx.begin().ok().and_then(|mut txn| RoleRecord::read(&mut txn, self.log).ok());
        let is_secondary = self.role().is_secondary();
        let primary = if is_secondary { record.and_then(|record| record.primary) } else { None };
        let contact = primary.map(|primary| PrimaryContact { cluster_addrs: primary.cluster_addrs, identity: primary.identity });
        self.contact.send_if_modified(|known| {
            let is_new = *known != contact;
            *known = contact;
            is_new
        })
    }

    /// Reports whether secondaries may follow this cluster. In performance replication, not if it is a DR secondary or was replaced by one.
    pub fn is_in_service(&self) -> bool {
        let dr = self.ctx.store.dr_role();
        self.is_dr() || dr == ReplicationRole::Alone || dr.is_active_primary()
    }

    /// Reports whether this cluster is the primary, and accepts the writes that it ships.
    pub fn is_writable_primary(&self, txn: &Txn) -> bool {
        txn.reader().role_in(self.log).is_active_primary() && (self.is_dr() || txn.reader().capabilities().shared_writes)
    }

    /// Of a secondary: whether it has a link to a primary of the latest generation that accepts writes.
    pub fn has_active_primary(&self) -> bool {
        let status = self.streams.sync_status();
        status.is_connected && !status.is_primary_inactive && status.generation >= self.role().generation()
    }

    /// Of a secondary: whether it has all records that its primary has reported.
    pub fn has_caught_up(&self) -> bool {
        let status = self.streams.sync_status();
        self.has_active_primary() && !status.is_comparing && status.behind_ms == Some(0)
    }

    /// The kind of this type's secondaries.
    pub fn kind(&self) -> SecondaryKind {
        if self.is_dr() { SecondaryKind::Dr } else { SecondaryKind::Performance }
    }
}
