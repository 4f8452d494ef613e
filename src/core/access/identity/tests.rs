//! Entities of logins: which rows are found, changed and left unchanged.

use crate::access::identity::login::Login;
use crate::access::identity::rows::{AliasRow, GroupRow, put_group};
use crate::access::token::testing::TokenFixture;
use coffer_barrier::Txn;
use coffer_sdk::Caller;
use coffer_types::NamespaceId;
use coffer_types::Scope;

fn login(name: &str, groups: &[&str]) -> Login {
    let groups = groups.iter().map(|name| (*name).to_owned()).collect();
    Login { accessor: "up_1".to_owned(), name: name.to_owned(), groups, ..Login::default() }
}

async fn admit(world: &TokenFixture, login: &Login) -> (String, Vec<String>) {
    let admitted = world.write(|txn: &mut Txn| Ok(world.identities.admit(txn, login, world.now())?)).await.unwrap();
    let entity = admitted.known.unwrap().entity.clone();
    (entity.id.clone(), entity.policies.clone())
}

fn external(id: &str, alias: &str) -> GroupRow {
    let alias = AliasRow { id: format!("{id}-alias"), mount_accessor: "up_1".to_owned(), name: alias.to_owned(), ..AliasRow::default() };
    GroupRow {
        id: id.to_owned(),
        name: id.to_owned(),
        is_external: true,
        policies: vec![format!("{id}-policy")],
        alias: Some(alias),
        ..GroupRow::default()
    }
}

#[tokio::test]
async fn a_known_user_costs_no_write() {
    let world = TokenFixture::new().await;
    let ann = login("ann", &[]);
    let (id, _) = admit(&world, &ann).await;
    let before = world.node.raft.proposed.load(std::sync::atomic::Ordering::Relaxed);
    assert_eq!(admit(&world, &ann).await.0, id);
    assert_ne!(admit(&world, &Login { accessor: "other".to_owned(), ..ann.clone() }).await.0, id);
    let after = world.node.raft.proposed.load(std::sync::atomic::Ordering::Relaxed);
    assert_eq!(after - before, 1, "only the stranger is written");
}

#[tokio::test]
async fn external_groups_follow_what_logins_say() {
    let world = TokenFixture::new().await;
    let groups = |txn: &mut Txn| {
        for (id, alias) in [("ops", "cn=ops"), ("dev", "cn=dev")] {
            put_group(txn, &mut external(id, alias), None, world.now());
        }
        Ok(())
    };
    world.write(groups).await.unwrap();
    assert_eq!(admit(&world, &login("ann", &["cn=ops", "cn=unknown"])).await.1, ["ops-policy"]);
    assert_eq!(admit(&world, &login("ann", &["cn=ops", "cn=dev"])).await.1, ["dev-policy", "ops-policy"]);
    let (id, policies) = admit(&world, &login("ann", &["cn=dev"])).await;
    assert_eq!(policies, ["dev-policy"]);
    let known = world.identities.entity(&id).unwrap().unwrap();
    assert_eq!(known.entity.policies, ["dev-policy"], "what is remembered changes with it");
    let of_cluster = Login { is_local: true, ..login("ann", &["cn=ops"]) };
    assert!(admit(&world, &of_cluster).await.1.is_empty(), "a local method says nothing of shared groups");
}

#[tokio::test]
async fn a_login_leaves_an_external_group_whose_alias_was_deleted() {
    let world = TokenFixture::new().await;
    let put = async |group: GroupRow, former: Option<GroupRow>| {
        let write = |txn: &mut Txn| {
            put_group(txn, &mut group.clone(), former.as_ref(), world.now());
            Ok(())
        };
        world.write(write).await.unwrap();
    };
    let [ops, dev] = ["ops", "dev"].map(|name| external(name, name));
    put(ops.clone(), None).await;
    put(dev.clone(), None).await;
    let (id, _) = admit(&world, &login("ann", &["ops", "dev"])).await;
    put(GroupRow { alias: None, ..ops.clone() }, Some(ops)).await;
    assert_eq!(admit(&world, &login("ann", &["ops", "dev"])).await.1, ["dev-policy"]);

    let elsewhere = Login { accessor: "other".to_owned(), ..login("ann", &[]) };
    world.write(|txn: &mut Txn| Ok(world.identities.link(txn, &elsewhere, &id, world.now()))).await.unwrap();
    assert_eq!(admit(&world, &elsewhere).await.1, ["dev-policy"]);
    put(GroupRow { alias: None, ..dev.clone() }, Some(dev)).await;
    assert_eq!(admit(&world, &elsewhere).await, (id, Vec::new()));
}

