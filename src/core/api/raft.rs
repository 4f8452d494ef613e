//! `sys/storage/raft/`: peers, snapshots, the leader's side of joining, and autopilot's configuration.

use std::sync::Arc;

use serde_json::{Map, Value, json};

use super::hold;
use crate::base::SystemHandler::{AsyncHandler, SyncHandler};
use crate::base::{NodeContext, SystemApi, SystemEndpoint, keys};
use crate::node::autopilot::{Autopilot, settings};
use crate::node::seal::join::JoinHandler;
use crate::set::dr::operation_token;
use crate::snapshots::{LoadedSnapshots, RestoreHold, RestoreOptions, Snapshots};
use coffer_barrier::Txn;
use coffer_raft::{Member, MembershipError, Placement, RaftStatus};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{Access, Body, Call, EngineError, Field, FieldData, FieldType, Fields, Reply, WriteScope};
use coffer_types::release::Release;
use coffer_types::{NodeId, Secret, Ttl};

/// `sys/storage/raft/`.
pub struct RaftApi {
    /// Raft group of the cluster.
    pub context: Arc<NodeContext>,
    /// Adds nodes to the cluster.
    pub joins: Arc<JoinHandler>,
    /// Health of the nodes.
    pub autopilot: Arc<Autopilot>,
    /// Saves and restores snapshots.
    pub snapshots: Arc<Snapshots>,
    /// Snapshots that are loaded to recover single secrets.
    pub loaded: Arc<LoadedSnapshots>,
}

type Endpoint = SystemEndpoint<RaftApi>;

