//! What the streams need from the layer above, which can decrypt rows. `core::set` implements it.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;

use crate::audit::AuditProbe;
use crate::{RowFilter, Shipment};
use coffer_state_machine::Command;
use coffer_types::{Generation, Position, RowKey, WalIndex};

/// The stored configuration of one type of replication.
#[async_trait]
pub trait ControlPlane: Send + Sync + 'static {
    /// Of a secondary: addresses of the primary. Empty if an operator disconnected the secondary.
    fn primary_addrs(&self) -> Vec<String>;
    /// Of a secondary: stores new addresses that the primary has sent.
    async fn store_primary_addrs(&self, addrs: Vec<String>);
    /// Configured addresses for other sites; `None` if they get those of the nodes.
    fn configured_addrs(&self) -> Option<Vec<String>>;
    /// Of a secondary: its description for the greeting.
    ///
    /// # Errors
    /// With a text for the status. The stream is closed then, because the primary might send what the secondary's filter denies.
    fn site_report(&self) -> Result<Bytes, String>;
    /// Of a secondary: checks its primary, before the greeting.
    ///
    /// # Errors
    /// With a text for the status.
    async fn admit_primary(&self) -> Result<(), String>;
    /// Of a primary: checks the description of the secondary `id`, before its stream displaces an open one.
    ///
    /// # Errors
    /// With a text for the log.
    fn admit(&self, id: &str, report: &[u8]) -> Result<(), String>;
    /// Of a primary: stores the description of the secondary `id`, before any rows are selected for it.
    ///
    /// # Errors
    /// With a text for the log.
    async fn register(&self, id: &str, report: Bytes) -> Result<(), String>;
    /// Of a primary: a secondary has accepted the later `generation`. After a failure, its next greeting repeats the call.
    async fn observe_generation(&self, generation: Generation);
    /// Of a primary: selects the rows of the secondary `id`; `None` if it gets all shared rows.
    ///
    /// # Errors
    /// With a text for the log. The secondary is served once the filter can be read.
    fn filter(&self, id: &str) -> Result<Option<Arc<dyn RowFilter>>, String>;
    /// Of a primary: waits until the secondary `id` may receive `shipment`. Cancel-safe.
    async fn until_shippable(&self, id: &str, shipment: Shipment);
    /// Of a secondary: stores its filter, as encoded by the primary; empty if it gets all shared rows.
    async fn store_own_filter(&self, encoded: Bytes);
    /// Of a primary: its promotions, encoded for secondaries, which find with them where their history diverged.
    fn encoded_promotions(&self) -> Bytes;
    /// Of a primary: its timelines, encoded for secondaries, which find with them where it was rolled back.
    fn encoded_timelines(&self) -> Bytes;
    /// Of a secondary: stores the timelines of its primary.
    ///
    /// # Errors
    /// With a text for the status. Then no record may be applied.
    async fn store_timelines(&self, encoded: Bytes) -> Result<(), String>;
    /// Of a secondary: keeps everything that exists only here, before its rows are made equal to the primary's. The arguments are fields of
    /// [`FromPrimary::Resync`](crate::link::FromPrimary::Resync).
    ///
    /// # Errors
    /// With a text for the status. Then nothing may be changed.
    async fn prepare_resync(&self, promotions: Bytes, timelines: Bytes, history_start: WalIndex) -> Result<(), String>;
    /// Of a secondary: rows that a comparison repairs before all others, in this order.
    fn priority_rows(&self) -> Vec<RowKey>;
    /// Of a secondary: called before `command` is proposed, while the rows that it changes still exist.
    ///
    /// # Errors
    /// With a text for the status. Then `command` must not be proposed.
    async fn prepare_apply(&self, command: &Command) -> Result<(), String>;
    /// Of a filtered secondary, which keeps no records: notes the rows of the records that `command` applies after the position `after`.
    async fn journal(&self, after: Position, command: &Command);
    /// Of a secondary: number of writes that its primary lacked and that wait for an operator.
    fn diverged_writes(&self) -> u64;
}

/// The services that the streams call while this node is active.
pub struct ActiveServices {
    /// The stored configuration.
    pub control: Arc<dyn ControlPlane>,
    /// The audit devices.
    pub audit: Arc<dyn AuditProbe>,
}
