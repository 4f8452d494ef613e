//! Converts messages between clusters to and from their wire format. Invalid messages are errors, never defaults.
//!
//! Not here: sending them.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::wire::replication as wire;
use super::wire::replication::from_primary::Kind as ToSecondary;
use super::wire::replication::from_secondary::Kind as ToPrimary;
use super::wire::replication::primary_call::Operation as WireOperation;
use super::wire::replication::{from_primary, from_secondary};
use coffer_core::access::control_group::Approval;
use coffer_core::set::{HistoryResponse, PromotionAck, PromotionNotice, SiteState, SuccessorCluster};
use coffer_core::{BootstrapPackage, Offer, PrimaryWriteRequest, PrimaryWriteResponse};
use coffer_sdk::Operation;
use coffer_shipping::link::{FilteredRecords, FromPrimary, FromSecondary};
use coffer_shipping::page_hashes::{Differences, FAN_OUT, PageHashes, PartHash};
use coffer_shipping::{AuditReport, AuditTrial};
use coffer_state_machine::{DrState, HistoryRange, Op, PageId, decode_dr_state, encode_dr_state};
use coffer_types::condition::Condition;
use coffer_types::{ExactNumbers, Generation, HistoryHash, Position, RowKey, Scope, Secret, SetId, Timestamp, Ttl, WalIndex, release};

