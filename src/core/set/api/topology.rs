//! The topology: the status of all members, which any member collects from the others.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use serde_json::{Value, json};

use crate::base::cluster_identity::ClusterIdentity;
use crate::base::keys;
use crate::set::Replication;
use crate::set::protocol::{MemberState, MemberStatus};
use crate::set::record::{Member, members};
use coffer_sdk::EngineError;
use coffer_state_machine::{PrimaryState, ReplicationRole, SyncState, WalLog};
use coffer_types::limits::SECONDARIES_MAX;

/// Returns the complete secondary with the most recent data.
fn best_candidate<'s>(statuses: impl Iterator<Item = (&'s str, &'s MemberStatus)>) -> Option<&'s str> {
    let candidates = statuses.filter(|(_, status)| status.is_consistent_secondary() && !status.is_filtered);
    candidates.max_by_key(|(_, status)| (status.generation, status.last_wal, status.state == MemberState::Streaming)).map(|(id, _)| id)
}

impl Replication {
    /// Queries all members. Returns `Null` if this type of replication is disabled.
    pub(crate) async fn topology(&self) -> Result<Value, EngineError> {
        let mut txn = self.site.begin()?;
        if txn.reader().role_in(self.log).set().is_none() {
            return Ok(Value::Null);
        }
        let own_id = self.site.own_id(&mut txn)?;
        let members = members(&mut txn, self.log)?;
        let (responses, skews): (Vec<_>, Vec<_>) =
            join_all(members.values().map(|member| self.status_and_skew(member))).await.into_iter().unzip();
        let skews: BTreeMap<&str, Option<i64>> = members.keys().map(String::as_str).zip(skews).collect();
        let round_trip = |id: &str| self.peers.distance(&members.get(id)?.site).round_trip;
        let mut statuses: BTreeMap<&str, Result<MemberStatus, String>> = members.keys().map(String::as_str).zip(responses).collect();
        let secondary_ids = self.site.known_secondaries();
        for id in &secondary_ids {
            statuses.entry(id).or_insert_with(|| Err("it has never connected".to_owned()));
        }
        statuses.insert(&own_id, Ok(self.own_status()?));

        let reached = || statuses.iter().filter_map(|(id, status)| Some((*id, status.as_ref().ok()?)));
        let primary = reached().filter(|(_, status)| status.state == MemberState::Active).max_by_key(|(_, status)| status.generation);
        let directory = self.site.directory()?;
        let describe = |(id, status): (&&str, &Result<MemberStatus, String>)| match status {
            Ok(status) => json!({
                "id": id,
                "role": status.role(),
                "state": status.state,
                "generation": status.generation,
                "last_wal": status.last_wal,
                "lag_records": primary.and_then(|(_, primary)| status.lag_records(primary)),
                "lag_seconds": status.lag_ms.map(|ms| Duration::from_millis(ms).as_secs_f64()),
                "in_sync": primary.filter(|(primary, _)| primary != id).map(|(_, primary)| primary.in_sync.contains(*id)),
                "round_trip_ms": round_trip(id).map(|time| time.as_millis()),
                "clock_skew_ms": skews.get(*id),
                "filtered": status.is_filtered,
                "version": status.version,
                "api_address": status.api_addr,
                "dr_secondaries": status.dr_secondaries,
                "local_data": status.local_data,
            }),
            Err(reason) => {
                let api_addr = members.get(*id).map(|member| &member.site.api_addr);
                json!({ "id": id, "role": "unknown", "state": "unknown", "api_address": api_addr, "error": reason })
            }
        };
        Ok(json!({
            "self": own_id,
            "primary": primary.map(|(id, _)| id),
            "durability": self.gate.policy().config.durability,
            "portable": self.gate.policy().config.portable.is_in_use(),
            "auto_failover": self.supervisor.failover_status(),
            "auto_failover_enabled": self.gate.has_auto_failover(),
            "best_candidate": best_candidate(reached().filter(|(id, _)| !directory.is_outside_quorum(id))),
            "members": statuses.iter().map(describe).collect::<Value>(),
        }))
    }

    /// Returns the status of `member`, and by how much its clock is at least ahead of this node's. Negative if it is behind.
    pub(super) async fn status_and_skew(&self, member: &Member) -> (Result<MemberStatus, String>, Option<i64>) {
        let sent = self.ctx.now();
        let status = self.peers.member_status(member).await;
        let theirs = status.as_ref().ok().and_then(|status| status.now_ms);
        (status, theirs.and_then(|theirs| super::clock_skew_ms(theirs, sent, self.ctx.now())))
    }

    pub(in crate::set) fn own_status(&self) -> Result<MemberStatus, EngineError> {
        let txn = self.site.begin()?;
        let sync = self.streams.sync_status();
        let role = txn.reader().role_in(self.log);
        let state = match role {
            ReplicationRole::Alone => MemberState::Unknown,
            ReplicationRole::Primary { state: PrimaryState::Demoting, .. } => MemberState::Demoting,
            ReplicationRole::Primary { .. } if self.site.is_writable_primary(&txn) => MemberState::Active,
            ReplicationRole::Primary { .. } => MemberState::Fenced,
            ReplicationRole::Secondary { sync: state, .. } if state != SyncState::Streaming || sync.is_comparing => MemberState::Syncing,
            ReplicationRole::Secondary { .. } if self.site.has_active_primary() => MemberState::Streaming,
            ReplicationRole::Secondary { .. } => MemberState::Disconnected,
        };
        let dr_secondaries =
            if self.site.is_dr() { Vec::new() } else { txn.children(&keys::secondaries(WalLog::Dr), None, SECONDARIES_MAX)? };
        Ok(MemberStatus {
            cluster_id: ClusterIdentity::of(&self.ctx).map(|identity| identity.id),
            state,
            generation: role.generation().0,
            last_wal: txn.reader().positions().of(self.log).wal.0,
            lag_ms: if role.is_secondary() { sync.behind_ms } else { None },
            is_filtered: role.is_secondary() && sync.is_filtered,
            version: coffer_types::release().to_owned(),
            api_addr: self.site.api_addr.clone(),
            dr_secondaries,
            in_sync: self.in_sync.in_sync_secondaries(),
            local_data: if self.site.is_dr() { None } else { Some(self.local_data(&txn)?) },
            now_ms: Some(self.ctx.now().0),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use MemberState::{Active, Disconnected, Streaming, Syncing};

    fn status(state: MemberState, generation: u64, last_wal: u64) -> MemberStatus {
        let version = String::new();
        let api_addr = String::new();
        MemberStatus {
            cluster_id: None,
            local_data: None,
            now_ms: None,
            in_sync: [].into(),
            state,
            generation,
            last_wal,
            lag_ms: None,
            is_filtered: false,
            version,
            api_addr,
            dr_secondaries: Vec::new(),
        }
    }

    #[test]
    fn the_best_candidate_is_complete_and_has_the_latest_data() {
        let statuses = [
            ("primary", status(Active, 2, 90)),
            ("filtered", MemberStatus { is_filtered: true, ..status(Streaming, 2, 90) }),
            ("syncing", status(Syncing, 2, 90)),
            ("diverged", status(Disconnected, 1, 95)),
            ("best", status(Disconnected, 2, 80)),
            ("behind", status(Streaming, 2, 70)),
        ];
        let best_of = |count| best_candidate(statuses.iter().take(count).map(|(id, status)| (*id, status)));
        assert_eq!((best_of(3), best_of(6)), (None, Some("best")));
    }
}
