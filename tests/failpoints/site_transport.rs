//! The transport between sites on a scripted network with paused time: which nodes it dials, and how long that takes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use tokio::time::{Instant, sleep};

use coffer_cluster::{Lane, NodeReport, PrimaryApi, SiteClient, SiteConnection, SiteDialer, SiteError, SiteTransport};
use coffer_core::node::seal::join::JoinTarget;
use coffer_core::set::{CallError, Delivery, HistoryResponse, MemberClient, PortCheckError, PromotionAck, PromotionNotice, SiteState};
use coffer_core::{BootstrapPackage, PrimaryWriteRequest, PrimaryWriteResponse};
use coffer_crypto::cert::{ClusterCa, PeerCredentials, PeerId, SECONDARY_LIFE};
use coffer_failover::{Envelope, Response};
use coffer_shipping::link::{Duplex, FromPrimary, FromSecondary};
use coffer_state_machine::WalLog;
use coffer_types::{Clock, Secret, SystemClock, WalIndex};
use serde_json::Value;

const ROUND_TRIP: Duration = Duration::from_millis(300);
const NODES: [&str; 3] = ["a", "b", "c"];
const BALANCER: &str = "balancer";
/// A cluster of one node that has replaced `NODES`, and is farther away.
const SUCCESSOR: &str = "d";

#[derive(Clone, Copy, PartialEq)]
enum Machine {
    Active,
    Standby,
    Off,
}

#[derive(Default)]
struct Network {
    machines: Mutex<BTreeMap<&'static str, Machine>>,
    dials: AtomicUsize,
    /// Number of connections that the balancer gives to the first two nodes, before it chooses in turn.
    unlucky_dials: AtomicUsize,
    /// The nodes that have run a call.
    calls: Mutex<Vec<&'static str>>,
}

impl Network {
    fn set(&self, name: &'static str, machine: Machine) {
        self.machines.lock().unwrap().insert(name, machine);
    }

    async fn round_trip(&self, name: &str) -> Machine {
        sleep(if name == SUCCESSOR { ROUND_TRIP * 2 } else { ROUND_TRIP }).await;
        let machine = self.machines.lock().unwrap()[name];
        if machine == Machine::Off { std::future::pending().await } else { machine }
    }
}

struct Dialer(Arc<Network>);

#[async_trait]
impl SiteDialer for Dialer {
    async fn dial(&self, addr: &str, _: &PeerCredentials, _: Lane) -> Result<Arc<dyn SiteConnection>, String> {
        let number = self.0.dials.fetch_add(1, Ordering::Relaxed);
        let direct = NODES.into_iter().chain([SUCCESSOR]).find(|name| *name == addr);
        let choices = if number < self.0.unlucky_dials.load(Ordering::Relaxed) { 2 } else { NODES.len() };
        let name = direct.or((addr == BALANCER).then_some(NODES[number % choices])).ok_or("no such host")?;
        self.0.round_trip(name).await;
        self.0.round_trip(name).await;
        Ok(Arc::new(Connection { network: self.0.clone(), name, is_balanced: direct.is_none() }))
    }

    async fn probe(&self, _: &str) -> Result<(), PortCheckError> {
        Ok(())
    }
}

struct Connection {
    network: Arc<Network>,
    name: &'static str,
    is_balanced: bool,
}