const SERVER_ID: Field = Field::new("server_id", FieldType::Text, "Name of the node. Required.");
const RESTORE: Fields = Fields::Typed(&[&[
    Field::new("exact", FieldType::Flag, "Whether revoked credentials are valid again, and newer leases forgotten.").with_default("false"),
    Field::new("skip_snapshot", FieldType::Flag, "Whether the present state is replaced without saving it first.").with_default("false"),
    Field::new("hold", FieldType::Flag, "Set it to false to let the leases of another cluster's snapshot expire at once."),
]]);
/// Vault clients send the field to all clusters.
const DR_TOKEN: Field = Field::new(operation_token::FIELD, FieldType::Text, "Authorizes the request on a DR secondary.");
const REMOVE: Fields = Fields::Typed(&[&[SERVER_ID, DR_TOKEN]]);
const PEERS: Fields = Fields::Typed(&[&[DR_TOKEN]]);
const UNLOAD: Fields = Fields::Typed(&[&[Field::new("force", FieldType::Flag, "Accepted for compatibility, without effect.")]]);
const JOIN: Fields = Fields::Open(&[&[
    SERVER_ID,
    Field::new("answer", FieldType::Text, "Decrypted challenge, in base64. Required."),
    Field::new("cluster_addr", FieldType::Text, "Address of the node for other nodes, as HOST:PORT. Required."),
    Field::new("api_addr", FieldType::Text, "URL of the node for clients. Required."),
    Field::new("features", FieldType::List, "Names that identify the release of the node."),
    Field::new("redundancy_zone", FieldType::Text, "The node's autopilot_redundancy_zone."),
    Field::new("upgrade_version", FieldType::Text, "The node's autopilot_upgrade_version."),
    Field::new("non_voter", FieldType::Flag, "Whether the node joins as a learner, which replicates data but doesn't vote.")
        .with_default("false"),
]]);
const AUTOPILOT: Fields = Fields::Open(&[&[
    DR_TOKEN,
    Field::new(
        "last_contact_threshold",
        FieldType::Duration,
        "Maximum time without contact to the leader for a healthy node, and for catching up. Default: unchanged, initially 10s.",
    ),
    Field::new(
        "dead_server_last_contact_threshold",
        FieldType::Duration,
        "Time without contact after which a node counts as dead; at least 1m. Default: unchanged, initially 24h.",
    ),
    Field::new(
        "server_stabilization_time",
        FieldType::Duration,
        "Time for which a new node must respond without interruption before it becomes a voter. Default: unchanged, initially 0s.",
    ),
    Field::new(
        "max_trailing_logs",
        FieldType::Integer,
        "Maximum number of log entries that a healthy node may lag behind. Default: unchanged, initially 1000.",
    ),
    Field::new(
        "min_quorum",
        FieldType::Integer,
        "Number of voters below which dead nodes are not removed; at least 3 for that. Default: unchanged, initially 0.",
    ),
    Field::new(
        "cleanup_dead_servers",
        FieldType::Flag,
        "Whether to remove dead nodes, down to min_quorum voters. Default: unchanged, initially false.",
    ),
    Field::new(
        "disable_upgrade_migration",
        FieldType::Flag,
        "Whether nodes vote regardless of their upgrade version. Default: unchanged, initially false.",
    ),
]]);

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("storage/raft/configuration", &[Read], "Returns the nodes of the cluster.", SyncHandler(|api, _, _| Ok(api.peers()))),
    Endpoint::new(
        "storage/raft/configuration",
        &[Update],
        "Returns the nodes of the cluster, as a read does.",
        SyncHandler(|api, _, _| Ok(api.peers())),
    )
    .fields(PEERS)
    .writes(WriteScope::Nothing),
    Endpoint::new(
        "storage/raft/remove-peer",
        &[Update],
        "Removes a node from the cluster.",
        AsyncHandler(|api, call, _| Box::pin(api.remove(call))),
    )
    .fields(REMOVE)
    .writes(WriteScope::Cluster),
    Endpoint::new(
        "storage/raft/snapshot",
        &[Read],
        "Returns a snapshot of the cluster as a file.",
        SyncHandler(|api, _, txn| api.snapshot(txn)),
    ),
    Endpoint::new(
        "storage/raft/snapshot",
        &[Update],
        "Replaces all data of the cluster by a snapshot of this cluster.",
        AsyncHandler(|api, call, _| Box::pin(api.restore(call))),
    )
    .fields(RESTORE)
    .writes(WriteScope::Cluster)
    .takes_snapshot(),
    Endpoint::new(
        "storage/raft/snapshot-force",
        &[Update],
        "Replaces all data of the cluster by a snapshot, which may be of another cluster.",
        AsyncHandler(|api, call, _| Box::pin(api.restore(call))),
    )
    .fields(RESTORE)
    .writes(WriteScope::Cluster)
    .takes_snapshot(),
    Endpoint::new(
        "storage/raft/snapshot/hold",
        &[Update],
        "Restores a snapshot, and holds the cluster: it revokes and rotates nothing.",
        AsyncHandler(|api, call, _| Box::pin(api.restore(call))),
    )
    .fields(RESTORE)
    .writes(WriteScope::Cluster)
    .takes_snapshot(),
    Endpoint::new(
        "storage/raft/snapshot-force/hold",
        &[Update],
        "Restores a snapshot of any cluster, and holds the cluster: it revokes and rotates nothing.",
        AsyncHandler(|api, call, _| Box::pin(api.restore(call))),
    )
    .fields(RESTORE)
    .writes(WriteScope::Cluster)
    .takes_snapshot(),
    Endpoint::new(
        "storage/raft/snapshot-load",
        &[Update],
        "Loads a snapshot to read and recover single secrets. The data of the cluster is unchanged.",
        AsyncHandler(|api, call, _| Box::pin(api.load(call))),
    )
    .writes(WriteScope::Nothing)
    .takes_snapshot(),
    Endpoint::new(
        "storage/raft/snapshot-verify",
        &[Update],
        "Decrypts every row of a snapshot, and changes nothing.",
        AsyncHandler(|api, call, _| Box::pin(api.verify(call))),
    )
    .rejects_unknown_fields()
    .writes(WriteScope::Nothing)
    .takes_snapshot(),
    Endpoint::new(
        "storage/raft/snapshot-load",
        &[List],
        "Lists the ids of the loaded snapshots.",
        SyncHandler(|api, _, _| Ok(Reply::keys(api.loaded.list()))),
    ),
    Endpoint::new(
        "storage/raft/snapshot-load/:snapshot_id",
        &[Read],
        "Returns the properties of a loaded snapshot.",
        SyncHandler(read_loaded),
    ),
    Endpoint::new("storage/raft/snapshot-load/:snapshot_id", &[Delete], "Deletes a loaded snapshot.", SyncHandler(unload))
        .fields(UNLOAD)
        .writes(WriteScope::Nothing),
    Endpoint::new(
        "storage/raft/bootstrap/challenge",
        &[Update],
        "Returns an encrypted challenge for a node that joins the cluster.",
        SyncHandler(challenge),
    )
    .fields(Fields::Open(&[&[SERVER_ID]]))
    .access(Access::Unauthenticated)
    .writes(WriteScope::Nothing),
    Endpoint::new(
        "storage/raft/bootstrap/answer",
        &[Update],
        "Adds a node that has decrypted its challenge to the cluster.",
        AsyncHandler(|api, call, _| Box::pin(api.admit(call))),
    )
    .fields(JOIN)
    .access(Access::Unauthenticated)
    .writes(WriteScope::Nothing),
    Endpoint::new("storage/raft/autopilot/state", &[Read], "Returns the health of the cluster and its nodes.", SyncHandler(state)),
    Endpoint::new("storage/raft/autopilot/configuration", &[Read], "Returns the configuration of autopilot.", SyncHandler(autopilot))
        .fields(Fields::Any),
    Endpoint::new(
        "storage/raft/autopilot/configuration",
        &[Update],
        "Configures autopilot, which monitors the nodes.",
        SyncHandler(change_autopilot),
    )
    .fields(AUTOPILOT)
    .writes(WriteScope::Local),
];

