//! The link between both clusters, as `session` and `follower` drive it. Messages wait until the model delivers them.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use super::filters::{self, filtered};
use super::{ModelCluster, World};
use crate::link::{FromPrimary, FromSecondary};
use crate::primary::filter::{self, RowFilter};
use crate::primary::records;
use crate::primary::shipper::{ShipAction, ShipEvent, Shipper};
use crate::rows::{copied_rows, rows_to_copy, state_of};
use crate::secondary::applier::{Applier, ApplyAction, ApplyEvent};
use coffer_rules::RoleEvent;
use coffer_state_machine::{Command, WalLog};
use coffer_storage::{MemStore, ReadView, StateStore};
use coffer_types::{Scope, Timestamp};

/// The link of a secondary.
#[derive(Clone)]
pub(super) struct ModelLink {
    pub(super) shipper: Shipper,
    pub(super) applier: Applier,
    pub(super) up: VecDeque<FromSecondary>,
    pub(super) down: VecDeque<FromPrimary>,
    pub(super) proposal: Option<Command>,
    pub(super) snapshot: Option<Arc<dyn ReadView>>,
    pub(super) filter: Option<Arc<dyn RowFilter>>,
    /// The primary has closed the link. Messages in flight still arrive.
    pub(super) is_ending: bool,
}

impl World {
    /// Passes an event to the primary's side of the link of cluster `at`.
    pub(super) fn ship(&mut self, at: usize, event: ShipEvent) {
        let mut events = VecDeque::from([event]);
        let (mut fence, mut actions) = (None, Vec::new());
        let [one, two] = &mut self.sides;
        let log = one.log;
        let (side, theirs) = if at == 0 { (one, &two.store) } else { (two, &one.store) };
        let Some(line) = side.line.as_mut().filter(|line| !line.is_ending) else { return };
        while let Some(event) = events.pop_front() {
            line.shipper.step(event, &mut actions);
            for action in actions.drain(..) {
                match action {
                    ShipAction::Send(mut message) => {
                        if let (FromPrimary::Resync { state, .. }, WalLog::Dr) = (&mut message, log) {
                            *state = line.snapshot.as_ref().map(|reader| Box::new(state_of(reader.as_ref())));
                        }
                        line.down.push_back(message);
                        events.push_back(ShipEvent::Drained);
                    }
                    ShipAction::Beat { .. } => line.down.push_back(heartbeat(theirs, log)),
                    ShipAction::LookUp(wal) => {
                        let found = records::stream_start(theirs, log, wal).unwrap();
                        events.push_back(ShipEvent::Found(found.map(|position| filtered(line.filter.as_ref(), position))));
                    }
                    ShipAction::ReadRecords { after, bytes_max } if line.filter.is_some() => {
                        let filter = line.filter.as_ref().unwrap().as_ref();
                        events.push_back(ShipEvent::ReadFiltered(filter::read(theirs, filter, after, bytes_max).unwrap()));
                    }
                    ShipAction::ReadRecords { after, bytes_max } => {
                        events.push_back(ShipEvent::Read(records::read(theirs, log, after, bytes_max).unwrap()));
                    }
                    ShipAction::TakeSnapshot => {
                        let reader = theirs.reader();
                        events.push_back(ShipEvent::Snapshot(filtered(line.filter.as_ref(), reader.positions().of(log))));
                        line.snapshot = Some(reader);
                    }
                    ShipAction::DropSnapshot => line.snapshot = None,
                    ShipAction::Compare(scope, hashes) => {
                        let snapshot = line.snapshot.as_ref().unwrap();
                        let ours = if scope == Scope::Shared {
                            filters::sums(snapshot, line.filter.as_ref())
                        } else {
                            snapshot.pages(scope).to_vec()
                        };
                        events.push_back(ShipEvent::Differing(hashes.compare(&ours)));
                    }
                    ShipAction::SendPage(scope, page) => {
                        let rows = rows_to_copy(line.snapshot.as_ref().unwrap().as_ref(), scope, page).unwrap();
                        let is_selected = |path: &str| line.filter.as_ref().is_none_or(|filter| filter.selects(path));
                        let rows = rows.into_iter().filter(|(path, _)| is_selected(path));
                        let rows = rows.map(|(path, stored)| (path.to_string(), stored.value)).collect();
                        line.down.push_back(FromPrimary::Rows { page, rows, is_last: true });
                        events.push_back(ShipEvent::Drained);
                    }
                    ShipAction::Acked(_) => {}
                    ShipAction::Fence(by) => fence = Some(by),
                    ShipAction::Close(_) => line.is_ending = true,
                }
            }
        }
        if let Some(by) = fence.filter(|_| theirs.role_in(log).is_primary()) {
            self.change_role(1 - at, &RoleEvent::PromotedElsewhere(by));
        }
    }

    /// Passes an event to the secondary's side of the link of cluster `at`.
    pub(super) fn follow(&mut self, at: usize, event: ApplyEvent) {
        let (mut events, mut actions) = (VecDeque::from([event]), Vec::new());
        let ModelCluster { log, store, line: place, .. } = &mut self.sides[at];
        let Some(line) = place else { return };
        let mut is_over = false;
        while let Some(event) = events.pop_front() {
            line.applier.step(event, &mut actions);
            for action in actions.drain(..) {
                match action {
                    ApplyAction::Greet => line.up.push_back(hello(store, *log)),
                    ApplyAction::Send(message) => line.up.push_back(message),
                    ApplyAction::ReadOwnSums(scope) => events.push_back(ApplyEvent::OwnSums(store.reader().pages(scope).to_vec())),
                    ApplyAction::ReadOwnRows(scope, page) => {
                        let rows = copied_rows(store.reader().as_ref(), scope, page).unwrap();
                        events.push_back(ApplyEvent::OwnRows(rows.into_iter().map(|(path, stored)| (path, stored.value)).collect()));
                    }
                    ApplyAction::Propose(command) => line.proposal = Some(command),
                    ApplyAction::Beat { .. } => {}
                    ApplyAction::Close(_) => is_over = true,
                }
            }
        }
        if is_over {
            self.sides[at].cut();
        }
    }
}

fn heartbeat(theirs: &MemStore, log: WalLog) -> FromPrimary {
    FromPrimary::Heartbeat {
        now: Timestamp(0),
        echo: Timestamp(0),
        position: theirs.positions().of(log),
        generation: theirs.role_in(log).generation(),
        cluster_addrs: Vec::new(),
        api_addr: String::new(),
        cluster_addr: String::new(),
        trial: None,
        is_demoted: theirs.role_in(log).is_secondary(),
        filter: Bytes::new(),
    }
}

fn hello(store: &MemStore, log: WalLog) -> FromSecondary {
    let (have, generation) = (store.positions().of(log), store.role_in(log).generation());
    FromSecondary::Hello {
        have,
        generation,
        filling: false,
        api_addr: String::new(),
        cluster_addr: String::new(),
        site: bytes::Bytes::new(),
    }
}
