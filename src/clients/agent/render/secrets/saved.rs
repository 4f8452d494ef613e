//! Leases of templates in the persistent cache. Their times are wall times, because another process reads them.

use std::time::{Instant, SystemTime};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{CachedSecret, Lease, SecretQuery, Secrets};
use crate::lifetime::{Lifetime, RenewalStep};

/// A secret with its lease.
#[derive(Serialize, Deserialize)]
pub struct SavedLease {
    path: String,
    data: Vec<(String, String)>,
    value: Value,
    id: String,
    granted: SystemTime,
    secs: u64,
    is_renewable: bool,
    /// Time of the next renewal or of the replacement.
    due: SystemTime,
}

impl Secrets {
    /// Returns the secrets that have a lease.
    pub fn leases(&self) -> Vec<SavedLease> {
        let now = SystemTime::now();
        let save = |(query, secret): (&SecretQuery, &CachedSecret)| {
            let (SecretQuery::Secret(path, data), Some(lease)) = (query, &secret.lease) else { return None };
            Some(SavedLease {
                path: path.clone(),
                data: data.clone(),
                value: secret.value.clone(),
                id: lease.id.clone(),
                granted: now.checked_sub(lease.granted.elapsed())?,
                secs: lease.lifetime.granted().as_secs(),
                is_renewable: matches!(lease.lifetime.next(0.0), RenewalStep::Renew(_)),
                due: now.checked_add(secret.due.saturating_duration_since(Instant::now()))?,
            })
        };
        self.kept.iter().filter_map(save).collect()
    }

    /// Adds saved leases of this cache's token. The next round renews or replaces those that are due.
    pub fn restore(&mut self, leases: Vec<SavedLease>) {
        let (now, wall_time) = (Instant::now(), SystemTime::now());
        for SavedLease { path, data, value, id, granted, secs, is_renewable, due } in leases {
            let age = wall_time.duration_since(granted).unwrap_or_default();
            let Some(granted) = now.checked_sub(age).filter(|_| age.as_secs() < secs) else { continue };
            let lease = Some(Lease { id, lifetime: Lifetime::new(secs, is_renewable, self.rendering.threshold), granted });
            let due = now + due.duration_since(wall_time).unwrap_or_default();
            self.kept.insert(SecretQuery::Secret(path, data), CachedSecret { value, due, lease, watched: None, is_used: false });
        }
    }
}