#[tokio::test]
async fn the_caller_of_a_disabled_or_deleted_entity_is_nobody() {
    let world = TokenFixture::new().await;
    let (id, _) = admit(&world, &login("ann", &[])).await;
    let caller = || Caller { entity_id: id.clone(), ..Caller::default() };
    assert_eq!(world.identities.resolve_caller(caller()).unwrap().entity.unwrap().id, id);
    let disabled = |disabled: bool| {
        let world = &world;
        let id = &id;
        move |txn: &mut Txn| {
            let mut row = super::resolve::find_entity(txn, id)?.unwrap();
            row.disabled = disabled;
            let name = row.name.clone();
            super::rows::put_entity(txn, &mut row, Some(&name), world.now());
            Ok(())
        }
    };
    world.write(disabled(true)).await.unwrap();
    assert!(world.identities.resolve_caller(caller()).is_err());
    world.write(disabled(false)).await.unwrap();
    assert!(world.identities.resolve_caller(caller()).is_ok());
    let delete = |txn: &mut Txn| {
        let row = super::resolve::find_entity(txn, &id)?.unwrap();
        Ok(super::rows::delete_entity(txn, &row)?)
    };
    world.write(delete).await.unwrap();
    assert!(world.identities.resolve_caller(caller()).is_err());
    assert_ne!(admit(&world, &login("ann", &[])).await.0, id, "a new login is a new entity");
}

#[tokio::test]
async fn the_aliases_of_a_method_go_with_it() {
    let world = TokenFixture::new().await;
    for name in ["ann", "bob"] {
        admit(&world, &login(name, &[])).await;
        admit(&world, &Login { is_local: true, ..login(name, &[]) }).await;
    }
    let (kept, _) = admit(&world, &Login { accessor: "other".to_owned(), ..login("ann", &[]) }).await;
    for scope in [Scope::Shared, Scope::Local] {
        let aliases = crate::base::identity_keys::alias_names(scope, &NamespaceId::ROOT, "up_1");
        world.jobs.change_rows(&aliases, &Default::default(), |txn, row| Ok(super::rows::delete_indexed_alias(txn, row)?)).await.unwrap();
    }
    let txn = world.node.context.begin().unwrap();
    let left =
        |scope: Scope| super::rows::all_below(&txn, &crate::base::identity_keys::alias_ids(scope, &NamespaceId::ROOT)).unwrap().len();
    assert_eq!((left(Scope::Shared), left(Scope::Local)), (1, 0));
    assert_eq!(world.identities.entity(&kept).unwrap().unwrap().entity.aliases.len(), 1);
}

#[tokio::test]
async fn an_alias_that_is_indexed_as_spelled_matches_no_other_spelling() {
    let world = TokenFixture::new().await;
    let groups = |txn: &mut Txn| {
        for (id, alias) in [("ops", "Ops"), ("dev", "dev")] {
            put_group(txn, &mut external(id, alias), None, world.now());
        }
        Ok(())
    };
    world.write(groups).await.unwrap();
    let (moved, _) = admit(&world, &login("Ann", &[])).await;
    let ann = Login { spelling: Some("Ann".to_owned()), ..login("ann", &["Ops", "Dev"]) };
    assert_eq!(admit(&world, &ann).await, (moved, vec!["ops-policy".to_owned()]));
}