#[async_trait]
impl SiteConnection for Connection {
    fn node_name(&self) -> &str {
        self.name
    }
    fn is_closed(&self) -> bool {
        false
    }
    fn received_bytes(&self) -> u64 {
        0
    }
    async fn who_is_active(&self) -> Result<NodeReport, SiteError> {
        let is_active = self.network.round_trip(self.name).await == Machine::Active;
        let addrs: &[&str] = match self.name {
            SUCCESSOR => &[SUCCESSOR],
            _ if self.is_balanced => &[BALANCER],
            _ => &NODES,
        };
        Ok(NodeReport { is_active, active: None, cluster_addrs: addrs.iter().copied().map(str::to_owned).collect() })
    }
    /// Takes as many seconds as the state's generation.
    async fn discover(&self, state: &SiteState) -> Result<SiteState, SiteError> {
        if self.network.round_trip(self.name).await != Machine::Active {
            return Err(SiteError::Unreachable("not active".to_owned()));
        }
        self.network.calls.lock().unwrap().push(self.name);
        sleep(Duration::from_secs(state.generation)).await;
        Ok(SiteState { set: self.name.to_owned(), ..SiteState::default() })
    }
    async fn link(&self, _: WalLog) -> Result<Duplex<FromSecondary, FromPrimary>, SiteError> {
        unreachable!("these tests only exchange states")
    }
    async fn bootstrap(&self) -> Result<BootstrapPackage, SiteError> {
        unreachable!("these tests only exchange states")
    }
    async fn write(&self, _: &PrimaryWriteRequest) -> Result<PrimaryWriteResponse, SiteError> {
        unreachable!("these tests only exchange states")
    }
    async fn fence(&self, _: &PromotionNotice) -> Result<PromotionAck, SiteError> {
        unreachable!("these tests only exchange states")
    }
    async fn history(&self, _: &[WalIndex]) -> Result<HistoryResponse, SiteError> {
        unreachable!("these tests only exchange states")
    }
    async fn deliver(&self, _: &Envelope) -> Result<Response, SiteError> {
        unreachable!("these tests only exchange states")
    }
}

struct NoApi;

#[async_trait]
impl PrimaryApi for NoApi {
    async fn request(&self, _: &JoinTarget, _: &str, _: Option<&Secret<String>>, _: Option<Value>) -> Result<Value, String> {
        Err("these tests have no API".to_owned())
    }
}

struct Fixture {
    network: Arc<Network>,
    client: SiteClient,
    identity: PeerCredentials,
}

impl Fixture {
    fn new(machines: [Machine; 3]) -> Self {
        let network = Arc::new(Network { machines: Mutex::new(NODES.into_iter().zip(machines).collect()), ..Network::default() });
        let transport = SiteTransport::new(Arc::new(Dialer(network.clone())));
        let authority = ClusterCa::create("test", SystemClock.now()).unwrap();
        let identity = authority.issue(&PeerId::Secondary("emea".to_owned()), SystemClock.now(), SECONDARY_LIFE).unwrap();
        Self { network, client: SiteClient { transport, api: Arc::new(NoApi) }, identity }
    }

    /// Returns the node that has responded, and the time in round trips, rounded up.
    async fn call(&self, addrs: &[&str], delivery: Delivery, work_secs: u64) -> (Result<String, CallError>, u128) {
        let addrs = Vec::from_iter(addrs.iter().copied().map(str::to_owned));
        let state = SiteState { generation: work_secs, ..SiteState::default() };
        let began = Instant::now();
        let call = self.client.discover(&addrs, &self.identity, &state, delivery);
        (call.await.map(|state| state.set), began.elapsed().as_millis().div_ceil(ROUND_TRIP.as_millis()))
    }

    async fn check(&self, addrs: &[&str], node: &str, round_trips: u128) {
        let (result, taken) = self.call(addrs, Delivery::Idempotent, 0).await;
        assert_eq!((result.unwrap().as_str(), taken), (node, round_trips));
    }
}

use Machine::{Active, Off, Standby};

#[tokio::test(start_paused = true)]
async fn a_silent_node_delays_no_call_and_the_connection_is_reused() {
    let fixture = Fixture::new([Off, Standby, Active]);
    fixture.check(&NODES, "c", 4).await;
    fixture.check(&NODES, "c", 1).await;
    fixture.check(&["c", "b", "a"], "c", 1).await;
    assert_eq!(fixture.network.dials.load(Ordering::Relaxed), 3);
}

#[tokio::test(start_paused = true)]
async fn a_load_balancer_without_health_checks_delays_no_call() {
    let fixture = Fixture::new([Off, Standby, Active]);
    fixture.check(&[BALANCER], "c", 4).await;
    fixture.network.set("c", Standby);
    fixture.network.set("b", Active);
    fixture.check(&[BALANCER], "b", 6).await;
}

