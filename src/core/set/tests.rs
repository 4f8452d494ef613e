//! Operators' calls about replication: two clusters in memory, with direct calls and without streams.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Map, Value, json};

use super::protocol::{
    BootstrapPackage, CallError, Delivery, HistoryResponse, MemberClient, PortCheckError, PromotionAck, PromotionNotice, SecondaryService,
    SiteState,
};
use crate::base::cluster_identity::ClusterIdentity;
use crate::base::{NodeState, RequestError, Response, keys};
use crate::node::seal::join::JoinTarget;
use crate::set::activation::claim;
use crate::testing::{NoPrimary, TestCore};
use crate::{Core, ForwardError, PrimaryWriteRequest, PrimaryWriteResponse};
use coffer_crypto::cert::PeerCredentials;
use coffer_raft::{Member, Peer};
use coffer_sdk::{EngineError, Operation};
use coffer_shipping::ControlPlane;
use coffer_state_machine::{ApplyOutcome, Command, PrimaryState, ReplicationRole, SyncState, WalLog};
use coffer_types::release::Release;
use coffer_types::{Generation, NodeId, Position, RowKey, Secret, Timestamp, WalIndex};

/// Calls a core in the same process. It can lose the next response.
pub(super) struct Direct(pub(super) Arc<Core>, pub(super) Arc<AtomicBool>);

#[async_trait]
impl MemberClient for Direct {
    async fn check_addr(&self, _: &str, _: &PeerCredentials) -> Result<(), String> {
        Ok(())
    }
    async fn connect(&self, _: &[String], _: &PeerCredentials) -> Result<(), String> {
        Ok(())
    }
    async fn unwrap(&self, target: &JoinTarget, token: &Secret<String>, claim: &Secret<String>) -> Result<Value, String> {
        assert_eq!(target.leader_api_addr, "http://primary");
        let request = coffer_sdk::Request {
            token: Some(token.clone()),
            data: coffer_sdk::FieldData(Map::from_iter([(claim::CLAIM.to_owned(), json!(claim.expose()))])),
            ..crate::testing::bare_request(Operation::Update, "sys/wrapping/unwrap")
        };
        let response = self.0.serve(request).await.map_err(|refused| refused.to_string())?;
        let raw = response.raw.ok_or("not the wrapped answer")?;
        if self.1.swap(false, Ordering::Relaxed) {
            return Err("the connection broke".to_owned());
        }
        serde_json::from_slice(&raw.bytes).map_err(|error| error.to_string())
    }
    async fn bootstrap(&self, _: &[String], identity: &PeerCredentials) -> Result<BootstrapPackage, String> {
        let shown = identity.describe().map_err(|error| error.to_string())?;
        let coffer_crypto::cert::PeerId::Secondary(id) = shown.peer else { return Err("no secondary".to_owned()) };
        if self.0.admits(&id, &shown.fingerprint).is_err() {
            return Err("not admitted".to_owned());
        }
        SecondaryService::bootstrap(self.0.as_ref(), &id, Release::Current).await
    }
    async fn look(&self, target: &JoinTarget, path: &str, token: Option<&Secret<String>>) -> Result<Value, String> {
        assert_eq!(target.leader_api_addr, "http://primary");
        match path {
            "sys/health?standbyok=true" => return Ok(json!(self.0.health())),
            "sys/leader" => return Ok(json!({ "leader_cluster_address": "https://primary:8201" })),
            _ => {}
        }
        let request = coffer_sdk::Request { token: token.cloned(), ..crate::testing::bare_request(Operation::Read, path) };
        let response = self.0.serve(request).await.map_err(|refused| refused.to_string())?;
        Ok(json!({ "data": response.data }))
    }
    async fn probe(&self, addr: &str) -> Result<(), PortCheckError> {
        if addr == "https://primary:8201" { Ok(()) } else { Err(PortCheckError::Unreachable("connection refused".to_owned())) }
    }
    async fn fence(&self, _: &[String], identity: &PeerCredentials, notice: &PromotionNotice) -> Result<PromotionAck, CallError> {
        let (id, fingerprint) = caller(identity)?;
        self.0.fence(&id, &fingerprint, notice.clone()).await
    }
    async fn history(&self, _: &[String], _: &PeerCredentials, wals: &[WalIndex]) -> Result<HistoryResponse, CallError> {
        self.0.history(wals).map_err(CallError::NotSent)
    }
    async fn discover(&self, _: &[String], identity: &PeerCredentials, state: &SiteState, _: Delivery) -> Result<SiteState, CallError> {
        let (id, fingerprint) = caller(identity)?;
        self.0.discover(&id, &fingerprint, state.clone()).await
    }
    async fn call(&self, _: &[String], _: &PeerCredentials, _: PrimaryWriteRequest) -> Result<PrimaryWriteResponse, ForwardError> {
        Err(ForwardError::Unreachable("there is no DR primary".to_owned()))
    }
}

