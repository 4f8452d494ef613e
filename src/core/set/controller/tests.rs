//! Promoted clusters and the primary that they replace: in memory, with direct calls and without streams.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Value, json};

use super::outage_return::OutageReturnConfig;
use crate::node::seal::join::JoinTarget;
use crate::set::activation::ActivationBundle;
use crate::set::activation::bundle::ActivationToken;
use crate::set::protocol::{
    BootstrapPackage, CallError, Delivery, HistoryResponse, MemberClient, PortCheckError, PromotionAck, PromotionNotice, SiteState,
};
use crate::set::record::{KnownPrimary, PromotionRecord, RoleRecord, promotions};
use crate::set::tests::{Direct, active, post, token_for};
use crate::testing::{NoPrimary, TestCore};
use crate::{ForwardError, PrimaryWriteRequest, PrimaryWriteResponse};
use coffer_crypto::cert::PeerCredentials;
use coffer_sdk::Operation;
use coffer_shipping::ControlPlane;
use coffer_state_machine::{ReplicationRole, SyncState, WalLog};
use coffer_types::{Generation, Secret, SetId, WalIndex};

/// Calls a primary in the same process. It can be made unreachable.
pub struct FlakyMemberClient {
    direct: Direct,
    pub is_down: AtomicBool,
    pub reads_no_requests: AtomicBool,
    /// Replaces the primary's response to `history`.
    pub history: parking_lot::Mutex<Option<HistoryResponse>>,
}

#[async_trait]
impl MemberClient for FlakyMemberClient {
    async fn check_addr(&self, _: &str, _: &PeerCredentials) -> Result<(), String> {
        Ok(())
    }
    async fn connect(&self, _: &[String], _: &PeerCredentials) -> Result<(), String> {
        Ok(())
    }
    async fn unwrap(&self, target: &JoinTarget, token: &Secret<String>, claim: &Secret<String>) -> Result<Value, String> {
        self.direct.unwrap(target, token, claim).await
    }
    async fn bootstrap(&self, addrs: &[String], identity: &PeerCredentials) -> Result<BootstrapPackage, String> {
        self.direct.bootstrap(addrs, identity).await
    }
    async fn look(&self, target: &JoinTarget, path: &str, token: Option<&Secret<String>>) -> Result<Value, String> {
        self.direct.look(target, path, token).await
    }
    async fn probe(&self, addr: &str) -> Result<(), PortCheckError> {
        self.direct.probe(addr).await
    }
    async fn fence(&self, addrs: &[String], identity: &PeerCredentials, notice: &PromotionNotice) -> Result<PromotionAck, CallError> {
        self.reachable()?.fence(addrs, identity, notice).await
    }
    async fn history(&self, addrs: &[String], identity: &PeerCredentials, wals: &[WalIndex]) -> Result<HistoryResponse, CallError> {
        if let Some(response) = self.history.lock().clone() {
            return Ok(response);
        }
        self.reachable()?.history(addrs, identity, wals).await
    }
    async fn discover(
        &self,
        addrs: &[String],
        identity: &PeerCredentials,
        state: &SiteState,
        delivery: Delivery,
    ) -> Result<SiteState, CallError> {
        let primary = self.reachable()?;
        if state.request.is_some() && self.reads_no_requests.load(Ordering::Relaxed) {
            return Err(CallError::Rejected(coffer_sdk::EngineError::Unsupported));
        }
        primary.discover(addrs, identity, state, delivery).await
    }
    async fn call(
        &self,
        addrs: &[String],
        identity: &PeerCredentials,
        request: PrimaryWriteRequest,
    ) -> Result<PrimaryWriteResponse, ForwardError> {
        self.direct.call(addrs, identity, request).await
    }
}

impl FlakyMemberClient {
    fn reachable(&self) -> Result<&Direct, CallError> {
        if self.is_down.load(Ordering::Relaxed) { Err(CallError::NotSent("no route".to_owned())) } else { Ok(&self.direct) }
    }
}

