//! Test harness: runs one engine on in-memory storage, without a core.
//!
//! Every test checks the contract of [`super::Engine`] too: each handler, external task and revocation runs twice, the API paths of written
//! rows exist, the history has or exempts them, and a secondary returns the same data.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Map, Value};

use super::external::TestConnector;
use super::{
    AlarmClock, Backend, Body, Call, Caller, ClientConnection, EngineError, EngineKind, ExternalTask, FieldData, Grant, LeaseSpec, Mount,
    Operation, PeriodicContext, Permissions, RenewalRequest, Reply, Request, RouteError, TestPasswords,
};
use crate::root_rotation::{self, Progress};
use crate::undo::{HistoryRows, find_engine_row};
use coffer_barrier::{Keyring, Txn};
use coffer_crypto::Entropy;
use coffer_crypto::entropy::SeededEntropy;
use coffer_state_machine::{ApplyOutcome, Command, Precondition, StateOverlay};
use coffer_storage::{MemStore, StateStore, StoreStateReader};
use coffer_types::{ApiPath, Index, KeyPrefix, MountId, RequestId, Scope, Timestamp, Ttl};

/// Path prefixes that the caller has no permission for.
#[derive(Clone, Debug, Default)]
pub struct DeniedPaths(pub Vec<&'static str>);

impl Permissions for DeniedPaths {
    fn allow(&self, _: Operation, path: &str) -> bool {
        !self.0.iter().any(|denied| path.starts_with(denied))
    }
}

/// Data of a response; `None` if the response is of another kind.
type ResponseData = Option<Map<String, Value>>;

fn data_of(body: &Body) -> ResponseData {
    match body {
        Body::Data(data) => Some(data.clone()),
        Body::Missing(data) => Some(data.clone().unwrap_or_default()),
        _ => None,
    }
}

/// Engine mounted at `test/` on in-memory storage.
pub struct Harness {
    /// Engine under test.
    pub engine: Arc<dyn Backend>,
    /// Mount of the engine.
    pub mount: Mount,
    /// Caller of the requests.
    pub caller: Caller,
    /// Path prefixes that the caller has no permission for, apart from the requests themselves.
    pub denied: DeniedPaths,
    /// Client connection of the requests.
    pub connection: ClientConnection,
    /// Time of the next request.
    pub now: Timestamp,
    /// Additional request headers, with names in lower case.
    pub headers: BTreeMap<String, Vec<String>>,
    /// Whether requests are for headers only.
    pub headers_only: bool,
    /// Whether each external task runs twice.
    pub repeats_tasks: bool,
    /// In-memory servers that the engine may connect to.
    pub connector: Arc<TestConnector>,
    local: &'static [&'static str],
    api_path: fn(&Mount, &str) -> String,
    history: HistoryRows,
    open: fn(Mount) -> Arc<dyn Backend>,
    store: MemStore,
    keyring: Arc<Keyring>,
    entropy: Arc<dyn Entropy>,
    index: u64,
}

impl Harness {
    /// Mounts `kind` with `options`.
    pub fn new(kind: &EngineKind, options: &[(&str, &str)]) -> Self {
        let entropy: Arc<dyn Entropy> = Arc::new(SeededEntropy::new(11));
        let connector = Arc::new(TestConnector::default());
        let options: BTreeMap<String, String> = options.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        let mount = Mount {
            id: MountId::new("mount-id"),
            namespace: Arc::default(),
            path: "test/".to_owned(),
            accessor: "test_1".to_owned(),
            scope: Scope::Shared,
            options,
            default_ttl: Ttl(3600),
            max_ttl: Ttl(36_000),
            entropy: entropy.clone(),
            connector: connector.clone(),
            passwords: Arc::new(TestPasswords::default()),
            database_plugins: None,
            accounts: None,
            managed_keys: Default::default(),
            identity: Default::default(),
        };
        let now = Timestamp::parse_rfc3339("2026-01-01T00:00:00Z").expect("a literal");
        let keyring = Arc::new(Keyring::first(entropy.as_ref(), now));
        Self {
            engine: (kind.open)(mount.clone()),
            mount,
            caller: Caller::default(),
            denied: DeniedPaths::default(),
            connection: ClientConnection::default(),
            now,
            headers: BTreeMap::new(),
            headers_only: false,
            repeats_tasks: true,
            connector,
            local: kind.local,
            api_path: kind.api_path,
            history: kind.history,
            open: kind.open,
            store: MemStore::new(),
            keyring,
            entropy,
            index: 0,
        }
    }

