//! Tests of auto-unseal, on nodes in memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;

use super::auto_seal_for;
use crate::base::{RootKey, keys};
use crate::node::seal::testing::{Net, Node, token_row};
use crate::node::seal::{
    GenerateRootRequest, GroupMember, InitRequest, InitResponse, NamedKey, RekeyRequest, RekeyResponse, RekeyTarget, SealGroup, Shamir,
    ShareRequest, StaticKey, UnsealRequest, Unsealer, UnsealerSet, WrappedKey, decode_token,
};
use coffer_barrier::Keyring;
use coffer_state_machine::{Batch, Command, Op};
use coffer_types::limits::JOIN_STATE_TIMEOUT;
use coffer_types::{Secret, Timestamp};

fn key(id: &str, byte: u8) -> NamedKey {
    NamedKey::new(id.to_owned(), &Secret::new(vec![byte; 32])).unwrap()
}

fn with_key(id: &str, byte: u8) -> UnsealerSet {
    UnsealerSet { current: Arc::new(StaticKey { current: key(id, byte), previous: None }), former: None }
}

/// A key that is somewhere else, and cannot always be reached.
struct Remote {
    key: StaticKey,
    is_away: AtomicBool,
}

#[async_trait]
impl Unsealer for Remote {
    fn kind(&self) -> &'static str {
        "remote"
    }
    fn name(&self) -> String {
        self.key.name()
    }
    async fn encrypt(&self, key: &Secret<Vec<u8>>) -> Result<Option<WrappedKey>, String> {
        if self.is_away.load(Ordering::Relaxed) { Err("connection refused".to_owned()) } else { self.key.encrypt(key).await }
    }
    async fn decrypt(&self, wrapped: &WrappedKey) -> Result<Option<Secret<Vec<u8>>>, String> {
        if self.is_away.load(Ordering::Relaxed) { Err("connection refused".to_owned()) } else { self.key.decrypt(wrapped).await }
    }
}

fn recovery(shares: i64, threshold: i64) -> InitRequest {
    InitRequest { recovery_shares: Some(shares), recovery_threshold: Some(threshold), ..InitRequest::default() }
}

async fn until(what: &str, done: impl Fn() -> bool) {
    let waited = async {
        while !done() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), waited).await.unwrap_or_else(|_| panic!("{what}"));
}

async fn unseals_itself(node: &Node) {
    let _kept = node.keep_unsealed();
    until("it unseals itself", || node.can_read()).await;
}

/// Gives shares that are to migrate the cluster.
async fn migrate(node: &Node, shares: &[String]) {
    for share in shares {
        let request = UnsealRequest { key: Some(share.clone()), migrate: true, ..UnsealRequest::default() };
        node.seal.unseal(request).await.unwrap();
    }
    assert!(!node.ctx.is_sealed());
    let _kept = node.keep_unsealed();
    until("the cluster has the seal of the configuration", || !node.seal.status().unwrap().migration).await;
}

/// A cluster of one node that unseals itself.
async fn cluster(net: &Arc<Net>, seals: UnsealerSet) -> (Node, InitResponse) {
    let node = Node::with_seals(net, "a", seals);
    let answer = node.seal.init(recovery(3, 2)).await.unwrap();
    (node, answer)
}

