//! State of the links for operators: connection, heartbeats, lag. Kept in memory on the active node.
//!
//! The JSON has the format that Vault's tools read (every `*_ms` is text), with the lag in seconds and records in addition.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use serde_json::{Map, Value, json};
use tokio::time::Instant;

use super::audit::AuditReport;
use super::freshness::LagTracker;
use super::primary::session::HEARTBEAT;
use super::secondary::applier::Phase;
use coffer_rules::SyncStatus;
use coffer_types::{Generation, Position, Timestamp, WalIndex};

/// Silence after which a heartbeat is missing, so the copy may lack newer writes. Half a second longer than the interval, to tolerate
/// network jitter.
const QUIET_MS: u64 = 1500;

/// Silence after which a link is shown as broken, even if its connection is open.
const BROKEN_MS: u64 = 5000;

const _: () = assert!(QUIET_MS as u128 > HEARTBEAT.as_millis() && BROKEN_MS > QUIET_MS);

/// State of the secondary's channel, as in gRPC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ChannelState {
    /// No connection is wanted.
    #[default]
    Idle,
    /// A connection is being opened.
    Connecting,
    /// The connection is open.
    Ready,
    /// The connection is broken and will be retried.
    TransientFailure,
}

impl ChannelState {
    fn word(self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::Connecting => "connecting",
            Self::Ready => "ready",
            Self::TransientFailure => "transient_failure",
        }
    }
}

/// State of the other end of a link.
#[derive(Clone, Debug, Default)]
pub struct PeerStatus {
    /// API address of its active node.
    pub api_addr: String,
    /// `https://host:port` of the cluster listener of its active node.
    pub cluster_addr: String,
    /// Of a DR secondary: the same of all its nodes.
    pub cluster_addrs: Vec<String>,
    /// Whether there is a stream.
    pub is_connected: bool,
    /// Time of its last message, by our clock.
    pub heard: Timestamp,
    /// Since when we read the stream. Silence before that does not count.
    pub listened: Timestamp,
    /// Time of the last heartbeat, by our clock.
    pub last_heartbeat: Timestamp,
    /// Round-trip time of the last heartbeat.
    pub heartbeat_ms: u64,
    /// Difference between both clocks.
    pub skew_ms: u64,
    /// Of a primary: the latest generation that it reported.
    pub generation: Generation,
    /// Of a primary: whether it is demoted.
    pub is_demoted: bool,
    /// Lag of the copy.
    pub freshness: LagTracker,
    /// Current state, as the status shows it.
    pub word: &'static str,
    /// Of a secondary: state of its audit devices.
    pub audit: AuditReport,
    /// Of a secondary: number of writes that this primary lacks and that wait for an operator there.
    pub diverged_writes: u64,
    /// Of a secondary: its last acknowledgement while it streamed.
    pub acknowledgement: Option<Acknowledgement>,
}

/// Proof that a secondary has committed the primary's history up to a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    /// The generation of the stream.
    pub generation: Generation,
    /// The record.
    pub wal: WalIndex,
    /// Whether the stream has no paths filter.
    pub is_complete: bool,
    /// Whether the secondary still receives records.
    pub is_streaming: bool,
}

/// The link of a secondary, as its primary sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecondaryLink {
    /// Name of the secondary.
    pub id: String,
    /// Whether the link works, and the secondary has accepted this primary's generation.
    pub is_following: bool,
    /// Number of records that the secondary has not acknowledged.
    pub lag_records: u64,
    /// `https://host:port` of its active node; of a DR secondary, of all nodes.
    pub cluster_addrs: Vec<String>,
}

/// State of a secondary's link to its primary.
#[derive(Clone, Debug, Default)]
struct PrimaryLinkState {
    connection: ChannelState,
    phase: Phase,
    primary: PeerStatus,
    known_addrs: Vec<String>,
    since: Timestamp,
    last_error: Option<String>,
    started: Timestamp,
    /// When the link was lost, if one is wanted.
    lost: Option<Instant>,
    link_count: u64,
}

#[derive(Debug, Default)]
struct Inner {
    following: PrimaryLinkState,
    secondaries: BTreeMap<String, PeerStatus>,
}

/// State of all links.
#[derive(Debug, Default)]
pub struct Status(Mutex<Inner>);

impl PeerStatus {
    /// Reports whether there is a stream with a message within `limit_ms`.
    fn is_heard_within(&self, limit_ms: u64, now: Timestamp) -> bool {
        self.is_connected && now.0.saturating_sub(self.heard.max(self.listened).0) <= limit_ms
    }