    /// Sends one request, commits its writes, then runs its external task.
    ///
    /// # Errors
    /// If the engine returns an error.
    pub async fn call(&mut self, operation: Operation, path: &str, data: Value) -> Result<Reply, EngineError> {
        let connections = self.connector.called().len();
        let mut result = self.run(operation, path, data.clone()).await;
        // As after a conflict: the first run has no effect. Tests count requests to external servers, so those are sent once.
        if self.connector.called().len() == connections {
            let discarded = std::mem::replace(&mut result, self.run(operation, path, data.clone()).await);
            assert_eq!(discarded.is_ok(), result.is_ok(), "{operation:?} {path}: the handler has side effects");
            if let (Ok((discarded, first)), Ok((_, second))) = (discarded, &result)
                && discarded.is_read_only()
            {
                self.check_secondary(operation, path, data, (discarded, data_of(&first.body)), data_of(&second.body)).await;
            }
        }
        let (txn, mut reply) = result?;
        self.check_api_paths(&txn);
        self.check_rows_are_declared(&txn);
        assert!(self.commit(txn), "no other request writes");
        if let Some(task) = &reply.intent {
            let result = self.run_external_task(task).await?;
            match &mut reply.body {
                Body::Data(data) | Body::Leased(data, _) if reply.awaits_task_result => data.extend(result),
                _ => assert!(!reply.awaits_task_result, "the response has no data that a task could complete"),
            }
        }
        Ok(reply)
    }

    /// Checks that another cluster with the shared rows returns the same data. Responses that differ each time, or that depend on rows of
    /// this cluster, are exempt.
    async fn check_secondary(
        &self,
        operation: Operation,
        path: &str,
        data: Value,
        (txn, first): (Txn, ResponseData),
        second: ResponseData,
    ) {
        let may_list_local_rows = operation == Operation::List && !self.local.is_empty();
        if first.is_none() || first != second || may_list_local_rows || self.mount.scope == Scope::Local {
            return;
        }
        let preconditions = txn.into_batch(self.now).preconditions;
        let reads_local_rows = preconditions.iter().any(|Precondition::Unchanged { key, .. }| key.scope == Scope::Local);
        if reads_local_rows {
            return;
        }
        let mut txn = self.begin();
        txn.hide_local_rows();
        let engine = (self.open)(self.mount.clone());
        let response = self.run_on(engine.as_ref(), txn, operation, path, data).await.map(|(_, reply)| data_of(&reply.body));
        assert_eq!(response.ok(), Some(second), "{operation:?} {path}: a secondary returns other data");
    }

    /// Checks that the API has the paths of all shared rows: diverged writes are listed under them.
    fn check_api_paths(&self, txn: &Txn) {
        for (key, _) in txn.written_rows().filter(|(key, _)| key.scope == Scope::Shared) {
            let row = key.path.split_once('/').map_or("", |(_, row)| row);
            let path = root_rotation::api_path(self.engine.engine(), row).unwrap_or_else(|| (self.api_path)(&self.mount, row));
            let route = path.split_once('?').map_or(path.as_str(), |(route, _)| route);
            let is_missing = matches!(self.engine.find(Operation::Read, route), Err(RouteError::Path));
            assert!(!is_missing, "EngineKind::api_path returns {path:?} for the row {row:?}, but the API has no such path");
        }
    }

    fn check_rows_are_declared(&self, txn: &Txn) {
        let prefix = format!("{}/", self.mount.id);
        for row in txn.written_rows().filter_map(|(key, _)| key.path.strip_prefix(&prefix)) {
            assert!(find_engine_row(self.history, row).is_some(), "EngineKind::history lacks the row {row:?}");
        }
    }