impl SystemApi for RaftApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

/// Reports whether the body of a write to `path`, without `/v1/`, is a snapshot. Needs no store, because it decides how the body is read.
pub fn takes_snapshot(path: &str) -> bool {
    let path = path.strip_prefix("sys/");
    path.is_some_and(|path| {
        hold::takes_snapshot(path) || ENDPOINTS.iter().any(|endpoint| endpoint.route.takes_snapshot && endpoint.route.pattern == path)
    })
}

fn text(call: &Call<'_>, field: &str) -> Result<String, EngineError> {
    Ok(call.data().text(field)?.unwrap_or_default())
}

fn read_loaded(api: &RaftApi, call: &Call<'_>, _: &mut Txn) -> Result<Reply, EngineError> {
    Ok(api.loaded.show(call.captures.get("snapshot_id")).map_or_else(Reply::not_found, Reply::data))
}

fn unload(api: &RaftApi, call: &Call<'_>, _: &mut Txn) -> Result<Reply, EngineError> {
    let is_unloaded = api.loaded.unload(call.captures.get("snapshot_id"));
    if is_unloaded { Ok(Reply::empty()) } else { Err(EngineError::invalid("no loaded snapshot has this id")) }
}

fn challenge(api: &RaftApi, call: &Call<'_>, _: &mut Txn) -> Result<Reply, EngineError> {
    api.joins.challenge(&text(call, "server_id")?).map(Reply::json)
}

fn state(api: &RaftApi, _: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    Ok(Reply::json(api.autopilot.state(&settings(txn)?)))
}

fn autopilot(_: &RaftApi, _: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    Ok(Reply::data(settings(txn)?))
}

fn change_autopilot(_: &RaftApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let config = changed_autopilot(settings(txn)?, call.data())?;
    let row = serde_json::to_vec(&config).expect("texts and numbers are JSON");
    txn.put(keys::autopilot(), Secret::new(row));
    Ok(Reply::empty())
}

impl RaftApi {
    fn status(&self) -> RaftStatus {
        self.context.raft.status().borrow().clone()
    }

