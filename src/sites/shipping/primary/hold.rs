//! Holds messages back until their data may leave the primary, so that no client of a secondary reads what a failover would lose.

use std::collections::VecDeque;

use crate::link::FromPrimary;
use coffer_types::WalIndex;

/// Back-pressure: no more records are read while this number of messages is held.
const HELD_MAX: usize = 32;

/// The data in a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shipment {
    /// The message's last record in the log of the stream.
    pub wal: WalIndex,
    /// A record of the DR log that is not older.
    pub dr_wal: WalIndex,
}

/// Messages in the order in which they must be sent. Heartbeats pass them.
#[derive(Default)]
pub(super) struct HeldMessages(VecDeque<(Option<Shipment>, FromPrimary)>);

impl HeldMessages {
    /// Adds a message that was read when the DR log ended at `dr_wal`, or before.
    pub fn push(&mut self, message: FromPrimary, dr_wal: WalIndex) {
        let wal = match &message {
            FromPrimary::Records { after, records, .. } if !records.is_empty() => Some(WalIndex(after.wal.0 + records.len() as u64)),
            FromPrimary::Filtered { records, .. } => Some(records.upto.wal),
            // The secondary requests rows of the read view only after this message.
            FromPrimary::Resync { snapshot, .. } => Some(snapshot.wal),
            _ => None,
        };
        self.0.push_back((wal.map(|wal| Shipment { wal, dr_wal }), message));
    }

    /// Removes the first message, unless its data must wait.
    pub fn pop_if(&mut self, may_ship: impl FnOnce(Shipment) -> bool) -> Option<FromPrimary> {
        self.0.pop_front_if(|(shipment, _)| shipment.is_none_or(may_ship)).map(|(_, message)| message)
    }

    /// The data of the first message.
    pub fn first(&self) -> Option<Shipment> {
        self.0.front()?.0
    }

    pub fn has_capacity(&self) -> bool {
        self.0.len() < HELD_MAX
    }
}
