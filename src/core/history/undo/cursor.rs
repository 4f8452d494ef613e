//! Order of an undo. It scans the selected changes once for each rank that they have.

use std::fmt;

use crate::history::catalog::{Handler, Object};
use crate::history::objects::CoreObject;
use crate::history::rows::ChangeKind;
use crate::history::selection::Position;
use coffer_sdk::undo::Phase;
use coffer_types::limits::API_PATH_BYTES_MAX;

/// Guards come first, and then deleted namespaces by their depth.
const NAMESPACES: usize = 1;
/// New identities are removed early, because they may have the names of deleted ones.
const NEW_ALIASES: usize = NAMESPACES + API_PATH_BYTES_MAX;
const NEW_IDENTITIES: usize = NEW_ALIASES + 1;
/// Policies and identities are in place before any auth method returns.
const BEFORE_MOUNTS: usize = NEW_IDENTITIES + 1;
const DISABLED_MOUNTS: usize = BEFORE_MOUNTS + Phase::Keys as usize;
const AFTER_MOUNTS: usize = DISABLED_MOUNTS + 1;

pub(super) fn rank(object: &Object, change: ChangeKind) -> Option<usize> {
    Some(match (&object.handler, change) {
        _ if object.phase()? == Phase::Guards => 0,
        (Handler::Core(_, CoreObject::NamespaceTombstone), _) => NAMESPACES + object.short_path.as_ref()?.matches('/').count(),
        (Handler::Core(_, CoreObject::MountTombstone), _) => DISABLED_MOUNTS,
        (Handler::Core(_, CoreObject::Alias), ChangeKind::Create) => NEW_ALIASES,
        (Handler::Core(_, CoreObject::Entity | CoreObject::Group), ChangeKind::Create) => NEW_IDENTITIES,
        (Handler::Core(phase, _), _) if *phase < Phase::Keys => BEFORE_MOUNTS + *phase as usize,
        _ => AFTER_MOUNTS + object.phase()? as usize,
    })
}

/// Progress of an undo.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct UndoCursor {
    rank: usize,
    /// The lowest greater rank that this scan has met.
    next_rank: Option<usize>,
    pub(super) position: Position,
}

impl UndoCursor {
    pub fn parse(text: &str) -> Option<Self> {
        let (rank, rest) = text.split_once('.')?;
        let (next_rank, position) = rest.split_once('.')?;
        let next_rank = Some(next_rank.parse().ok()?).filter(|next_rank| *next_rank > 0);
        Some(Self { rank: rank.parse().ok()?, next_rank, position: Position::parse(position)? })
    }

    /// Reports whether this scan handles objects of `rank`.
    pub(super) fn visit(&mut self, rank: usize) -> bool {
        if rank > self.rank && self.next_rank.is_none_or(|next_rank| rank < next_rank) {
            self.next_rank = Some(rank);
        }
        rank == self.rank
    }

    /// Continues at `position`, or else with the next scan.
    pub(super) fn advance(self, position: Option<Position>) -> Option<Self> {
        match position {
            Some(position) => Some(Self { position, ..self }),
            None => self.next_rank.map(|rank| Self { rank, ..Self::default() }),
        }
    }
}

impl fmt::Display for UndoCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.rank, self.next_rank.unwrap_or(0), self.position)
    }
}
