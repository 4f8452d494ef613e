//! Revocations of all clusters of a replication set (`unified_crl`): each cluster reports its own ones to the primary, which shares them.
//!
//! Rows, all of them shared: `unified/certs/SERIAL`, a revocation; `unified/listed/AUTHORITY/REPORT.MILLISECONDS.SERIAL`, whose names alone
//! are enough for a list; `unified/ends/SECONDS.SERIAL`, sorted by expiration; `unified/told/CLUSTER`, the last revocation that a cluster
//! has reported; and `unified/reports`, the number of the last report. A list stores the last report that it includes, so a delta list has
//! all later ones, however old their revocations are.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::certs;
use super::crl::Config;
use super::revoke::{LISTED, RevocationEntry};
use super::x509::serial;
use coffer_sdk::{BarrierError, Body, Call, EngineError, Page, Reply, Storage};
use coffer_types::{Secret, Timestamp, fields_of};

pub(super) const CERTS: &str = "unified/certs/";
const ALL_LISTED: &str = "unified/listed/";
const ENDS: &str = "unified/ends/";
const TOLD: &str = "unified/told/";
const REPORTS: &str = "unified/reports";
/// A write of this row rebuilds the complete lists of all clusters.
pub(super) const BACKLOG: &str = "unified/backlog";

/// Maximum number of revocations per report, and per transaction that deletes them. Each has three rows.
const PART: usize = 300;

/// How long after its own time a revocation may be stored: its request took long, or the clock of another node is behind.
const LATE_MS: u64 = 300_000;

/// A certificate that at least one cluster has revoked.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct UnifiedRevocation {
    #[serde(flatten)]
    revoked: RevocationEntry,
    /// Expiration of the certificate, in seconds since 1970.
    ends: u64,
    /// Number of the first report with this certificate.
    report: u64,
    /// Ids of the clusters that have revoked the certificate.
    clusters: Vec<String>,
}

/// One revocation in a report.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct ReportedRevocation {
    serial: String,
    #[serde(flatten)]
    revoked: RevocationEntry,
    ends: u64,
}

/// Revocations that a cluster reports.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Report {
    revoked: Vec<ReportedRevocation>,
    /// The last reported name in the folder of each authority.
    up_to: BTreeMap<String, String>,
    #[serde(default)]
    has_more: bool,
}

/// Revocations that lists lack for longer than usual: those from before `unified_crl`, and those that need several reports.
#[derive(Default, Serialize, Deserialize)]
struct Backlog {
    enabled_ms: u64,
    /// Clusters that have announced a further report.
    clusters: BTreeSet<String>,
}

impl Backlog {
    fn load(storage: &mut Storage<'_>) -> Result<Self, BarrierError> {
        Ok(storage.get_json(BACKLOG)?.unwrap_or_default())
    }

    fn record(storage: &mut Storage<'_>, cluster: &str, report: &Report) -> Result<(), BarrierError> {
        let mut backlog = Self::load(storage)?;
        let has_begun_or_ended = if report.has_more {
            backlog.clusters.insert(cluster.to_owned())
        } else {
            backlog.clusters.remove(cluster) || report.revoked.iter().any(|entry| entry.revoked.at_ms < backlog.enabled_ms)
        };
        if has_begun_or_ended {
            storage.put_json(BACKLOG, &backlog);
        }
        Ok(())
    }
}

