//! Groups of witnesses in one process. Messages pass through JSON, as on the cluster port.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::config::LOG_ENTRIES;
use crate::message::{Operation, Reply, Request};
use crate::*;
use coffer_crypto::cert::PeerCredentials;
use coffer_crypto::entropy::OsEntropy;
use coffer_rules::Registrant;
use coffer_types::Timestamp;

#[derive(Default)]
struct Net {
    witnesses: Mutex<BTreeMap<String, Arc<Witness>>>,
    disks: Mutex<BTreeMap<String, String>>,
    cut: Mutex<BTreeSet<[&'static str; 2]>>,
    firewalled: Mutex<BTreeSet<&'static str>>,
}

struct Port(Arc<Net>, &'static str);

fn through_json<T: serde::Serialize + serde::de::DeserializeOwned>(value: &T) -> T {
    serde_json::from_str(&serde_json::to_string(value).unwrap()).unwrap()
}

#[async_trait]
impl VoterClient for Port {
    async fn send(&self, addrs: &[String], identity: &PeerCredentials, envelope: &Envelope, limit: Duration) -> Result<Response, String> {
        let addr = addrs[0].as_str();
        let is_cut = self.0.cut.lock().iter().any(|link| link.contains(&self.1) && link.contains(&addr));
        let witness = self
            .0
            .witnesses
            .lock()
            .get(addr)
            .filter(|_| !is_cut && !self.0.firewalled.lock().contains(addr))
            .cloned()
            .ok_or("unreachable")?;
        let fingerprint = identity.describe().unwrap().fingerprint;
        let response = tokio::time::timeout(limit, witness.handle(&fingerprint, through_json(envelope))).await;
        Ok(through_json(&response.map_err(|_| "no response in time")??))
    }
}

fn new_record() -> WitnessRecord {
    WitnessRecord::generate(&OsEntropy, Timestamp::from_secs(1_800_000_000)).unwrap()
}

impl Net {
    fn add(self: &Arc<Self>, addr: &'static str, record: WitnessRecord) -> JoinToken {
        let (net, token) = (self.clone(), JoinToken::parse(&record.join_token(addr).unwrap()).unwrap());
        let disk = move |record: &WitnessRecord| {
            net.disks.lock().insert(addr.to_owned(), serde_json::to_string(record)?);
            Ok(())
        };
        self.witnesses.lock().insert(addr.to_owned(), Arc::new(Witness::new(record, Box::new(disk), Arc::new(Port(self.clone(), addr)))));
        token
    }

    async fn pair(self: &Arc<Self>, tokens: &[JoinToken], at: usize, secret: &str, is_dry_run: bool) -> Result<(), String> {
        let voters = tokens.iter().map(|token| (token.id.clone(), token.voter.clone())).collect();
        let config = GroupConfig {
            id: "group".to_owned(),
            founder: tokens[0].id.clone(),
            timeout: Duration::from_secs(2),
            voters,
            stolen: [].into(),
            leaving: [].into(),
        };
        configure_witness(Arc::new(Port(self.clone(), "primary")), new_record().server, &config, &tokens[at].id, secret, is_dry_run).await
    }

    async fn group(&self, addr: &str) -> Arc<Group> {
        let witness = self.witnesses.lock()[addr].clone();
        witness.maintain().await.unwrap();
        witness.group().unwrap()
    }

    async fn of_three() -> (Arc<Self>, [Arc<Group>; 3]) {
        let net = Arc::new(Self::default());
        let tokens = ["a", "b", "c"].map(|addr| net.add(addr, new_record()));
        for (at, token) in tokens.iter().enumerate() {
            net.pair(&tokens, at, &token.secret, false).await.unwrap();
        }
        let groups = [net.group("a").await, net.group("b").await, net.group("c").await];
        (net, groups)
    }
}

/// Returns the first success. A voter fails at once until its probes have found the others.
async fn retry<T>(attempt: impl AsyncFn() -> Result<T, String>) -> T {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn register(group: &Group, generation: u64) {
    let rank = Rank { performance: generation, dr: 0 };
    retry(async || group.propose(group.state().register(group.id(), rank, Registrant::Incumbent).unwrap()).await).await;
}

#[tokio::test]
async fn a_voter_that_is_cut_off_from_the_leader_commits_through_another_and_a_minority_cannot() {
    let (net, [a, b, _]) = Net::of_three().await;
    register(&a, 1).await;
    register(&b, 2).await;
    let outdated = b.state().register(a.id(), Rank { performance: 9, dr: 0 }, Registrant::Incumbent).unwrap();
    net.cut.lock().insert(["a", "b"]);
    register(&b, 3).await;
    assert!(a.propose(outdated).await.is_err());
    register(&a, 4).await;
    net.cut.lock().insert(["a", "c"]);
    assert!(a.read().await.is_err());
}

#[tokio::test]
async fn a_voter_that_is_cut_off_from_the_leader_reads_no_outdated_state() {
    let (net, [a, _, c]) = Net::of_three().await;
    register(&a, 1).await;
    retry(async || if c.voters().is_empty() { Err("no membership yet".to_owned()) } else { Ok(()) }).await;
    net.cut.lock().insert(["a", "c"]);
    for generation in 2..12 {
        register(&a, generation).await;
        let state = retry(async || if generation % 2 == 0 { c.read().await } else { c.read_in_background().await }).await;
        assert_eq!(state.rank.performance, generation);
    }
}

#[tokio::test]
async fn a_voter_returns_after_the_log_was_compacted_and_keeps_the_state_through_a_restart() {
    let (net, [a, b, c]) = Net::of_three().await;
    register(&c, 1).await;
    net.cut.lock().extend([["a", "c"], ["b", "c"]]);
    for generation in 2..LOG_ENTRIES * 5 {
        register(&a, generation).await;
    }
    // A leader purges only between two attempts to reach the voter.
    let compacted = async {
        while net.disks.lock()["a"].matches("payload").count() as u64 >= LOG_ENTRIES * 4 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), compacted).await.unwrap();
    *net.cut.lock() = [["a", "b"], ["a", "c"]].into();
    register(&b, 100).await;
    c.shutdown().await;
    let record = serde_json::from_str(&net.disks.lock()["c"]).unwrap();
    net.add("c", record);
    let c = net.group("c").await;
    assert!(c.state().version >= LOG_ENTRIES * 3);
    register(&c, 101).await;
}

#[tokio::test]
async fn a_leader_whose_disk_was_rolled_back_overwrites_no_committed_state() {
    let (net, [a, b, c]) = Net::of_three().await;
    register(&a, 1).await;
    let copy = net.disks.lock()["a"].clone();
    register(&b, 2).await;
    register(&c, 3).await;
    a.shutdown().await;
    net.add("a", serde_json::from_str(&copy).unwrap());
    let a = net.group("a").await;
    register(&b, 4).await;
    register(&a, 5).await;
    assert_eq!(a.state().version, 5);
}

#[tokio::test]
async fn a_voter_whose_disk_was_rolled_back_elects_no_leader_that_lacks_a_commit() {
    let (net, [a, b, c]) = Net::of_three().await;
    register(&a, 1).await;
    register(&c, 2).await;
    let copy = net.disks.lock()["a"].clone();
    net.cut.lock().extend([["a", "c"], ["b", "c"]]);
    register(&b, 3).await;
    while serde_json::from_str::<serde_json::Value>(&net.disks.lock()["b"]).unwrap()["stored"]["applied"]["state"]["version"] != 3 {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    a.shutdown().await;
    // The only voter with the last commit still responds to probes, but takes no part in elections.
    b.shutdown().await;
    net.add("a", serde_json::from_str(&copy).unwrap());
    let _rolled_back = net.group("a").await;
    // Without its link to `b`, the reader learns of the last commit only from the voter that has lost it.
    for link in [["a", "c"], ["b", "c"]] {
        net.cut.lock().remove(&link);
        for _ in 0..20 {
            assert!(c.read().await.is_err());
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    let record = serde_json::from_str(&net.disks.lock()["b"]).unwrap();
    net.add("b", record);
    let _restarted = net.group("b").await;
    register(&c, 4).await;
    assert_eq!(c.state().version, 4);
}

#[tokio::test]
async fn a_leader_that_no_voter_reaches_is_replaced() {
    let (net, [a, b, c]) = Net::of_three().await;
    register(&a, 1).await;
    for (generation, (firewalled, proposer)) in (2..).zip([("a", &b), ("b", &c), ("c", &a)]) {
        *net.firewalled.lock() = [firewalled].into();
        register(proposer, generation).await;
    }
}

/// A host whose saves never return.
#[derive(Default)]
struct HangingHost {
    saving: Notify,
}

#[async_trait]
impl Host for HangingHost {
    async fn save(&self, _: &StoredGroup) -> Result<(), String> {
        self.saving.notify_one();
        std::future::pending().await
    }

    fn report(&self) -> SiteReport {
        SiteReport::Ineligible
    }

    fn now(&self) -> Timestamp {
        Timestamp::default()
    }
}

#[tokio::test]
async fn a_message_after_a_shutdown_that_abandoned_a_save_gets_an_error() {
    let record = new_record();
    let JoinToken { id, voter, .. } = JoinToken::parse(&record.join_token("a").unwrap()).unwrap();
    let fingerprint = voter.fingerprints.first().unwrap().clone();
    let voters = [(id.clone(), voter)].into();
    let config = GroupConfig {
        id: "group".to_owned(),
        founder: id.clone(),
        timeout: Duration::from_secs(2),
        voters,
        stolen: [].into(),
        leaving: [].into(),
    };
    let host = Arc::new(HangingHost::default());
    let client = Arc::new(Port(Arc::default(), "a"));
    let group = Group::start(id.clone(), config, record.server, StoredGroup::default(), host.clone(), client).await.unwrap();
    host.saving.notified().await;
    group.shutdown().await;

    let envelope = Envelope {
        group: "group".to_owned(),
        to: id,
        request: Box::new(Request::Execute(Operation::Read)),
        known_status: None,
        clock: None,
    };
    assert!(matches!(*group.handle(&fingerprint, envelope).await.unwrap().0, Reply::Failed(_)));
}

#[tokio::test]
async fn a_join_token_pairs_once() {
    let net = Arc::new(Net::default());
    let tokens = [net.add("a", new_record())];
    for (secret, is_dry_run, is_accepted) in
        [("", false, false), (&*tokens[0].secret, true, true), (&tokens[0].secret, false, true), (&tokens[0].secret, false, false)]
    {
        assert_eq!(net.pair(&tokens, 0, secret, is_dry_run).await.is_ok(), is_accepted);
    }
}

#[tokio::test]
async fn a_status_is_transferred_only_if_it_has_changed() {
    let (_net, [a, b, _]) = Net::of_three().await;
    register(&a, 1).await;
    let fingerprint = a.voters()[a.id()].fingerprints.first().unwrap().clone();
    let probe = async |known_status| {
        let envelope =
            Envelope { group: "group".to_owned(), to: b.id().clone(), request: Box::new(Request::Probe), known_status, clock: None };
        *b.handle(&fingerprint, envelope).await.unwrap().0
    };
    let digest = loop {
        let Reply::Status(status) = probe(None).await else { panic!("a sender without a status must get it") };
        let digest = through_json(&status).digest();
        if matches!(probe(Some(digest)).await, Reply::Unchanged(None)) {
            break digest;
        }
    };
    register(&b, 2).await;
    assert!(matches!(probe(Some(digest)).await, Reply::Status(_)));
}