pub async fn write(core: &TestCore, name: &str) -> Result<(), String> {
    let policy = json!({ "policy": "path \"a\" { capabilities = [\"read\"] }" });
    core.call(Operation::Update, &format!("sys/policies/acl/{name}"), policy).await.map(|_| ()).map_err(|refused| refused.to_string())
}

pub async fn primary() -> TestCore {
    let primary = TestCore::linked(&[], 31, Arc::new(NoPrimary)).await;
    post(&primary, "primary/enable", json!({})).await.unwrap();
    active(&primary).await;
    primary
}

/// A secondary of `primary` with as many records (nothing is shipped in these tests), and the client for its calls.
pub async fn secondary(primary: &TestCore, id: &str, seed: u64) -> (TestCore, Arc<FlakyMemberClient>) {
    let direct = Direct(primary.core.clone(), Arc::default());
    let line = Arc::new(FlakyMemberClient { direct, is_down: false.into(), reads_no_requests: false.into(), history: None.into() });
    let core = TestCore::linked(&[], seed, line.clone()).await;
    let token = ActivationToken::read(&token_for(primary, id).await).unwrap();
    let target = JoinTarget { leader_api_addr: "http://primary".to_owned(), ..JoinTarget::default() };
    let envelope = line.unwrap(&target, &token.whole, &Secret::new(String::new())).await.unwrap();
    let ActivationBundle { secondary_id, set, identity, .. } = ActivationBundle::of_envelope(&envelope).unwrap();
    // No stream copies the set's key, and a successor without one would write it.
    let stored = core.node.context.write(|txn| {
        txn.put(crate::base::keys::shared_batch_token_key(), Secret::new(vec![0; 32]));
        Ok(())
    });
    stored.await.unwrap();
    let wal = |core: &TestCore| core.node.context.store.positions().performance.wal;
    for n in 0.. {
        if wal(&core) >= wal(primary) {
            break;
        }
        write(&core, &format!("more{n}")).await.unwrap();
    }
    core.take_role(ReplicationRole::Secondary { set: SetId::new(set), generation: Generation(1), sync: SyncState::Streaming }).await;
    let known = KnownPrimary { secondary_id, identity, cluster_addrs: vec!["https://primary:8201".to_owned()] };
    core.core.replication().controller.follow(&known).await.unwrap();
    (core, line)
}

pub async fn promote(core: &TestCore) -> Vec<String> {
    let answer = post(core, "secondary/promote", json!({})).await.unwrap();
    active(core).await;
    answer.warnings
}

async fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let so = async {
        while !is_so() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), so).await.unwrap_or_else(|_| panic!("{what}"));
}

fn status(core: &TestCore) -> Value {
    Value::Object(core.core.replication().status())
}

/// Points a demoted primary to its successor.
async fn follow_successor(primary: &TestCore) {
    let now = coffer_types::Timestamp(1);
    let authority = coffer_crypto::cert::ClusterCa::create("next", now).unwrap();
    let identity = authority.issue(&coffer_crypto::cert::PeerId::Secondary("old".to_owned()), now, coffer_types::Ttl(3600)).unwrap();
    let known = KnownPrimary { secondary_id: "old".to_owned(), identity, cluster_addrs: vec!["https://next:8201".to_owned()] };
    primary.core.replication().controller.follow(&known).await.unwrap();
}

#[tokio::test]
async fn a_secondary_follows_the_primary_that_a_cancelled_call_has_stored() {
    let primary = primary().await;
    let (secondary, _) = secondary(&primary, "eu", 32).await;
    active(&secondary).await;
    let addrs = vec!["https://next:8201".to_owned()];
    let stored = secondary.node.context.write(|txn| {
        let mut record = RoleRecord::read(txn, WalLog::Performance)?;
        record.primary.as_mut().unwrap().cluster_addrs.clone_from(&addrs);
        txn.put(crate::base::keys::replication_role(WalLog::Performance), record.row());
        Ok(())
    });
    stored.await.unwrap();
    until("the link has the stored address", || secondary.core.replication().primary_addrs() == addrs).await;
}