    fn peers(&self) -> Reply {
        Reply::json(configuration(&self.status()))
    }

    fn snapshot(&self, txn: &Txn) -> Result<Reply, EngineError> {
        Ok(Body::Streamed(self.snapshots.take(txn.reader().clone())?).into())
    }

    async fn restore(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let hold = match (call.route.pattern.ends_with("/hold"), call.data().flag("hold")?) {
            (true, None | Some(true)) => RestoreHold::All,
            (false, None) => RestoreHold::Default,
            (false, Some(false)) => RestoreHold::Rotations,
            _ => return Err(EngineError::invalid("hold must be true at a path that ends in /hold, and false at all others")),
        };
        let options = RestoreOptions {
            is_forced: call.route.pattern.contains("-force"),
            is_exact: call.data().flag("exact")? == Some(true),
            skips_snapshot: call.data().flag("skip_snapshot")? == Some(true),
            hold,
            caller_token: call.caller.token_key.clone(),
        };
        self.snapshots.restore(call.request.upload.as_ref(), options).await
    }

    async fn load(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        self.loaded.load(call.request.upload.as_ref()).await.map(Reply::data)
    }

    async fn verify(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let verified = self.loaded.verify(call.request.upload.as_ref()).await?;
        let (reply, epoch) = (Reply::json(serde_json::json!(verified)), verified.root_key_epoch);
        if self.context.keys().is_ok_and(|keys| keys.root.epoch() == epoch) {
            return Ok(reply);
        }
        Ok(reply.warn(format!(
            "The snapshot has the root key of epoch {epoch}, which was replaced. A stolen site or a former key holder with that key can \
             forge such a snapshot: restore it only if you know its origin."
        )))
    }

    async fn admit(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let reported = call.data().texts("features")?.unwrap_or_default();
        self.context.admit_release("the joining node", Release::of(&reported))?;
        let name = text(call, "server_id")?;
        let placement = Placement { zone: text(call, "redundancy_zone")?, version: text(call, "upgrade_version")? };
        if placement.zone.len().max(placement.version.len()) > Placement::BYTES_MAX {
            return Err(EngineError::Invalid(format!("redundancy_zone and upgrade_version have at most {} bytes", Placement::BYTES_MAX)));
        }
        let member = Member { name: name.clone(), cluster_addr: text(call, "cluster_addr")?, api_addr: text(call, "api_addr")?, placement };
        let is_voter = call.data().flag("non_voter")? != Some(true);
        self.joins.answer(&name, &text(call, "answer")?, member, is_voter, call.now).await.map(Reply::json)
    }

    async fn remove(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        let server_id = text(call, "server_id")?;
        if server_id.is_empty() {
            return Err(EngineError::invalid("no server id provided"));
        }
        match self.context.raft.remove_peer(NodeId::of_name(&server_id)).await {
            Ok(()) => {
                tracing::warn!(node = server_id, "node removed from the cluster");
                Ok(Reply::empty())
            }
            Err(MembershipError::Unknown) => {
                let peers = self.status().peers;
                let names: Vec<&str> = peers.iter().map(|peer| peer.member.name.as_str()).collect();
                Err(EngineError::Invalid(format!("{server_id:?} is not a node of this cluster, whose nodes are: {}", names.join(", "))))
            }
            Err(MembershipError::NotLeader) => Err(EngineError::Unavailable("node is not the leader".to_owned())),
            Err(MembershipError::Busy(reason)) => Err(EngineError::Invalid(reason)),
        }
    }
}

fn configuration(raft: &RaftStatus) -> Value {
    let servers: Vec<Value> = raft
        .peers
        .iter()
        .map(|peer| {
            json!({
                "node_id": peer.member.name,
                "address": peer.member.cluster_addr,
                "leader": raft.leader == Some(peer.id),
                "protocol_version": "3",
                "voter": peer.is_voter,
            })
        })
        .collect();
    json!({ "config": { "index": 0, "servers": servers } })
}

