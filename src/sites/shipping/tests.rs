//! Two clusters in one process: each has a store in memory and a log of one node. Channels link them.

mod filtered;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use parking::{Cuttable, channel, resets};
use tokio_util::sync::CancellationToken;

use super::link::*;
use super::*;
use crate::AuditProbe;
use bytes::Bytes;
use coffer_raft::{ApplyObserver, Consensus, Member, SingleNodeLog};
use coffer_state_machine::{ApplyOutcome, Batch, Command, KeyUse, Op, WalLog};
use coffer_state_machine::{PrimaryState, SyncState};
use coffer_storage::MemStore;
use coffer_types::Timestamp;
use coffer_types::{Generation, KeyPrefix, Position, Scope, SetId, SystemClock, WalIndex};

mod parking {
    //! A channel that can be disconnected.

    use futures::StreamExt;
    use futures::stream::BoxStream;
    use tokio::sync::mpsc;
    use tokio_stream::wrappers::ReceiverStream;
    use tokio_util::sync::CancellationToken;

    use crate::link::LinkError;

    pub type Cuttable<T> = BoxStream<'static, Result<T, LinkError>>;

    pub fn channel<T: Send + 'static>(cut: &CancellationToken) -> (mpsc::Sender<T>, Cuttable<T>) {
        let (out, rx) = mpsc::channel(2);
        let stream = ReceiverStream::new(rx).map(Ok).take_until(cut.clone().cancelled_owned());
        (out, stream.boxed())
    }

    /// Resets the stream when it is dropped, as a connection does: messages in flight are lost in both directions.
    pub fn resets<T: Send + 'static>(stream: Cuttable<T>, cut: &CancellationToken) -> Cuttable<T> {
        let reset = cut.clone().drop_guard();
        stream.inspect(move |_| _ = &reset).boxed()
    }
}

/// Connects to one cluster until it is disconnected.
struct TestLink {
    to: Mutex<Option<ReplicationHandle>>,
    cut: Mutex<CancellationToken>,
    connects: AtomicUsize,
    is_down: Mutex<bool>,
}

#[async_trait]
impl Link for TestLink {
    async fn connect(&self, addrs: &[String]) -> Result<Duplex<FromSecondary, FromPrimary>, LinkError> {
        assert!(!addrs.is_empty());
        if *self.is_down.lock() {
            return Err(LinkError::Unreachable("down".to_owned()));
        }
        self.connects.fetch_add(1, Ordering::Relaxed);
        let cut = CancellationToken::new();
        *self.cut.lock() = cut.clone();
        let (to_primary, from_secondary): (_, Cuttable<FromSecondary>) = channel(&cut);
        let (to_secondary, from_primary) = channel(&cut);
        let primary = self.to.lock().clone().unwrap();
        tokio::spawn(async move { primary.accept("eu".to_owned(), Duplex { out: to_secondary, incoming: from_secondary }).await });
        // A secondary commits an entry before it sends its greeting, so messages of the primary may arrive first.
        tokio::time::sleep(Duration::from_millis(5)).await;
        Ok(Duplex { out: to_primary, incoming: resets(from_primary, &cut) })
    }
}

#[derive(Default)]
struct TestRecord {
    known: Mutex<Vec<String>>,
    /// The addresses for secondaries, if not those of the nodes.
    configured_addrs: Mutex<Option<Vec<String>>>,
    /// The error of the next attempt to set writes aside.
    keeps_nothing: Mutex<Option<String>>,
    audit: Mutex<AuditReport>,
    /// Prefix of the rows that the secondary does not get.
    filter: Mutex<Option<&'static str>>,
    learned_filter: Mutex<Bytes>,
    /// Number of comparisons with the primary.
    comparisons: AtomicUsize,
    observed_generation: tokio::sync::watch::Sender<Generation>,
}

