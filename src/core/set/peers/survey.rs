//! Survey of the other members before a promotion: whether another primary exists, whether the old primary still runs, and
//! whether they have records that the candidate lacks.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::future::join_all;
use tokio::time::timeout;

use super::Peers;
use crate::base::keys;
use crate::set::protocol::{Candidacy, CandidacyResponse, Delivery, GetTip, ReserveGeneration, SiteState};
use crate::set::record::complete_members;
use crate::set::record::{Member, StoredFilter};
use coffer_barrier::BarrierError;
use coffer_pool::run_blocking;
use coffer_rules::{LogTip, Survey};
use coffer_sdk::EngineError;
use coffer_state_machine::{ReplicationRole, SyncState};
use coffer_types::limits::FRAME_BYTES_MAX;
use coffer_types::{Generation, WalIndex};

/// Time that a member has for its response. It calls the primary first, whose distance the candidate doesn't know.
const CANDIDACY_TIME: Duration = Duration::from_secs(6);
/// Time that the primary has for its response.
const PROBE_TIME: Duration = Duration::from_secs(1);
/// Size of the records in one response. On a line of 256 kbit/s, they arrive within the time limit of a call.
const FETCH_BYTES_MAX: usize = 256 * 1024;

/// The responses of the other members.
#[derive(Debug, Default)]
pub struct SurveyResult {
    pub survey: Survey,
    pub backlogs: Vec<Backlog>,
    /// Ids of the members that have not responded to a candidacy, with the reasons.
    pub silent: Vec<(String, String)>,
}

/// Records that a candidate lacks.
#[derive(Debug)]
pub enum Backlog {
    /// Records of a member, whose log ends at `tip`.
    Member { id: String, member: Box<Member>, tip: LogTip, records: u64 },
    /// Records of the primary up to this one, which arrive on its stream.
    Stream(WalIndex),
    /// Records that a connected primary has announced, such as those of its demotion.
    Announced,
    /// All of a cluster that was promoted since this one lost its primary.
    OtherPrimary(Box<SiteState>),
}

impl Peers {
    /// Requests the end of each member's log. With `reservation`, the member accepts that generation first.
    pub async fn request_tips(&self, members: BTreeMap<String, Member>, reservation: Option<Generation>) -> SurveyResult {
        let request = async |member: &Member| match reservation {
            Some(generation) => self.call(&member.site, ReserveGeneration(generation)).await,
            None => self.call(&member.site, GetTip).await,
        };
        let responses = join_all(members.values().map(request)).await;
        let own_wal = self.ctx.store.positions().of(self.log).wal.0;
        let mut result = SurveyResult::default();
        for ((id, member), response) in members.into_iter().zip(responses) {
            let tip = response.map_err(|error| error.reason());
            if let Ok(tip) = tip {
                result.survey.latest = result.survey.latest.max(Generation(tip.latest));
                result.backlogs.push(Backlog::Member {
                    id: id.clone(),
                    member: Box::new(member),
                    tip,
                    records: tip.wal.saturating_sub(own_wal),
                });
            }
            result.survey.tips.insert(id, tip);
        }
        result
    }

    /// Queries `members` for another primary, for the old one, and for records that this cluster lacks.
    pub async fn send_candidacy(&self, members: BTreeMap<String, Member>) -> Result<SurveyResult, EngineError> {
        let own_tip = self.site.log_tip(&mut self.site.begin()?).unwrap_or_default();
        let candidacy = Candidacy::at(self.ctx.store.positions().of(self.log), false);
        let queries = members.values().map(|member| self.within(&member.site, CANDIDACY_TIME, self.query(member, Some(candidacy.clone()))));
        let states = join_all(queries).await;
        let mut result = SurveyResult::default();
        let mut responses = Vec::new();
        for ((id, member), state) in members.into_iter().zip(states) {
            match state {
                Ok(state) => responses.push((id, member, state)),
                Err(error) => result.silent.push((id, error.to_string())),
            }
        }
        let complete = complete_members(&mut self.site.begin()?, self.log)?;
        // In a set of two sites, the other one is silent in every failover, also if this one was demoted and knows no primary.
        if complete.len() > 1 {
            result.survey.silent = result.silent.iter().map(|(id, _)| id).find(|id| complete.contains(*id)).cloned();
        }
        responses.retain(|(.., state)| state.generation >= self.site.role().generation().0);

        let states = || responses.iter().map(|(.., state)| state);
        result.survey.latest = Generation(states().map(|state| state.generation).max().unwrap_or_default());
        if let Some(primary) = states().filter(|state| state.claim.is_some()).max_by_key(|state| state.generation) {
            result.backlogs.push(Backlog::OtherPrimary(Box::new(primary.clone())));
            return Ok(result);
        }
        let mut records = 0;
        for (id, member, state) in responses {
            let response = state.candidacy_response.unwrap_or_default();
            if response.reaches_primary {
                result.survey.reached_by = Some(id.clone());
            }
            if response.records_ahead > records {
                records = response.records_ahead;
                let tip = LogTip { wal: own_tip.wal.saturating_add(records), ..own_tip };
                result.backlogs = vec![Backlog::Member { id, member: Box::new(member), tip, records }];
            }
        }
        // A candidate that reaches its primary is not cut off, and gets the records from there.
        let may_stream_records = records > 0 && self.site.has_active_primary();
        let needs_probe = result.survey.reached_by.is_some() || may_stream_records;
        if needs_probe && self.reaches_primary().await {
            result.survey.reached_by = None;
            result.backlogs.clear();
        }
        Ok(result)
    }

    /// Applies the next records of `source`. Returns `None` if there are none, or they were not applied.
    pub async fn fetch_records(&self, source: &Member) -> Option<()> {
        let after = self.ctx.store.positions().performance;
        let state = self.query(source, Some(Candidacy::at(after, true))).await.ok()?;
        let records = state.candidacy_response?.records.into_iter().map(|record| STANDARD.decode(record).map(Into::into));
        let records = records.collect::<Result<Vec<_>, _>>().ok().filter(|records| !records.is_empty())?;
        tracing::info!(records = records.len(), source = source.site.api_addr, "applying records of another member before the promotion");
        self.streams.apply_fetched(self.site.role().generation(), after, records).await.then_some(())
    }

    /// Responds to the member `id`, which is about to be promoted.
    pub async fn handle_candidacy(&self, id: &str, candidacy: &Candidacy) -> Result<CandidacyResponse, EngineError> {
        let mut response = CandidacyResponse { records_ahead: self.records_ahead_of(id, candidacy)?, ..CandidacyResponse::default() };
        if !candidacy.wants_records {
            response.reaches_primary = self.site.has_active_primary() && self.reaches_primary().await;
        } else if response.records_ahead > 0 {
            let store = self.ctx.store.clone();
            let log = self.log;
            let after = WalIndex(candidacy.wal);
            let records = run_blocking(move || store.records(log, after, FRAME_BYTES_MAX.min(FETCH_BYTES_MAX))).await;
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
    async fn reaches_primary(&self) -> bool {
        let (Ok(Some(primary)), Ok(ours)) = (self.site.role_record().map(|record| record.primary), self.site.site_state()) else {
            return false;
        };
        let limit = PROBE_TIME + self.member_client.distance(&primary.cluster_addrs, &primary.identity).allowance;
        let response =
            timeout(limit, self.member_client.discover(&primary.cluster_addrs, &primary.identity, &ours, Delivery::Idempotent)).await;
        matches!(response, Ok(Ok(SiteState { claim: Some(_), .. })))
    }
}
