//! Selects the members that a site without a primary queries. If each site queried all others, the loss of the primary would overload a
//! large set.
//!
//! A new primary calls all members itself. The search is for a site that it can't call.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use crate::set::site::Directory;

/// Delay between two queries of one member, at first.
pub const QUERY_INTERVAL: Duration = Duration::from_secs(2);
/// The delay grows to this time for each member, so a site receives about five queries a second in a set of any size.
const DELAY_PER_MEMBER: Duration = Duration::from_millis(200);

/// One period without a primary.
pub struct Search {
    began: Instant,
    /// Moves through all members. It begins at the own id, so that sites choose different ones.
    cursor: String,
    next_move: Instant,
}

impl Search {
    pub fn begin(directory: &Directory, now: Instant) -> Self {
        Self { began: now, cursor: directory.own_id.clone(), next_move: now + QUERY_INTERVAL }
    }

    /// Returns the members to query, and the delay after each query. `reported` is the primary that another member has named.
    pub fn members<'d>(&mut self, directory: &'d Directory, reported: Option<&str>, now: Instant) -> (BTreeSet<&'d String>, Duration) {
        let ids = || directory.members.keys();
        let delay = (now - self.began).min(DELAY_PER_MEMBER * u32::try_from(ids().len()).unwrap_or(u32::MAX)).max(QUERY_INTERVAL);
        if now >= self.next_move {
            self.next_move = now + delay;
            self.cursor = ids().find(|id| **id > self.cursor).or(ids().next()).cloned().unwrap_or_default();
        }
        (ids().filter(|id| directory.hubs.contains(*id) || **id == self.cursor || Some(id.as_str()) == reported).collect(), delay)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::set::record::Member;

    fn directory(members: usize, hubs: &[&str]) -> Directory {
        Directory {
            own_id: "50.own".to_owned(),
            members: (0..members).map(|n| (format!("{n:02}"), Member::default())).collect(),
            primary: None,
            quorum_sites: None,
            hubs: hubs.iter().map(ToString::to_string).collect(),
        }
    }

    #[test]
    fn a_site_of_a_small_set_queries_all_members_without_back_off() {
        let (directory, now) = (directory(2, &["00", "01", "50.own"]), Instant::now());
        let (ids, delay) = Search::begin(&directory, now).members(&directory, None, now + Duration::from_secs(600));
        assert_eq!((ids.len(), delay), (2, QUERY_INTERVAL));
    }

    #[test]
    fn a_site_of_a_large_set_queries_the_hubs_and_the_reported_primary() {
        let (directory, now) = (directory(100, &["30", "90"]), Instant::now());
        let mut search = Search::begin(&directory, now);
        assert_eq!(Vec::from_iter(search.members(&directory, Some("70"), now).0), ["30", "70", "90"]);
        assert_eq!(Vec::from_iter(search.members(&directory, Some("no member"), now).0), ["30", "90"]);
    }

    #[test]
    fn a_long_search_backs_off_and_reaches_every_member() {
        let (directory, mut now) = (directory(100, &["30", "90"]), Instant::now());
        let (mut search, mut queried, mut delays) = (Search::begin(&directory, now), BTreeSet::new(), Vec::new());
        for _ in 0..=100 {
            let (ids, delay) = search.members(&directory, None, now);
            assert!(ids.len() <= 3, "{ids:?}");
            queried.extend(ids);
            delays.push(delay.as_secs());
            now += delay;
        }
        assert_eq!((queried.len(), &delays[..7]), (100, &[2, 2, 4, 8, 16, 20, 20][..]));
    }
}