    /// Runs an external task and returns the external system's data.
    ///
    /// # Errors
    /// If the engine returns an error.
    pub async fn run_external_task(&mut self, task: &ExternalTask) -> Result<Map<String, Value>, EngineError> {
        // As after a crash: the first run has an effect in the external system only.
        if self.repeats_tasks {
            let mut txn = self.begin();
            self.engine.engine().run_external_task(task, self.now, &mut txn.storage(&self.mount.id, self.mount.scope, self.local)).await?;
        }
        let mut txn = self.begin();
        let result =
            self.engine.engine().run_external_task(task, self.now, &mut txn.storage(&self.mount.id, self.mount.scope, self.local)).await;
        assert!(result.is_ok() || !self.repeats_tasks, "the external task is not idempotent");
        let result = result?;
        assert!(self.commit(txn), "no other request writes");
        Ok(result)
    }

    /// Runs all scheduled external tasks and returns their number.
    ///
    /// # Errors
    /// If the engine returns an error.
    pub async fn run_due_external_tasks(&mut self) -> Result<usize, EngineError> {
        for done in 0.. {
            let Some(task) = self.next_external_task()? else { return Ok(done) };
            self.run_external_task(&task).await?;
        }
        unreachable!("the range is infinite")
    }

    /// Starts an external task that is due.
    ///
    /// # Errors
    /// Those of the engine.
    pub fn next_external_task(&mut self) -> Result<Option<ExternalTask>, EngineError> {
        let (due, mut txn) = (PeriodicContext { mount: &self.mount, clock: AlarmClock::new(self.now), is_copy: false }, self.begin());
        let task = self.engine.engine().next_external_task(&due, &mut txn.storage(&self.mount.id, self.mount.scope, self.local))?;
        assert!(self.commit(txn), "no other request writes");
        Ok(task)
    }

    /// Advances the time, runs the root rotations that are due, and returns the number of completed ones.
    pub async fn rotate_roots_after(&mut self, seconds: u64) -> usize {
        self.now = self.now.plus(Ttl(seconds));
        let (engine, mount, local, now, mut rotated) = (self.engine.clone(), self.mount.clone(), self.local, self.now, 0);
        while let Some((due, path)) =
            root_rotation::due_paths(&mut self.begin().storage(&mount.id, mount.scope, local), &AlarmClock::new(now), 1).unwrap().pop()
        {
            let advance = async |mut txn: Txn| {
                let progress =
                    root_rotation::advance(engine.engine(), &mount, (due, &path), now, &mut txn.storage(&mount.id, mount.scope, local))
                        .await;
                progress.map(|progress| (txn, Some(progress)))
            };
            // As after a crash: the first run has an effect in the external system only.
            if self.repeats_tasks {
                drop(advance(self.begin()).await);
            }
            let (txn, progress) = advance(self.begin()).await.unwrap_or_else(|error| {
                let mut txn = self.begin();
                root_rotation::record_failure(&mut txn.storage(&mount.id, mount.scope, local), (due, &path), &error, now).unwrap();
                (txn, None)
            });
            assert!(self.commit(txn), "no other request writes");
            rotated += usize::from(progress == Some(Progress::Rotated));
        }
        rotated
    }

    /// Writes `fields`, which contain the credential from before a rotation, and checks that the configuration stays the same.
    pub async fn check_rotated_credential_is_kept(&mut self, path: &str, fields: Value) {
        let stored = |this: &Self| this.begin().storage(&this.mount.id, this.mount.scope, this.local).get_json::<Value>(path).unwrap();
        let before = stored(self);
        let reply = self.call(Operation::Update, path, fields).await.unwrap();
        assert_eq!(stored(self), before);
        assert!(reply.warnings.concat().contains("the rotated one is kept"));
    }

    /// Returns the TTLs for a renewal of the lease of a request for `path`.
    ///
    /// # Errors
    /// If the engine returns an error.
    pub fn lease_ttls(&self, lease: &LeaseSpec, path: &str) -> Result<Option<crate::LeaseTtls>, EngineError> {
        self.engine.engine().lease_ttls(lease, path, &mut self.begin().storage(&self.mount.id, self.mount.scope, self.local))
    }

