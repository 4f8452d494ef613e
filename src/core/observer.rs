//! Cache invalidation: receives every applied entry on every node, before the writer gets a response, and invalidates the row caches.
//!
//! Caches register themselves (`base::row_cache`). Nothing here waits, reads storage or decrypts.

use std::sync::{Arc, OnceLock, Weak};

use crate::Core;
use coffer_raft::ApplyObserver;
use coffer_state_machine::AppliedEntry;
use coffer_types::Scope;

/// Observer for the start of Raft, when the core doesn't exist yet: forwards applied entries to the core once it is attached.
#[derive(Default)]
pub struct CoreObserver(OnceLock<Weak<Core>>);

impl CoreObserver {
    /// Creates an observer without a core.
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Attaches `core`, without keeping it alive.
    pub fn attach(&self, core: &Arc<Core>) {
        let _ = self.0.set(Arc::downgrade(core));
    }

    fn core(&self) -> Option<Arc<Core>> {
        self.0.get().and_then(Weak::upgrade)
    }
}

impl ApplyObserver for CoreObserver {
    fn applied(&self, applied: &AppliedEntry) {
        if let Some(core) = self.core() {
            core.applied(applied);
        }
    }
    fn replaced(&self) {
        if let Some(core) = self.core() {
            core.replaced();
        }
    }
}

impl ApplyObserver for Core {
    fn applied(&self, applied: &AppliedEntry) {
        self.context.caches.applied(applied);
        // Most entries change rows of engines only.
        if applied.rows.iter().any(|row| row.key.scope == Scope::Node) {
            self.replication.on_applied(applied);
            self.dr_replication.on_applied(applied);
        }
        if applied.rows.iter().any(|row| row.key.scope == Scope::Shared) {
            self.pipeline.gate.record_received();
            self.pipeline.gate.retain_view();
        }
        if applied.dr_role.is_some() || applied.role.as_ref().is_some_and(|role| self.mounts.is_affected_by(role, applied)) {
            // A secondary that has received its data may write mounts of its own.
            self.mounts.invalidate_all();
        }
        if applied.dr_role.as_ref().is_some_and(|role| role.is_primary() && !role.is_active_primary()) {
            self.replication.on_replaced();
        }
        if applied.role.is_some() || applied.dr_role.is_some() || applied.wipe {
            self.lifecycle.reevaluate();
        }
        self.pipeline.stages.publisher.events.publish_leases(applied);
        self.pipeline.stages.publisher.publish_replicated_secrets(applied);
        let wal = applied.positions.performance.wal;
        self.applied.send_if_modified(|published| std::mem::replace(published, wal) != wal);
    }

    fn replaced(&self) {
        self.context.caches.replaced();
        self.pipeline.gate.release_views();
        self.lifecycle.restart_services();
        self.applied.send_replace(self.context.store.positions().performance.wal);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use parking_lot::Mutex;

    use super::*;
    use crate::access::MountInfo;
    use crate::access::identity::rows::EntityRow;
    use crate::access::mfa::rows::LoginEnforcement;
    use crate::access::password_policy::StoredPasswordPolicy;
    use crate::access::policy::cache::StoredPolicy;
    use crate::access::quota::rules::QuotaConfig;
    use crate::access::token::TokenEntry;
    use crate::audit::AuditRow;
    use crate::base::cluster_identity::ClusterIdentity;
    use crate::base::history_keys;
    use crate::base::{CacheRegistry, NamespaceRow, identity_keys, keys, sync_keys};
    use crate::history::HistoryConfig;
    use crate::mounts::{Cors, MountConfig, MountEntry};
    use crate::node::seal::rotate::rotate;
    use crate::set::promotions::PromotionRecord;
    use crate::sync::{Destination, SecretId, Settings};
    use crate::testing::TestCore;
    use coffer_barrier::Txn;
    use coffer_sdk::{Endpoint, Engine, EngineKind, FieldData, MountClass, Operation, open};
    use coffer_state_machine::Command;
    use coffer_types::{NamespaceId, RowKey, Secret, Ttl};

    /// One cache: changes a row that it depends on, and reads the value that the cache derives from the row.
    struct Case<'t> {
        name: &'static str,
        write: Box<dyn Fn(&mut Txn, u8) + 't>,
        read: Box<dyn Fn() -> String + 't>,
    }