    /// Reports whether the link works.
    fn is_linked(&self, now: Timestamp) -> bool {
        self.is_heard_within(BROKEN_MS, now)
    }

    /// Age of the copy. Without a link, it is the age of the last reached mark; on a silent link, at least the age of the last message.
    fn lag_ms(&self, now: Timestamp) -> Option<u64> {
        let known = if self.is_connected { self.freshness.lag_ms(now) } else { self.freshness.age_ms(now) };
        let silence = now.0.saturating_sub(self.heard.0);
        if self.heard.0 == 0 || silence <= QUIET_MS { known } else { known.map(|known| known.max(silence)) }
    }
}

impl PrimaryLinkState {
    /// Number of missing records. Without a link, the secondary does not know what the primary has written since: then the number that is
    /// known to be missing, or `None` if there is none.
    fn lag_records(&self, now: Timestamp) -> Option<u64> {
        let freshness = &self.primary.freshness;
        let is_known = self.primary.is_linked(now) && freshness.has_primary_position();
        Some(freshness.records_behind()).filter(|behind| is_known || *behind > 0)
    }

    /// The channel's state, as the status shows it.
    fn shown(&self, now: Timestamp) -> ChannelState {
        match self.connection {
            ChannelState::Ready if !self.primary.is_linked(now) => ChannelState::TransientFailure,
            connection => connection,
        }
    }

    /// The secondary's state, as the status shows it.
    fn word(&self, now: Timestamp) -> &'static str {
        if self.shown(now) == ChannelState::Ready { word_of(self.phase) } else { "idle" }
    }
}

