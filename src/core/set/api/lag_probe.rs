//! Measures the replication lag with marker writes. A marker deletes a row that never exists, so it leaves nothing behind.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use crate::base::{Commit, keys};
use crate::set::Replication;
use crate::set::record::{Member, members};
use crate::set::site::cannot;
use coffer_sdk::{Call, EngineError, Reply};
use coffer_state_machine::WalPositions;
use coffer_types::RowKey;

const RATE_MAX: u32 = 1000;
const ACKNOWLEDGE_TIMEOUT: Duration = Duration::from_secs(5);

impl Replication {
    /// Writes markers for one second. Returns for each secondary the milliseconds from each commit to its acknowledgement.
    pub(crate) async fn measure_lag(&self, call: &Call<'_>, dr: &Self) -> Result<Reply, EngineError> {
        let rate = u32::try_from(call.data().integer("rate")?.unwrap_or(10)).ok().filter(|rate| (1..=RATE_MAX).contains(rate));
        let rate = rate.ok_or_else(|| cannot(&format!("rate must be between 1 and {RATE_MAX} markers per second")))?;
        let mut sites = Vec::new();
        for replication in [self, dr].into_iter().filter(|replication| replication.site.role().is_primary()) {
            sites.extend(replication.site.known_secondaries().into_iter().map(|id| (replication, id)));
        }
        if sites.is_empty() {
            return Err(cannot("the primary has no secondary whose lag could be measured"));
        }
        let markers = try_join_all((1..=rate).map(|number| self.probe(Duration::from_secs(1) * number / rate, &sites))).await?;
        let mut lags: BTreeMap<String, BTreeMap<&str, Value>> = BTreeMap::new();
        for (at, (replication, id)) in sites.iter().enumerate() {
            lags.entry(replication.site.name().to_lowercase()).or_default().insert(id, markers.iter().map(|marker| marker[at]).collect());
        }
        let mut data = json!(lags);
        // Only on request: earlier clients take each member of the response for a type of replication.
        if call.data().flag("round_trips")? == Some(true) {
            data["round_trips"] = json!({ "performance": self.round_trips().await?, "dr": dr.round_trips().await? });
        }
        let mut reply = Reply::json(data);
        let failover = self.gate.policy().config.failover.clone();
        reply.warnings.extend(self.warn_of_distance(&failover)?);
        Ok(reply)
    }

    /// Returns the milliseconds of the shortest round trip to each streaming secondary.
    async fn round_trips(&self) -> Result<BTreeMap<String, f64>, EngineError> {
        let mut members = members(&mut self.site.begin()?, self.log)?;
        members.retain(|id, _| self.streams.is_streaming(id));
        let measure = async |(id, member): (String, Member)| {
            self.peers.member_status(&member).await.ok()?;
            Some((id, coffer_telemetry::millis(self.peers.distance(&member.site).round_trip?)))
        };
        Ok(join_all(members.into_iter().map(measure)).await.into_iter().flatten().collect())
    }

    pub(in crate::set) async fn probe(&self, delay: Duration, sites: &[(&Self, String)]) -> Result<Vec<Option<f64>>, EngineError> {
        sleep(delay).await;
        let mut txn = self.site.begin()?;
        txn.delete(RowKey::shared([keys::REPLICATION, "marker"].concat()));
        let Commit::Done(positions) = self.ctx.commit(txn, self.ctx.now()).await? else {
            return Err(EngineError::Unavailable("the replication role is changing, try again".to_owned()));
        };
        let mut lags = Vec::new();
        for (replication, id) in sites {
            lags.push(replication.time_acknowledgement(id, positions));
        }
        Ok(join_all(lags).await)
    }

    /// Returns `None` if the secondary does not stream, or is too slow.
    async fn time_acknowledgement(&self, id: &str, positions: WalPositions) -> Option<f64> {
        let began = Instant::now();
        let acknowledged = self.gate.until(self.log, || match self.streams.acknowledgement(id).filter(|ack| ack.is_streaming) {
            Some(ack) => (ack.wal >= positions.of(self.log).wal).then_some(true),
            None => Some(false),
        });
        timeout(ACKNOWLEDGE_TIMEOUT, acknowledged).await.ok()?.then(|| coffer_telemetry::millis(began.elapsed()))
    }
}