/// Records that `unified_crl` was turned on, and returns a warning.
pub(super) fn enable(storage: &mut Storage<'_>, now: Timestamp) -> &'static str {
    storage.put_json(BACKLOG, &Backlog { enabled_ms: now.0, clusters: BTreeSet::new() });
    "Unified CRLs and OCSP lack the earlier revocations of a cluster until it has reported them. \
     Each cluster begins within seconds, and lists a long report in coffer jobs."
}

/// Returns a warning while clusters have reported only a part of their revocations.
pub(super) fn backlog_warning(storage: &mut Storage<'_>) -> Result<Option<String>, BarrierError> {
    let clusters = Vec::from_iter(Backlog::load(storage)?.clusters).join(", ");
    Ok((!clusters.is_empty()).then(|| format!("Unified CRLs and OCSP are incomplete. These clusters are still reporting: {clusters}")))
}

/// Returns the row that adds a certificate to the list of all clusters.
fn listed(serial: &str, known: &UnifiedRevocation) -> String {
    format!("{ALL_LISTED}{}/{}.{:015}.{serial}", known.revoked.authority, number_name(known.report), known.revoked.at_ms)
}

/// Returns the number of a report in names of rows, which sort by it.
fn number_name(number: u64) -> String {
    format!("{number:012}")
}

/// Returns the next revocations that this cluster, `cluster`, has not reported yet.
pub(super) fn report(cluster: &str, storage: &mut Storage<'_>) -> Result<Option<Map<String, Value>>, EngineError> {
    if !Config::load(storage)?.unified_crl {
        return Ok(None);
    }
    let mut report = Report { up_to: storage.get_json(&[TOLD, cluster].concat())?.unwrap_or_default(), ..Report::default() };
    for folder in storage.list_all(LISTED)? {
        let authority = folder.trim_end_matches('/');
        let result = report.up_to.get(authority).cloned();
        let mut has_room = report.add(storage, cluster, authority, result.clone(), None)?;
        if let Some((ms, _)) = result.as_deref().and_then(|result| result.split_once('.')).filter(|_| has_room) {
            let since = format!("{:015}", ms.parse::<u64>().unwrap_or(0).saturating_sub(LATE_MS));
            has_room = report.add(storage, cluster, authority, Some(since), result.as_deref())?;
        }
        if !has_room {
            report.has_more = true;
            break;
        }
    }
    let is_announced = Backlog::load(storage)?.clusters.contains(cluster);
    Ok((is_announced || !report.revoked.is_empty()).then(|| fields_of(&report)))
}

impl Report {
    /// Adds revocations of `authority` after the name `after`, up to the name `until`, which `cluster` has not reported. Returns whether
    /// the report has capacity for more.
    fn add(
        &mut self,
        storage: &mut Storage<'_>,
        cluster: &str,
        authority: &str,
        mut after: Option<String>,
        until: Option<&str>,
    ) -> Result<bool, EngineError> {
        let folder = format!("{LISTED}{authority}/");
        loop {
            let page = Page { after: after.take(), limit: PART };
            let names = storage.list(&folder, &page)?;
            for name in &names {
                if until.is_some_and(|until| name.as_str() > until) {
                    return Ok(true);
                }
                if self.revoked.len() == PART {
                    return Ok(false);
                }
                self.revoked.extend(news(storage, cluster, authority, name)?);
                if until.is_none() {
                    self.up_to.insert(authority.to_owned(), name.clone());
                }
            }
            if names.len() < page.limit {
                return Ok(true);
            }
            after = names.last().cloned();
        }
    }
}

/// Returns the revocation with this name on the list of `authority`, if `cluster` has not reported it.
fn news(storage: &mut Storage<'_>, cluster: &str, authority: &str, name: &str) -> Result<Option<ReportedRevocation>, EngineError> {
    let Some((Ok(at_ms), serial)) = name.split_once('.').map(|(ms, serial)| (ms.parse(), serial)) else { return Ok(None) };
    let known: Option<UnifiedRevocation> = storage.get_json(&[CERTS, serial].concat())?;
    if known.is_some_and(|known| known.clusters.iter().any(|known| known == cluster)) {
        return Ok(None);
    }
    // A certificate is stored as long as its revocation.
    let Some(certificate) = certs::parsed(storage, serial)? else { return Ok(None) };
    let revoked = RevocationEntry { at_ms, authority: authority.to_owned() };
    Ok(Some(ReportedRevocation { serial: serial.to_owned(), revoked, ends: certificate.not_after() }))
}

/// Stores a report of `cluster`.
///
/// # Errors
/// If the report is invalid.
pub(super) fn merge_report(cluster: &str, report: &Map<String, Value>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    // Both become parts of row names.
    let is_name =
        |text: &str| !text.is_empty() && text.len() <= 64 && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    let is_good =
        |news: &ReportedRevocation| is_name(&news.revoked.authority) && serial::parse(&news.serial).as_ref() == Some(&news.serial);
    let report = serde_json::from_value::<Report>(Value::Object(report.clone())).ok();
    let report = report.filter(|report| is_name(cluster) && report.revoked.len() <= PART && report.revoked.iter().all(is_good));
    let Some(report) = report else { return Err(EngineError::invalid("the report of revocations is invalid")) };
    Backlog::record(storage, cluster, &report)?;
    let number = reports(storage)? + 1;
    for ReportedRevocation { serial, revoked, ends } in report.revoked {
        let row = [CERTS, &serial].concat();
        let mut known = match storage.get_json(&row)? {
            Some(known) => known,
            None => {
                let known = UnifiedRevocation { revoked, ends, report: number, clusters: Vec::new() };
                storage.put(&listed(&serial, &known), Secret::default());
                storage.put(&format!("{ENDS}{}.{serial}", certs::time_name(ends)), Secret::default());
                known
            }
        };
        if !known.clusters.iter().any(|known| known == cluster) {
            known.clusters.push(cluster.to_owned());
            storage.put_json(&row, &known);
        }
    }
    storage.put_json(REPORTS, &number);
    storage.put_json(&[TOLD, cluster].concat(), &report.up_to);
    Ok(())
}

/// Returns the number of the last stored report.
pub(super) fn reports(storage: &mut Storage<'_>) -> Result<u64, BarrierError> {
    Ok(storage.get_json(REPORTS)?.unwrap_or(0))
}

/// Returns the revocation of a certificate that a cluster has reported.
pub(super) fn find(storage: &mut Storage<'_>, serial: &str) -> Result<Option<RevocationEntry>, BarrierError> {
    Ok(storage.get_json::<UnifiedRevocation>(&[CERTS, serial].concat())?.map(|known| known.revoked))
}

/// Returns the folder with the revocations of `authority` that clusters have reported, and the name before the first one after the report `since`.
/// Names have the number of the report, the time in milliseconds, and the serial number.
pub(super) fn told_of(authority: &str, since: u64) -> (String, String) {
    (format!("{ALL_LISTED}{authority}/"), number_name(since + 1))
}

/// `LIST certs/unified-revoked`.
pub(super) fn list(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let mut reply = certs::serials(call, storage, CERTS, Vec::new())?;
    if let Body::Data(data) = &mut reply.body {
        let mut infos = Map::new();
        for serial in data.get("keys").and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str) {
            let known: Option<UnifiedRevocation> = storage.get_json(&[CERTS, serial].concat())?;
            infos.extend(known.map(|known| (serial.to_owned(), json!({ "revoking_clusters": known.clusters }))));
        }
        data.insert("key_info".to_owned(), infos.into());
    }
    Ok(reply)
}

/// Deletes a part of the certificates that expired before `end`, in seconds since 1970. Returns their number.
pub(super) fn forget(storage: &mut Storage<'_>, end: u64) -> Result<usize, BarrierError> {
    let mut names = storage.list(ENDS, &Page { after: None, limit: PART })?;
    names.retain(|name| *name < certs::time_name(end));
    for name in &names {
        let serial = name.split_once('.').map_or("", |(_, serial)| serial);
        let row = [CERTS, serial].concat();
        if let Some(known) = storage.get_json::<UnifiedRevocation>(&row)? {
            storage.delete(&listed(serial, &known));
        }
        storage.delete(&row);
        storage.delete(&[ENDS, name].concat());
    }
    Ok(names.len())
}
