//! Cleanups that a node finds when it becomes active.

use super::*;
use crate::access::token::testing::TokenFixture;
use crate::base::ActiveNodeService as _;
use crate::jobs::JobRunner;
use crate::mounts::{MountEntry, MountTombstone, SystemTtls, default_row};
use crate::testing::eventually;
use coffer_sdk::{EngineKind, Grant, Mount, MountClass};
use coffer_types::{MountId, NamespaceId, Secret, Ttl};

async fn clean_up(world: &TokenFixture, kinds: &'static [&'static EngineKind]) {
    let ctx = world.node.context.clone();
    let system = SystemTtls { default: Ttl(3600), max: Ttl(3600) };
    let mounts = Arc::new(MountTable::new(ctx.clone(), kinds, system, None, coffer_plugin::HostConfig::default()));
    mounts.load().await.unwrap();
    let maintenance = Arc::new(Maintenance {
        ctx,
        jobs: world.jobs.clone(),
        mounts,
        leases: world.leases.clone(),
        reports: Weak::<crate::pipeline::remote::Reporter>::new(),
        undos: Weak::<crate::pipeline::Pipeline>::new(),
    });
    world.job_runner.stop().await;
    CleanupDiscovery::new(maintenance.clone()).start().await.unwrap();
    eventually("jobs are submitted", || world.rows("sys/job/") > 0).await;
    JobRunner::new(world.jobs.clone(), maintenance).start().await.unwrap();
    eventually("the jobs are complete", || world.rows("sys/job/") + world.rows("sys/retired/") == 0).await;
}

/// Reports whether a login of the mount `of` at `auth/up/` stays valid after the cleanup of the disabled mount `old`. The mount `new` has
/// the same path.
async fn login_outlives_the_sweep(of: &str) -> bool {
    let world = TokenFixture::new().await;
    let mount = Mount { id: MountId::new(of), ..world.mount("auth/up/") };
    let login = |txn: &mut Txn| world.tokens.login(txn, &mount, "auth/up/login/a", Grant::default(), "", None, world.now());
    let token = world.write(login).await.unwrap().token;
    let row = |uuid: &str| MountEntry { uuid: uuid.to_owned(), ..default_row("userpass") };
    let disable = |txn: &mut Txn| {
        let (namespace, path) = (NamespaceId::ROOT, mount.path.clone());
        txn.put_json(keys::mount_tombstone(Scope::Shared, "old"), &MountTombstone { namespace, path, row: row("old") });
        txn.put_json(keys::mount(Scope::Shared, &NamespaceId::ROOT, MountClass::Auth, "up"), &row("new"));
        Ok(())
    };
    world.write(disable).await.unwrap();
    clean_up(&world, coffer_auth::ALL).await;
    world.find(&token).is_some()
}

#[tokio::test]
async fn a_login_concurrent_with_disabling_its_mount_is_revoked() {
    assert!(!login_outlives_the_sweep("old").await);
}

/// Written by requests that had been routed before their mount was disabled or their namespace deleted.
#[tokio::test]
async fn orphaned_rows_are_deleted_when_a_node_becomes_active() {
    let world = TokenFixture::new().await;
    let of_namespace = keys::of_namespace(Scope::Local, &NamespaceId::new("gone")).path;
    let rows = [RowKey::shared("gone/a"), RowKey::local("gone/b"), RowKey::local(format!("{of_namespace}a")), RowKey::shared("old/a")];
    let write = |txn: &mut Txn| {
        txn.put_json(
            keys::mount(Scope::Shared, &NamespaceId::ROOT, MountClass::Secret, "old"),
            &MountEntry { uuid: "old".to_owned(), ..default_row("kv") },
        );
        rows.iter().for_each(|row| txn.put(row.clone(), Secret::new(vec![1])));
        Ok(())
    };
    world.write(write).await.unwrap();
    clean_up(&world, coffer_engines::ALL).await;
    assert_eq!(rows.map(|row| world.node.store.get(&row).unwrap().is_some()), [false, false, false, true]);
}

#[tokio::test]
async fn cleanup_keeps_logins_of_a_new_mount_at_the_same_path() {
    assert!(login_outlives_the_sweep("new").await);
}