impl Status {
    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock()
    }

    /// Of a primary: updates the state of a secondary.
    pub fn of_secondary(&self, id: &str, change: impl FnOnce(&mut PeerStatus)) {
        change(self.inner().secondaries.entry(id.to_owned()).or_default());
    }

    /// Of a primary: removes a revoked secondary.
    pub fn forget_secondary(&self, id: &str) {
        self.inner().secondaries.remove(id);
    }

    /// Of a secondary: updates the state of its primary.
    pub fn of_primary(&self, change: impl FnOnce(&mut PeerStatus)) {
        change(&mut self.inner().following.primary);
    }

    /// Of a secondary: updates the channel's state.
    pub fn connection(&self, connection: ChannelState, error: Option<String>, now: Timestamp) {
        let mut inner = self.inner();
        let following = &mut inner.following;
        if following.connection != connection {
            following.since = now;
        }
        following.connection = connection;
        following.primary.is_connected = connection == ChannelState::Ready;
        match connection {
            ChannelState::Ready => {
                (following.started, following.lost, following.primary.listened) = (now, None, now);
                following.link_count += 1;
            }
            ChannelState::TransientFailure => following.lost = following.lost.or_else(|| Some(Instant::now())),
            ChannelState::Idle => following.lost = None,
            ChannelState::Connecting => {}
        }
        if error.is_some() {
            following.last_error = error;
        }
    }

    /// Of a secondary: updates the phase of its synchronization.
    pub fn phase(&self, phase: Phase, now: Timestamp) {
        let mut inner = self.inner();
        let following = &mut inner.following;
        if word_of(following.phase) != word_of(phase) {
            following.since = now;
        }
        if phase == Phase::Streaming {
            following.last_error = None;
        }
        following.phase = phase;
    }

    /// Of a secondary: updates the primary's addresses.
    pub fn known_addrs(&self, addrs: Vec<String>) {
        self.inner().following.known_addrs = addrs;
    }

    /// Clears the state after a role change.
    pub fn clear(&self) {
        *self.inner() = Inner::default();
    }

    /// Of a secondary: its distance from the primary, as far as the link tells.
    pub fn sync_status(&self, now: Timestamp) -> SyncStatus {
        let inner = self.inner();
        let PrimaryLinkState { connection, phase, primary, .. } = &inner.following;
        SyncStatus {
            is_connected: primary.is_heard_within(QUIET_MS, now),
            is_primary_inactive: primary.is_demoted,
            is_comparing: *connection == ChannelState::Ready && matches!(phase, Phase::Comparing | Phase::Fetching(_)),
            is_filtered: false,
            records_behind: primary.freshness.records_behind(),
            behind_ms: primary.lag_ms(now),
            generation: primary.generation,
        }
    }

    /// Of a primary: the links of its secondaries.
    pub fn secondaries(&self, now: Timestamp) -> Vec<SecondaryLink> {
        let link = |(id, peer): (&String, &PeerStatus)| SecondaryLink {
            id: id.clone(),
            is_following: peer.is_linked(now) && peer.word != "idle",
            lag_records: peer.freshness.records_behind(),
            cluster_addrs: peer.cluster_addrs.clone(),
        };
        self.inner().secondaries.iter().map(link).collect()
    }

    /// Of a secondary: time since the link was lost.
    pub fn disconnected_for(&self) -> Option<Duration> {
        self.inner().following.lost.map(|since| since.elapsed())
    }

    /// Of a secondary: number of links since this node became active.
    pub fn link_count(&self) -> u64 {
        self.inner().following.link_count
    }

    /// Of a primary: whether all connected secondaries have acknowledged `at`.
    pub fn is_drained(&self, at: WalIndex) -> bool {
        self.inner().secondaries.values().filter(|peer| peer.is_connected).all(|peer| peer.freshness.reached() >= at)
    }

    /// Of a primary: the last record that a secondary has acknowledged since this node became active.
    pub fn acknowledged(&self, id: &str) -> Option<WalIndex> {
        self.inner().secondaries.get(id).map(|peer| peer.freshness.reached())
    }

    /// Of a primary: the last acknowledgement of a secondary while it streamed.
    pub fn acknowledgement(&self, id: &str, now: Timestamp) -> Option<Acknowledgement> {
        let inner = self.inner();
        let peer = inner.secondaries.get(id)?;
        Some(Acknowledgement { is_streaming: peer.is_linked(now) && peer.word == word_of(Phase::Streaming), ..peer.acknowledgement? })
    }

    /// Of a primary: whether a secondary doesn't stream, or lags by more than a heartbeat and a round trip explain.
    pub(super) fn is_late(&self, id: &str, now: Timestamp) -> bool {
        let is_current = |peer: &PeerStatus| {
            let limit_ms = QUIET_MS + peer.heartbeat_ms.min(QUIET_MS);
            peer.is_linked(now) && peer.word == word_of(Phase::Streaming) && peer.lag_ms(now).is_none_or(|lag_ms| lag_ms <= limit_ms)
        };
        !self.inner().secondaries.get(id).is_some_and(is_current)
    }

    /// Of a primary: number of secondaries with a working link.
    pub(super) fn linked(&self, now: Timestamp) -> usize {
        self.inner().secondaries.values().filter(|peer| peer.is_linked(now)).count()
    }

    /// Lag of each secondary, or of this one: name, milliseconds and records, as far as they are known.
    pub(super) fn lags(&self, now: Timestamp) -> Vec<(String, Option<u64>, Option<u64>)> {
        let inner = self.inner();
        let following = &inner.following;
        let own = || (String::new(), following.primary.lag_ms(now), following.lag_records(now));
        let own = following.primary.freshness.fresh_at().is_some().then(own);
        let of = |(id, peer): (&String, &PeerStatus)| (id.clone(), peer.lag_ms(now), Some(peer.freshness.records_behind()));
        inner.secondaries.iter().map(of).chain(own).collect()
    }

    /// Of a primary: number of failing audit devices of each secondary. NaN without a working link.
    pub(super) fn audit_failing(&self, now: Timestamp) -> Vec<(String, f64)> {
        let count = |peer: &PeerStatus| {
            if peer.is_linked(now) { u32::try_from(peer.audit.failing.len()).map_or(f64::NAN, f64::from) } else { f64::NAN }
        };
        self.inner().secondaries.iter().map(|(id, peer)| (id.clone(), count(peer))).collect()
    }

    /// Of a primary: number of writes that each secondary has and this cluster lacks. NaN without a working link.
    pub(super) fn diverged_writes(&self, now: Timestamp) -> Vec<(String, f64)> {
        let count = |peer: &PeerStatus| {
            if peer.is_linked(now) { coffer_types::to_f64(peer.diverged_writes) } else { f64::NAN }
        };
        self.inner().secondaries.iter().map(|(id, peer)| (id.clone(), count(peer))).collect()
    }

    /// Of a primary: the difference between its clock and that of each secondary, in seconds. NaN without a working link.
    pub(super) fn clock_skews(&self, now: Timestamp) -> Vec<(String, f64)> {
        let skew = |peer: &PeerStatus| if peer.is_linked(now) { coffer_types::to_f64(peer.skew_ms) / 1000.0 } else { f64::NAN };
        self.inner().secondaries.iter().map(|(id, peer)| (id.clone(), skew(peer))).collect()
    }

    /// Of a secondary: the difference between its clock and the primary's, as last measured.
    pub(super) fn primary_skew_ms(&self) -> u64 {
        self.inner().following.primary.skew_ms
    }

    /// Of a primary: updates its position for disconnected secondaries.
    pub fn set_primary_position(&self, at: WalIndex, now: Timestamp) {
        self.inner().secondaries.values_mut().filter(|peer| !peer.is_linked(now)).for_each(|peer| peer.freshness.set_primary_position(at));
    }

    /// Of a secondary: its state, as the status shows it.
    pub fn state_word(&self, now: Timestamp) -> &'static str {
        self.inner().following.word(now)
    }

    /// The primary's part of the status.
    pub fn describe_primary(&self, now: Timestamp) -> Map<String, Value> {
        object(json!({ "state": "running", "secondaries": self.describe_secondaries(now) }))
    }

    /// The secondaries of this cluster, for the status.
    pub fn describe_secondaries(&self, now: Timestamp) -> Vec<Value> {
        let inner = self.inner();
        inner
            .secondaries
            .iter()
            .map(|(id, peer)| {
                let mut status = peer_shown(peer, Some(peer.freshness.records_behind()), now);
                status.insert("node_id".to_owned(), json!(id));
                if peer.cluster_addrs.len() > 1 {
                    status.insert("cluster_addresses".to_owned(), json!(peer.cluster_addrs));
                }
                status.insert("state".to_owned(), json!(if peer.is_linked(now) { peer.word } else { "idle" }));
                if peer.diverged_writes > 0 {
                    status.insert("diverged_writes".to_owned(), json!(peer.diverged_writes));
                }
                if peer.is_linked(now) && !peer.audit.failing.is_empty() {
                    status.insert("failing_audit_devices".to_owned(), json!(peer.audit.failing));
                    status.insert("refuses_requests".to_owned(), json!(peer.audit.is_blocked));
                }
                Value::Object(status)
            })
            .collect()
    }

    /// The secondary's part of the status. `at` is the position of its store.
    pub fn describe_secondary(&self, at: Position, now: Timestamp) -> Map<String, Value> {
        let inner = self.inner();
        let following = &inner.following;
        let (primary, connection) = (&following.primary, following.shown(now));
        let mut shown = object(json!({
            "state": following.word(now),
            "connection_state": connection.word(),
            "primary_cluster_addr": if primary.cluster_addr.is_empty() { following.known_addrs.first() } else { Some(&primary.cluster_addr) },
            "known_primary_cluster_addrs": following.known_addrs,
            "last_remote_wal": at.wal.0,
            "last_start": time_shown(following.started),
            "state_since": time_shown(following.since),
            "lag_records": following.lag_records(now),
            "lag_seconds": primary.lag_ms(now).map(seconds),
        }));
        let has_heartbeat = primary.last_heartbeat.0 > 0;
        let primaries = if has_heartbeat { vec![peer_shown(primary, following.lag_records(now), now)] } else { Vec::new() };
        let primaries = primaries.into_iter().map(Value::Object).collect();
        shown.insert("primaries".to_owned(), Value::Array(primaries));
        if let Some(error) = &following.last_error {
            shown.insert("last_error".to_owned(), json!(error));
            if shown["state"] == "idle" {
                shown.insert("state_reason".to_owned(), json!(error));
            }
        }
        if connection != following.connection {
            let last = primary.heard.max(primary.listened);
            let secs = now.0.saturating_sub(last.0) / 1000;
            let reason =
                format!("received nothing from the primary for {secs} s: check that it runs and that its cluster port is reachable");
            shown.insert("state_reason".to_owned(), json!(reason));
            shown.insert("state_since".to_owned(), json!(time_shown(last)));
        }
        if let Phase::Fetching(progress) = following.phase {
            let (done, total) = (progress.pages_done, progress.pages_total);
            shown.insert("sync_progress".to_owned(), json!(done));
            shown.insert("sync_total_keys".to_owned(), json!(total));
            shown.insert("merkle_sync_progress".to_owned(), json!({ "sync_progress": done, "sync_total_keys": total }));
            shown.insert("sync".to_owned(), json!({ "phase": "fetch", "pages_done": done, "pages_total": total, "rows": progress.rows }));
        }
        shown
    }
}