/// Returns the id and the fingerprint of a secondary's certificate.
fn caller(identity: &PeerCredentials) -> Result<(String, String), CallError> {
    let described = identity.describe().map_err(|error| CallError::not_admitted(error.to_string()))?;
    let coffer_crypto::cert::PeerId::Secondary(id) = described.peer else { return Err(CallError::not_admitted("no secondary")) };
    Ok((id, described.fingerprint))
}

const PERFORMANCE: &str = "sys/replication/performance";

pub(super) async fn post(core: &TestCore, path: &str, data: Value) -> Result<Response, RequestError> {
    core.call(Operation::Update, &format!("{PERFORMANCE}/{path}"), data).await
}

/// Waits until the services have restarted after a role change.
pub(super) async fn active(core: &TestCore) {
    let mut node_state = core.core.lifecycle().follow_node_state();
    tokio::task::yield_now().await;
    let wait = node_state.wait_for(|node_state| *node_state == NodeState::Active);
    tokio::time::timeout(std::time::Duration::from_secs(20), wait).await.unwrap().unwrap();
}

#[track_caller]
pub(super) fn refused(answer: Result<Response, RequestError>, part: &str) {
    let text = answer.expect_err("it must be refused").to_string();
    assert!(text.contains(part), "{text:?} does not say {part:?}");
}

pub(super) async fn token_for(primary: &TestCore, id: &str) -> String {
    let wrapped = post(primary, "primary/secondary-token", json!({ "id": id })).await.unwrap().wrap_info.unwrap();
    assert!(wrapped.token.expose().starts_with("eyJ"));
    assert_eq!(wrapped.creation_path, format!("{PERFORMANCE}/primary/secondary-token"));
    wrapped.token.expose().clone()
}

/// A primary, and a cluster that can reach it.
async fn pair() -> (TestCore, TestCore) {
    let primary = TestCore::linked(&[], 11, Arc::new(NoPrimary)).await;
    let other = TestCore::linked(&[], 12, Arc::new(Direct(primary.core.clone(), Arc::default()))).await;
    post(&primary, "primary/enable", json!({})).await.unwrap();
    active(&primary).await;
    (primary, other)
}

#[tokio::test]
async fn a_primary_that_was_given_addresses_tells_no_others() {
    let primary = TestCore::linked(&[], 11, Arc::new(NoPrimary)).await;
    refused(post(&primary, "primary/enable", json!({ "primary_cluster_addr": "https://outside" })).await, "is no host:port");
    post(&primary, "primary/enable", json!({ "primary_cluster_addr": "https://outside:8201, other:8201" })).await.unwrap();
    active(&primary).await;
    let told = vec!["https://outside:8201".to_owned(), "https://other:8201".to_owned()];
    assert_eq!(primary.core.configured_cluster_addrs(), Some(told.clone()));
    let package = SecondaryService::bootstrap(primary.core.as_ref(), "eu", Release::Current).await.unwrap();
    assert_eq!(package.cluster_addrs, told);
    // Without keys, the configuration cannot be read. No address is better than a wrong one.
    primary.node.context.drop_keys();
    assert_eq!(primary.core.configured_cluster_addrs(), Some(Vec::new()));
}

