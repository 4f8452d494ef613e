//! Portable tokens, leases and certificates: every site runs their requests itself, and the primary commits the rows.
//!
//! Not here: ids and rows (`base::portable`), the succession of leases (`access::lease`).

mod absent_sites;
mod catch_up;
mod placement;
mod remote_commit;
mod repeated_login;
mod revocations;
mod service;

use std::time::Duration;

use async_trait::async_trait;

pub(super) use absent_sites::ABSENT_SITES;
pub(super) use remote_commit::COMMIT;
pub use service::SharedKeyService;

use super::Pipeline;
use crate::base::{SiteSet, WriteError};
use coffer_barrier::SharedPart;
use coffer_sdk::EngineError;
use coffer_storage::ReadView;
use coffer_types::Position;

/// Interval at which a site with portable tokens confirms that it is current.
pub(super) const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// Age of its data at which a site asks clients to prefer another one.
const CURRENT_AGE_MAX: Duration = Duration::from_secs(4);

impl Pipeline {
    /// Reports whether this site could commit portable rows a moment ago. True if the set has none.
    pub fn can_share(&self) -> bool {
        !self.gate.policy().config.portable.is_in_use() || self.gate.data_age() <= CURRENT_AGE_MAX
    }
}

#[async_trait]
impl SiteSet for Pipeline {
    fn is_portable(&self, mount_id: &str) -> bool {
        self.gate.policy().config.portable.applies_to(mount_id) && !self.has_left()
    }

    fn is_cut_off(&self) -> bool {
        self.gate.data_age() > self.gate.failover_time()
    }

    fn staleness(&self) -> Option<String> {
        self.gate.portable_staleness()
    }

    fn has_left(&self) -> bool {
        self.gate.policy().has_left_set
    }

    fn clock_skew(&self) -> Duration {
        if self.context.store.role().is_secondary() { self.replication.streams.clock_skew() } else { Duration::ZERO }
    }

    fn own_id(&self) -> String {
        let site = &self.replication.site;
        site.begin().and_then(|mut txn| site.own_id(&mut txn)).unwrap_or_default()
    }

    fn is_streaming(&self, id: &str) -> bool {
        self.replication.streams.acknowledgement(id).is_some_and(|acknowledgement| acknowledgement.is_streaming)
    }

    async fn confirm(&self) -> Result<(), EngineError> {
        self.gate.confirm_lease_change().await
    }

    async fn commit_on_primary(
        &self,
        part: SharedPart,
        view: &dyn ReadView,
        needs_confirmation: bool,
    ) -> Result<Option<Position>, WriteError> {
        self.send_commit(part, view, needs_confirmation).await
    }
}