#[tokio::test]
async fn a_promotion_writes_one_record_even_if_it_is_stored_twice() {
    let primary = primary().await;
    let (next, _) = secondary(&primary, "eu", 32).await;
    let wal = || next.node.context.store.positions().performance.wal;
    let before = wal();
    promote(&next).await;
    next.core.replication().controller.publish_promotion(Some(before)).await.unwrap();
    assert_eq!(wal(), before.next());
}

#[tokio::test]
async fn a_primary_is_fenced_by_a_later_generation() {
    let primary = primary().await;
    ControlPlane::observe_generation(primary.core.replication().as_ref(), Generation(5)).await;
    active(&primary).await;
    assert_eq!(status(&primary)["fenced_by_generation"], 5);
    assert!(write(&primary, "after").await.unwrap_err().contains("generation 5 took over"));
}

#[tokio::test]
async fn a_promotion_that_reaches_its_primary_ends_the_shared_writes_there() {
    let primary = primary().await;
    let (next, _) = secondary(&primary, "eu", 32).await;
    let warnings = promote(&next).await;
    assert!(!warnings.iter().any(|text| text.contains("Could not notify the old primary")), "{warnings:?}");
    assert!(write(&primary, "after").await.unwrap_err().contains("generation 2 took over"));
    write(&next, "after").await.unwrap();
    let shown = status(&primary);
    assert_eq!((&shown["fenced_by_generation"], &shown["state"]), (&json!(2), &json!("idle")));
    until("it goes on asking the old one", || status(&next)["replaced_primaries"][0]["knows"] == true).await;
}

#[tokio::test]
async fn a_primary_that_was_away_is_told_when_it_is_there_again() {
    let primary = primary().await;
    let (next, line) = secondary(&primary, "eu", 32).await;
    line.is_down.store(true, Ordering::Relaxed);
    let warnings = promote(&next).await;
    assert!(warnings.iter().any(|text| text.contains("Could not notify the old primary")), "{warnings:?}");
    write(&primary, "nobody has told it").await.unwrap();
    until("the status says so", || status(&next)["replaced_primaries"][0]["last_error"] == "no route").await;
    assert_eq!(status(&next)["replaced_primaries"][0]["cluster_addrs"], json!(["https://primary:8201"]));
    // Another node of the new primary takes over and continues the notices.
    next.core.lifecycle().step_down();
    line.is_down.store(false, Ordering::Relaxed);
    until("the old primary is told", || status(&primary)["fenced_by_generation"] == 2).await;
    assert!(write(&primary, "now it knows").await.unwrap_err().contains("generation 2 took over"));
    until("the new one knows that", || status(&next)["replaced_primaries"][0]["knows"] == true).await;
}

#[tokio::test]
async fn the_latest_promotion_wins() {
    let primary = primary().await;
    let (one, _) = secondary(&primary, "eu", 32).await;
    let (other, _) = secondary(&primary, "us", 33).await;
    promote(&one).await;
    promote(&other).await;
    assert_eq!(status(&other)["generation"], 3);
    until("the first one is replaced too", || status(&one)["fenced_by_generation"] == 3).await;
    assert!(write(&one, "late").await.is_err());
    write(&other, "in time").await.unwrap();
}