    /// Renews a lease until `until`.
    ///
    /// # Errors
    /// If the engine returns an error.
    pub async fn renew(&mut self, lease: &LeaseSpec, until: Timestamp) -> Result<(), EngineError> {
        let mut txn = self.begin();
        self.lease_ttls(lease, "")?;
        self.engine.engine().renew(lease, until, &mut txn.storage(&self.mount.id, self.mount.scope, self.local)).await?;
        assert!(self.commit(txn), "no other request writes");
        Ok(())
    }

    /// Revokes a lease.
    ///
    /// # Errors
    /// If the engine returns an error.
    pub async fn revoke(&mut self, lease: &LeaseSpec) -> Result<(), EngineError> {
        self.revoke_once(lease, self.now).await?;
        // The core may not have stored the result, and retries later.
        let later = self.now.plus(Ttl(3600));
        self.revoke_once(lease, later).await.unwrap_or_else(|error| panic!("the revocation is not idempotent: {error}"));
        Ok(())
    }

    async fn revoke_once(&mut self, lease: &LeaseSpec, now: Timestamp) -> Result<(), EngineError> {
        let (due, mut txn) = (PeriodicContext { mount: &self.mount, clock: AlarmClock::new(now), is_copy: false }, self.begin());
        self.engine.engine().revoke(lease, &due, &mut txn.storage(&self.mount.id, self.mount.scope, self.local)).await?;
        assert!(self.commit(txn), "no other request writes");
        Ok(())
    }

    /// Upgrades the mount: opens it again with `options`, as a change of its version does.
    pub fn upgrade(&mut self, kind: &EngineKind, options: &[(&str, &str)]) {
        self.mount.options = options.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        self.engine = (kind.open)(self.mount.clone());
        let mut txn = self.begin();
        self.engine.engine().upgrade(&mut txn.storage(&self.mount.id, self.mount.scope, self.local), self.now);
        assert!(self.commit(txn), "no other request writes");
    }

    /// Runs the periodic function until no work is left and returns the number of calls. `is_copy` as in [`PeriodicContext`].
    ///
    /// # Errors
    /// If the engine returns an error.
    pub fn run_periodic(&mut self, is_copy: bool) -> Result<usize, EngineError> {
        for parts in 1.. {
            let (due, mut txn) = (PeriodicContext { mount: &self.mount, clock: AlarmClock::new(self.now), is_copy }, self.begin());
            let has_more = self.engine.engine().periodic(&due, &mut txn.storage(&self.mount.id, self.mount.scope, self.local))?;
            assert!(!is_copy || !txn.writes(Scope::Shared), "a replica writes no shared rows");
            assert!(self.commit(txn), "no other request writes");
            if !has_more {
                return Ok(parts);
            }
        }
        unreachable!("the range is infinite")
    }

    /// Returns the next report of this mount to other clusters, as the cluster called `cluster`.
    ///
    /// # Errors
    /// If the engine returns an error.
    pub fn report(&self, cluster: &str) -> Result<Option<Map<String, Value>>, EngineError> {
        let mut txn = self.begin();
        let report = self.engine.engine().report(cluster, &mut txn.storage(&self.mount.id, self.mount.scope, self.local))?;
        assert!(txn.is_read_only(), "reporting writes nothing");
        Ok(report)
    }

    /// Merges a report from a mount of this or another cluster.
    ///
    /// # Errors
    /// If the engine returns an error.
    pub fn merge_report(&mut self, cluster: &str, report: &Map<String, Value>) -> Result<(), EngineError> {
        let mut txn = self.begin();
        self.engine.engine().merge_report(cluster, report, &mut txn.storage(&self.mount.id, self.mount.scope, self.local))?;
        assert!(!txn.writes(Scope::Local), "a merged report is for all clusters");
        assert!(self.commit(txn), "no other request writes");
        Ok(())
    }

