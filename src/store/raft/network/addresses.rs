//! Current addresses of the members. openraft keeps using the address that a member had when this leader was elected, so the transport
//! looks the address up here.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use tokio::time::Instant;

use crate::Member;
use crate::types::{LogId, Membership};

/// Lifetime of a hint, so that a member that returns to its former address is reached again. An election and an announcement take less.
const HINT_LIFETIME: Duration = Duration::from_secs(30);

/// The members as of one log entry.
type KnownMembers = (Option<LogId>, BTreeMap<u64, Member>);

/// Address at which a member has responded while the membership has `former`.
#[derive(Clone)]
struct AddressHint {
    former: String,
    current: String,
    expires: Instant,
}

/// Shared by all connections to peers.
#[derive(Clone, Default)]
pub struct Addresses {
    members: Arc<ArcSwapOption<KnownMembers>>,
    hints: Arc<ArcSwap<BTreeMap<u64, AddressHint>>>,
}

impl Addresses {
    /// Replaces the members.
    pub fn follow(&self, membership: &Membership) {
        if self.members.load().as_ref().is_none_or(|members| members.0 != *membership.log_id()) {
            let members = membership.membership().nodes().map(|(id, seat)| (*id, seat.member.clone())).collect();
            self.members.store(Some(Arc::new((*membership.log_id(), members))));
        }
    }

    /// Returns the address of `peer`, if it is a member.
    pub fn of(&self, peer: u64) -> Option<Member> {
        let member = self.members.load().as_ref()?.1.get(&peer)?.clone();
        Some(self.with_hint(peer, member))
    }

    /// Records that `peer` responds at `current` instead of `former`. Only one task calls this.
    pub fn set_hint(&self, peer: u64, former: String, current: String) {
        let mut hints = BTreeMap::clone(&self.hints.load());
        hints.insert(peer, AddressHint { former, current, expires: Instant::now() + HINT_LIFETIME });
        self.hints.store(Arc::new(hints));
    }

    /// Returns the address at which `peer` was found, if that replaces the address of `member`.
    pub fn hint(&self, peer: u64, member: &Member) -> Option<String> {
        let hints = self.hints.load();
        let hint = hints.get(&peer).filter(|hint| hint.former == member.cluster_addr && Instant::now() < hint.expires)?;
        Some(hint.current.clone())
    }

    /// Returns `member` with the address of its hint, if there is one.
    pub fn with_hint(&self, peer: u64, member: Member) -> Member {
        match self.hint(peer, &member) {
            Some(cluster_addr) => Member { cluster_addr, ..member },
            None => member,
        }
    }
}
