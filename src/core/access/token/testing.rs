//! Test fixture: tokens, policies, leases and response wrapping on a core in memory, called through their APIs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use async_trait::async_trait;
use parking_lot::Mutex;
use serde_json::{Map, Value};

use super::{TokenSpec, TokenStore, ValidToken};
use crate::access::Lease;
use crate::access::MountDirectory;
use crate::access::identity::IdentityStore;
use crate::access::lease::LeaseManager;
use crate::access::policy::{CallerPermissions, PolicyStore};
use crate::access::ttl::TtlLimits;
use crate::access::wrapping::ResponseWrapper;
use crate::api::{CapabilitiesApi, LeasesApi, PoliciesApi, TokenApi, WrappingApi};
use crate::base::{ActiveNodeService as _, SystemBackend, WriteError};
use crate::jobs::{JobRunner, JobStore};
use crate::maintenance::Maintenance;
use crate::mounts::{MountTable, SystemTtls};
use crate::testing::TestNode;
use coffer_barrier::Txn;
use coffer_sdk::{
    Access, Body, Call, Caller, ClientConnection, EngineError, ExternalTask, FieldData, Mount, Operation, Reply, Request, TestPasswords,
};
use coffer_types::{ApiPath, MountId, RequestId, RowKey, Scope, Secret, Timestamp, Ttl};

/// Mounts that record revocations and can fail.
#[derive(Default)]
pub struct TestMounts {
    pub revoked: Mutex<Vec<String>>,
    pub fails: AtomicBool,
    pub tries: AtomicU32,
    /// Id of a mount that no longer exists.
    pub gone: Mutex<String>,
}

#[async_trait]
impl MountDirectory for TestMounts {
    async fn revoke(&self, lease: &Lease, txn: &mut Txn) -> Result<(), EngineError> {
        self.tries.fetch_add(1, Ordering::Relaxed);
        if self.fails.load(Ordering::Relaxed) {
            txn.put(RowKey::local("half/done"), Secret::new(vec![1]));
            return Err(EngineError::Internal("the database is away".to_owned()));
        }
        self.revoked.lock().push(lease.id.clone());
        Ok(())
    }
    async fn run_external_task(
        &self,
        _: &str,
        _: &str,
        intent: &ExternalTask,
        _: Timestamp,
        txn: &mut Txn,
    ) -> Result<Map<String, Value>, EngineError> {
        self.tries.fetch_add(1, Ordering::Relaxed);
        if intent.0.contains_key("impossible") {
            return Err(EngineError::invalid("there is no such role"));
        }
        if self.fails.load(Ordering::Relaxed) {
            txn.put(RowKey::local("half/done"), Secret::new(vec![1]));
            return Err(EngineError::Unavailable("the database is away".to_owned()));
        }
        txn.put(RowKey::local("test/carried-out"), Secret::new(vec![1]));
        Ok(Map::new())
    }
    fn limits(&self, _: &str, path: &str) -> Option<TtlLimits> {
        (!path.starts_with("gone/")).then_some(TtlLimits { default: Ttl(3600), max: Ttl(36_000) })
    }
    fn is_gone(&self, mount_id: &str) -> bool {
        *self.gone.lock() == mount_id
    }
}

pub struct TokenFixture {
    pub node: TestNode,
    pub mounts: Arc<TestMounts>,
    pub tokens: Arc<TokenStore>,
    pub policies: Arc<PolicyStore>,
    pub leases: Arc<LeaseManager>,
    pub jobs: Arc<JobStore>,
    pub job_runner: JobRunner,
    pub identities: Arc<IdentityStore>,
    pub wrapping: Arc<ResponseWrapper>,
    pub root: Secret<String>,
    areas: Vec<(&'static str, Arc<dyn SystemBackend>)>,
}

impl TokenFixture {
    pub async fn new() -> Self {
        let node = TestNode::new();
        let ctx = node.context.clone();
        let mounts = Arc::new(TestMounts::default());
        let tokens = Arc::new(TokenStore::new(ctx.clone(), mounts.clone()));
        let policies = Arc::new(PolicyStore::new(ctx.clone()));
        let identities = Arc::new(IdentityStore::new(ctx.clone()));
        let leases = Arc::new(LeaseManager::new(ctx.clone(), tokens.clone(), mounts.clone()));
        let jobs = Arc::new(JobStore::new(ctx.clone(), std::time::Duration::from_secs(90)));
        let system = SystemTtls { default: Ttl(3600), max: Ttl(36_000) };
        let table = Arc::new(MountTable::new(ctx.clone(), &[], system, None, Default::default()));
        let maintenance = Maintenance {
            ctx: ctx.clone(),
            jobs: jobs.clone(),
            mounts: table,
            leases: leases.clone(),
            reports: std::sync::Weak::<crate::pipeline::remote::Reporter>::new(),
            undos: std::sync::Weak::<crate::pipeline::Pipeline>::new(),
        };
        let job_runner = JobRunner::new(jobs.clone(), Arc::new(maintenance));
        job_runner.start().await.unwrap();
        let wrapping = Arc::new(ResponseWrapper::new(ctx.clone(), tokens.clone(), "http://127.0.0.1:1".to_owned()));
        let areas: Vec<(&'static str, Arc<dyn SystemBackend>)> = vec![
            ("auth/token/", Arc::new(TokenApi::new(tokens.clone(), leases.clone(), policies.clone(), mounts.clone(), identities.clone()))),
            ("sys/", Arc::new(PoliciesApi)),
            ("sys/", Arc::new(CapabilitiesApi::new(tokens.clone(), policies.clone(), identities.clone()))),
            ("sys/", Arc::new(LeasesApi::new(leases.clone(), jobs.clone()))),
            ("sys/", Arc::new(WrappingApi::new(wrapping.clone(), policies.clone()))),
        ];
        tokens.ensure_keys().await.unwrap();
        let mut world =
            Self { node, mounts, tokens, policies, leases, jobs, job_runner, identities, wrapping, root: Secret::default(), areas };
        world.root = world.make(TokenSpec::root(None)).await;
        world
    }