fn word_of(phase: Phase) -> &'static str {
    match phase {
        Phase::Idle => "idle",
        Phase::Comparing => "merkle-diff",
        Phase::Fetching(_) => "merkle-sync",
        Phase::Streaming => "stream-wals",
    }
}

#[expect(clippy::cast_precision_loss, reason = "a lag of more than 2^52 milliseconds may be rounded")]
fn seconds(ms: u64) -> f64 {
    ms as f64 / 1000.0
}

fn peer_shown(peer: &PeerStatus, lag_records: Option<u64>, now: Timestamp) -> Map<String, Value> {
    let whole_seconds = time_shown(Timestamp::from_secs(peer.last_heartbeat.secs())).replace(".000Z", "Z");
    let mut status = object(json!({
        "api_address": peer.api_addr,
        "cluster_address": peer.cluster_addr,
        "connection_status": if peer.is_linked(now) { "connected" } else { "disconnected" },
        "last_heartbeat": whole_seconds,
        "last_heartbeat_duration_ms": peer.heartbeat_ms.to_string(),
        "clock_skew_ms": peer.skew_ms.to_string(),
        "lag_records": lag_records,
        "lag_seconds": peer.lag_ms(now).map(seconds),
    }));
    if peer.is_demoted {
        status.insert("demoted".to_owned(), json!(true));
    }
    // Before the first synchronization has finished, the copy has no age: zero would mean that it is complete.
    if let Some(age) = peer.freshness.age_ms(now) {
        status.insert("replication_primary_canary_age_ms".to_owned(), json!(age.to_string()));
    }
    status
}

