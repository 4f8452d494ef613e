//! Lockout behavior, on rows and through a complete core in memory.

use std::sync::LazyLock;
use std::sync::atomic::Ordering;

use serde_json::{Value, json};

use super::{FailedLogin, LockoutConfig, LockoutConfigs, LockoutState, LockoutTracker, clear_failures, lock};
use crate::access::token::testing::TokenFixture;
use crate::testing::TestCore;
use coffer_sdk::{EngineKind, Operation};

struct LockoutFixture {
    world: TokenFixture,
    lockouts: LockoutTracker,
}

impl LockoutFixture {
    async fn new(most: usize) -> Self {
        let lockouts = LockoutTracker::default();
        lockouts.shrink(most);
        Self { world: TokenFixture::new().await, lockouts }
    }

    async fn fail(&self, alias: &str, is_known: bool) -> LockoutState {
        let mount = self.world.mount("auth/userpass/");
        let now = self.world.now();
        let wrong = FailedLogin { mount: &mount, alias, is_known };
        self.world.write(|txn| Ok(self.lockouts.record_failure(txn, wrong, LockoutConfig::default(), now)?)).await.unwrap();
        self.lock(alias).await
    }

    async fn lock(&self, alias: &str) -> LockoutState {
        let mount = self.world.mount("auth/userpass/");
        self.world.write(|txn| Ok(lock(txn, &mount, alias, self.world.now())?)).await.unwrap()
    }

    async fn pass(&self, secs: u64) {
        self.world.node.clock.advance(secs);
        self.world.sweep().await;
    }

    fn names(&self) -> usize {
        self.world.rows("sys/lockout/seen/")
    }
}

#[tokio::test]
async fn a_user_is_locked_out_and_let_in_again() {
    let door = LockoutFixture::new(10).await;
    for name in ["mia", "MIA", " mia", "Mia "] {
        assert_eq!(door.fail(name, true).await, LockoutState::Open);
    }
    assert_eq!(door.fail("mia", true).await, LockoutState::LockedVisible, "five failures lock, however the name is spelled");
    door.world.node.clock.advance(15 * 60);
    assert_eq!(door.fail("mia", true).await, LockoutState::Open, "a failure after the lock is the first again");
    let mount = door.world.mount("auth/userpass/");
    door.world.write(|txn| Ok(clear_failures(txn, &mount, "mia")?)).await.unwrap();
    assert_eq!(door.world.rows("sys/lockout/"), 0);
    door.fail("mia", true).await;
    door.pass(15 * 60).await;
    assert_eq!(door.world.rows("sys/lockout/") + door.world.rows("sys/lease/"), 0, "nothing is left of old failures");
}

#[tokio::test]
async fn names_that_nobody_has_are_bounded_and_neither_lock_nor_unlock_others() {
    let door = LockoutFixture::new(8).await;
    for _ in 0..5 {
        door.fail("before", true).await;
    }
    for number in 0..100 {
        door.fail(&format!("nobody{number}"), false).await;
    }
    assert_eq!(door.names(), 8);
    assert_eq!(door.lock("before").await, LockoutState::LockedVisible, "nobody is unlocked by others' failures");
    assert_eq!(door.lock("bystander").await, LockoutState::Open, "nobody is locked by others' failures");
    // Of two names beyond the limit, only the existing user is locked out, and clients can't tell them apart.
    for _ in 0..5 {
        door.fail("ann", true).await;
        assert_eq!(door.fail("nobody", false).await, LockoutState::Open);
    }
    assert_eq!((door.lock("ann").await, door.lock("nobody").await), (LockoutState::LockedHidden, LockoutState::Open));
    // Failures of both cost a log entry, or a faster response would tell them apart.
    for (name, is_known) in [("ann", true), ("nobody", false)] {
        let before = door.world.node.raft.proposed.load(Ordering::Relaxed);
        door.fail(name, is_known).await;
        assert_eq!(door.world.node.raft.proposed.load(Ordering::Relaxed), before + 1, "{name}");
    }
    assert_eq!((door.names(), door.world.rows("sys/lockout/decoy/")), (8, 2));
    // There are free slots once the old names are outdated. Until then, both names behave the same.
    door.pass(14 * 60).await;
    door.fail("early", true).await;
    door.pass(60).await;
    assert_eq!(door.names(), 0);
    for tries in 1..=5 {
        let told = if tries == 5 { LockoutState::LockedVisible } else { LockoutState::Open };
        assert_eq!(door.fail("nobody", false).await, told);
        assert_eq!(door.fail("early", true).await, if tries == 4 { LockoutState::LockedHidden } else { told }, "try {tries}");
    }
}

static KINDS: LazyLock<Vec<&'static EngineKind>> = LazyLock::new(|| [coffer_engines::ALL, coffer_auth::ALL].concat());