#[tokio::test]
async fn of_two_that_were_promoted_while_the_primary_was_away_one_stays() {
    let primary = primary().await;
    let (one, first) = secondary(&primary, "eu", 32).await;
    let (other, second) = secondary(&primary, "us", 33).await;
    for line in [&first, &second] {
        line.is_down.store(true, Ordering::Relaxed);
    }
    promote(&one).await;
    promote(&other).await;
    assert_eq!((&status(&one)["generation"], &status(&other)["generation"]), (&json!(2), &json!(2)));
    second.is_down.store(false, Ordering::Relaxed);
    until("the old primary is told", || status(&primary)["fenced_by_generation"] == 2).await;
    first.is_down.store(false, Ordering::Relaxed);
    until("the one that came later is told", || status(&one)["fenced_by_generation"] == 2).await;
    assert!(write(&one, "late").await.is_err());
    write(&other, "in time").await.unwrap();
}

/// The other one was cut off until the old primary had become its successor's secondary.
#[tokio::test]
async fn a_second_successor_is_fenced_though_the_old_primary_follows_the_first() {
    let primary = primary().await;
    let (one, first) = secondary(&primary, "eu", 32).await;
    let (other, second) = secondary(&primary, "us", 33).await;
    first.is_down.store(true, Ordering::Relaxed);
    second.is_down.store(true, Ordering::Relaxed);
    promote(&one).await;
    promote(&other).await;
    for name in ["a", "b", "c"] {
        write(&one, name).await.unwrap();
    }
    second.is_down.store(false, Ordering::Relaxed);
    until("the old primary is told", || status(&primary)["fenced_by_generation"] == 2).await;
    post(&primary, "primary/demote", json!({})).await.unwrap();
    active(&primary).await;
    follow_successor(&primary).await;
    first.is_down.store(false, Ordering::Relaxed);
    until("the second successor is told", || status(&one)["fenced_by_generation"] == 2).await;
    until("it counts its own writes", || status(&one)["writes_only_here"] == 3).await;
    write(&other, "in time").await.unwrap();
}

#[tokio::test]
async fn a_secondary_that_was_revoked_replaces_nobody() {
    let primary = primary().await;
    let (next, _) = secondary(&primary, "eu", 32).await;
    post(&primary, "primary/revoke-secondary", json!({ "id": "eu" })).await.unwrap();
    let warnings = promote(&next).await;
    assert!(warnings.iter().any(|text| text.contains("Could not notify the old primary")), "{warnings:?}");
    until("it says why", || status(&next)["replaced_primaries"][0]["last_error"].to_string().contains("was revoked")).await;
    write(&primary, "still the primary").await.unwrap();
}

#[tokio::test]
async fn a_primary_that_follows_its_successor_is_left_alone() {
    let primary = primary().await;
    let (next, _) = secondary(&primary, "eu", 32).await;
    promote(&next).await;
    post(&primary, "primary/demote", json!({})).await.unwrap();
    active(&primary).await;
    assert_eq!(status(&primary)["generation"], 2, "promoted again, it would begin a later one");
    follow_successor(&primary).await;
    until("it is forgotten", || status(&next)["replaced_primaries"].is_null()).await;
}

#[tokio::test]
async fn after_an_outage_a_primary_waits_for_the_word_that_it_was_replaced() {
    let primary = primary().await;
    let (next, line) = secondary(&primary, "eu", 32).await;
    line.is_down.store(true, Ordering::Relaxed);
    promote(&next).await;
    let asking = primary
        .core
        .replication()
        .controller
        .check_for_promotions(OutageReturnConfig { wait: Duration::from_secs(30), writes_after_timeout: true });
    assert!(asking.is_some());
    let early = write(&primary, "early");
    let told = async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        let shown = status(&primary);
        assert!(shown["state"] == "idle" && shown["state_reason"].to_string().contains("from eu"), "{shown}");
        line.is_down.store(false, Ordering::Relaxed);
    };
    assert!(tokio::join!(early, told).0.unwrap_err().contains("generation 2 took over"));
}