#[async_trait]
impl ControlPlane for TestRecord {
    fn primary_addrs(&self) -> Vec<String> {
        self.known.lock().clone()
    }
    async fn store_primary_addrs(&self, addrs: Vec<String>) {
        *self.known.lock() = addrs;
    }
    fn configured_addrs(&self) -> Option<Vec<String>> {
        self.configured_addrs.lock().clone()
    }
    fn site_report(&self) -> Result<Bytes, String> {
        Ok(Bytes::from_static(b"report"))
    }
    async fn admit_primary(&self) -> Result<(), String> {
        Ok(())
    }
    fn admit(&self, _: &str, _: &[u8]) -> Result<(), String> {
        Ok(())
    }
    async fn register(&self, _: &str, report: Bytes) -> Result<(), String> {
        assert_eq!(report, b"report"[..]);
        Ok(())
    }
    async fn observe_generation(&self, generation: Generation) {
        self.observed_generation.send_replace(generation);
    }
    fn filter(&self, _: &str) -> Result<Option<Arc<dyn RowFilter>>, String> {
        Ok(self.filter.lock().map(filtered::filter_without))
    }
    async fn until_shippable(&self, _: &str, _: Shipment) {}
    async fn store_own_filter(&self, filter: Bytes) {
        *self.learned_filter.lock() = filter;
    }
    fn encoded_promotions(&self) -> Bytes {
        Bytes::from_static(b"promotions")
    }
    fn encoded_timelines(&self) -> Bytes {
        Bytes::from_static(b"timelines")
    }
    async fn store_timelines(&self, encoded: Bytes) -> Result<(), String> {
        assert_eq!(encoded, b"timelines"[..]);
        Ok(())
    }
    async fn prepare_resync(&self, promotions: Bytes, _: Bytes, _: WalIndex) -> Result<(), String> {
        assert_eq!(promotions, b"promotions"[..]);
        self.comparisons.fetch_add(1, Ordering::Relaxed);
        let refusal = self.keeps_nothing.lock().take();
        refusal.map_or(Ok(()), Err)
    }
    fn priority_rows(&self) -> Vec<RowKey> {
        Vec::new()
    }
    async fn prepare_apply(&self, _: &Command) -> Result<(), String> {
        Ok(())
    }
    async fn journal(&self, _: Position, _: &Command) {}
    fn diverged_writes(&self) -> u64 {
        0
    }
}

#[async_trait]
impl AuditProbe for TestRecord {
    fn report(&self) -> AuditReport {
        self.audit.lock().clone()
    }
    async fn run_trial(&self, trial: &AuditTrial) -> AuditTrialResult {
        if trial.kind == "file" { AuditTrialResult::Works } else { AuditTrialResult::Fails("no such kind".to_owned()) }
    }
}

struct Cluster {
    store: Arc<MemStore>,
    raft: Arc<SingleNodeLog>,
    feed: Arc<Feed>,
    link: Arc<TestLink>,
    record: Arc<TestRecord>,
    handle: ReplicationHandle,
}

impl Cluster {
    fn new() -> Self {
        let store = Arc::new(MemStore::new());
        let raft = SingleNodeLog::new(store.clone());
        let feed = Feed::new(store.clone(), WalLog::Performance);
        let observer: Arc<dyn ApplyObserver> = feed.clone();
        raft.watch(Arc::downgrade(&observer));
        let link = Arc::new(TestLink {
            to: Mutex::new(None),
            cut: Mutex::new(CancellationToken::new()),
            connects: AtomicUsize::new(0),
            is_down: Mutex::new(false),
        });
        let record = Arc::new(TestRecord { known: Mutex::new(vec!["https://p:1".to_owned()]), ..TestRecord::default() });
        let parts = StreamDeps {
            log: WalLog::Performance,
            store: store.clone(),
            raft: raft.clone(),
            link: link.clone(),
            clock: Arc::new(SystemClock),
            me: Member { name: "n".to_owned(), cluster_addr: "n:2".to_owned(), api_addr: "http://n:1".to_owned(), ..Default::default() },
            role_key: RowKey::node("role"),
            keep: RetentionPolicy::default(),
        };
        let handle = ReplicationHandle::new(parts, feed.clone());
        Self { store, raft, feed, link, record, handle }
    }

