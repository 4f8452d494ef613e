//! Admits streams to a primary: only the newest stream of each secondary.
//!
//! The caller may drop [`StreamAcceptor::accept`] at any await. So the cleanup runs when the [`SecondaryStream`] is dropped. Not here:
//! messages on a stream (`session`), whether the secondary is admitted (`cluster`).

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use tokio_util::sync::CancellationToken;

use super::session::SILENCE_MAX;
use super::session::Session;
use crate::ControlPlane;
use crate::link::{Duplex, FromPrimary, FromSecondary, StreamAcceptor};
use crate::{ReplicationHandle, Shared};
use coffer_state_machine::{ReplicationRole, SyncState};
use coffer_types::limits::SECONDARIES_MAX;
use futures::StreamExt;

#[async_trait]
impl StreamAcceptor for ReplicationHandle {
    async fn accept(&self, secondary_id: String, stream: Duplex<FromPrimary, FromSecondary>) {
        let shared = &self.shared;
        // A demoted primary still ships the records that it acknowledged before.
        let (ReplicationRole::Primary { generation, .. }
        | ReplicationRole::Secondary { generation, sync: SyncState::Repairing | SyncState::Streaming, .. }) = shared.role()
        else {
            return;
        };
        let stop = match &*self.running() {
            Some(running) => running.stop.child_token(),
            None => return,
        };
        let Some(services) = shared.services() else { return };
        let (stream, report) = match stop.run_until_cancelled(admit(services.control.as_ref(), &secondary_id, stream)).await {
            Some(Ok(admitted)) => admitted,
            Some(Err(why)) => return tracing::warn!(secondary = secondary_id, why, "secondary rejected"),
            None => return,
        };
        let Some(mut secondary_stream) = SecondaryStream::begin(shared.clone(), secondary_id, stop.clone()) else { return };
        if shared.follows_another() {
            return;
        }
        let id = secondary_stream.secondary.clone();
        let prepared = async {
            services.control.register(&id, report).await?;
            // A filter that changes after this point closes the stream.
            services.control.filter(&id)
        };
        secondary_stream.why = match stop.run_until_cancelled(prepared).await {
            Some(Ok(filter)) => Session::new(shared, &services, id, generation, filter).run(stream, stop).await,
            Some(Err(why)) => why,
            None => "the secondary's configuration has changed".to_owned(),
        };
    }
}

/// Checks the description in the secondary's greeting. Returns the stream with the greeting still in it, and the description.
async fn admit(
    control: &dyn ControlPlane,
    id: &str,
    Duplex { out, mut incoming }: Duplex<FromPrimary, FromSecondary>,
) -> Result<(Duplex<FromPrimary, FromSecondary>, Bytes), String> {
    let first = tokio::time::timeout(SILENCE_MAX, incoming.next()).await.unwrap_or_default();
    let Some(Ok(FromSecondary::Hello { site, .. })) = &first else { return Err("received no greeting from the secondary".to_owned()) };
    control.admit(id, site)?;
    let report = site.clone();
    Ok((Duplex { out, incoming: futures::stream::iter(first).chain(incoming).boxed() }, report))
}

/// The stream of one secondary. Dropping it cleans up.
struct SecondaryStream {
    shared: Arc<Shared>,
    secondary: String,
    number: u64,
    why: String,
}

impl SecondaryStream {
    /// Replaces an older stream of this secondary, which may not have noticed that its connection is broken. `None` if there are too many
    /// secondaries.
    fn begin(shared: Arc<Shared>, secondary: String, stop: CancellationToken) -> Option<Self> {
        let number = {
            let mut sessions = shared.sessions();
            if sessions.len() >= SECONDARIES_MAX && !sessions.contains_key(&secondary) {
                tracing::warn!(secondary, "secondary rejected, the maximum number of secondaries is connected");
                return None;
            }
            let number = sessions.get(&secondary).map_or(0, |(number, _)| number + 1);
            if let Some((_, before)) = sessions.insert(secondary.clone(), (number, stop)) {
                before.cancel();
            }
            number
        };
        tracing::info!(secondary, "secondary connected");
        let now = shared.parts.clock.now();
        shared.status.of_secondary(&secondary, |peer| {
            peer.is_connected = true;
            peer.listened = now;
            // It follows this primary only once its greeting was accepted.
            peer.word = "idle";
        });
        Some(Self { shared, secondary, number, why: "the secondary closed the link".to_owned() })
    }
}

impl Drop for SecondaryStream {
    fn drop(&mut self) {
        tracing::info!(secondary = self.secondary, why = self.why, "stream to a secondary closed");
        let mut sessions = self.shared.sessions();
        if sessions.get(&self.secondary).is_some_and(|(current, _)| *current == self.number) {
            sessions.remove(&self.secondary);
            drop(sessions);
            self.shared.status.of_secondary(&self.secondary, |peer| peer.is_connected = false);
        }
    }
}