    /// Checks with external servers whether the token of a login may be renewed.
    ///
    /// # Errors
    /// If the token may not be renewed.
    pub async fn check_renewal_external(&self, holder: &RenewalRequest<'_>) -> Result<(), EngineError> {
        let mut txn = self.begin();
        self.engine.engine().check_renewal_external(holder, &mut txn.storage(&self.mount.id, self.mount.scope, self.local)).await
    }

    /// Checks whether the token of a login may be renewed.
    ///
    /// # Errors
    /// If the token may not be renewed.
    pub fn check_renewal(&self, holder: &RenewalRequest<'_>) -> Result<Option<Grant>, EngineError> {
        let mut txn = self.begin();
        self.engine.engine().check_renewal(holder, &mut txn.storage(&self.mount.id, self.mount.scope, self.local))
    }

    /// Returns the number of stored rows.
    pub fn rows(&self) -> usize {
        let count =
            |scope| self.store.reader().list(&KeyPrefix::new(scope, String::new()), None, usize::MAX).expect("memory can be read").len();
        count(Scope::Shared) + count(Scope::Local)
    }

    /// Starts a transaction on the current state.
    pub fn begin(&self) -> Txn {
        Txn::new(self.store.reader(), self.keyring.clone(), self.entropy.clone())
    }

    /// Sends one request and returns its uncommitted writes.
    ///
    /// # Errors
    /// If the engine returns an error.
    pub async fn run(&self, operation: Operation, path: &str, data: Value) -> Result<(Txn, Reply), EngineError> {
        self.run_on(self.engine.as_ref(), self.begin(), operation, path, data).await
    }

    async fn run_on(
        &self,
        engine: &dyn Backend,
        mut txn: Txn,
        operation: Operation,
        path: &str,
        data: Value,
    ) -> Result<(Txn, Reply), EngineError> {
        let mut data = match data {
            Value::Object(map) => FieldData(map),
            Value::Null => FieldData::default(),
            _ => panic!("tests pass objects"),
        };
        let (route, captures) = engine.find(operation, path).map_err(|_| EngineError::Unsupported)?;
        crate::replace_nulls(route, operation, engine.find(Operation::Read, path).is_ok(), &mut data);
        let request = Request {
            id: RequestId::new("r"),
            operation,
            namespace: String::new(),
            path: ApiPath::parse(&format!("test/{path}")).expect("tests use canonical paths"),
            headers_only: self.headers_only,
            data,
            token: None,
            wrap_ttl: None,
            headers: self.headers.clone(),
            connection: self.connection.clone(),
            upload: None,
            snapshot: None,
            exact_numbers: None,
        };
        let request = route.without_undeclared_fields(&request).unwrap_or(request);
        let mut call = Call {
            request: &request,
            operation,
            path,
            route,
            captures,
            caller: &self.caller,
            permissions: &self.denied,
            mount: &self.mount,
            now: self.now,
        };
        if operation == Operation::Update
            && engine.exists(&call, &mut txn.storage(&self.mount.id, self.mount.scope, self.local))? == Some(false)
        {
            call.operation = Operation::Create;
        }
        let reply = engine.handle(&call, &mut txn.storage(&self.mount.id, self.mount.scope, self.local)).await?;
        Ok((txn, reply))
    }

    /// Commits the writes of a request. Returns `false` on a conflict: data that the request read has changed.
    pub fn commit(&mut self, txn: Txn) -> bool {
        if txn.is_read_only() {
            return true;
        }
        self.index += 1;
        let command = Command::Write(txn.into_batch(self.now));
        let reader = StoreStateReader(&self.store);
        let mut overlay = StateOverlay::new(&reader);
        let is_committed =
            matches!(overlay.apply(Index(self.index), &command).expect("memory can be read").outcome, ApplyOutcome::Committed(_));
        let applied = overlay.into_applied();
        self.store.commit(&applied, &Vec::new()).expect("memory can be written");
        is_committed
    }

    /// Returns the `data` of a request that must succeed with data.
    pub async fn data(&mut self, operation: Operation, path: &str, data: Value) -> Value {
        match self.call(operation, path, data).await.expect("the call succeeds").body {
            Body::Data(map) => Value::Object(map),
            other => panic!("expected data, got {other:?}"),
        }
    }
}