    fn start(&self) {
        self.handle.start(crate::ActiveServices { control: self.record.clone(), audit: self.record.clone() });
    }

    fn propose(&self, command: &Command) -> ApplyOutcome {
        self.raft.apply(command)
    }

    fn write(&self, path: &str, value: &str) {
        let op = Op::Put { key: RowKey::shared(path), value: value.as_bytes().to_vec().into() };
        let batch = Batch { ops: vec![op], at: Timestamp(1), ..Batch::default() };
        let outcome = self.propose(&Command::Write(batch));
        assert!(matches!(outcome, ApplyOutcome::Committed(_)), "{outcome:?}");
    }

    fn set_role(&self, role: ReplicationRole) {
        self.propose(&Command::SetRole { role, batch: Batch::default() });
    }

    fn rows(&self) -> Vec<(String, Vec<u8>)> {
        let reader = self.store.reader();
        let paths = reader.list(&KeyPrefix::new(Scope::Shared, ""), None, usize::MAX).unwrap();
        paths.into_iter().map(|path| (path.to_string(), reader.get(&RowKey::shared(path)).unwrap().unwrap().value.to_vec())).collect()
    }

    fn at(&self) -> Position {
        self.store.positions().performance
    }

    /// Waits until this cluster's shared rows are equal to those of `other`.
    #[track_caller]
    fn becomes(&self, other: &Self) -> impl Future<Output = ()> {
        let caller = std::panic::Location::caller();
        let (mut mine, mut theirs) = (self.feed.position(), other.feed.position());
        async move {
            let equal = async {
                while self.at() != other.at() || matches!(self.store.role(), ReplicationRole::Secondary { sync: SyncState::Initial, .. }) {
                    tokio::select! {
                        _ = mine.changed() => {}
                        _ = theirs.changed() => {}
                        // Only a role may have changed.
                        () = tokio::time::sleep(Duration::from_millis(20)) => {}
                    }
                }
            };
            let status = || format!("{caller}: {:?} {:?}", self.at(), self.handle.describe());
            tokio::time::timeout(Duration::from_secs(20), equal).await.unwrap_or_else(|_| panic!("{}", status()));
            assert_eq!(self.rows(), other.rows());
            assert_eq!(self.store.reader().pages(Scope::Shared), other.store.reader().pages(Scope::Shared));
        }
    }
}

fn primary_role(generation: u64) -> ReplicationRole {
    ReplicationRole::Primary { set: SetId::new("set"), generation: Generation(generation), state: PrimaryState::Active }
}
fn secondary_role(generation: u64, filling: bool) -> ReplicationRole {
    ReplicationRole::Secondary {
        set: SetId::new("set"),
        generation: Generation(generation),
        sync: if filling { SyncState::Initial } else { SyncState::Streaming },
    }
}

/// A primary with some rows, and a secondary that has just adopted its keys.
fn pair() -> (Cluster, Cluster) {
    let (primary, secondary) = (Cluster::new(), Cluster::new());
    *secondary.link.to.lock() = Some(primary.handle.clone());
    secondary.write("old", "gone after adoption");
    for n in 0..50 {
        primary.write(&format!("m/{n}"), "first");
    }
    let local = Op::Put { key: RowKey::local("l/0"), value: b"stays here".to_vec().into() };
    primary.propose(&Command::Write(Batch { ops: vec![local], ..Batch::default() }));
    primary.set_role(primary_role(1));
    let adopted = secondary.propose(&Command::Adopt { role: secondary_role(1, true), ops: Vec::new(), encrypted: KeyUse::default() });
    assert!(matches!(adopted, ApplyOutcome::Committed(_)));
    primary.start();
    secondary.start();
    (primary, secondary)
}

