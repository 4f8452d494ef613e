//! Counts distinct clients by month and mount. Pure.

use std::collections::{BTreeMap, HashSet};

use crate::base::keys;
use coffer_types::Month;

/// A stored active client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveClient<'a> {
    /// Month of the activity.
    pub month: Month,
    /// Id of the auth method, or `token`, with the suffix of its namespace.
    pub mount: &'a str,
    /// Kind and id, such as `entity/ID`.
    pub id: &'a str,
}

impl<'a> ActiveClient<'a> {
    /// Reads the path of a row of [`keys::active_client`].
    pub fn parse(path: &'a str) -> Option<Self> {
        let mut parts = path.strip_prefix(&keys::active_clients().path)?.splitn(3, '/');
        Some(Self { month: Month::parse(parts.next()?)?, mount: parts.next()?, id: parts.next()? })
    }
}

/// Numbers of distinct clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClientCounts {
    /// Entities.
    pub entities: u64,
    /// Sets of policies of tokens without an entity.
    pub tokens: u64,
}

/// Numbers of distinct clients by mount id. A client of several mounts belongs to the first one.
pub type CountsByMount = BTreeMap<String, ClientCounts>;

/// Report about one month.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MonthReport {
    /// Clients that were active in the month.
    pub active: CountsByMount,
    /// Clients that were not active in an earlier month of the report.
    pub new: CountsByMount,
}

/// Report about several months.
#[derive(Debug, Default)]
pub struct ActivityReport {
    /// Clients that were active in any month.
    pub total: CountsByMount,
    /// Months with active clients.
    pub months: BTreeMap<Month, MonthReport>,
    seen: HashSet<String>,
    /// Clients of the latest month.
    seen_in_month: HashSet<String>,
}

impl ActivityReport {
    /// Adds a client. The months must be in order. Adding a client again has no effect.
    pub fn add(&mut self, client: ActiveClient<'_>) {
        if self.months.last_key_value().is_none_or(|(month, _)| *month != client.month) {
            self.seen_in_month.clear();
        }
        let month = self.months.entry(client.month).or_default();
        if self.seen_in_month.insert(client.id.to_owned()) {
            count(&mut month.active, client);
            if self.seen.insert(client.id.to_owned()) {
                count(&mut month.new, client);
                count(&mut self.total, client);
            }
        }
    }
}

fn count(counts: &mut CountsByMount, client: ActiveClient<'_>) {
    let counts = counts.entry(client.mount.to_owned()).or_default();
    if client.id.starts_with("entity/") {
        counts.entities += 1;
    } else {
        counts.tokens += 1;
    }
}