#[tokio::test]
async fn while_names_are_too_many_a_locked_user_is_answered_as_for_a_wrong_password() {
    let test = TestCore::new(&KINDS).await;
    test.core.lockouts.shrink(0);
    test.call(Operation::Update, "sys/auth/userpass", json!({ "type": "userpass" })).await.unwrap();
    test.call(Operation::Update, "auth/userpass/users/ann", json!({ "password": "right" })).await.unwrap();
    let login = async |name: &str, password: &str| {
        let login = test.call(Operation::Update, &format!("auth/userpass/login/{name}"), json!({ "password": password })).await;
        login.map(|_| ()).map_err(|error| error.to_string())
    };
    login("ann", "right").await.unwrap();
    for _ in 0..5 {
        assert_eq!(login("ann", "wrong").await, login("nobody", "wrong").await);
    }
    assert_eq!(login("ann", "right").await.unwrap_err(), "invalid username or password");
    let locked = test.data(Operation::Read, "sys/locked-users", Value::Null).await;
    let mount = &locked["by_namespace"][0]["mount_accessors"][0];
    assert_eq!((&locked["total"], &mount["alias_identifiers"]), (&json!(1), &json!(["ann"])));
    let accessor = mount["mount_accessor"].as_str().unwrap();
    test.call(Operation::Update, &format!("sys/locked-users/{accessor}/unlock/ann"), Value::Null).await.unwrap();
    login("ann", "right").await.unwrap();
}

#[tokio::test]
async fn wrong_logins_add_up_whichever_node_they_came_to() {
    let test = TestCore::new(&KINDS).await;
    test.call(Operation::Update, "sys/auth/userpass", json!({ "type": "userpass" })).await.unwrap();
    test.call(Operation::Update, "auth/userpass/users/ann", json!({ "password": "right" })).await.unwrap();
    let login = async |password: &str| test.call(Operation::Update, "auth/userpass/login/ann", json!({ "password": password })).await;
    for node in [1, 1, 1, 2, 2] {
        test.node.raft.call_it(coffer_types::NodeId(node));
        assert!(login("wrong").await.is_err());
    }
    assert!(login("right").await.is_err(), "locked by five wrong logins");
}

#[tokio::test]
async fn nobody_is_told_of_a_wrong_password_that_is_not_counted() {
    let test = TestCore::new(&KINDS).await;
    test.call(Operation::Update, "sys/auth/userpass", json!({ "type": "userpass" })).await.unwrap();
    test.call(Operation::Update, "auth/userpass/users/ann", json!({ "password": "right" })).await.unwrap();
    let login = async || {
        let answer = test.call(Operation::Update, "auth/userpass/login/ann", json!({ "password": "wrong" })).await;
        answer.unwrap_err().to_string()
    };
    test.node.raft.loses_next_response.store(true, Ordering::Relaxed);
    let untold = login().await;
    assert!(!untold.contains("invalid username or password"), "{untold}");
    // One failure is counted before, so four attempts are left, however many run in parallel.
    let answers = futures::future::join_all((0..12).map(|_| login())).await;
    let told = answers.iter().filter(|answer| answer.contains("invalid username or password")).count();
    assert_eq!(told, 4, "{answers:?}");
    assert_eq!(answers.iter().filter(|answer| *answer == "permission denied").count(), 8, "{answers:?}");
}

#[tokio::test]
async fn each_type_has_settings_of_its_own_and_each_mount_too() {
    let test = TestCore::new(&KINDS).await;
    let locks_after = |threshold| LockoutConfig { threshold, ..LockoutConfig::default() };
    let by_kind =
        |all| LockoutConfigs { all, kinds: [("approle".to_owned(), locks_after(1)), ("userpass".to_owned(), locks_after(2))].into() };
    test.core.set_lockout_configs(by_kind(locks_after(9)));
    for (path, data) in [
        ("sys/auth/approle", json!({ "type": "approle" })),
        ("auth/approle/role/web", json!({ "role_id": "web" })),
        ("sys/auth/up", json!({ "type": "userpass" })),
        ("auth/up/users/web", json!({ "password": "right" })),
        ("sys/auth/tuned", json!({ "type": "userpass", "config": { "user_lockout_config": { "lockout_threshold": "3" } } })),
        ("auth/tuned/users/web", json!({ "password": "right" })),
    ] {
        test.call(Operation::Update, path, data).await.unwrap();
    }
    let wrong = json!({ "role_id": "web", "secret_id": "wrong", "password": "wrong" });
    let fails = async |path: &str| test.call(Operation::Update, path, wrong.clone()).await.unwrap_err().to_string();
    for (path, tries) in [("auth/approle/login", 1), ("auth/up/login/web", 2), ("auth/tuned/login/web", 3)] {
        for _ in 0..tries {
            assert!(fails(path).await.starts_with("invalid"), "{path}");
        }
        assert_eq!(fails(path).await, "permission denied", "{path}");
    }
    // Disabling it in the configuration admits all users, whatever the mount's threshold is.
    let disabled = LockoutConfig { is_disabled: true, ..LockoutConfig::default() };
    test.core.set_lockout_configs(LockoutConfigs { all: disabled, ..LockoutConfigs::default() });
    for path in ["auth/approle/login", "auth/up/login/web", "auth/tuned/login/web"] {
        for _ in 0..6 {
            assert!(fails(path).await.starts_with("invalid"), "{path}");
        }
    }
}
