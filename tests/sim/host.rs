//! Runs a production node with simulated disks, network, clock and random numbers.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use coffer::cluster::NodeReport;
use coffer::core::node::identity::NodeIdentity;
use coffer::core::node::seal::{NamedKey, StaticKey, UnsealerSet};
use coffer::core::snapshots::SafetySnapshotConfig;
use coffer::core::snapshots::auto::{Bucket, ObjectStorage, SnapshotFile};
use coffer::core::{NodeState, PeerNodeService, RawRequest, RequestServer, SecondaryService, Upstream};
use coffer::crypto::entropy::SeededEntropy;
use coffer::raft::transport::{IncomingAppends, Receiver};
use coffer::raft::{Consensus, Member};
use coffer::server::assembly::{Assembly, NodeDeps};
use coffer::server::clock::WatchedClock;
use coffer::shipping::RetentionPolicy;
use coffer::shipping::link::{Duplex, LinkError, StreamAcceptor};
use coffer::state_machine::WalLog;
use coffer::types::{Clock, NodeId, Secret, Ttl};
use coffer::{core, http, raft, shipping};
use futures::StreamExt;
use jepsen::operators::testbed::SealConfig;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;

use crate::disk::CrashLoss;
use crate::net::{Delivery, HostId, balancer_addr, until};
use crate::rng::Rng;
use crate::store::SimStore;
use crate::talk::{Reply, Request, SecondaryIdentity};
use crate::trace;
use crate::transport::{Forwarder, Wire};
use crate::world::{HostCommand, Running, Simulation};

/// Interval at which a primary checks that a connected secondary is still admitted.
const ADMISSION_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs a node until the host stops.
///
/// # Errors
/// If a file or folder of the host is unusable.
pub async fn run(world: Arc<Simulation>, id: HostId) -> Result<(), String> {
    let slot = world.slot(id);
    std::fs::create_dir_all(&slot.folder).map_err(|error| error.to_string())?;
    if slot.recovers.swap(false, Ordering::Relaxed) {
        raft::recover_as_only_member(&raft_config(&world, id), &*slot.store()).await.map_err(|error| error.to_string())?;
    }
    let node_deps = node_deps(&world, id)?;
    let identity = node_deps.identity.clone();
    let assembly = match Assembly::start(node_deps).await {
        Ok(assembly) => assembly,
        Err(error) => {
            trace::line(format_args!("did not start: {error:?}"));
            // A log without its acknowledged entries must not open. Disks only lose those if the fault was injected.
            let has_lost = slot.has_lost_log.load(Ordering::Relaxed);
            if matches!(error, raft::StartError::LogTooShort { .. } | raft::StartError::Raft(_)) && !has_lost {
                world.fail(format!("{} failed to start: {error}", trace::name(id)));
            }
            // The disk returned an error: the process exits and is restarted.
            world.send_command(HostCommand::End(id, CrashLoss::Process));
            return std::future::pending().await;
        }
    };
    if slot.has_lost_log.load(Ordering::Relaxed) {
        world.fail(format!("{} started although its log lacks acknowledged entries", trace::name(id)));
    }
    let mut inbox = world.net.listen(id);
    let stop = CancellationToken::new();
    for (_, task) in assembly.tasks(&stop) {
        tokio::spawn(task);
    }
    slot.set_running(Running { core: assembly.core.clone(), raft: assembly.raft.clone() });
    let services = Services {
        world: world.clone(),
        identity,
        receiver: assembly.raft.receiver(),
        raft: assembly.raft,
        core: assembly.core,
        api: assembly.api,
        streams: assembly.streams,
        dr_streams: assembly.dr_streams,
        node: assembly.node,
    };
    trace::line(format_args!("started"));
    while let Some(delivery) = inbox.recv().await {
        let services = services.clone();
        tokio::spawn(async move {
            until(delivery.at).await;
            services.handle(delivery).await;
        });
    }
    Ok(())
}

/// The configuration of Raft on a host.
fn raft_config(world: &Simulation, id: HostId) -> raft::RaftConfig {
    let (slot, plan) = (world.slot(id), &world.plan);
    raft::RaftConfig {
        lease_reads: world.plan.has_lease_reads(),
        disk: Arc::new(slot.disk.clone()),
        heartbeat_interval: plan.heartbeat,
        election_timeout: plan.election,
        snapshot_entries: plan.snapshot_entries,
        log_keep_entries: plan.log_keep_entries,
        ..raft::RaftConfig::new(NodeId::of_name(&world.names[id.0]), slot.folder.join("raft"))
    }
}

