//! Addresses requests to voters, for the group and for openraft.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::alias::{SnapshotOf, VoteOf};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse};
use parking_lot::Mutex;

use crate::detector::VoterStatus;
use crate::guard::ElectionGuard;
use crate::message::{Reply, Request};
use crate::store::AppliedState;
use crate::{Envelope, GroupConfig, GroupState, Types, Voter, VoterClient, VoterId, Voters};
use coffer_crypto::cert::PeerCredentials;

pub(crate) struct Directory {
    pub config: GroupConfig,
    pub identity: PeerCredentials,
    /// Raft's membership. It keeps a removed voter reachable until the removal is committed.
    pub members: Voters,
}

impl Directory {
    pub fn all(&self) -> BTreeMap<&VoterId, &Voter> {
        self.members.iter().chain(&self.config.voters).collect()
    }
}

#[derive(Clone)]
pub(crate) struct Network {
    client: Arc<dyn VoterClient>,
    pub directory: Arc<Mutex<Directory>>,
    pub guard: Arc<Mutex<ElectionGuard>>,
}

impl Network {
    pub fn new(client: Arc<dyn VoterClient>, config: GroupConfig, identity: PeerCredentials) -> Self {
        let guard = Arc::new(Mutex::new(ElectionGuard::new(config.timeout)));
        let directory = Directory { config, identity, members: Voters::new() };
        Self { client, directory: Arc::new(Mutex::new(directory)), guard }
    }

    /// `limit` is for sites that commit at once. It grows with the time of a vote.
    pub async fn send(&self, to: &VoterId, request: Request, limit: Duration) -> Result<Reply, String> {
        self.deliver(self.envelope(to, request), self.stretch(limit)).await
    }

    /// Adds the time for the commits of slow sites to `limit`.
    pub fn stretch(&self, limit: Duration) -> Duration {
        limit + self.guard.lock().vote_time * 2
    }

    /// Returns the status of a voter, which is transferred only if it differs from `known`. `clock` is this voter with its time.
    pub async fn probe(
        &self,
        to: &VoterId,
        known: Option<VoterStatus>,
        clock: (VoterId, u64),
        limit: Duration,
    ) -> Result<VoterStatus, String> {
        let probe =
            Envelope { known_status: known.as_ref().map(VoterStatus::digest), clock: Some(clock), ..self.envelope(to, Request::Probe) };
        match (self.deliver(probe, limit).await?, known) {
            (Reply::Status(status), _) => Ok(status),
            (Reply::Unchanged(failover_age), Some(known)) => Ok(VoterStatus { failover_age, ..known }),
            _ => Err("unexpected response".to_owned()),
        }
    }

    fn envelope(&self, to: &VoterId, request: Request) -> Envelope {
        let group = self.directory.lock().config.id.clone();
        Envelope { group, to: to.clone(), request: Box::new(request), known_status: None, clock: None }
    }

    async fn deliver(&self, envelope: Envelope, limit: Duration) -> Result<Reply, String> {
        let (addrs, identity) = {
            let directory = self.directory.lock();
            let voters = directory.all();
            let recipient = voters.get(&envelope.to).ok_or("its address is unknown")?;
            // A promoted DR secondary takes over the authority of the member that it replaces.
            let authorities = voters.values().filter(|voter| voter.member == recipient.member).map(|voter| &*voter.ca_pem);
            let identity = PeerCredentials { ca_pem: authorities.collect(), ..directory.identity.clone() };
            (Vec::from_iter(recipient.addrs.clone()), identity)
        };
        match *self.client.send(&addrs, &identity, &envelope, limit).await?.0 {
            Reply::Failed(reason) => Err(reason),
            reply => Ok(reply),
        }
    }
}

pub(crate) struct Peer(Network, VoterId);

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: VoterId, _: &Voter) -> Peer {
        Peer(self.clone(), target)
    }
}

fn unreachable(result: Result<Reply, String>) -> Unreachable<Types> {
    Unreachable::from_string(result.err().unwrap_or_else(|| "unexpected response".to_owned()))
}

/// openraft's limits cover one round trip on an idle line. A site also commits a vote or an entry, and a thin line may have a queue.
/// Late responses still count.
fn patient_limit(option: &RPCOption) -> Duration {
    option.hard_ttl() * 4
}

impl Peer {
    async fn send(&self, request: Request, limit: Duration) -> Result<Reply, String> {
        let Self(network, target) = self;
        network.guard.lock().check_leadership()?;
        if let Request::PreVote(vote) | Request::Vote(vote) = &request {
            network.guard.lock().check_vote(vote.last_log_id)?;
        }
        if let Request::PreVote(vote) = &request {
            network.guard.lock().check_back_off()?;
            network.guard.lock().record_pre_vote(vote);
        } else {
            network.guard.lock().record_progress();
        }
        network.send(target, request, limit).await
    }

    async fn request_vote(&self, request: Request, option: &RPCOption) -> Result<VoteResponse<Types>, RPCError<Types>> {
        match self.send(request, patient_limit(option)).await {
            Ok(Reply::Vote(response)) => Ok(response),
            other => Err(unreachable(other).into()),
        }
    }
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = GroupState;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        match self.send(Request::Append(rpc.clone()), patient_limit(&option)).await {
            Ok(Reply::Append(response)) => response.into_result(&rpc).ok_or_else(|| Unreachable::from_string("unexpected conflict").into()),
            other => Err(unreachable(other).into()),
        }
    }

    async fn vote(&mut self, rpc: VoteRequest<Types>, option: RPCOption) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.request_vote(Request::Vote(rpc), &option).await
    }

    async fn pre_vote(&mut self, rpc: VoteRequest<Types>, option: RPCOption) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.request_vote(Request::PreVote(rpc), &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: SnapshotOf<Types, GroupState>,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let applied = AppliedState { meta: snapshot.meta, state: snapshot.snapshot };
        match self.send(Request::Snapshot(vote, applied), option.hard_ttl()).await {
            Ok(Reply::Snapshot(response)) => Ok(response),
            other => Err(unreachable(other).into()),
        }
    }
}