#[tokio::test]
async fn a_cluster_that_unseals_itself_has_recovery_shares() {
    let net = Arc::default();
    let node = Node::with_seals(&net, "a", with_key("one", 1));
    assert!(node.seal.status().unwrap().recovery_seal, "clients ask before they initialize");
    let shamirs = InitRequest { secret_shares: 1, secret_threshold: 1, ..InitRequest::default() };
    for (request, text) in [
        (shamirs, "parameters secret_shares,secret_threshold not applicable to seal type static"),
        (InitRequest::default(), "recovery configuration must be supplied: recovery_shares and recovery_threshold"),
        (recovery(2, 3), "invalid recovery configuration: threshold cannot be larger than shares"),
    ] {
        assert_eq!(node.seal.init(request).await.unwrap_err().to_string(), text);
    }
    let answer = node.seal.init(recovery(3, 2)).await.unwrap();
    assert_eq!((answer.keys.len(), answer.recovery_keys.len(), answer.recovery_keys_base64.len()), (0, 3, 3));
    let status = node.seal.status().unwrap();
    assert_eq!(
        (status.kind.as_str(), status.recovery_seal_type, status.sealed, status.t, status.n),
        ("static", Some("shamir"), false, 2, 3)
    );

    let started = node.seal.generate_root_start(&GenerateRootRequest::default()).unwrap();
    let share =
        |n: usize| ShareRequest { key: Some(answer.recovery_keys[n].clone()), nonce: started.nonce.clone(), ..ShareRequest::default() };
    node.seal.generate_root_update(&share(0)).await.unwrap();
    let done = node.seal.generate_root_update(&share(2)).await.unwrap();
    assert!(node.has(&token_row(decode_token(&done.encoded_token, &started.otp).unwrap().expose())));

    let node = node.restart(&net, with_key("one", 1));
    assert!(node.ctx.is_sealed());
    unseals_itself(&node).await;
}

#[tokio::test]
async fn a_node_that_somebody_sealed_waits_for_people() {
    let net = Arc::default();
    let (node, answer) = cluster(&net, with_key("one", 1)).await;
    let _kept = node.keep_unsealed();
    node.seal.seal();
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert!(node.ctx.is_sealed());
    node.unseal_all(&answer.recovery_keys[1..]).await;
}

#[tokio::test]
async fn what_unseals_may_be_away_for_a_while() {
    let net = Arc::default();
    let remote = Arc::new(Remote { key: StaticKey { current: key("one", 1), previous: None }, is_away: AtomicBool::new(true) });
    let seals = UnsealerSet { current: remote.clone(), former: None };
    let node = Node::with_seals(&net, "a", seals.clone());
    assert_eq!(node.seal.init(recovery(1, 1)).await.unwrap_err().to_string(), "connection refused");
    assert!(!node.seal.is_initialized(), "it can be tried again");
    remote.is_away.store(false, Ordering::Relaxed);
    let answer = node.seal.init(recovery(1, 1)).await.unwrap();

    remote.is_away.store(true, Ordering::Relaxed);
    let node = node.restart(&net, seals.clone());
    let kept = node.keep_unsealed();
    until("it says so", || node.seal.status().unwrap().warnings == ["auto-unseal does not work: connection refused"]).await;
    remote.is_away.store(false, Ordering::Relaxed);
    until("it unseals itself", || node.can_read()).await;
    until("it says no more", || node.seal.status().unwrap().warnings.is_empty()).await;
    drop(kept);

    // Lost for good, it takes no data with it.
    remote.is_away.store(true, Ordering::Relaxed);
    let node = node.restart(&net, seals);
    node.unseal_all(&answer.recovery_keys).await;
    let node = node.restart(&net, UnsealerSet { current: Arc::new(Shamir), former: Some(remote) });
    migrate(&node, &answer.recovery_keys).await;
    node.restart(&net, UnsealerSet::default()).unseal_all(&answer.recovery_keys).await;
}

