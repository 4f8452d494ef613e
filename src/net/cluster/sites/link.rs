//! A secondary's connections to its current primary: the replication link, and forwarded writes. Not here: messages on the link
//! (`shipping`).

use std::sync::{Arc, Weak};

use async_trait::async_trait;
use futures::StreamExt;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::SiteTransport;
use super::connection::{Lane, SiteConnection};
use coffer_core::set::Delivery;
use coffer_core::{ForwardError, PrimaryContact, PrimaryWriteRequest, PrimaryWriteResponse};
use coffer_shipping::link::{Duplex, FromPrimary, FromSecondary, Link, LinkError};
use coffer_state_machine::WalLog;

/// Calls the primary of one type of replication.
#[derive(Clone, Debug)]
pub struct PrimaryLink {
    transport: SiteTransport,
    log: WalLog,
    contact: watch::Receiver<Option<PrimaryContact>>,
    /// The connection of the open link.
    connection: Arc<Mutex<Option<Weak<dyn SiteConnection>>>>,
}

impl PrimaryLink {
    /// Calls the primary that `contact` contains at the time of each call.
    pub fn new(transport: SiteTransport, log: WalLog, contact: watch::Receiver<Option<PrimaryContact>>) -> Self {
        Self { transport, log, contact, connection: Arc::default() }
    }

    /// Runs a shared write on the primary's active node.
    ///
    /// # Errors
    /// See [`ForwardError`].
    pub async fn write(&self, request: &PrimaryWriteRequest) -> Result<PrimaryWriteResponse, ForwardError> {
        let mut changes = self.contact.clone();
        let PrimaryContact { cluster_addrs, identity } = changes.borrow_and_update().clone().ok_or(ForwardError::NoActive)?;
        let channel = self.transport.pool.channel(&cluster_addrs, &identity, Lane::Data);
        tokio::select! {
            biased;
            connected = channel.connect() => connected?,
            Ok(()) = changes.changed() => return Err(ForwardError::Unreachable("the secondary has switched to another primary".to_owned())),
        };
        self.transport.write(&cluster_addrs, &identity, request).await
    }

    /// Checks that the primary's active node responds.
    ///
    /// # Errors
    /// See [`ForwardError`].
    pub async fn find(&self) -> Result<(), ForwardError> {
        let PrimaryContact { cluster_addrs, identity } = self.contact.borrow().clone().ok_or(ForwardError::NoActive)?;
        self.transport.pool.channel(&cluster_addrs, &identity, Lane::Data).find().await?;
        Ok(())
    }
}

#[async_trait]
impl Link for PrimaryLink {
    async fn connect(&self, addrs: &[String]) -> Result<Duplex<FromSecondary, FromPrimary>, LinkError> {
        let contact = self.contact.borrow().clone();
        let contact = contact.ok_or_else(|| LinkError::Unreachable("this cluster is not a secondary".to_owned()))?;
        let addrs = [addrs, &contact.cluster_addrs].concat();
        // A link has no effect before its greeting.
        let open = |node: Arc<dyn SiteConnection>| async move { Ok((node.link(self.log).await?, node)) };
        let (link, connection) = self.transport.call((&addrs, &contact.identity), Lane::Stream, Delivery::Idempotent, open).await?;

        // The connection ends with the link, so that the next one doesn't queue behind its data.
        let channel = self.transport.pool.channel(&addrs, &contact.identity, Lane::Stream);
        channel.route().clear();
        *self.connection.lock() = Some(Arc::downgrade(&connection));
        let in_use = (channel, connection);
        let incoming = link.incoming.inspect(move |_| {
            let _ = &in_use;
        });
        Ok(Duplex { out: link.out, incoming: incoming.boxed() })
    }

    fn received_bytes(&self) -> u64 {
        self.connection.lock().as_ref().and_then(Weak::upgrade).map_or(0, |connection| connection.received_bytes())
    }
}
