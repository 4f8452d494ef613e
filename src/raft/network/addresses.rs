//! Current addresses of the members. openraft keeps using the address that a member had when this leader was elected, so the transport
//! looks the address up here.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwapOption;

use crate::Member;
use crate::types::{LogId, Membership};

/// The members as of one log entry.
type KnownMembers = (Option<LogId>, BTreeMap<u64, Member>);

/// Shared by all connections to peers.
#[derive(Clone, Default)]
pub struct Addresses(Arc<ArcSwapOption<KnownMembers>>);

impl Addresses {
    /// Replaces the members.
    pub fn follow(&self, membership: &Membership) {
        if self.0.load().as_ref().is_none_or(|members| members.0 != *membership.log_id()) {
            let members = membership.membership().nodes().map(|(id, seat)| (*id, seat.member.clone())).collect();
            self.0.store(Some(Arc::new((*membership.log_id(), members))));
        }
    }

    /// Returns the address of `peer`, if it is a member.
    pub fn of(&self, peer: u64) -> Option<Member> {
        self.0.load().as_ref().and_then(|members| members.1.get(&peer).cloned())
    }
}