#[tokio::test(start_paused = true)]
async fn the_active_node_is_found_behind_a_balancer_that_chooses_at_random() {
    let fixture = Fixture::new([Standby, Standby, Active]);
    fixture.network.unlucky_dials.store(18, Ordering::Relaxed);
    fixture.check(&[BALANCER], "c", 10).await;
}

#[tokio::test(start_paused = true)]
async fn a_standby_that_takes_over_is_found_while_the_former_node_is_silent() {
    let fixture = Fixture::new([Off, Standby, Standby]);
    let election = async {
        sleep(ROUND_TRIP * 4).await;
        fixture.network.set("b", Active);
    };
    tokio::join!(election, fixture.check(&NODES, "b", 6));
}

#[tokio::test(start_paused = true)]
async fn a_site_without_an_active_node_is_dialed_less_and_less_often() {
    let fixture = Fixture::new([Standby; 3]);
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(30) {
        fixture.call(&[BALANCER], Delivery::Idempotent, 0).await.0.unwrap_err();
    }
    let dials = fixture.network.dials.load(Ordering::Relaxed);
    assert!(dials <= 84, "{dials} dials");

    fixture.network.set("b", Active);
    assert_eq!(fixture.call(&[BALANCER], Delivery::Idempotent, 0).await.0.unwrap(), "b");
}

#[tokio::test(start_paused = true)]
async fn only_an_idempotent_call_is_repeated_after_silence() {
    for delivery in [Delivery::Idempotent, Delivery::AtMostOnce] {
        let fixture = Fixture::new([Active, Standby, Standby]);
        fixture.check(&NODES, "a", 4).await;
        fixture.network.set("a", Off);
        fixture.network.set("b", Active);
        match (delivery, fixture.call(&NODES, delivery, 0).await.0) {
            (Delivery::Idempotent, Ok(_)) => assert_eq!(*fixture.network.calls.lock().unwrap(), ["a", "b"]),
            (Delivery::AtMostOnce, Err(_)) => assert_eq!(*fixture.network.calls.lock().unwrap(), ["a"]),
            unexpected => panic!("{unexpected:?}"),
        }
        assert_eq!(fixture.call(&NODES, Delivery::AtMostOnce, 0).await.0.unwrap(), "b");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_call_is_neither_repeated_nor_abandoned() {
    let fixture = Fixture::new([Active, Standby, Standby]);
    assert_eq!(fixture.call(&NODES, Delivery::Idempotent, 15).await.0.unwrap(), "a");
    assert_eq!(*fixture.network.calls.lock().unwrap(), ["a"]);
}

#[tokio::test(start_paused = true)]
async fn of_two_active_clusters_the_earlier_address_prevails() {
    let fixture = Fixture::new([Active, Standby, Standby]);
    fixture.network.set(SUCCESSOR, Active);
    fixture.check(&["a", "b", "c", SUCCESSOR], "a", 4).await;
    assert_eq!(fixture.call(&[SUCCESSOR, "a", "b", "c"], Delivery::AtMostOnce, 0).await.0.unwrap(), SUCCESSOR);
}

#[tokio::test(start_paused = true)]
async fn the_error_has_the_reason_for_each_address() {
    let fixture = Fixture::new([Off, Standby, Standby]);
    let (result, _) = fixture.call(&["a", "b", "c", "x"], Delivery::AtMostOnce, 0).await;
    let Err(CallError::NotSent(reason)) = result else { panic!("{result:?}") };
    assert_eq!(reason, "a: no response in time; b: not active; c: not active; x: no such host");
}

#[tokio::test(start_paused = true)]
async fn an_idle_connection_is_closed() {
    let fixture = Fixture::new([Active, Standby, Standby]);
    fixture.check(&NODES, "a", 4).await;
    let with_connection = Arc::strong_count(&fixture.network);
    sleep(Duration::from_secs(300)).await;
    assert_eq!(Arc::strong_count(&fixture.network), with_connection - 1);
}