    pub fn now(&self) -> Timestamp {
        self.node.context.now()
    }

    pub fn mount(&self, path: &str) -> Mount {
        Mount {
            id: MountId::new("m"),
            namespace: Arc::default(),
            path: path.to_owned(),
            accessor: "m_1".to_owned(),
            scope: Scope::Shared,
            options: BTreeMap::new(),
            default_ttl: Ttl(3600),
            max_ttl: Ttl(36_000),
            entropy: self.node.entropy.clone(),
            connector: self.node.context.connector.clone(),
            passwords: Arc::new(TestPasswords::default()),
            database_plugins: None,
            accounts: None,
            managed_keys: Default::default(),
            identity: Default::default(),
        }
    }

    /// Commits one transaction.
    pub async fn write<T>(&self, mut change: impl FnMut(&mut Txn) -> Result<T, EngineError> + Send) -> Result<T, WriteError> {
        self.node.context.write(|txn| change(txn)).await
    }

    pub async fn make(&self, spec: TokenSpec) -> Secret<String> {
        self.write(|txn| self.tokens.create(txn, spec.clone(), self.now())).await.unwrap().token
    }

    /// Returns the token if it is valid.
    pub fn find(&self, token: &Secret<String>) -> Option<ValidToken> {
        let mut txn = self.node.context.begin().unwrap();
        self.tokens.identify(&mut txn, token, &ClientConnection::default(), self.now()).ok()
    }

    /// Runs one request like the pipeline.
    pub async fn call(&self, token: Option<&Secret<String>>, operation: Operation, path: &str, data: Value) -> Result<Reply, EngineError> {
        let data = match data {
            Value::Object(map) => FieldData(map),
            _ => FieldData::default(),
        };
        let request = Request {
            id: RequestId::new("r"),
            operation,
            namespace: String::new(),
            path: ApiPath::parse(path).unwrap(),
            headers_only: false,
            data,
            token: token.cloned(),
            wrap_ttl: None,
            headers: BTreeMap::new(),
            connection: ClientConnection::default(),
            upload: None,
            snapshot: None,
            exact_numbers: None,
        };
        for _ in 0..10 {
            let now = self.now();
            let mut txn = self.node.context.begin().unwrap();
            let found = self.areas.iter().find_map(|(prefix, area)| {
                let below = path.strip_prefix(prefix)?;
                area.find(operation, below).ok().map(|(route, captures)| (*prefix, area, below, route, captures))
            });
            let (prefix, area, below, route, captures) = found.ok_or(EngineError::Unsupported)?;
            let mut caller = Caller::default();
            let identified = token.and_then(|token| self.tokens.identify(&mut txn, token, &request.connection, now).ok());
            if let Some(mut identified) = identified {
                caller = identified.caller();
                if route.access != Access::Unauthenticated {
                    self.tokens.consume_use(&mut txn, &mut identified, now)?;
                }
            }
            if route.access != Access::Unauthenticated {
                let acl = self.policies.acl_for_policies(&caller.namespace, &caller.policies)?;
                let decision = acl.decide(operation, path, &request.data, None);
                if !decision.is_allowed || route.access == Access::Sudo && !decision.is_sudo {
                    return Err(EngineError::Denied);
                }
            }
            let mount = self.mount(prefix);
            let permissions = &CallerPermissions::new(&self.policies, &caller, &request.data);
            let call =
                Call { request: &request, operation, path: below, route, captures, caller: &caller, permissions, mount: &mount, now };
            let reply = area.handle(&call, &mut txn).await?;
            if self.node.context.commit(txn, now).await.unwrap().is_done() {
                return Ok(reply);
            }
        }
        panic!("the request is in conflict again and again");
    }

    /// Returns the `data` of a successful request.
    pub async fn data(&self, token: &Secret<String>, operation: Operation, path: &str, data: Value) -> Value {
        match self.call(Some(token), operation, path, data).await.unwrap().body {
            Body::Data(map) => Value::Object(map),
            other => panic!("expected data, got {other:?}"),
        }
    }

    /// Returns the token that a successful request creates.
    pub async fn token(&self, by: &Secret<String>, path: &str, data: Value) -> Secret<String> {
        match self.call(Some(by), Operation::Update, path, data).await.unwrap().body {
            Body::Auth(auth) => auth.client_token,
            other => panic!("expected a token, got {other:?}"),
        }
    }

    /// Renews the token and returns its TTL in seconds.
    pub async fn renewed(&self, token: &Secret<String>, data: Value) -> Value {
        match self.call(Some(token), Operation::Update, "auth/token/renew-self", data).await.unwrap().body {
            Body::Auth(auth) => auth.fields["lease_duration"].clone(),
            other => panic!("expected an auth block, got {other:?}"),
        }
    }

    /// Returns the error of a refused request.
    pub async fn refused(&self, token: &Secret<String>, path: &str, data: Value) -> String {
        self.call(Some(token), Operation::Update, path, data).await.unwrap_err().to_string()
    }

    /// Runs the sweep until nothing is due.
    pub async fn sweep(&self) {
        self.leases.expirer().drain().await;
    }

    /// Returns the number of rows whose path starts with `prefix`.
    pub fn rows(&self, prefix: &str) -> usize {
        self.node.store.reader().list(&coffer_types::KeyPrefix::new(Scope::Local, prefix), None, 100_000).unwrap().len()
    }
}