/// An error for a message that this version cannot decode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed message from the other cluster: {0}")]
pub(super) struct WireError(&'static str);

/// tonic creates a zstd context for each message, which costs more than a request. A small message would save only a few bytes.
pub(super) fn is_worth_compressing(len: usize) -> bool {
    len >= 4096
}

fn position(position: Position) -> Option<wire::Position> {
    Some(wire::Position { wal: position.wal.0, history: Bytes::copy_from_slice(&position.history.0) })
}

fn read_position(position: Option<wire::Position>) -> Result<Position, WireError> {
    let position = position.ok_or(WireError("a position is missing"))?;
    let history = position.history.as_ref().try_into().map_err(|_| WireError("a history hash has 32 bytes"))?;
    Ok(Position { wal: WalIndex(position.wal), history: HistoryHash(history) })
}

fn read_page(page: u32) -> Result<PageId, WireError> {
    u16::try_from(page).map(PageId).map_err(|_| WireError("no such page"))
}

/// Zero stands for shared rows.
fn read_scope(scope: u32) -> Result<Scope, WireError> {
    match scope {
        0 => Ok(Scope::Shared),
        scope => u8::try_from(scope).ok().and_then(Scope::from_u8).ok_or(WireError("no such scope")),
    }
}

fn write_scope(scope: Scope) -> u32 {
    if scope == Scope::Shared { 0 } else { scope as u32 }
}

fn read_state(state: &Bytes) -> Result<Option<Box<DrState>>, WireError> {
    if state.is_empty() {
        return Ok(None);
    }
    decode_dr_state(state).map(|state| Some(Box::new(state))).map_err(|_| WireError("the state of a DR primary is invalid"))
}

fn read_pages(pages: Vec<u32>) -> Result<Vec<PageId>, WireError> {
    pages.into_iter().map(read_page).collect()
}

fn pages(pages: Vec<PageId>) -> Vec<u32> {
    pages.into_iter().map(|page| page.0.into()).collect()
}

fn page_hashes(PageHashes { round, part_pages, ranges }: PageHashes) -> from_secondary::ComparePages {
    from_secondary::ComparePages {
        sums: ranges.iter().flat_map(|(_, hashes)| hashes.as_flattened()).copied().collect(),
        round,
        ranges: ranges.iter().map(|(first, _)| first.0.into()).collect(),
        part_pages: u32::try_from(part_pages).unwrap_or(u32::MAX),
        ..Default::default()
    }
}

fn read_page_hashes(compare: from_secondary::ComparePages) -> Result<PageHashes, WireError> {
    let from_secondary::ComparePages { sums, round, ranges, part_pages, .. } = compare;
    if sums.len() != ranges.len() * size_of::<[PartHash; FAN_OUT]>() {
        return Err(WireError("the number of checksums and pages differs"));
    }
    let hashes: &[PartHash] = sums.as_chunks().0;
    let ranges = read_pages(ranges)?.into_iter().zip(hashes.as_chunks().0.iter().copied()).collect();
    Ok(PageHashes { round, part_pages: part_pages as usize, ranges })
}

fn read_write(wire::Write { path, value }: wire::Write) -> Op {
    let key = RowKey::shared(path);
    match value {
        Some(value) => Op::Put { key, value },
        None => Op::Delete { key },
    }
}

pub(super) fn from_secondary(message: FromSecondary) -> wire::FromSecondary {
    let kind = match message {
        FromSecondary::Hello { have, generation, filling, api_addr, cluster_addr, site } => ToPrimary::Hello(from_secondary::Hello {
            have: position(have),
            generation: generation.0,
            filling,
            api_addr,
            cluster_addr,
            has_filters: release::HAS_FILTERS,
            site,
        }),
        FromSecondary::Ack { upto } => ToPrimary::Ack(from_secondary::Ack { upto: position(upto) }),
        FromSecondary::ComparePages { scope, hashes } => {
            ToPrimary::ComparePages(from_secondary::ComparePages { scope: write_scope(scope), ..page_hashes(hashes) })
        }
        FromSecondary::FetchPages { scope, pages: requested } => {
            ToPrimary::FetchPages(from_secondary::FetchPages { pages: pages(requested), scope: write_scope(scope) })
        }
        FromSecondary::Heartbeat { sent, audit, diverged_writes } => {
            ToPrimary::Heartbeat(from_secondary::Heartbeat { sent_ms: sent.0, audit: Some(audit_report(audit)), diverged_writes })
        }
    };
    wire::FromSecondary { kind: Some(kind) }
}

pub(super) fn read_from_secondary(message: wire::FromSecondary) -> Result<FromSecondary, WireError> {
    Ok(match message.kind.ok_or(WireError("unknown message"))? {
        ToPrimary::Hello(hello) => FromSecondary::Hello {
            have: read_position(hello.have)?,
            generation: Generation(hello.generation),
            filling: hello.filling,
            api_addr: hello.api_addr,
            cluster_addr: hello.cluster_addr,
            site: hello.site,
        },
        ToPrimary::Ack(ack) => FromSecondary::Ack { upto: read_position(ack.upto)? },
        ToPrimary::ComparePages(compare) => {
            FromSecondary::ComparePages { scope: read_scope(compare.scope)?, hashes: read_page_hashes(compare)? }
        }
        ToPrimary::FetchPages(fetch) => FromSecondary::FetchPages { scope: read_scope(fetch.scope)?, pages: read_pages(fetch.pages)? },
        ToPrimary::Heartbeat(heartbeat) => FromSecondary::Heartbeat {
            sent: Timestamp(heartbeat.sent_ms),
            audit: read_audit_report(heartbeat.audit.unwrap_or_default()),
            diverged_writes: heartbeat.diverged_writes,
        },
    })
}

pub(super) fn from_primary(message: FromPrimary) -> wire::FromPrimary {
    let kind = match message {
        FromPrimary::Streaming { generation, position: at, timelines } => {
            ToSecondary::Streaming(from_primary::Streaming { generation: generation.0, position: position(at), timelines })
        }
        FromPrimary::Resync { why, generation, snapshot, promotions, timelines, state, history_start, used_pages } => {
            ToSecondary::Resync(from_primary::Resync {
                why,
                generation: generation.0,
                snapshot: position(snapshot),
                promotions,
                timelines,
                compares_ranges: release::COMPARES_RANGES,
                history_start: history_start.0,
                used_pages: u32::try_from(used_pages).unwrap_or_default(),
                state: state.as_deref().map(encode_dr_state).unwrap_or_default(),
            })
        }
        FromPrimary::Records { generation, after, records } => {
            ToSecondary::Records(from_primary::Records { generation: generation.0, after: position(after), records })
        }
        FromPrimary::Filtered { generation, records: FilteredRecords { after, upto, at, ops } } => {
            let write = |op: Op| wire::Write { path: op.key().path.to_string(), value: op.value().cloned() };
            ToSecondary::Filtered(from_primary::Filtered {
                generation: generation.0,
                after: position(after),
                upto: position(upto),
                at_ms: at.0,
                writes: ops.into_iter().map(write).collect(),
            })
        }
        FromPrimary::Differing(Differences { round, pages: differing }) => {
            ToSecondary::Differing(from_primary::Differing { round, pages: pages(differing) })
        }
        FromPrimary::Rows { page, rows, is_last } => ToSecondary::Rows(from_primary::Rows {
            page: page.0.into(),
            rows: rows.into_iter().map(|(path, value)| wire::Row { path, value }).collect(),
            is_last,
        }),
        FromPrimary::Heartbeat {
            now,
            echo,
            position: at,
            generation,
            cluster_addrs,
            api_addr,
            cluster_addr,
            trial,
            is_demoted,
            filter,
        } => ToSecondary::Heartbeat(from_primary::Heartbeat {
            now_ms: now.0,
            echo_ms: echo.0,
            position: position(at),
            generation: generation.0,
            cluster_addrs,
            api_addr,
            cluster_addr,
            trial: trial.map(|AuditTrial { id, kind, options }| wire::AuditTrial { id, kind, options: options.into_iter().collect() }),
            is_demoted,
            filter,
        }),
    };
    wire::FromPrimary { kind: Some(kind) }
}

pub(super) fn read_from_primary(message: wire::FromPrimary) -> Result<FromPrimary, WireError> {
    Ok(match message.kind.ok_or(WireError("unknown message"))? {
        ToSecondary::Streaming(streaming) => FromPrimary::Streaming {
            generation: Generation(streaming.generation),
            position: read_position(streaming.position)?,
            timelines: streaming.timelines,
        },
        ToSecondary::Resync(resync) => FromPrimary::Resync {
            why: resync.why,
            generation: Generation(resync.generation),
            snapshot: read_position(resync.snapshot)?,
            promotions: resync.promotions,
            timelines: resync.timelines,
            state: read_state(&resync.state)?,
            history_start: WalIndex(resync.history_start),
            used_pages: resync.used_pages as usize,
        },
        ToSecondary::Records(records) => FromPrimary::Records {
            generation: Generation(records.generation),
            after: read_position(records.after)?,
            records: records.records,
        },
        ToSecondary::Filtered(filtered) => FromPrimary::Filtered {
            generation: Generation(filtered.generation),
            records: FilteredRecords {
                after: read_position(filtered.after)?,
                upto: read_position(filtered.upto)?,
                at: Timestamp(filtered.at_ms),
                ops: filtered.writes.into_iter().map(read_write).collect(),
            },
        },
        ToSecondary::Differing(differing) => {
            FromPrimary::Differing(Differences { round: differing.round, pages: read_pages(differing.pages)? })
        }
        ToSecondary::Rows(rows) => FromPrimary::Rows {
            page: read_page(rows.page)?,
            rows: rows.rows.into_iter().map(|row| (row.path, row.value)).collect(),
            is_last: rows.is_last,
        },
        ToSecondary::Heartbeat(heartbeat) => FromPrimary::Heartbeat {
            now: Timestamp(heartbeat.now_ms),
            echo: Timestamp(heartbeat.echo_ms),
            position: read_position(heartbeat.position)?,
            generation: Generation(heartbeat.generation),
            cluster_addrs: heartbeat.cluster_addrs,
            api_addr: heartbeat.api_addr,
            cluster_addr: heartbeat.cluster_addr,
            trial: heartbeat.trial.map(|trial| AuditTrial { id: trial.id, kind: trial.kind, options: trial.options.into_iter().collect() }),
            is_demoted: heartbeat.is_demoted,
            filter: heartbeat.filter,
        },
    })
}

/// Maximum number of audit devices in a report, and maximum length of each text. They are shown to operators.
const REPORTED_MAX: usize = 32;
const REPORTED_CHARS_MAX: usize = 300;

fn audit_report(report: AuditReport) -> wire::AuditReport {
    let AuditReport { failing, is_blocked, tried } = report;
    let tried = tried.map(|(id, problem)| wire::AuditTried { id, problem });
    wire::AuditReport { failing: failing.into_iter().collect(), is_blocked, tried }
}

fn read_audit_report(report: wire::AuditReport) -> AuditReport {
    let short = |text: String| text.chars().take(REPORTED_CHARS_MAX).collect::<String>();
    AuditReport {
        failing: report.failing.into_iter().take(REPORTED_MAX).map(|(path, why)| (short(path), short(why))).collect(),
        is_blocked: report.is_blocked,
        tried: report.tried.map(|tried| (tried.id, tried.problem.map(short))),
    }
}

const OPERATIONS: [(Operation, WireOperation); 7] = [
    (Operation::Read, WireOperation::Read),
    (Operation::List, WireOperation::List),
    (Operation::Create, WireOperation::Create),
    (Operation::Update, WireOperation::Update),
    (Operation::Patch, WireOperation::Patch),
    (Operation::Delete, WireOperation::Delete),
    (Operation::Help, WireOperation::Help),
];

fn json(object: &impl Serialize) -> Bytes {
    serde_json::to_vec(object).expect("texts and numbers are JSON").into()
}

fn read_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, WireError> {
    serde_json::from_slice(bytes).map_err(|_| WireError("not a JSON object"))
}

pub(super) fn primary_call(call: PrimaryWriteRequest) -> wire::PrimaryCall {
    let operation = OPERATIONS.iter().find(|(ours, _)| *ours == call.operation).map_or(WireOperation::Unspecified, |(_, theirs)| *theirs);
    wire::PrimaryCall {
        request_id: call.request_id,
        operation: operation.into(),
        path: call.path,
        data: call.exact_numbers.and_then(|exact| exact.render(&call.data).ok()).map_or_else(|| json(&call.data), Into::into),
        payload: call.payload,
        namespace: call.namespace,
        policies: call.policies,
        display_name: call.display_name,
        entity_id: call.entity_id,
        entity_epoch: call.entity_epoch,
        portable_key: call.portable_key,
        accessor: call.accessor,
        remote: call.remote,
        wrap_ttl: call.wrap_ttl.map(|ttl| ttl.0),
        condition: call.condition.as_ref().map(Condition::header).map(|(name, value)| format!("{name}: {value}")),
        confirms: call.offer.confirms,
        proves_primacy: call.offer.proves_primacy,
        approval: call.approval.map(|Approval { operation, mount_accessor, approvers }| wire::Approval {
            operation,
            mount_accessor,
            approvers,
        }),
    }
}

pub(super) fn read_primary_call(call: wire::PrimaryCall) -> Result<PrimaryWriteRequest, WireError> {
    let wanted = call.operation();
    let found = OPERATIONS.iter().find(|(_, theirs)| *theirs == wanted);
    let condition = |header: &str| header.split_once(": ").and_then(|(name, value)| Condition::of_header(name, value));
    let data = read_json(&call.data)?;
    Ok(PrimaryWriteRequest {
        exact_numbers: ExactNumbers::find(&call.data, &data),
        condition: call.condition.map(|header| condition(&header).ok_or(WireError("unknown condition"))).transpose()?,
        operation: found.ok_or(WireError("unknown operation"))?.0,
        data,
        request_id: call.request_id,
        path: call.path,
        payload: call.payload,
        namespace: call.namespace,
        policies: call.policies,
        display_name: call.display_name,
        entity_id: call.entity_id,
        entity_epoch: call.entity_epoch,
        portable_key: call.portable_key,
        accessor: call.accessor,
        remote: call.remote,
        wrap_ttl: call.wrap_ttl.map(Ttl),
        offer: Offer { confirms: call.confirms, proves_primacy: call.proves_primacy },
        approval: call.approval.map(|wire::Approval { operation, mount_accessor, approvers }| Approval {
            operation,
            mount_accessor,
            approvers,
        }),
    })
}

pub(super) fn primary_reply(reply: PrimaryWriteResponse) -> wire::PrimaryReply {
    wire::PrimaryReply {
        status: reply.status.into(),
        errors: reply.errors,
        data: reply.data.as_ref().map(json),
        warnings: reply.warnings,
        position: position(reply.position),
        retained_until_ms: reply.retained_until.map(|time| time.0),
        delegation: reply.delegation.map(|delegation| json(&delegation)),
    }
}

pub(super) fn read_primary_reply(reply: wire::PrimaryReply) -> Result<PrimaryWriteResponse, WireError> {
    Ok(PrimaryWriteResponse {
        status: u16::try_from(reply.status).map_err(|_| WireError("no such status"))?,
        errors: reply.errors,
        data: reply.data.map(|data| read_json(&data)).transpose()?,
        warnings: reply.warnings,
        position: read_position(reply.position)?,
        retained_until: reply.retained_until_ms.map(Timestamp),
        delegation: reply.delegation.map(|delegation| read_json(&delegation)).transpose()?,
    })
}

/// Contains the root key in plain text: TLS encrypts the connection, and the encoder copies the key.
pub(super) fn package(package: BootstrapPackage) -> wire::BootstrapReply {
    wire::BootstrapReply {
        set: package.set.as_str().to_owned(),
        generation: package.generation.0,
        root_key: Bytes::copy_from_slice(package.root_key.expose()),
        raw_rows: package.raw_rows.into_iter().map(|(path, value)| wire::Row { path, value }).collect(),
        cluster_addrs: package.cluster_addrs,
        dev_root_token: package.dev_root_token.map(|token| token.expose().clone()),
    }
}

pub(super) fn read_package(reply: wire::BootstrapReply) -> BootstrapPackage {
    BootstrapPackage {
        set: SetId::new(reply.set),
        generation: Generation(reply.generation),
        root_key: Secret::new(reply.root_key.to_vec()),
        raw_rows: reply.raw_rows.into_iter().map(|row| (row.path, row.value)).collect(),
        cluster_addrs: reply.cluster_addrs,
        dev_root_token: reply.dev_root_token.map(Secret::new),
    }
}

pub(super) fn site_state(state: &SiteState) -> wire::SiteState {
    wire::SiteState { json: serde_json::to_vec(state).expect("texts and numbers are JSON").into() }
}

pub(super) fn encode_promotion_notice(notice: &PromotionNotice) -> wire::FenceRequest {
    let PromotionNotice { set, generation, successor, last_common_wal } = notice.clone();
    wire::FenceRequest {
        set: set.as_str().to_owned(),
        generation: generation.0,
        cluster_id: successor.cluster_id,
        cluster_addrs: successor.cluster_addrs,
        api_addr: successor.api_addr,
        parted_wal: last_common_wal,
    }
}

pub(super) fn read_succession(request: wire::FenceRequest) -> PromotionNotice {
    let wire::FenceRequest { set, generation, cluster_id, cluster_addrs, api_addr, parted_wal: last_common_wal } = request;
    let successor = SuccessorCluster { cluster_id, cluster_addrs, api_addr };
    PromotionNotice { set: SetId::new(set), generation: Generation(generation), successor, last_common_wal }
}

pub(super) fn encode_promotion_ack(ack: PromotionAck) -> wire::FenceReply {
    let PromotionAck { latest, is_accepted, is_settled, position: end, last_common_wal } = ack;
    wire::FenceReply { generation: latest.0, is_yours: is_accepted, is_settled, position: position(end), parted_wal: last_common_wal }
}

pub(super) fn read_heard(reply: wire::FenceReply) -> Result<PromotionAck, WireError> {
    let position = read_position(reply.position)?;
    let wire::FenceReply { generation, is_yours: is_accepted, is_settled, parted_wal: last_common_wal, .. } = reply;
    Ok(PromotionAck { latest: Generation(generation), is_accepted, is_settled, position, last_common_wal })
}

pub(super) fn history_response(response: HistoryResponse) -> wire::HistoryReply {
    let HistoryResponse { is_dr, range, positions } = response;
    let positions = positions.into_iter().filter_map(position).collect();
    wire::HistoryReply { first: position(range.first), last: position(range.last), positions, is_dr }
}

pub(super) fn read_history_response(reply: wire::HistoryReply) -> Result<HistoryResponse, WireError> {
    let range = HistoryRange { first: read_position(reply.first)?, last: read_position(reply.last)? };
    let positions = reply.positions.into_iter().map(|position| read_position(Some(position))).collect::<Result<_, _>>()?;
    Ok(HistoryResponse { is_dr: reply.is_dr, range, positions })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_messages_are_errors() {
        assert!(read_from_primary(wire::FromPrimary { kind: None }).is_err());
        assert!(read_from_secondary(wire::FromSecondary { kind: None }).is_err());
        let short = from_secondary::ComparePages { sums: Bytes::from_static(&[0; 31]), ..Default::default() };
        assert!(read_page_hashes(from_secondary::ComparePages { round: 1, ranges: vec![0], ..short.clone() }).is_err());
        assert!(read_from_secondary(wire::FromSecondary { kind: Some(ToPrimary::ComparePages(short)) }).is_err());
        let ack = from_secondary::Ack { upto: Some(wire::Position { wal: 1, history: Bytes::from_static(b"short") }) };
        assert!(read_from_secondary(wire::FromSecondary { kind: Some(ToPrimary::Ack(ack)) }).is_err());
        let fetch = from_secondary::FetchPages { pages: vec![70_000], scope: 0 };
        assert!(read_from_secondary(wire::FromSecondary { kind: Some(ToPrimary::FetchPages(fetch)) }).is_err());
        assert!(read_primary_call(wire::PrimaryCall { data: Bytes::from_static(b"{}"), ..Default::default() }).is_err());
    }

    #[test]
    fn a_call_without_a_caller_keeps_its_bytes() {
        let call = primary_call(PrimaryWriteRequest::of_cluster(String::new(), "sys/a", serde_json::Map::new()));
        assert_eq!(prost::Message::encode_to_vec(&call), b"\x10\x04\x1a\x05sys/a\x22\x02{}");
    }

    #[test]
    fn calls_round_trip() {
        for (operation, _) in OPERATIONS {
            let call = PrimaryWriteRequest {
                request_id: "r".into(),
                operation,
                path: "secret/data/a".into(),
                data: serde_json::from_str(r#"{"z": {"n": [1, null]}, "a": "ü"}"#).unwrap(),
                payload: Bytes::from_static(b"\xff"),
                namespace: "kde12".into(),
                policies: vec!["a".into(), "b".into()],
                display_name: "d".into(),
                entity_id: "e".into(),
                entity_epoch: Some(0),
                portable_key: Some("k".into()),
                accessor: "c".into(),
                remote: "127.0.0.1".into(),
                wrap_ttl: Some(Ttl(60)),
                approval: Some(Approval { operation: "create".into(), mount_accessor: "kv_1".into(), approvers: vec!["b".into()] }),
                offer: Offer { confirms: true, proves_primacy: false },
                condition: Some(Condition::Unchanged("a.b".into())),
                exact_numbers: None,
            };
            assert!(read_primary_call(primary_call(call.clone())).unwrap() == call);
        }
    }
}