#[tokio::test]
async fn a_secondary_streams_after_its_initial_sync() {
    let (primary, secondary) = pair();
    secondary.becomes(&primary).await;
    for n in 0..50 {
        primary.write(&format!("m/{n}"), "second");
    }
    secondary.becomes(&primary).await;
    assert_eq!(secondary.store.role(), secondary_role(1, false));
    assert_eq!(secondary.link.connects.load(Ordering::Relaxed), 1);
    // The secondary keeps records up to the same position, so it can be promoted.
    assert_eq!(secondary.store.records_kept(WalLog::Performance).last, primary.store.records_kept(WalLog::Performance).last);
}

#[tokio::test]
async fn a_broken_link_resumes_at_its_position() {
    let (primary, secondary) = pair();
    secondary.becomes(&primary).await;
    *secondary.link.is_down.lock() = true;
    secondary.link.cut.lock().cancel();
    for n in 0..20 {
        primary.write(&format!("n/{n}"), "while away");
    }
    let records_before = secondary.store.records_kept(WalLog::Performance).first;
    *secondary.link.is_down.lock() = false;
    secondary.becomes(&primary).await;
    assert!(secondary.link.connects.load(Ordering::Relaxed) > 1);
    // Records were streamed: a comparison would have deleted the kept ones.
    assert!(records_before.0 == 0 || secondary.store.records_kept(WalLog::Performance).first == records_before);
    assert_eq!(secondary.store.records_kept(WalLog::Performance).last, primary.at().wal);
}

#[tokio::test]
async fn a_secondary_without_the_required_records_fetches_the_differences() {
    let (primary, secondary) = pair();
    secondary.becomes(&primary).await;
    secondary.handle.stop().await;
    primary.write("m/3", "changed");
    primary.propose(&Command::Write(Batch { ops: vec![Op::Delete { key: RowKey::shared("m/4") }], ..Batch::default() }));
    primary.store.trim_records(WalLog::Performance, primary.at().wal).unwrap();
    primary.write("m/5", "changed");
    secondary.start();
    secondary.becomes(&primary).await;
    assert_eq!(secondary.store.records_kept(WalLog::Performance).last, WalIndex(0), "it compared");
}

#[tokio::test]
async fn a_diverged_history_is_overwritten_by_the_new_primary() {
    let (old, new) = pair();
    new.becomes(&old).await;
    new.handle.stop().await;
    old.write("m/1", "never shipped");
    old.write("tail", "never shipped");
    // The secondary is promoted. The old primary is demoted and follows it.
    old.handle.stop().await;
    new.set_role(primary_role(2));
    new.write("m/2", "after promotion");
    old.set_role(secondary_role(1, false));
    *old.link.to.lock() = Some(new.handle.clone());
    new.start();
    old.start();
    old.becomes(&new).await;
    assert!(old.rows().iter().all(|(path, _)| path != "tail"));
    assert_eq!(old.store.role().generation(), Generation(2));
}

#[tokio::test]
async fn a_demoted_cluster_ships_remaining_records_until_it_follows_another_one() {
    let (old, new) = pair();
    new.becomes(&old).await;
    *new.link.is_down.lock() = true;
    new.link.cut.lock().cancel();
    old.write("tail", "acknowledged while the link was down");
    old.record.known.lock().clear();
    old.set_role(secondary_role(1, false));
    *new.link.is_down.lock() = false;
    new.becomes(&old).await;
    assert_eq!(old.handle.describe()["secondaries"][0]["lag_records"], 0);

    *old.record.known.lock() = vec!["https://other:1".to_owned()];
    *old.link.is_down.lock() = true;
    old.handle.reconnect();
    let cut = async {
        while new.handle.sync_status().is_connected {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), cut).await.expect("its stream ends");
    assert!(old.handle.describe().get("secondaries").is_none());
}