fn node_deps(world: &Arc<Simulation>, id: HostId) -> Result<NodeDeps, String> {
    let (slot, plan) = (world.slot(id), &world.plan);
    let name = world.names[id.0].clone();
    let starts = slot.next_start();
    let me = Member {
        name: name.clone(),
        cluster_addr: format!("{name}:8201"),
        api_addr: format!("http://{name}:8200"),
        placement: plan.placement(id),
    };
    let wire = Wire { net: world.net.clone(), me: id, names: world.names.clone() };
    let upstream = {
        let wire = wire.clone();
        Box::new(move |status, primary| -> Arc<dyn Upstream> { Arc::new(Forwarder { wire, primary, status }) })
    };
    // After a jump, nothing expires for minutes. The checks of other seeds expect that it does.
    let clock: Arc<dyn Clock> = match &plan.script {
        Some(script) if script.has_time_faults => WatchedClock::new(slot.clock.clone()),
        _ => slot.clock.clone(),
    };
    Ok(NodeDeps {
        store: Arc::new(SimStore::new(slot.store(), world.clone(), id)),
        raft: raft_config(world, id),
        transport: Arc::new(wire.clone()),
        site_dialer: Arc::new(wire.clone()),
        upstream,
        clock,
        entropy: Arc::new(SeededEntropy::new(Rng::new(plan.seed, &format!("entropy {name} {starts}")).number())),
        connector: world.connector.clone(),
        identity: Arc::new(NodeIdentity::open(&slot.folder).map_err(|error| error.to_string())?),
        join_client: Arc::new(wire.clone()),
        primary_api: Arc::new(wire),
        objects: Arc::new(NoObjects),
        keep: RetentionPolicy { bytes: plan.keep_bytes, ..RetentionPolicy::default() },
        options: core::CoreOptions {
            cluster_name: Some(name[..1].to_owned()),
            api_addr: me.api_addr.clone(),
            site_addr: plan.conditions.location(slot.cluster).has_balancer.then(|| balancer_addr(slot.cluster)),
            // After a bootstrap, the operator has no token for the cluster and generates one with the unseal keys.
            kept_snapshots: Some(SafetySnapshotConfig { folder: slot.folder.join("kept-snapshots"), age: Ttl(86_400), count: 3 }),
            seals: unsealers(*slot.seals.lock().expect("no holder of this lock panics")),
            // Few slots, so that requests queue.
            max_concurrent_requests: Some(12),
            standby_reads: core::StandbyReads::Linearizable,
            unauthenticated_access: core::UnauthenticatedAccess { generate_root: true, rekey: false },
            ..core::CoreOptions::default()
        },
        api: http::Options::default(),
        me,
    })
}

fn unsealers(config: SealConfig) -> UnsealerSet {
    let current = NamedKey::new("simulated".to_owned(), &Secret::new(vec![7; 32])).expect("the key has 32 bytes");
    let static_key = Arc::new(StaticKey { current, previous: None });
    match config {
        SealConfig::Shamir => UnsealerSet::default(),
        SealConfig::Static => UnsealerSet { current: static_key, former: None },
        SealConfig::StaticDisabled => UnsealerSet { former: Some(static_key), ..UnsealerSet::default() },
    }
}

/// Object storage that is never used: automatic snapshots are off in the simulation.
struct NoObjects;

impl ObjectStorage for NoObjects {
    fn put(&self, _: &Bucket, _: &str, _: &mut dyn std::io::Read) -> Result<u64, String> {
        Err("there is no storage".to_owned())
    }
    fn get(&self, _: &Bucket, _: &str) -> std::io::Result<Box<dyn std::io::Read>> {
        Err(std::io::Error::other("there is no storage"))
    }
    fn list(&self, _: &Bucket, _: &str) -> Result<Vec<SnapshotFile>, String> {
        Err("there is no storage".to_owned())
    }
    fn delete(&self, _: &Bucket, _: &str) -> Result<(), String> {
        Err("there is no storage".to_owned())
    }
}

#[derive(Clone)]
struct Services {
    world: Arc<Simulation>,
    identity: Arc<NodeIdentity>,
    receiver: Arc<dyn Receiver>,
    raft: Arc<raft::Raft>,
    core: Arc<core::Core>,
    api: http::Api,
    streams: shipping::ReplicationHandle,
    dr_streams: shipping::ReplicationHandle,
    node: Arc<core::NodeService>,
}