#[tokio::test]
async fn a_cluster_is_migrated_to_auto_unseal_and_back() {
    let net = Arc::default();
    let node = Node::new(&net, "a");
    let shares = node.init(3, 2).await.keys;
    let asked = UnsealRequest { key: Some(shares[0].clone()), migrate: true, ..UnsealRequest::default() };
    assert_eq!(node.seal.unseal(asked).await.unwrap_err().to_string(), "can't perform a seal migration, no migration seal found");

    let node = node.restart(&net, with_key("one", 1));
    let status = node.seal.status().unwrap();
    assert_eq!((status.kind.as_str(), status.migration), ("shamir", true));
    assert!(node.unseal(&shares[0]).await.unwrap_err().starts_with("migrate option not provided and seal migration is pending"));
    migrate(&node, &shares[..2]).await;
    assert_eq!(node.seal.status().unwrap().kind, "static");
    let node = node.restart(&net, with_key("one", 1));
    unseals_itself(&node).await;

    // To another key, by the shares that were unseal shares.
    let former = Some(with_key("one", 1).current);
    let node = node.restart(&net, UnsealerSet { former, ..with_key("two", 2) });
    migrate(&node, &shares[1..]).await;
    let node = node.restart(&net, with_key("two", 2));
    unseals_itself(&node).await;

    let node = node.restart(&net, UnsealerSet { current: Arc::new(Shamir), former: Some(with_key("two", 2).current) });
    let kept = node.keep_unsealed();
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert!(node.ctx.is_sealed(), "people decide");
    drop(kept);
    migrate(&node, &shares[..2]).await;
    assert!(!node.has(&keys::auto_seal()) && !node.has(&keys::auto_unseal_key()));
    node.restart(&net, UnsealerSet::default()).unseal_all(&shares[1..]).await;
}

#[tokio::test]
async fn a_newer_key_is_taken_and_the_one_before_can_go() {
    let net = Arc::default();
    let (node, _) = cluster(&net, with_key("one", 1)).await;
    let both = UnsealerSet { current: Arc::new(StaticKey { current: key("two", 2), previous: Some(key("one", 1)) }), former: None };
    let node = node.restart(&net, both.clone());
    unseals_itself(&node).await;
    let node = node.restart(&net, both);
    let _kept = node.keep_unsealed();
    until("the newer key is taken", || node.seal.auto_seal().unwrap().unwrap().kept.wrapped.key_id == "two").await;
    let node = node.restart(&net, with_key("two", 2));
    unseals_itself(&node).await;
}

#[tokio::test]
async fn a_node_with_the_same_seal_joins_without_people() {
    let net = Arc::default();
    let (leader, _) = cluster(&net, with_key("one", 1)).await;
    let stranger = Node::new(&net, "c");
    let refused = stranger.find("a").await.unwrap_err().to_string();
    assert!(refused.contains("mismatching seal types between raft leader (static) and follower (shamir)"), "{refused}");

    let joiner = Node::with_seals(&net, "b", with_key("one", 1));
    let _kept = joiner.keep_unsealed();
    joiner.find("a").await.unwrap();
    until("it has joined", || joiner.can_read() && !joiner.seal.is_joining()).await;
    let (theirs, ours) = (joiner.seal.identity().current().unwrap(), leader.seal.identity().current().unwrap());
    assert_eq!(theirs.ca_pem, ours.ca_pem);

    let other = Node::with_seals(&net, "d", with_key("one", 9));
    let _kept = other.keep_unsealed();
    other.find("a").await.unwrap();
    until("it says what is wrong", || !other.seal.status().unwrap().warnings.is_empty()).await;
    assert!(other.ctx.is_sealed() && other.seal.identity().current().is_none());
}

#[tokio::test]
async fn a_joining_node_fetches_the_auto_unseal_key_again_if_it_has_changed() {
    let net = Arc::<Net>::default();
    let (leader, _) = cluster(&net, with_key("one", 1)).await;
    net.loses.store(1, Ordering::Relaxed);
    let joiner = Node::with_seals(&net, "b", with_key("one", 1));
    let _kept = joiner.keep_unsealed();
    joiner.find("a").await.unwrap();
    until("the joiner has proved the former key", || joiner.seal.identity().current().is_some()).await;

    leader.seal.renew_auto_seal(&leader.seal.seals.current).await.unwrap();
    tokio::time::sleep(JOIN_STATE_TIMEOUT).await;
    until("the joiner is a member", || joiner.can_read() && !joiner.seal.is_joining()).await;
}

