//! The quorum sites: the primary, and the unfiltered secondaries that confirm writes and vote.
//!
//! No promise depends on this choice. The in-sync list and the failover group follow it, each in its own safe steps.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use coffer_types::limits::QUORUM_SITES_MAX;

/// A secondary's standing in the in-sync list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Listing {
    /// Not in the list.
    #[default]
    None,
    /// Promotions consult the site.
    Joining,
    /// The site also confirms writes.
    Member,
}

/// An unfiltered secondary, as its primary sees it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Contender {
    /// Greater for a site that the operator prefers; zero without a priority.
    pub priority: usize,
    /// Whether the site is a voter of the failover group.
    pub is_voter: bool,
    /// The site's standing in the in-sync list.
    pub listing: Listing,
    /// Whether the site streams, and has all data.
    pub is_streaming: bool,
    /// Time of the site's activation.
    pub activated_ms: u64,
}

impl Contender {
    /// A site that is away retains its place. Otherwise each partition would move the votes to the primary's side for good.
    fn rank(&self) -> impl Ord + use<> {
        let is_eligible = self.is_streaming || self.is_voter || self.listing != Listing::None;
        (if is_eligible { self.priority } else { 0 }, self.is_voter, self.listing, self.is_streaming, Reverse(self.activated_ms))
    }
}

/// Returns the ids of the secondaries that are quorum sites.
pub fn choose_quorum_sites(contenders: BTreeMap<String, Contender>) -> BTreeSet<String> {
    let mut contenders = Vec::from_iter(contenders);
    contenders.sort_by_key(|(_, contender)| Reverse(contender.rank()));
    contenders.into_iter().take(QUORUM_SITES_MAX - 1).map(|(id, _)| id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Chooses among the sites `a` to `i`. The first six vote, and were activated last.
    fn choose(change: impl Fn(char, &mut Contender)) -> String {
        let contender = |id| {
            let (is_voter, activated_ms) = (id <= 'f', u64::from(b'z' - id as u8));
            let mut contender = Contender { is_voter, activated_ms, is_streaming: true, ..Contender::default() };
            change(id, &mut contender);
            (id.to_string(), contender)
        };
        choose_quorum_sites(('a'..='i').map(contender).collect()).into_iter().collect()
    }

    #[test]
    fn a_voter_retains_its_place_while_it_is_away() {
        assert_eq!(choose(|_, site| site.is_streaming = !site.is_voter), "abcdef");
    }

    #[test]
    fn a_free_place_goes_to_the_earliest_site_that_streams() {
        assert_eq!(choose(|id, site| (site.is_voter, site.is_streaming) = (id < 'f', id != 'i')), "abcdeh");
    }

    #[test]
    fn a_preferred_site_replaces_the_latest_one_once_it_streams() {
        assert_eq!(choose(|id, site| site.priority = usize::from(id == 'g')), "bcdefg");
        assert_eq!(choose(|id, site| (site.priority, site.is_streaming) = (usize::from(id == 'g'), id != 'g')), "abcdef");
    }

    #[test]
    fn without_a_group_the_members_of_the_list_remain() {
        let listing = |id| if id <= 'f' { Listing::Member } else { Listing::Joining };
        assert_eq!(choose(|id, site| (site.is_voter, site.listing) = (false, listing(id))), "abcdef");
    }
}