#[tokio::test]
async fn a_primary_reports_the_later_generation_of_a_greeting() {
    let (stale, newer) = pair();
    newer.becomes(&stale).await;
    newer.handle.stop().await;
    newer.set_role(secondary_role(5, false));
    newer.start();
    let mut observed = stale.record.observed_generation.subscribe();
    let reported = observed.wait_for(|generation| *generation == Generation(5));
    tokio::time::timeout(Duration::from_secs(10), reported).await.unwrap().unwrap();
}

#[tokio::test]
async fn the_primary_may_write_during_a_comparison() {
    let (primary, secondary) = pair();
    let primary = Arc::new(primary);
    let writer = {
        let primary = primary.clone();
        tokio::spawn(async move {
            for n in 0..400 {
                primary.write(&format!("m/{}", n % 60), &format!("{n}"));
                tokio::task::yield_now().await;
            }
        })
    };
    writer.await.unwrap();
    secondary.becomes(&primary).await;
}

#[tokio::test]
async fn a_new_link_commits_its_own_entry_before_a_comparison() {
    let (primary, secondary) = pair();
    secondary.becomes(&primary).await;
    let before = secondary.raft.proposed.load(Ordering::Relaxed);
    // A proposal of the last link may still be in flight while nothing can be committed.
    secondary.raft.lead(false);
    let connects = secondary.link.connects.load(Ordering::Relaxed);
    secondary.link.cut.lock().cancel();
    let again = async {
        while secondary.link.connects.load(Ordering::Relaxed) < connects + 2 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), again).await.expect("it tries again");
    assert_ne!(secondary.handle.describe()["state"], "stream-wals");
    secondary.raft.lead(true);
    let streams = async {
        while secondary.handle.describe()["state"] != "stream-wals" {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), streams).await.expect("it streams");
    assert_eq!(secondary.raft.proposed.load(Ordering::Relaxed), before + 1);
}

#[tokio::test]
async fn copies_become_equal_despite_repeated_disconnects() {
    let (primary, secondary) = pair();
    for round in 0..12 {
        primary.write(&format!("m/{round}"), "again");
        tokio::time::sleep(Duration::from_millis(7 * round)).await;
        secondary.link.cut.lock().cancel();
    }
    secondary.becomes(&primary).await;
}

#[tokio::test]
async fn after_an_unknown_outcome_the_position_is_read_and_nothing_is_repeated() {
    let (primary, secondary) = pair();
    secondary.becomes(&primary).await;
    secondary.raft.loses_next_response.store(true, Ordering::Relaxed);
    primary.write("m/1", "once");
    secondary.becomes(&primary).await;
    primary.write("m/1", "twice");
    secondary.becomes(&primary).await;
    assert!(secondary.link.connects.load(Ordering::Relaxed) >= 2);
}