impl Services {
    async fn handle(self, delivery: Delivery) {
        let Delivery { request, responder, .. } = delivery;
        // Nodes without a certificate have no connections: the caller's connection is reset.
        if !matches!(request, Request::Client(_)) && self.identity.current().is_none() {
            return;
        }
        let reply = match request {
            Request::Raft(call, message) => Reply::Raft(self.receiver.call(call, message).await),
            Request::Appends(messages, response_tx) => {
                let messages = IncomingAppends::new(messages.stream(), self.receiver.clone());
                if let Ok(responses) = self.receiver.append(messages.boxed()).await {
                    response_tx.send_all(responses).await;
                }
                return;
            }
            Request::Snapshot(head, files) => Reply::Raft(self.install(head, files).await),
            Request::Client(request) => self.serve_client(request).await,
            Request::Forward(request) if self.node.is_active() => match self.api.serve(request).await {
                Some(response) => Reply::Response(response),
                None => Reply::NotActive,
            },
            Request::Forward(_) => Reply::NotActive,
            Request::Handshake => Reply::Accepted,
            Request::WhoIsActive(log) => {
                Reply::Active(NodeReport::of(self.node.as_ref(), self.secondaries(log).as_ref(), &self.raft.status()))
            }
            Request::ForPrimary(proof, _) if self.secondaries(proof.log()).is_secondary() => Reply::NotActive,
            Request::ForPrimary(proof, call) => match self.rejection(&proof) {
                None => self.secondaries(proof.log()).serve_call(&proof.id, *call).await.map_or(Reply::NotActive, Reply::Primary),
                Some(rejection) => rejection,
            },
            Request::Bootstrap(proof) => match self.rejection(&proof) {
                None => Reply::Package(Box::new(
                    self.secondaries(proof.log()).bootstrap(&proof.id, coffer::types::release::Release::Current).await,
                )),
                Some(rejection) => rejection,
            },
            Request::History(proof, wals) => match self.rejection(&proof) {
                None => Reply::History(self.secondaries(proof.log()).history(&wals)),
                Some(rejection) => rejection,
            },
            Request::Fence(..) | Request::Discover(..) if !self.node.is_active() => Reply::NotActive,
            Request::Fence(proof, incoming) => {
                Reply::Heard(self.secondaries(proof.log()).fence(&proof.id, &proof.certificate, incoming).await)
            }
            Request::Voter(proof, envelope) => Reply::Voter(self.core.replication().voter().handle(&proof.certificate, envelope).await),
            Request::Discover(proof, state) => {
                Reply::Discovered(self.secondaries(proof.log()).discover(&proof.id, &proof.certificate, state).await)
            }
            Request::Link(proof, incoming, outgoing) => {
                if let Some(rejection) = self.rejection(&proof) {
                    return responder.send(rejection);
                }
                responder.send(Reply::Accepted);
                let (out, rx) = mpsc::channel(8);
                let gone = out.clone();
                let incoming = incoming.stream().map(|item| item.map_err(|reason| LinkError::Broken(reason.to_owned()))).boxed();
                let sending = tokio::spawn(outgoing.send_all(ReceiverStream::new(rx).map(Ok::<_, Infallible>).boxed()));
                let streams = if proof.is_dr { &self.dr_streams } else { &self.streams };
                tokio::select! {
                    () = streams.accept(proof.id.clone(), Duplex { out, incoming }) => {}
                    () = gone.closed() => {}
                    () = self.until_revoked(&proof) => {}
                }
                sending.abort();
                return;
            }
        };
        responder.send(reply);
    }

    async fn serve_client(&self, request: RawRequest) -> Reply {
        let is_sealed = || self.core.node_state() == NodeState::Sealed;
        let (was_sealed, uri) = (is_sealed(), request.uri.clone());
        let response = self.api.serve_client(request).await;
        if uri == "/v1/sys/seal" && response.status < 300 && !is_sealed() {
            self.world.fail("a node is still unsealed after a successful seal request".to_owned());
        }
        if was_sealed && is_sealed() && response.status < 300 && !uri.starts_with("/v1/sys/") {
            self.world.fail(format!("a sealed node served {uri}"));
        }
        Reply::Response(response)
    }

    async fn install(&self, head: Bytes, files: Vec<(String, Vec<u8>)>) -> Result<Bytes, String> {
        let folder = self.receiver.stage().await?;
        for (name, bytes) in files {
            std::fs::write(folder.join(name), bytes).map_err(|error| error.to_string())?;
        }
        self.receiver.install(head, folder).await
    }

    /// Returns the reply to a secondary that this node must not serve, or `None` if the secondary is admitted.
    fn rejection(&self, proof: &SecondaryIdentity) -> Option<Reply> {
        if !self.node.is_active() {
            return Some(Reply::NotActive);
        }
        match self.secondaries(proof.log()).admits(&proof.id, &proof.certificate) {
            Ok(()) => {
                self.world.check_admission(&proof.id);
                None
            }
            Err(reason) => Some(Reply::Denied(reason.to_owned())),
        }
    }

    async fn until_revoked(&self, proof: &SecondaryIdentity) {
        while self.rejection(proof).is_none() {
            tokio::time::sleep(ADMISSION_CHECK_INTERVAL).await;
        }
    }

    /// Returns the service for secondaries that follow `log`.
    fn secondaries(&self, log: WalLog) -> Arc<dyn SecondaryService> {
        match log {
            WalLog::Performance => self.core.clone(),
            WalLog::Dr => self.core.dr_replication().clone(),
        }
    }
}