#[tokio::test]
async fn a_primary_that_was_given_the_address_of_one_node_tells_those_of_the_others_too() {
    let primary = TestCore::linked(&[], 11, Arc::new(NoPrimary)).await;
    for (id, addr) in [(2, "10.0.0.2:8201"), (3, "10.0.0.3:8201")] {
        let member = Member { name: addr.to_owned(), cluster_addr: addr.to_owned(), ..Member::default() };
        primary.node.raft.seat(Peer { id: NodeId(id), member, is_voter: true });
    }
    let warned = async |addr: &str| {
        let dry = post(&primary, "primary/enable", json!({ "dry_run": true, "primary_cluster_addr": addr })).await.unwrap();
        dry.warnings.iter().any(|text| text.contains("It must lead to the active node"))
    };
    assert_eq!((warned("outside:8201").await, warned("10.0.0.3:8201").await, warned("a:1,b:1").await), (true, false, false));
    post(&primary, "primary/enable", json!({ "primary_cluster_addr": "outside:8201,https://10.0.0.3:8201/" })).await.unwrap();
    active(&primary).await;
    let told = ["https://outside:8201", "https://10.0.0.3:8201", "https://10.0.0.2:8201"];
    assert_eq!(primary.core.configured_cluster_addrs().unwrap(), told);
}

#[tokio::test]
async fn a_new_secondary_takes_the_primarys_keys_and_keeps_who_it_is() {
    let (primary, secondary) = pair().await;
    let batch = json!({ "type": "batch", "policies": ["default"], "no_parent": true });
    let batch = secondary.call(Operation::Update, "auth/token/create", batch).await.unwrap().auth.unwrap().client_token;
    let was = ClusterIdentity::of(&secondary.node.context).unwrap();
    let token = token_for(&primary, "eu").await;
    post(&secondary, "secondary/enable", json!({ "token": token, "primary_api_addr": "http://primary" })).await.unwrap();
    assert!(matches!(secondary.node.store.role(), ReplicationRole::Secondary { sync: SyncState::Initial, .. }));

    // The secondary is still unsealed, with the primary's keys, and reads its own rows with them.
    let (ours, theirs) = (secondary.node.context.keys().unwrap(), primary.node.context.keys().unwrap());
    assert_eq!(ours.root.secret.expose(), theirs.root.secret.expose());
    assert_eq!(ClusterIdentity::of(&secondary.node.context).unwrap(), was);
    assert!(secondary.node.store.get(&keys::root_key_handover()).unwrap().is_some());
    assert_eq!(secondary.core.replication().status()["secondary_id"], "eu");

    // The cluster serves no requests, but it reports its status.
    active(&secondary).await;
    let asked = secondary.call(Operation::Read, "sys/mounts", Value::Null).await;
    assert!(matches!(asked, Err(RequestError::Engine(EngineError::Unavailable(_)))), "{asked:?}");
    let status = secondary.data(Operation::Read, "sys/replication/status", Value::Null).await;
    assert_eq!(status["performance"]["mode"], "bootstrapping");

    // After the first synchronization, earlier tokens are invalid.
    let set = secondary.node.store.role().set().cloned().unwrap();
    let done = Command::Repair { ops: Vec::new(), done: Some(Position::default()), at: Timestamp(0), set, generation: Generation(1) };
    assert!(matches!(secondary.node.raft.apply(&done), ApplyOutcome::Committed(_)));
    active(&secondary).await;
    for token in [&secondary.root, &batch] {
        let asked = secondary.call_as(token, Operation::Read, "auth/token/lookup-self", Value::Null).await;
        assert!(matches!(asked, Err(RequestError::BadToken)), "{asked:?}");
    }
}