#[tokio::test]
async fn both_sides_report_each_other_and_the_lag() {
    let (primary, secondary) = pair();
    secondary.becomes(&primary).await;
    let both_connected = async {
        loop {
            let status = Value::Object(primary.handle.describe());
            let back = Value::Object(secondary.handle.describe());
            let peer = &status["secondaries"][0];
            let is_known = peer["lag_seconds"] == 0.0 && peer["state"] == "stream-wals" && peer["cluster_address"] == "https://n:2";
            if is_known && back["primaries"][0]["lag_records"] == 0 && back["state"] == "stream-wals" && back["connection_state"] == "ready"
            {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), both_connected).await.unwrap();
    let status = secondary.handle.sync_status();
    assert_eq!((status.is_comparing, status.records_behind), (false, 0));
    // One node of the primary has an empty address in this test, which must not replace a known one.
    assert!(!secondary.record.primary_addrs().is_empty());
    primary.handle.cut("eu");
    assert_eq!(Value::Object(primary.handle.describe())["secondaries"], serde_json::json!([]));
}

#[tokio::test]
async fn a_secondary_tests_an_audit_device_and_reports_its_failing_ones() {
    let (primary, secondary) = pair();
    secondary.becomes(&primary).await;
    let ask = async |kind: &str| primary.handle.try_audit(kind, &BTreeMap::new()).await;
    assert_eq!(ask("file").await, [("eu".to_owned(), AuditTrialResult::Works)].into());
    assert_eq!(ask("pigeon").await, [("eu".to_owned(), AuditTrialResult::Fails("no such kind".to_owned()))].into());
    let status = || primary.handle.describe()["secondaries"][0].clone();
    assert!(status()["failing_audit_devices"].is_null());
    let failing = [("file/".to_owned(), "no space".to_owned())].into();
    *secondary.record.audit.lock() = AuditReport { failing, is_blocked: true, tried: None };
    let both_connected = async {
        while status()["failing_audit_devices"]["file/"] != "no space" || status()["refuses_requests"] != true {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), both_connected).await.unwrap();
}

/// Replaces all addresses, and keeps their number.
#[tokio::test]
async fn a_secondary_learns_the_addresses_of_new_primary_nodes() {
    let (primary, secondary) = pair();
    let before = secondary.record.primary_addrs();
    let now: Vec<String> = before.iter().map(|addr| format!("{addr}9")).collect();
    *primary.record.configured_addrs.lock() = Some(now.clone());
    let addresses_arrived = async {
        while secondary.record.primary_addrs() != now {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), addresses_arrived).await.unwrap();
}

#[tokio::test]
async fn a_node_that_is_not_active_serves_no_streams() {
    let (primary, secondary) = pair();
    secondary.becomes(&primary).await;
    primary.handle.stop().await;
    let status = primary.raft.status();
    assert!(status.borrow().is_leader);
    primary.write("m/1", "not shipped");
    let cut = CancellationToken::new();
    let (_out, incoming) = channel(&cut);
    let (out, mut back): (_, Cuttable<FromPrimary>) = channel(&cut);
    primary.handle.accept("eu".to_owned(), Duplex { out, incoming }).await;
    assert!(back.next().await.is_none());
}

/// A primary that serves secondaries, without one.
fn serving() -> Cluster {
    let primary = Cluster::new();
    primary.set_role(primary_role(1));
    primary.start();
    primary
}

/// A stream of the secondary `eu` that is silent after its greeting, and its other end.
async fn opened(primary: &Cluster) -> (BoxFuture<'_, ()>, impl Sized + use<>) {
    let cut = CancellationToken::new();
    let ((out, rx), (say, incoming)) = (channel(&cut), channel(&cut));
    let mut stream = primary.handle.accept("eu".to_owned(), Duplex { out, incoming }).boxed();
    let hello = FromSecondary::Hello {
        have: Position::default(),
        generation: Generation(1),
        filling: false,
        api_addr: String::new(),
        cluster_addr: String::new(),
        site: Bytes::from_static(b"report"),
    };
    say.send(hello).await.unwrap();
    assert!(futures::poll!(&mut stream).is_pending());
    (stream, (rx, say))
}

/// Connection status of that secondary.
fn stands(primary: &Cluster) -> Value {
    primary.handle.describe()["secondaries"][0]["connection_status"].clone()
}

#[tokio::test]
async fn a_stream_dropped_during_the_greeting_is_not_connected() {
    let primary = serving();
    let (stream, _other_end) = opened(&primary).await;
    assert_eq!(stands(&primary), "connected");
    drop(stream);
    assert_eq!(stands(&primary), "disconnected");
}

#[tokio::test]
async fn dropping_a_replaced_stream_does_not_affect_the_new_one() {
    let primary = serving();
    let (old, _old_end) = opened(&primary).await;
    let (new, _new_end) = opened(&primary).await;
    drop(old);
    assert_eq!(stands(&primary), "connected");
    // The new stream is still registered, so it can be closed.
    primary.handle.cut("eu");
    tokio::time::timeout(Duration::from_secs(10), new).await.unwrap();
}