    fn case<'t, R: std::fmt::Debug>(name: &'static str, write: impl Fn(&mut Txn, u8) + 't, read: impl Fn() -> R + 't) -> Case<'t> {
        Case { name, write: Box::new(write), read: Box::new(move || format!("{:?}", read())) }
    }

    /// An engine that records the rows whose cached values it drops.
    struct CachingEngine;

    static DROPPED: Mutex<Vec<RowKey>> = Mutex::new(Vec::new());
    static NO_ENDPOINTS: &[Endpoint<CachingEngine>] = &[];
    static CACHING: EngineKind = EngineKind::new("caching", MountClass::Secret, |_| open(CachingEngine, NO_ENDPOINTS));
    static KINDS: &[&EngineKind] = &[&CACHING];

    impl Engine for CachingEngine {
        fn invalidate(&self, changed: &[RowKey]) {
            DROPPED.lock().extend_from_slice(changed);
        }
    }

    fn mount(description: &str) -> MountEntry {
        MountEntry {
            plugin: None,
            uuid: "m".to_owned(),
            accessor: "caching_1".to_owned(),
            kind: "caching".to_owned(),
            description: description.to_owned(),
            options: None,
            seal_wrap: false,
            external_entropy_access: false,
            config: MountConfig::default(),
        }
    }

    fn paused_destination(n: u8) -> Destination {
        Destination {
            id: n.to_string(),
            namespace_id: NamespaceId::ROOT,
            namespace_path: String::new(),
            name: n.to_string(),
            settings: Settings::of("vault").unwrap(),
            check_interval: None,
            max_delay: Ttl(60),
            exposure: Some("theft".to_owned()),
            ending: None,
        }
    }

    fn cases(test: &TestCore) -> Vec<Case<'_>> {
        let (core, ctx) = (&test.core, &test.node.context);
        let begin = move || ctx.begin().unwrap();
        let token = Secret::new("hvs.cached".to_owned());
        let token_key = core.tokens.hash_token(&mut begin(), &token).unwrap();
        let info = MountInfo { namespace: Arc::default(), accessor: "a".into(), path: "auth/a/".into(), kind: "a".into(), is_local: false };
        vec![
            case("keys", |txn, _| rotate(ctx, txn, ctx.now()).unwrap(), || ctx.keys().unwrap().keyring.info().term),
            case("certificate authority", |txn, n| txn.put(keys::cluster_ca(), Secret::new(vec![n])), || core.seal.authority.current()),
            case(
                "cluster id",
                |txn, n| txn.put(keys::cluster_identity(), ClusterIdentity { id: n.to_string(), name: "c".to_owned() }.row()),
                || core.pipeline.client_indexes.cluster_id(),
            ),
            case(
                "mounts",
                |txn, n| txn.put_json(keys::mount(Scope::Shared, &NamespaceId::ROOT, MountClass::Secret, "m"), &mount(&n.to_string())),
                || core.mounts.router().unwrap().at(&NamespaceId::ROOT, "m/").unwrap().row.description.clone(),
            ),
            case(
                "namespaces",
                |txn, n| {
                    let custom_metadata = [("n".to_owned(), n.to_string())].into();
                    txn.put_json(
                        keys::namespace("a"),
                        &NamespaceRow { id: NamespaceId::new("a"), custom_metadata, ..NamespaceRow::default() },
                    );
                },
                || core.context.namespaces().unwrap().at("a/").unwrap().row.custom_metadata.clone(),
            ),
            case(
                "associations",
                |txn, n| txn.put_json(sync_keys::association(&n.to_string(), "m/"), &true),
                || core.secrets_sync.associations_of(&SecretId::new("m", "a")).unwrap().len(),
            ),
            case(
                "secrets sync",
                |txn, n| txn.put_json(paused_destination(n).key(), &paused_destination(n)),
                || core.secrets_sync.faults().unwrap().len(),
            ),
            case(
                "history",
                |txn, n| txn.put_json(history_keys::config(), &HistoryConfig { max_bytes: n.into(), ..HistoryConfig::default() }),
                || core.pipeline.stages.history.config().max_bytes,
            ),
            case(
                "password policies",
                |txn, n| {
                    let text = format!("length = 8\nrule \"charset\" {{ charset = \"{n}\" }}");
                    txn.put_json(keys::password_policy(&NamespaceId::ROOT, "p"), &StoredPasswordPolicy { text });
                },
                || core.mounts.passwords().in_namespace(&NamespaceId::ROOT).generate("p").unwrap().expose().clone(),
            ),
            case(
                "tokens",
                move |txn, n| {
                    let entry = TokenEntry { policies: vec!["root".to_owned()], display_name: n.to_string(), ..TokenEntry::default() };
                    txn.put_json(keys::token(&token_key), &entry);
                },
                move || core.tokens.find(&mut begin(), &token, ctx.now()).unwrap().entry.display_name.clone(),
            ),
            case(
                "policies",
                |txn, n| {
                    let text = format!("path \"{n}\" {{ capabilities = [\"read\"] }}");
                    txn.put_json(keys::policy(&NamespaceId::ROOT, "p"), &StoredPolicy { text });
                },
                || {
                    let acl = core.pipeline.preparer.policies.acl_for_policies(&NamespaceId::ROOT, &["p".to_owned()]).unwrap();
                    (0..9).find(|n| acl.decide(Operation::Read, &format!("{n}"), &FieldData::default(), None).is_allowed)
                },
            ),
            case(
                "entities",
                |txn, n| {
                    txn.put_json(identity_keys::entity("e"), &EntityRow { id: "e".into(), name: n.to_string(), ..EntityRow::default() })
                },
                || core.pipeline.preparer.identities.entity("e").unwrap().unwrap().entity.name.clone(),
            ),
            case(
                "names of entities",
                |txn, n| {
                    txn.put_json(identity_keys::entity("f"), &EntityRow { id: "f".into(), name: n.to_string(), ..EntityRow::default() })
                },
                move || core.pipeline.preparer.identities.peek_name(&mut begin(), "f").unwrap().unwrap(),
            ),
            case(
                "login enforcements",
                |txn, n| {
                    let rule = LoginEnforcement { id: n.to_string(), auth_method_types: vec!["a".into()], ..LoginEnforcement::default() };
                    txn.put_json(identity_keys::mfa_enforcement(&NamespaceId::ROOT, "r"), &rule);
                },
                move || core.pipeline.stages.logins.mfa.matching_enforcements(&info, None).unwrap()[0].id.clone(),
            ),
            case(
                "expiration queue",
                |txn, n| txn.put_json(keys::expiration(u64::from(9 - n), "token/x"), &true),
                accumulated(|| core.pipeline.stages.leases.queues[0].read_due(ctx).unwrap().rows),
            ),
            case(
                "portable tokens",
                |txn, n| {
                    let key = format!("{n}_0a1b2c3d-0000-4000-8000-00000000abcd");
                    txn.put_json(keys::token(&key), &TokenEntry::default());
                    txn.put_json(keys::token_lease(&key, "local"), &true);
                },
                accumulated(|| core.pipeline.stages.leases.token_watch.take_changed(ctx).unwrap()),
            ),
            case("jobs", |txn, n| txn.put_json(keys::job(&n.to_string()), &true), {
                let jobs = crate::jobs::JobStore::new(ctx.clone(), std::time::Duration::ZERO);
                accumulated(move || Vec::from_iter(jobs.take_changed_ids().unwrap()))
            }),
            case(
                "quotas",
                |txn, n| txn.put_json(keys::quota_config(), &QuotaConfig { exempt_paths: vec![n.to_string()], ..QuotaConfig::default() }),
                || core.pipeline.stages.quotas.rules().config.exempt_paths.clone(),
            ),
            case(
                "audit devices",
                |txn, n| {
                    let options = [("file_path".to_owned(), "discard".to_owned())].into();
                    let row = AuditRow { kind: "file".to_owned(), description: n.to_string(), options, salt: "00".to_owned() };
                    txn.put_json(keys::audit_device(Scope::Shared, "d"), &row);
                },
                || core.audit.enabled().unwrap()["d/"].row.description.clone(),
            ),
            case(
                "settings",
                |txn, n| {
                    txn.put_json(keys::config("cors"), &Cors { enabled: true, allowed_origins: vec![n.to_string()], ..Cors::default() })
                },
                || core.settings.cors().unwrap().allowed_origins.clone(),
            ),
            case(
                "promotions",
                |txn, n| txn.put_json(keys::promotion("2"), &PromotionRecord { wal: n.into(), ..PromotionRecord::default() }),
                || core.pipeline.client_indexes.promotions()[0].wal,
            ),
            case(
                "members",
                |txn, n| txn.put(keys::cluster_identity(), ClusterIdentity { id: "id".to_owned(), name: n.to_string() }.row()),
                || core.replication().site.directory().unwrap().own_id.clone(),
            ),
            case("replication settings", |txn, n| txn.put_json(keys::fresh_at(), &n), || core.pipeline.gate.policy().fresh_at),
            // These two end what the others need.
            case(
                "failure of audit devices",
                |txn, n| if n == 2 { txn.delete(keys::audit_blocked()) } else { txn.put(keys::audit_blocked(), Secret::default()) },
                || {
                    core.audit.empty();
                    core.audit.health().is_total
                },
            ),
            case(
                "token keys",
                |txn, n| txn.put(keys::token_salt(), Secret::new(vec![n; 32])),
                move || core.tokens.hash_token(&mut begin(), &Secret::new("t".to_owned())).unwrap(),
            ),
        ]
    }

    /// Returns all items that an incremental reader has reported.
    fn accumulated<T: Ord + Clone>(read: impl Fn() -> Vec<T>) -> impl Fn() -> BTreeSet<T> {
        let items = std::cell::RefCell::new(BTreeSet::new());
        move || {
            items.borrow_mut().extend(read());
            items.borrow().clone()
        }
    }

    /// Applies a change as another node's entry from the log.
    fn apply(test: &TestCore, case: &Case<'_>, n: u8) {
        let mut txn = test.node.context.begin().unwrap();
        (case.write)(&mut txn, n);
        test.node.raft.apply(&Command::Write(txn.into_batch(test.node.context.now())));
    }

    #[tokio::test]
    async fn every_cache_follows_its_rows() {
        let test = TestCore::new(KINDS).await;
        let core: Arc<dyn ApplyObserver> = test.core.clone();
        let cases = cases(&test);
        let tested: BTreeSet<&str> = cases.iter().map(|case| case.name).collect();
        let registered = test.node.context.caches.names().into_iter().collect();
        assert_eq!(tested, registered, "each cache has a case here");
        for case in &cases {
            apply(&test, case, 1);
            let first = (case.read)();
            // Without cache invalidation, a cached value is outdated. Parsed rows are compared by revision.
            test.node.raft.watch(Weak::<CacheRegistry>::new());
            apply(&test, case, 2);
            assert_eq!((case.read)() == first, !["tokens", "names of entities"].contains(&case.name), "{} caches the value", case.name);
            core.replaced();
            let second = (case.read)();
            assert_ne!(second, first, "{} after the state was replaced", case.name);
            test.node.raft.watch(Arc::downgrade(&core));
            apply(&test, case, 3);
            assert_ne!((case.read)(), second, "{} after an entry of the log", case.name);
        }
    }

    #[tokio::test]
    async fn engines_drop_cached_values_of_changed_rows() {
        let test = TestCore::new(KINDS).await;
        let put = |key: RowKey, value: &MountEntry| {
            let mut txn = test.node.context.begin().unwrap();
            txn.put_json(key, value);
            test.node.raft.apply(&Command::Write(txn.into_batch(test.node.context.now())));
        };
        put(keys::mount(Scope::Shared, &NamespaceId::ROOT, MountClass::Secret, "m"), &mount(""));
        test.core.mounts.router().unwrap();
        let rows = [RowKey::shared("m/a"), RowKey::local("m/b")];
        rows.iter().chain([&RowKey::shared("other/a")]).for_each(|key| put(key.clone(), &mount("")));
        assert_eq!(*DROPPED.lock(), rows);
    }
}