/// A known address may be the only one that can be reached from here.
#[tokio::test]
async fn addresses_that_the_primary_tells_come_before_those_that_were_known() {
    let (primary, secondary) = pair().await;
    let token = token_for(&primary, "eu").await;
    post(&secondary, "secondary/enable", json!({ "token": token, "primary_api_addr": "http://primary" })).await.unwrap();
    for (told, known) in [("a", &["a"][..]), ("b", &["b", "a"]), ("a", &["a", "b"])] {
        secondary.core.replication().store_primary_addrs(vec![told.to_owned()]).await;
        assert_eq!(secondary.core.replication().primary_addrs(), known);
    }
}

#[tokio::test]
async fn an_activation_token_works_once_and_leaves_everything_if_it_does_not() {
    let (primary, other) = pair().await;
    let token = token_for(&primary, "eu").await;
    let data = json!({ "token": token, "primary_api_addr": "http://primary" });
    post(&primary, "primary/revoke-secondary", json!({ "id": "eu" })).await.unwrap();
    refused(post(&other, "secondary/enable", data.clone()).await, "not admitted");
    let third = TestCore::linked(&[], 13, Arc::new(Direct(primary.core.clone(), Arc::default()))).await;
    refused(post(&third, "secondary/enable", data).await, "wrapping token is not valid");
    refused(post(&other, "secondary/enable", json!({ "token": token })).await, "supply primary_api_addr");
    refused(post(&other, "secondary/enable", json!({ "token": "a b" })).await, "invalid activation token");
    assert_eq!(other.node.store.role(), ReplicationRole::Alone);
    assert!(other.call(Operation::Read, "sys/mounts", Value::Null).await.is_ok());
}

#[tokio::test]
async fn an_activation_token_that_was_cut_or_changed_is_refused_and_stays_good() {
    let (primary, other) = pair().await;
    let token = token_for(&primary, "eu").await;
    let enable =
        async |token: &str| post(&other, "secondary/enable", json!({ "token": token, "primary_api_addr": "http://primary" })).await;
    let (notice, signature) = token.rsplit_once('.').unwrap();
    refused(enable(&token[..token.len() - 20]).await, "wrapping token is not valid");
    refused(enable(&format!("{notice}.")).await, "wrapping token is not valid");
    let claims = notice.split('.').nth(1).unwrap();
    let read = URL_SAFE_NO_PAD.decode(claims).unwrap();
    let changed = String::from_utf8(read).unwrap().replace("wrapping", "Wrapping");
    let forged = format!("eyJhbGciOiJFUzUxMiIsInR5cCI6IkpXVCJ9.{}.{signature}", URL_SAFE_NO_PAD.encode(changed));
    refused(enable(&forged).await, "wrapping token is not valid");
    assert_eq!(other.node.store.role(), ReplicationRole::Alone);
    enable(&token).await.unwrap();
}