#[tokio::test]
async fn recovery_shares_and_the_key_are_replaced_apart() {
    let net = Arc::default();
    let (node, old) = cluster(&net, with_key("one", 1)).await;
    let rekeyed = async |target| {
        let stored = node.seal.auto_seal().unwrap().unwrap().kept;
        let request = RekeyRequest { secret_shares: 1, secret_threshold: 1, target, ..RekeyRequest::default() };
        let nonce = node.seal.rekey_start(&request).await.unwrap().nonce;
        let share = |n: usize| ShareRequest { key: Some(old.recovery_keys[n].clone()), nonce: nonce.clone(), ..ShareRequest::default() };
        node.seal.rekey_update(&share(0)).await.unwrap();
        let RekeyResponse::Done { keys, .. } = node.seal.rekey_update(&share(1)).await.unwrap() else { panic!("two are enough") };
        (keys, stored != node.seal.auto_seal().unwrap().unwrap().kept)
    };
    assert_eq!(rekeyed(RekeyTarget::Barrier).await, (Vec::new(), true));
    let (new, has_other_key) = rekeyed(RekeyTarget::Recovery).await;
    assert!(new.len() == 1 && !has_other_key);
    let node = node.restart(&net, with_key("one", 1));
    unseals_itself(&node).await;
    node.seal.seal();
    node.unseal_all(&new).await;

    let shamirs = Node::new(&net, "b");
    shamirs.init(1, 1).await;
    assert_eq!(shamirs.seal.needs_recovery_shares().unwrap_err().to_string(), "recovery rekeying not supported");
}

#[tokio::test]
async fn a_cluster_that_follows_another_one_goes_on_unsealing_itself() {
    let net = Arc::default();
    let (node, _) = cluster(&net, with_key("one", 1)).await;
    let source = node.ctx.entropy.as_ref();
    let root = RootKey::new(Secret::new(vec![3; 32])).unwrap();
    let keyring = Keyring::first(source, Timestamp(5)).rotated(source, Timestamp(6));
    let keyring = Op::Put { key: keys::keyring(), value: keyring.encrypt(&root.cipher, source).into() };
    let ops = vec![keyring, auto_seal_for(&node.ctx, &root).unwrap().unwrap()];
    node.raft.apply(&Command::Write(Batch { ops, ..Batch::default() }));
    assert!(node.ctx.is_sealed(), "the root key was not handed over");
    let _kept = node.keep_unsealed();
    until("it unseals itself by the other root key", || !node.ctx.is_sealed()).await;
    assert_eq!(node.term(), 2);
}

#[tokio::test]
async fn any_of_several_seals_unseals_and_they_are_added_and_removed_without_people() {
    let net = Arc::default();
    let remote = Arc::new(Remote { key: StaticKey { current: key("two", 2), previous: None }, is_away: AtomicBool::new(false) });
    let local = || GroupMember::new("local".to_owned(), with_key("one", 1).current);
    let distant = || GroupMember::new("distant".to_owned(), remote.clone());
    let seals = |members| UnsealerSet { current: Arc::new(SealGroup::new(members).unwrap()), former: None };
    let kind = |node: &Node| node.seal.status().unwrap().kind;

    let (node, _) = cluster(&net, seals(vec![local()])).await;
    assert_eq!(kind(&node), "static");
    let node = node.restart(&net, seals(vec![distant(), local()]));
    let kept = node.keep_unsealed();
    until("both seals are in use", || kind(&node) == "multiseal").await;
    drop(kept);

    remote.is_away.store(true, Ordering::Relaxed);
    let node = node.restart(&net, seals(vec![distant(), local()]));
    let kept = node.keep_unsealed();
    until("the other seal unseals the node", || node.can_read()).await;
    let warning = ["auto-unseal does not work: 1 of 2 seals failed: distant: connection refused"];
    until("the failing seal is reported", || node.seal.status().unwrap().warnings == warning).await;
    drop(kept);

    remote.is_away.store(false, Ordering::Relaxed);
    let node = node.restart(&net, seals(vec![distant()]));
    let _kept = node.keep_unsealed();
    until("only the remaining seal is in use", || kind(&node) == "remote").await;
}