#[tokio::test]
async fn a_primary_that_hears_nobody_does_as_it_was_told() {
    let primary = primary().await;
    let (_next, _) = secondary(&primary, "eu", 32).await;
    let wait = Duration::from_millis(200);
    primary.core.replication().controller.check_for_promotions(OutageReturnConfig { wait, writes_after_timeout: true }).unwrap();
    write(&primary, "after a while").await.unwrap();
    let shown = status(&primary);
    assert!(shown["state"] == "running" && shown["state_reason"].to_string().contains("without a response"), "{shown}");

    primary.core.replication().controller.check_for_promotions(OutageReturnConfig { wait, writes_after_timeout: false }).unwrap();
    let refused = write(&primary, "not yet").await.unwrap_err();
    assert!(refused.contains("is checking whether another cluster was promoted"), "{refused}");
    // Local writes continue. The operator removes the lost secondary.
    primary.token(&["default"]).await;
    let shared_key = || primary.node.context.store.get(&crate::base::keys::shared_batch_token_key()).unwrap().unwrap().value;
    let exposed_key = shared_key();
    post(&primary, "primary/revoke-secondary", json!({ "id": "eu", "replace_batch_token_key": true })).await.unwrap();
    write(&primary, "now").await.unwrap();
    primary.core.replication().ensure_shared_key().await;
    assert_ne!(shared_key(), exposed_key);
    until("nothing is left to say", || status(&primary)["state_reason"].is_null()).await;
}

#[tokio::test]
async fn nothing_is_shippable_to_a_revoked_secondary() {
    use coffer_shipping::{ControlPlane, Shipment};
    use futures::FutureExt;

    let primary = primary().await;
    let (_next, _) = secondary(&primary, "eu", 32).await;
    let shipment = Shipment { wal: coffer_types::WalIndex(1), dr_wal: coffer_types::WalIndex(0) };
    let is_shippable = || primary.core.replication().until_shippable("eu", shipment).now_or_never().is_some();
    until("the record is shippable", is_shippable).await;
    post(&primary, "primary/revoke-secondary", json!({ "id": "eu" })).await.unwrap();
    assert!(!is_shippable());
}

#[tokio::test]
async fn a_write_waits_until_the_check_after_an_outage_has_ended() {
    let primary = primary().await;
    let (_next, _) = secondary(&primary, "eu", 32).await;
    let (wait, began) = (coffer_types::limits::FAILOVER_WAIT_MAX + Duration::from_millis(500), tokio::time::Instant::now());
    primary.core.replication().controller.check_for_promotions(OutageReturnConfig { wait, writes_after_timeout: true }).unwrap();
    write(&primary, "first").await.unwrap();
    assert!(began.elapsed() >= wait);
}

#[tokio::test]
async fn a_primary_without_secondaries_asks_nobody() {
    let primary = primary().await;
    token_for(&primary, "never used").await;
    assert!(primary.core.replication().controller.check_for_promotions(OutageReturnConfig::default()).is_none());
}

#[tokio::test]
async fn a_primary_is_not_fenced_by_its_own_notice() {
    let primary = primary().await;
    let controller = &primary.core.replication().controller;
    let role = controller.site.role();
    let notice = controller.current_notice(role.set().unwrap(), &role, &controller.site.role_record().unwrap());
    let ack = controller.handle_promotion_notice("eu", "", notice).await.unwrap();
    assert!(ack.is_accepted && ack.is_settled, "{ack:?}");
}

#[tokio::test]
async fn the_own_promotion_prevails_over_that_of_a_restored_rival() {
    let primary = primary().await;
    let (next, _) = secondary(&primary, "eu", 32).await;
    promote(&next).await;
    let controller = &next.core.replication().controller;
    let stored = || promotions::all(&mut controller.site.begin().unwrap()).unwrap();
    controller.retain_promotions().await.unwrap();
    let own = stored();
    let restored = controller.ctx.write(|txn| {
        PromotionRecord { cluster_id: "rival".to_owned(), ..own[0].clone() }.store(txn);
        Ok(())
    });
    restored.await.unwrap();
    for _ in 0..2 {
        controller.retain_promotions().await.unwrap();
        assert_eq!(stored(), own);
    }
}