/// Formats a time. Clients expect Go's zero time for "never", not 1970.
fn time_shown(time: Timestamp) -> String {
    if time.0 == 0 { "0001-01-01T00:00:00Z".to_owned() } else { time.rfc3339() }
}

fn object(value: Value) -> Map<String, Value> {
    match value {
        Value::Object(map) => map,
        _ => Map::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn milliseconds_are_text_and_lag_is_a_number() {
        let status = Status::default();
        status.of_secondary("eu-west", |peer| {
            peer.is_connected = true;
            peer.heartbeat_ms = 11;
            peer.last_heartbeat = Timestamp(1_770_798_041_000);
            peer.freshness.mark(Timestamp(1000), WalIndex(4));
            peer.freshness.reach(WalIndex(4));
            peer.freshness.mark(Timestamp(2000), WalIndex(6));
        });
        let output = Value::Object(status.describe_primary(Timestamp(3500)));
        let peer = &output["secondaries"][0];
        assert_eq!(peer["node_id"], "eu-west");
        assert_eq!(peer["connection_status"], "connected");
        assert_eq!(peer["last_heartbeat"], "2026-02-11T08:20:41Z");
        assert_eq!(peer["last_heartbeat_duration_ms"], "11");
        assert_eq!(peer["replication_primary_canary_age_ms"], "2500");
        assert_eq!((&peer["lag_records"], &peer["lag_seconds"]), (&json!(2), &json!(2.5)));
    }

    #[test]
    fn without_a_link_the_lag_grows() {
        let status = Status::default();
        status.of_secondary("eu-west", |peer| {
            peer.word = "stream-wals";
            peer.freshness.mark(Timestamp(1000), WalIndex(4));
            peer.freshness.reach(WalIndex(4));
        });
        status.set_primary_position(WalIndex(9), Timestamp(3500));
        let output = Value::Object(status.describe_primary(Timestamp(3500)));
        let peer = &output["secondaries"][0];
        assert_eq!((&peer["state"], &peer["lag_records"], &peer["lag_seconds"]), (&json!("idle"), &json!(5), &json!(2.5)));
    }

    #[test]
    fn a_secondary_without_a_link_does_not_know_its_lag_in_records() {
        let status = Status::default();
        let lag = |now| {
            let now = Timestamp(now);
            let output = status.describe_secondary(Position { wal: WalIndex(7), ..Position::default() }, now);
            assert_eq!(output["last_remote_wal"], 7);
            let measured = status.lags(now).first().and_then(|(_, _, records)| *records);
            assert!(measured.is_none() || json!(measured) == output["lag_records"], "{measured:?} {output:?}");
            output["lag_records"].clone()
        };
        // The secondary has restarted, and its primary is unreachable.
        status.of_primary(|primary| primary.freshness.reach(WalIndex(7)));
        status.connection(ChannelState::TransientFailure, Some("no route".to_owned()), Timestamp(1000));
        assert_eq!(lag(1000), Value::Null);
        status.connection(ChannelState::Ready, None, Timestamp(2000));
        assert_eq!(lag(2000), Value::Null, "the primary has not reported its position yet");
        status.of_primary(|primary| {
            primary.heard = Timestamp(2100);
            primary.freshness.mark(Timestamp(2100), WalIndex(7));
        });
        assert_eq!(lag(2200), 0);
        status.connection(ChannelState::TransientFailure, None, Timestamp(3000));
        assert_eq!(lag(3000), Value::Null);
        status.of_primary(|primary| primary.freshness.set_primary_position(WalIndex(9)));
        assert_eq!(lag(3000), 2, "these are known to be missing");
    }

    /// The stream is open, but the network between the clusters drops everything.
    #[test]
    fn a_silent_link_lags_immediately_and_is_reported_as_broken_soon() {
        let status = Status::default();
        let heard = |peer: &mut PeerStatus| {
            (peer.is_connected, peer.word, peer.heard) = (true, "stream-wals", Timestamp(10_000));
            peer.freshness.mark(Timestamp(10_000), WalIndex(4));
            peer.freshness.reach(WalIndex(4));
        };
        status.connection(ChannelState::Ready, None, Timestamp(9000));
        status.phase(Phase::Streaming, Timestamp(9000));
        status.of_primary(heard);
        status.of_secondary("eu-west", heard);
        for (now, lag, connection, state, peer_state) in [
            (10_900, 0.0, "ready", "stream-wals", "connected"),
            (12_000, 2.0, "ready", "stream-wals", "connected"),
            (16_000, 6.0, "transient_failure", "idle", "disconnected"),
        ] {
            let now = Timestamp(now);
            let shown = Value::Object(status.describe_secondary(Position::default(), now));
            let reported = (&shown["lag_seconds"], &shown["connection_state"], &shown["state"]);
            assert_eq!(reported, (&json!(lag), &json!(connection), &json!(state)), "{now:?}");
            let peer = &status.describe_secondaries(now)[0];
            let reported = (&peer["lag_seconds"], &peer["connection_status"], &peer["state"]);
            assert_eq!(reported, (&json!(lag), &json!(peer_state), &json!(state)), "{now:?}");
            assert!(status.lags(now).iter().all(|(_, ms, _)| ms.map(seconds) == Some(lag)), "metrics say the same");
            assert_eq!(status.sync_status(now).is_connected, lag == 0.0, "a promotion now may miss something");
            assert_eq!(status.linked(now), usize::from(peer_state == "connected"));
        }
        let shown = status.describe_secondary(Position::default(), Timestamp(16_000));
        assert!(
            shown["state_reason"].as_str().is_some_and(|why| why.starts_with("received nothing from the primary for 6 s")),
            "{shown:?}"
        );
        assert_eq!(shown["state_since"], json!(time_shown(Timestamp(10_000))), "it is idle since then");
        // Silence does not count while the stream is not read because too many records wait.
        status.of_primary(|primary| primary.listened = Timestamp(15_000));
        assert_eq!(status.state_word(Timestamp(16_000)), "stream-wals");
    }

    #[test]
    fn a_disconnected_secondary_is_idle_and_reports_the_reason() {
        let status = Status::default();
        status.known_addrs(vec!["https://p:8201".to_owned()]);
        status.connection(ChannelState::Connecting, None, Timestamp(1));
        let output = Value::Object(status.describe_secondary(Position::default(), Timestamp(3)));
        assert_eq!((&output["state"], &output["connection_state"]), (&json!("idle"), &json!("connecting")));
        assert_eq!((&output["primary_cluster_addr"], &output["last_start"]), (&json!("https://p:8201"), &json!("0001-01-01T00:00:00Z")));
        assert_eq!((&output["lag_seconds"], &output["primaries"]), (&Value::Null, &json!([])));
        status.phase(Phase::Streaming, Timestamp(1));
        status.connection(ChannelState::TransientFailure, Some("no route".to_owned()), Timestamp(2));
        let output = Value::Object(status.describe_secondary(Position::default(), Timestamp(3)));
        assert_eq!((&output["state"], &output["connection_state"]), (&json!("idle"), &json!("transient_failure")));
        assert_eq!((&output["last_error"], &output["state_reason"]), (&json!("no route"), &json!("no route")));
        status.connection(ChannelState::Connecting, None, Timestamp(3));
        assert!(status.disconnected_for().is_some(), "until there is a link again");
        status.connection(ChannelState::Ready, None, Timestamp(4));
        assert_eq!(status.describe_secondary(Position::default(), Timestamp(5))["state"], "stream-wals");
        assert_eq!((status.disconnected_for(), status.link_count()), (None, 1));
    }
}
