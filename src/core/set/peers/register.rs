//! The report with which a secondary opens its stream: how to reach it, its last record, and the filter that it last had.
//!
//! The primary may lack that filter: a failover has lost it, or the secondary was activated under another id. A report can only narrow a filter.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Peers;
use crate::base::keys;
use crate::set::protocol::LastRecord;
use crate::set::record::{Member, MemberCredentials, RoleRecord, SecondaryRecord, StoredFilter, read_all};
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::EngineError;
use coffer_types::release::Release;

#[derive(Debug, Serialize, Deserialize)]
struct StreamReport {
    member: Member,
    filter: Option<StoredFilter>,
    last_record: Option<LastRecord>,
}

impl Peers {
    /// Of a secondary: encodes its report.
    pub fn encode_site_report(&self) -> Result<Bytes, EngineError> {
        let mut txn = self.site.begin()?;
        let Some(credentials) = MemberCredentials::read(&mut txn, self.log)? else { return Ok(Bytes::new()) };
        let report = StreamReport {
            member: self.site.own_member(&mut txn, &credentials)?,
            filter: RoleRecord::read(&mut txn, self.log)?.filter,
            last_record: self.site.last_record(&mut txn),
        };
        Ok(serde_json::to_vec(&report).expect("texts and numbers are JSON").into())
    }

    /// Checks the report of the secondary `id`, before its stream displaces an open one.
    pub fn check_site_report(&self, id: &str, encoded: &[u8]) -> Result<(), EngineError> {
        let report = self.decode_site_report(id, encoded)?;
        match SecondaryRecord::read(&mut self.site.begin()?, self.log, id)? {
            Some(record) => check_not_replaced(&record, &report.member),
            None => Ok(()),
        }
    }

    fn decode_site_report(&self, id: &str, encoded: &[u8]) -> Result<StreamReport, EngineError> {
        let report = serde_json::from_slice::<StreamReport>(encoded).ok().filter(|report| report.member.is_within_limits(id));
        if report.is_some() || encoded.is_empty() {
            self.ctx.admit_release("the secondary", report.as_ref().map_or(Release::Unsupported, |report| report.member.release()))?;
        }
        report.ok_or_else(|| EngineError::invalid("invalid site report"))
    }

    /// Stores the report of the secondary `id`, and returns its last record.
    pub async fn store_site_report(&self, id: &str, encoded: &[u8]) -> Result<Option<LastRecord>, EngineError> {
        let StreamReport { member, filter, last_record } = self.decode_site_report(id, encoded)?;
        let stored = self.ctx.write(|txn| {
            let mut records = read_all::<SecondaryRecord>(txn, &keys::secondaries(self.log))?;
            let record = records.remove(id).filter(|record| record.has_certificate(&member.fingerprint));
            let record = record.ok_or_else(|| EngineError::invalid("the secondary is not admitted"))?;
            check_not_replaced(&record, &member)?;
            if !record.member.as_ref().is_some_and(|known| known.covers(&member)) {
                txn.put(keys::secondary(self.log, id), SecondaryRecord { member: Some(member.clone()), ..record }.row());
            }
            let mut filters = Vec::from_iter(filter.clone());
            // The same cluster under an id that it had before.
            let is_former = |other: &SecondaryRecord| other.member.as_ref().is_some_and(|other| other.site.is(self.log, &member.site));
            for (former_id, former) in records.into_iter().filter(|(_, other)| is_former(other)) {
                filters.extend(txn.get_json(&keys::paths_filter(&former_id))?);
                if former.is_used {
                    txn.delete(keys::secondary(self.log, &former_id));
                }
            }
            if !self.site.is_dr() {
                filters.iter().try_for_each(|filter| narrow_filter(txn, id, filter))?;
            }
            Ok(())
        });
        stored.await?;
        Ok(last_record)
    }
}

/// A replaced cluster would confirm writes that a promotion never fetches from it.
fn check_not_replaced(record: &SecondaryRecord, member: &Member) -> Result<(), EngineError> {
    if record.member.as_ref().is_some_and(|registered| registered.has_replaced(member)) {
        return Err(EngineError::invalid("a DR failover has replaced that cluster: demote it, or give it a new activation token"));
    }
    Ok(())
}

/// Restricts the filter of `id` to what `other` allows, unless an operator has set it later.
fn narrow_filter(txn: &mut Txn, id: &str, other: &StoredFilter) -> Result<(), BarrierError> {
    let stored: Option<StoredFilter> = txn.get_json(&keys::paths_filter(id))?;
    if other.is_removed || stored.as_ref().is_some_and(|stored| stored.version >= other.version) {
        return Ok(());
    }
    tracing::warn!(secondary = id, "keeping the paths filter that a secondary had before, which this primary lacked");
    let rules = stored.map_or_else(|| other.rules.clone(), |stored| stored.rules.intersection(&other.rules));
    txn.put_json(keys::paths_filter(id), &StoredFilter { rules, ..other.clone() });
    Ok(())
}