/// Applies and validates the fields of a request.
fn changed_autopilot(mut config: Map<String, Value>, data: &FieldData) -> Result<Map<String, Value>, EngineError> {
    for field in ["last_contact_threshold", "dead_server_last_contact_threshold", "server_stabilization_time"] {
        if let Some(ttl) = data.ttl(field)? {
            config.insert(field.to_owned(), json!(ttl.go_string()));
        }
    }
    for field in ["max_trailing_logs", "min_quorum"] {
        if let Some(number) = data.integer(field)?.filter(|number| field != "min_quorum" || *number != 0) {
            config.insert(field.to_owned(), json!(number));
        }
    }
    for field in ["cleanup_dead_servers", "disable_upgrade_migration"] {
        if let Some(is_set) = data.flag(field)? {
            config.insert(field.to_owned(), json!(is_set));
        }
    }
    if config.get("cleanup_dead_servers") != Some(&json!(true)) {
        return Ok(config);
    }
    let min_quorum = config.get("min_quorum").and_then(Value::as_i64).unwrap_or(0);
    if min_quorum < 3 {
        return Err(EngineError::Invalid(format!(
            "min_quorum must be set when cleanup_dead_servers is set and it should at least be 3; cleanup_dead_servers: true, min_quorum: {min_quorum}"
        )));
    }
    let field = "dead_server_last_contact_threshold";
    if let Some(ttl) = config.get(field).and_then(|text| Ttl::parse(text.as_str()?).ok()).filter(|ttl| *ttl < Ttl(60)) {
        return Err(EngineError::Invalid(format!("{field} should not be set to less than 1m; received: {ttl}")));
    }
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_raft::Peer;

    fn three() -> RaftStatus {
        let peer = |name: &str, is_voter| {
            let member = Member {
                name: name.into(),
                cluster_addr: format!("{name}:8201"),
                api_addr: format!("http://{name}:8200"),
                ..Default::default()
            };
            Peer { id: NodeId::of_name(name), member, is_voter }
        };
        let peers = vec![peer("a", true), peer("b", true), peer("c", false)];
        RaftStatus { id: peers[0].id, leader: Some(peers[0].id), is_leader: true, peers, ..RaftStatus::default() }
    }

    #[test]
    fn peers_are_listed_as_clients_expect() {
        let listed = configuration(&three());
        let servers = listed["config"]["servers"].as_array().unwrap();
        assert_eq!(servers[0], json!({ "node_id": "a", "address": "a:8201", "leader": true, "protocol_version": "3", "voter": true }));
        assert_eq!(servers[2], json!({ "node_id": "c", "address": "c:8201", "leader": false, "protocol_version": "3", "voter": false }));
    }

    #[test]
    fn settings_of_autopilot_are_checked() {
        let change = |data: Value| changed_autopilot(Map::new(), &FieldData(coffer_types::object(data))).map_err(|error| error.to_string());
        assert_eq!(change(json!({ "last_contact_threshold": "20s" })).unwrap()["last_contact_threshold"], "20s");
        let mut short = json!({ "dead_server_last_contact_threshold": "30s", "min_quorum": 3 });
        assert!(change(short.clone()).is_ok());
        short["cleanup_dead_servers"] = true.into();
        let enabled = change(json!({ "cleanup_dead_servers": true, "min_quorum": 3 })).unwrap();
        assert_eq!(changed_autopilot(enabled, &FieldData(coffer_types::object(json!({ "min_quorum": 0 })))).unwrap()["min_quorum"], 3);
        let short = change(short).unwrap_err();
        assert_eq!(short, "dead_server_last_contact_threshold should not be set to less than 1m; received: 30s");
        let dead = change(json!({ "cleanup_dead_servers": true, "min_quorum": 0 })).unwrap_err();
        assert!(dead.starts_with("min_quorum must be set when cleanup_dead_servers is set"));
        assert!(change(json!({ "cleanup_dead_servers": true })).is_err());
    }
}
