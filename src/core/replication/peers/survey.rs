//! Survey of the other members before a promotion: whether another primary exists, whether the old primary still runs, and
//! whether they have records that the candidate lacks.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::future::join_all;
use tokio::time::{Instant, timeout};

use super::Peers;
use crate::base::keys;
use crate::replication::protocol::{Candidacy, CandidacyResponse, SiteState};
use crate::replication::record::{Member, StoredFilter, members};
use coffer_barrier::BarrierError;
use coffer_pool::run_blocking;
use coffer_sdk::EngineError;
use coffer_state_machine::{ReplicationRole, SyncState};
use coffer_types::limits::FRAME_BYTES_MAX;
use coffer_types::{Generation, WalIndex};

/// Time limit for the response of a member.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(1);
/// Time limit for a member to reach the primary, within [`SURVEY_TIMEOUT`].
const PROBE_TIMEOUT: Duration = Duration::from_millis(400);

/// The responses of the other members.
#[derive(Debug, Default)]
pub struct Survey {
    /// The latest generation that any of them knows.
    pub generation: Generation,
    /// A member that reaches the primary, which this cluster doesn't reach.
    pub witness: Option<String>,
    /// The member with the most records that this cluster lacks.
    pub most_advanced: Option<AdvancedMember>,
    /// The latest primary besides the one that this cluster follows.
    pub other_primary: Option<SiteState>,
}

#[derive(Debug)]
pub struct AdvancedMember {
    pub id: String,
    pub records_ahead: u64,
    pub member: Member,
}

impl Survey {
    /// API address of a cluster that was promoted since this one lost its primary.
    pub fn other_primary_addr(&self) -> Option<&str> {
        Some(&self.other_primary.as_ref()?.claim.as_ref()?.site.api_addr)
    }
}

impl Peers {
    /// Queries all members but this secondary's primary, which the promotion notifies. Changes nothing here.
    pub async fn survey(&self) -> Result<Survey, EngineError> {
        let (mut members, primary) = (members(&mut self.site.begin()?, self.log)?, self.site.role_record()?.primary);
        members.retain(|_, member| !primary.as_ref().is_some_and(|primary| primary.is_at(self.log, &member.site)));
        let candidacy = Candidacy::at(self.ctx.store.positions().of(self.log), false);
        let ask = async |(id, member)| {
            let state = timeout(SURVEY_TIMEOUT, self.query(&member, Some(candidacy.clone()))).await.ok()??;
            Some((id, member, state))
        };
        let (own_generation, mut survey) = (self.site.role().generation().0, Survey::default());
        for (id, member, mut state) in join_all(members.into_iter().map(ask)).await.into_iter().flatten() {
            survey.generation = survey.generation.max(Generation(state.generation));
            let response = state.candidacy_response.take().filter(|_| state.generation >= own_generation).unwrap_or_default();
            if response.reaches_primary {
                survey.witness = Some(id.clone());
            }
            if response.records_ahead > survey.most_advanced.as_ref().map_or(0, |other| other.records_ahead) {
                survey.most_advanced = Some(AdvancedMember { id, records_ahead: response.records_ahead, member });
            }
            let latest = survey.other_primary.as_ref().map_or(own_generation, |other| other.generation);
            if state.claim.is_some() && state.generation >= latest {
                survey.other_primary = Some(state);
            }
        }
        let may_be_linked = survey.witness.is_some() || survey.most_advanced.is_some() && self.site.has_active_primary();
        let has_source = survey.other_primary.is_some() || may_be_linked && self.reaches_primary(SURVEY_TIMEOUT).await;
        Ok(if has_source { Survey { witness: None, most_advanced: None, ..survey } } else { survey })
    }

    /// Applies the next records of `source`, in `generation` or else in the source's. Returns `None` if there are none, or they were not applied.
    pub async fn fetch_records(&self, source: &Member, generation: Option<Generation>, deadline: Instant) -> Option<()> {
        let after = self.ctx.store.positions().performance;
        let state = tokio::time::timeout_at(deadline, self.query(source, Some(Candidacy::at(after, true)))).await.ok()??;
        let records = state.candidacy_response?.records.into_iter().map(|record| STANDARD.decode(record).map(Into::into));
        let records = records.collect::<Result<Vec<_>, _>>().ok().filter(|records| !records.is_empty())?;
        tracing::info!(records = records.len(), source = source.site.api_addr, "applying records of another member before the promotion");
        self.streams.apply_fetched(generation.unwrap_or(Generation(state.generation)), after, records).await.then_some(())
    }

    /// Responds to the member `id`, which is about to be promoted.
    pub async fn answer_candidacy(&self, id: &str, candidacy: &Candidacy) -> Result<CandidacyResponse, EngineError> {
        let mut response = CandidacyResponse { records_ahead: self.records_ahead_of(id, candidacy)?, ..CandidacyResponse::default() };
        if !candidacy.wants_records {
            response.reaches_primary = self.site.has_active_primary() && self.reaches_primary(PROBE_TIMEOUT).await;
        } else if response.records_ahead > 0 {
            let (store, log, after) = (self.ctx.store.clone(), self.log, WalIndex(candidacy.wal));
            let records = run_blocking(move || store.records(log, after, FRAME_BYTES_MAX)).await;
            let records = records.map_err(|error| EngineError::Internal(error.to_string()))?.map_err(BarrierError::from)?;
            response.records = records.unwrap_or_default().iter().map(|record| STANDARD.encode(record)).collect();
        }
        Ok(response)
    }

    /// Counts the records after the candidate's last one. A candidate with a paths filter gets none, because they are not filtered here.
    fn records_ahead_of(&self, id: &str, candidacy: &Candidacy) -> Result<u64, EngineError> {
        let mut txn = self.site.begin()?;
        let ReplicationRole::Secondary { set, sync: SyncState::Streaming, .. } = txn.reader().role_in(self.log) else { return Ok(0) };
        let end = txn.reader().positions().performance;
        if self.site.is_dr() || end.is_filtered() {
            return Ok(0);
        }
        for key in [keys::set_filter(&set, id), keys::paths_filter(id)] {
            if txn.get_json(&key)?.and_then(StoredFilter::in_force).is_some() {
                return Ok(0);
            }
        }
        let common = self.ctx.store.position_at(self.log, WalIndex(candidacy.wal)).map_err(BarrierError::from)?;
        let is_prefix = common.is_some_and(|common| hex::encode(common.history.0) == candidacy.history);
        Ok(if is_prefix { end.wal.0.saturating_sub(candidacy.wal) } else { 0 })
    }

    /// Reports whether this secondary's primary responds now, and accepts writes. A stream takes seconds to notice that it is gone.
    async fn reaches_primary(&self, limit: Duration) -> bool {
        let (Ok(Some(primary)), Ok(ours)) = (self.site.role_record().map(|record| record.primary), self.site.site_state()) else {
            return false;
        };
        let response = timeout(limit, self.primary_client.discover(&primary.cluster_addrs, &primary.identity, &ours)).await;
        matches!(response, Ok(Ok(SiteState { claim: Some(_), .. })))
    }
}