#[tokio::test]
async fn a_lost_answer_is_given_again_to_the_cluster_that_asked_and_to_no_other() {
    let (primary, _) = pair().await;
    let cluster =
        async |seed, loses| TestCore::linked(&[], seed, Arc::new(Direct(primary.core.clone(), Arc::new(AtomicBool::new(loses))))).await;
    let (ours, other) = (cluster(21, true).await, cluster(22, false).await);
    let data = json!({ "token": token_for(&primary, "eu").await, "primary_api_addr": "http://primary" });
    refused(post(&ours, "secondary/enable", data.clone()).await, "the connection broke");
    refused(post(&other, "secondary/enable", data.clone()).await, "wrapping token is not valid");
    post(&ours, "secondary/enable", data).await.unwrap();
    assert!(matches!(ours.node.store.role(), ReplicationRole::Secondary { .. }));
    // The response is available until the token would have expired, and deleted after that.
    let late = cluster(23, true).await;
    let data = json!({ "token": token_for(&primary, "us").await, "primary_api_addr": "http://primary" });
    refused(post(&late, "secondary/enable", data.clone()).await, "the connection broke");
    primary.node.clock.advance(30 * 60);
    refused(post(&late, "secondary/enable", data).await, "wrapping token is not valid");
    refused(post(&primary, "primary/secondary-token", json!({ "id": "us" })).await, "known already");
    let claims = coffer_types::KeyPrefix::new(coffer_types::Scope::Local, "sys/replication/activation/");
    let swept = async {
        while !primary.node.store.reader().list(&claims, None, 1).unwrap().is_empty() {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(20), swept).await.unwrap();
}

#[tokio::test]
async fn an_id_whose_token_expired_unused_is_free_again() {
    let (primary, other) = pair().await;
    let old = token_for(&primary, "eu").await;
    primary.node.clock.advance(30 * 60 - 1);
    refused(post(&primary, "primary/secondary-token", json!({ "id": "eu" })).await, "known already");
    primary.node.clock.advance(1);
    let new = token_for(&primary, "eu").await;
    let enable =
        async |token: &str| post(&other, "secondary/enable", json!({ "token": token, "primary_api_addr": "http://primary" })).await;
    refused(enable(&old).await, "wrapping token is not valid");
    enable(&new).await.unwrap();
    primary.node.clock.advance(60 * 60);
    refused(post(&primary, "primary/secondary-token", json!({ "id": "eu" })).await, "known already");
}

#[tokio::test]
async fn an_id_is_given_once_and_is_free_again_when_it_was_revoked() {
    let (primary, _) = pair().await;
    token_for(&primary, "eu").await;
    refused(post(&primary, "primary/secondary-token", json!({ "id": "eu" })).await, "known already");
    refused(post(&primary, "primary/secondary-token", json!({ "id": "a/b" })).await, "without slashes");
    refused(post(&primary, "primary/secondary-token", json!({})).await, "id");
    refused(
        post(&primary, "primary/secondary-token", json!({ "id": "x", "secondary_public_key": "k" })).await,
        "secondary_public_key is invalid",
    );
    assert_eq!(primary.core.replication().status()["known_secondaries"], json!(["eu"]));
    post(&primary, "primary/revoke-secondary", json!({ "id": "eu" })).await.unwrap();
    refused(
        post(&primary, "primary/revoke-secondary", json!({ "id": "eu" })).await,
        "no secondary has the id \"eu\"; those that are known: none",
    );
    token_for(&primary, "eu").await;
    refused(post(&primary, "primary/revoke-secondary", json!({ "id": "ue" })).await, "known: eu");

    // Secondaries of the previous set are not admitted to a new one.
    for change in ["primary/disable", "primary/enable"] {
        post(&primary, change, json!({})).await.unwrap();
        active(&primary).await;
    }
    assert_eq!(primary.core.replication().status()["known_secondaries"], json!([]));
}

#[tokio::test]
async fn a_call_in_the_wrong_mode_names_the_mode_and_the_right_call() {
    let alone = TestCore::new(&[]).await;
    refused(post(&alone, "primary/demote", json!({})).await, "disabled");
    refused(post(&alone, "primary/revoke-secondary", json!({ "id": "a" })).await, "primary/enable first");
    refused(post(&alone, "primary/disable", json!({})).await, "disabled already");
    refused(post(&alone, "primary/secondary-token", json!({ "id": "a" })).await, "primary/enable first");
    refused(post(&alone, "secondary/promote", json!({})).await, "use primary/enable");
    refused(post(&alone, "secondary/update-primary", json!({ "token": "" })).await, "use secondary/enable");
    refused(post(&alone, "secondary/disable", json!({})).await, "disabled already");
    post(&alone, "primary/enable", json!({})).await.unwrap();
    active(&alone).await;
    refused(post(&alone, "secondary/generate-public-key", json!({})).await, "use primary/demote first");
    refused(post(&alone, "primary/enable", json!({})).await, "a performance primary already");
    refused(post(&alone, "secondary/enable", json!({ "token": "t" })).await, "primary/demote");
    refused(post(&alone, "secondary/promote", json!({})).await, "a performance primary already");
    refused(post(&alone, "secondary/update-primary", json!({ "token": "" })).await, "use primary/demote");
    post(&alone, "primary/demote", json!({})).await.unwrap();
    active(&alone).await;
    refused(post(&alone, "primary/demote", json!({})).await, "a performance secondary already: use secondary/update-primary");
    refused(post(&alone, "primary/secondary-token", json!({ "id": "a" })).await, "use secondary/promote first");
    for wrong in ["not an addr", "http://", "host", ":1"] {
        refused(post(&alone, "secondary/update-primary", json!({ "update_primary_addrs": [wrong] })).await, "no host:port");
    }
}

#[tokio::test]
async fn a_cluster_that_was_demoted_admits_its_secondaries_until_it_follows_another() {
    let (primary, other) = pair().await;
    let token = token_for(&primary, "eu").await;
    let enable = json!({ "token": token, "primary_api_addr": "http://primary" });
    post(&other, "secondary/enable", enable).await.unwrap();
    let known = || {
        let mut txn = primary.core.replication().ctx.begin().unwrap();
        super::record::SecondaryRecord::read(&mut txn, WalLog::Performance, "eu").unwrap()
    };
    let shown = known().unwrap().fingerprint;
    post(&primary, "primary/demote", json!({})).await.unwrap();
    active(&primary).await;
    assert_eq!(primary.core.replication().site.admits("eu", &shown), Ok(()));
    assert!(primary.core.replication().site.admits("eu", "of another").unwrap_err().contains("not a performance primary"));
    assert_eq!(primary.core.replication().status()["known_secondaries"], json!(["eu"]));
    let refusal = SecondaryService::bootstrap(primary.core.as_ref(), "eu", Release::Current).await.unwrap_err();
    assert!(refusal.contains("no performance primary"), "a new one is not filled from here: {refusal}");

    let now = coffer_types::Timestamp(1);
    let authority = coffer_crypto::cert::ClusterCa::create("new", now).unwrap();
    let peer = coffer_crypto::cert::PeerId::Secondary("old".to_owned());
    let other = super::record::KnownPrimary {
        secondary_id: "old".to_owned(),
        identity: authority.issue(&peer, now, coffer_types::Ttl(3600)).unwrap(),
        cluster_addrs: vec!["https://new:8201".to_owned()],
    };
    primary.core.replication().controller.follow(&other).await.unwrap();
    assert!(known().is_none());
    assert!(primary.core.replication().site.admits("eu", &shown).is_err());

    // The other cluster may have been promoted without a key that this cluster has.
    let held = primary.node.context.keys().unwrap();
    let kept = primary.node.store.get(&keys::former_keys()).unwrap().unwrap().value;
    let theirs = coffer_barrier::Keyring::first(&coffer_crypto::entropy::SeededEntropy::new(99), now);
    let both = theirs.with_former(&held.root.cipher, &kept).unwrap();
    assert_eq!(both.decryption_keys(held.keyring.active_key().0).count(), 2);
}

#[tokio::test]
async fn a_cluster_is_demoted_and_promoted_in_the_same_set() {
    let (primary, _) = pair().await;
    let set = primary.node.store.role().set().cloned();
    let warned =
        |answer: Response, part: &str| assert!(answer.warnings.iter().any(|text| text.contains(part)), "{:?}: {part}", answer.warnings);
    post(&primary, "primary/demote", json!({})).await.unwrap();
    active(&primary).await;
    assert_eq!(primary.node.store.role().mode(), "secondary");
    refused(post(&primary, "secondary/update-primary", json!({ "update_primary_addrs": ["a:1"] })).await, "knows no primary");
    // An interrupted comparison has replaced some of the rows.
    let part = |done| {
        let (set, ops) = (set.clone().unwrap(), vec![coffer_state_machine::Op::Delete { key: RowKey::shared("m/a") }]);
        let part = Command::Repair { ops, done, at: Timestamp(0), set, generation: primary.node.store.role().generation() };
        assert!(matches!(primary.node.raft.apply(&part), ApplyOutcome::Committed(_)));
    };
    part(None);
    refused(post(&primary, "secondary/promote", json!({})).await, "force");
    part(Some(Position::default()));
    warned(post(&primary, "secondary/promote", json!({})).await.unwrap(), "The time of the last sync is unknown");
    active(&primary).await;
    let promotion = primary.core.replication().status()["promotion"].clone();
    assert_eq!((&promotion["generation"], &promotion["connected"]), (&json!(2), &json!(false)));
    let role = primary.node.store.role();
    assert_eq!((role.mode(), role.set(), role.generation()), ("primary", set.as_ref(), Generation(2)));
    token_for(&primary, "asia").await;
    // The replaced primary is promoted again, with a later generation than its successor's.
    let fenced =
        ReplicationRole::Primary { set: set.clone().unwrap(), generation: Generation(5), state: PrimaryState::Fenced(Generation(8)) };
    primary.node.set_role(fenced);
    active(&primary).await;
    post(&primary, "primary/demote", json!({})).await.unwrap();
    active(&primary).await;
    assert_eq!(primary.node.store.role().generation(), Generation(8));
    primary.node.set_role(ReplicationRole::Primary { set: set.unwrap(), generation: Generation(9), state: PrimaryState::Active });
    active(&primary).await;
    let answer = post(&primary, "primary/disable", json!({})).await.unwrap();
    warned(answer, "Disconnects 1 secondary: asia");
    assert_eq!(primary.node.store.role(), ReplicationRole::Alone);
}

/// The wipe has deleted the token's row, and with it the use that the request should consume.
#[tokio::test]
async fn a_cluster_is_filled_for_a_token_of_limited_uses() {
    let (primary, secondary) = pair().await;
    let make = json!({ "policies": ["root"], "num_uses": 3 });
    let limited = secondary.call(Operation::Update, "auth/token/create", make).await.unwrap().auth.unwrap().client_token;
    let body = json!({ "token": token_for(&primary, "eu").await, "primary_api_addr": "http://primary" });
    let answer = secondary.call_as(&limited, Operation::Update, &format!("{PERFORMANCE}/secondary/enable"), body).await.unwrap();
    assert!(answer.warnings[0].contains("successfully found secondary information"), "{:?}", answer.warnings);
}

#[tokio::test]
async fn the_trees_are_checked_against_their_rows() {
    let alone = TestCore::new(&[]).await;
    let report = alone.data(Operation::Update, "sys/replication/merkle-check", json!({})).await;
    let trees = &report["merkle_corruption_report"]["corrupted_tree_map"];
    assert_eq!((&trees["1"]["tree_type"], &trees["2"]["tree_type"]), (&json!("replicated"), &json!("local")));
    assert_eq!(trees["1"]["corrupted_index_tuples_map"], Value::Null);
}

/// An irreversible call with an unknown field is rejected, because the operator may have meant something else.
#[tokio::test]
async fn a_change_of_role_with_a_field_that_nobody_knows_changes_nothing() {
    let (primary, other) = pair().await;
    let enable = json!({ "token": token_for(&primary, "eu").await, "primary_api_addr": "http://primary", "dryrun": true });
    let words = "unknown parameters: dryrun. Nothing was done. This call knows: ca_file, ca_path, dry_run, primary_api_addr, skip_snapshot, \
                 token";
    refused(post(&other, "secondary/enable", enable).await, words);
    assert_eq!(other.node.store.role(), ReplicationRole::Alone);
    for what in ["primary/demote", "primary/disable", "primary/revoke-secondary"] {
        refused(post(&primary, what, json!({ "id": "eu", "dry-run": true })).await, "unknown parameters: dry-run");
    }
    refused(post(&primary, "primary/disable", json!({ "dry_run": "perhaps" })).await, "must be a boolean");
    assert!(primary.node.store.role().is_primary());
    assert_eq!(primary.core.replication().status()["known_secondaries"], json!(["eu"]));
}

#[tokio::test]
async fn a_dry_run_of_an_activation_names_what_would_be_wiped_and_leaves_the_token_good() {
    let (primary, other) = pair().await;
    let token = token_for(&primary, "eu").await;
    let dry = async |fields: Value| {
        let mut data = json!({ "dry_run": true, "primary_api_addr": "http://primary" });
        data.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        let answer = post(&other, "secondary/enable", data).await.unwrap();
        assert_eq!(other.node.store.role(), ReplicationRole::Alone);
        (Value::Object(answer.data.unwrap()), answer.warnings.join("\n"))
    };
    let (told, notice) = dry(json!({ "token": token })).await;
    assert_eq!(told["ready"], true, "{told:#}");
    assert_eq!((&told["secrets_engines"], &told["auth_methods"], &told["has_data"]), (&json!(0), &json!(0), &json!(false)));
    assert_eq!((&told["check_cluster_port"], &told["check_clock"]), (&json!("ok: https://primary:8201"), &json!("ok: 0 s apart")));
    assert!(told["check_token"].as_str().unwrap().starts_with("ok: good until 2026-01-01T00:30:00"), "{told:#}");
    assert!(notice.contains("wipes all that this cluster holds: its secrets engines (0)"), "{notice}");

    // A wrong set, a wrong clock and an invalid token have their own error texts.
    other.node.clock.advance(7200);
    let (told, _) = dry(json!({ "token": &token[..token.len() - 9] })).await;
    assert_eq!(told["ready"], false);
    assert!(told["check_token"].as_str().unwrap().starts_with("failed: wrapping token is not valid"), "{told:#}");
    assert!(told["check_clock"].as_str().unwrap().starts_with("failed: the primary's clock and this one are 7200 s apart"), "{told:#}");
    let (told, _) = dry(json!({})).await;
    assert_eq!((&told["check_token"], &told["has_data"]), (&json!("failed: missing token"), &json!(false)));

    let enable = json!({ "token": token, "primary_api_addr": "http://primary" });
    post(&other, "secondary/enable", enable).await.unwrap();
    assert!(matches!(other.node.store.role(), ReplicationRole::Secondary { .. }));
}

#[tokio::test]
async fn a_dry_run_of_a_change_of_role_says_what_it_costs() {
    let (primary, _) = pair().await;
    token_for(&primary, "eu").await;
    let costs = async |what: &str, words: &str| {
        let before = primary.node.store.role();
        let answer = post(&primary, what, json!({ "dry_run": true })).await.unwrap();
        assert_eq!(primary.node.store.role(), before, "{what}");
        assert!(answer.warnings[0].starts_with("Nothing was changed"), "{:?}", answer.warnings);
        assert!(answer.warnings.iter().any(|text| text.contains(words)), "{what}: {:?}", answer.warnings);
    };
    costs("primary/disable", "Disconnects 1 secondary: eu").await;
    post(&primary, "primary/demote", json!({})).await.unwrap();
    active(&primary).await;
    costs("secondary/promote", "The primary was unreachable").await;
    costs("secondary/disable", "deletes all its data").await;
    post(&primary, "secondary/disable", json!({})).await.unwrap();
    active(&primary).await;
    costs("primary/enable", "enabled as a primary").await;
}
