//! Routes: path patterns, fields, access rules and write scopes of endpoints.
//!
//! Not here: handlers (`endpoint`), how a pattern matches a path (`path_pattern`).

use super::{FieldData, Fields, Operation, PAGE_FIELDS, Request};

/// Access rule of a route.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    /// Requires a policy that allows the operation.
    Policy,
    /// Requires a policy with the `sudo` capability too.
    Sudo,
    /// Requires no token. `grep Access::Unauthenticated` lists every unauthenticated path.
    Unauthenticated,
}

/// Write scope of a route: decides where a performance secondary runs the request.
///
/// A wrong declaration loses no data: `apply` rejects shared writes of a secondary, and a request whose transaction writes shared keys is
/// forwarded to the primary.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WriteScope {
    /// Writes nothing, and depends on stored rows only. Runs on any node of the local cluster, standbys included.
    Nothing,
    /// Writes cluster-local rows only. Runs on the local cluster.
    Local,
    /// Writes rows of the mount. On a shared mount of a secondary, the request is forwarded to the primary.
    Shared,
    /// Depends on the request. Runs on the local cluster, and is forwarded to the primary if it writes shared rows.
    Dynamic,
    /// Changes the cluster: its role, its members, or all of its data. Runs on the local cluster. The change cannot be undone, so a request
    /// with an unknown field is rejected: the field may have been meant to prevent the change.
    Cluster,
}

/// The state that an endpoint of the core reads. An engine's endpoint with [`WriteScope::Nothing`] reads only its transaction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ReadScope {
    /// The memory of the primary's active node, so a secondary forwards the request.
    Primary,
    /// The memory of the active node too.
    ActiveNode,
    /// Stored rows and their caches, so a standby serves the request.
    StoredRows,
    /// Only its transaction, so the request can also read an earlier time or a loaded snapshot.
    Transaction,
}

/// The condition for catching up with the primary. Another site may just have issued the portable token or lease of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CatchUp {
    /// Only if the caller's own token is unknown.
    ForCaller,
    /// After the handler has rejected the request.
    AfterRejection,
    /// After any error of the handler, which treats an unknown token like none.
    AfterError,
    /// Before the handler, which reports success for an unknown id, or calls an external system before its commit.
    First,
}

/// The target of a revocation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Revocation {
    /// A token.
    Token,
    /// A lease.
    Lease,
    /// All leases below the placeholder `prefix`.
    Prefix,
}

/// The credential that an endpoint replaces in an external system.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rotation {
    /// The mount's own credential.
    Root,
    /// The credential of an account that the mount manages.
    Account,
}

/// Failpoint around the commit of a request: [`coffer_chaos`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CommitFailpoint {
    /// `keyring-write`
    KeyringWrite,
    /// `revoke-write`
    RevokeWrite,
}

/// Route of an endpoint: pattern, operations, fields and access rules, without a handler.
#[derive(Debug)]
pub struct Route {
    /// Path pattern of parts between slashes: a literal; `:name` for one part; or `*name` for the rest (also with slashes, or empty), up to
    /// a literal end: `mounts/*path/tune`.
    pub pattern: &'static str,
    /// Supported operations. `Update` includes `Create`.
    pub operations: &'static [Operation],
    /// Help text: one sentence.
    pub help: &'static str,
    /// Declared request fields, in addition to the path's placeholders.
    pub fields: Fields,
    /// Access rule.
    pub access: Access,
    /// Write scope.
    pub writes: WriteScope,
    /// Read scope.
    pub reads: ReadScope,
    /// When a site catches up with its primary.
    pub catch_up: CatchUp,
    /// The target, if the endpoint revokes tokens or leases.
    pub revocation: Option<Revocation>,
    /// Whether an update removes an object, as every `Delete` does: see [`Self::removes`].
    pub is_removal: bool,
    /// The credential that the endpoint rotates. Its task waits for a secondary, unless the request has `force`.
    pub rotation: Option<Rotation>,
    /// Whether a client may repeat a write after an unknown outcome. It may repeat any login.
    pub is_idempotent: bool,
    /// Whether a write revokes access, and so waits for a secondary at every durability level.
    pub is_critical: bool,
    /// Whether the response comes from the cached mounts and namespaces, which no transaction records as read.
    pub reads_mount_table: bool,
    /// Whether a response of the core discloses nothing of the caller's token, as those of engines don't.
    pub hides_token: bool,
    /// Whether a primary that is cut off responds from its last confirmed state. Otherwise a read of an unconfirmed write fails.
    pub falls_back_to_confirmed: bool,
    /// Whether the response is a stream, or describes the node that a client has called. It can't wait for an approval.
    pub is_stream: bool,
    /// Whether the response names objects of any mount, so that a site with a paths filter must not receive it.
    pub spans_mounts: bool,
    /// Whether the endpoint undoes changes of the history. A request with `job` starts a job in the caller's cluster.
    pub is_undo: bool,
    /// Operation id in the API description, which generated clients use; derived from pattern and operation if empty.
    pub id: &'static str,
    /// Whether the endpoint has an existence check: policies then tell `create` from `update`.
    pub has_existence_check: bool,
    /// Whether operators need the endpoint to recover when no audit device accepts records: requests are then served, and their audit
    /// records go to the last resort (`audit::LastResort`). `grep '\.last_resort()'` lists all of them.
    pub last_resort: bool,
    /// Whether the response is about a wrapped response, and is therefore never wrapped itself.
    pub is_never_wrapped: bool,
    /// Whether a read returns a credential, and so is refused at an earlier time.
    pub is_present_only: bool,
    /// Whether the request body is a snapshot: not JSON, and too large for memory.
    pub takes_snapshot: bool,
    /// Whether the handler checks the declared fields itself, because they don't apply to all requests. It receives all others too.
    pub defers_field_check: bool,
    /// Whether a misspelled field could do harm, so that a request with one is rejected. [`WriteScope::Cluster`] implies that.
    pub rejects_unknown_fields: bool,
    /// Failpoint that the endpoint's requests reach when they commit.
    pub failpoint: Option<CommitFailpoint>,
}

impl Route {
    /// Creates a route with these defaults: a policy must allow the request, there are no fields, and write operations write shared rows.
    pub const fn new(pattern: &'static str, operations: &'static [Operation], help: &'static str) -> Self {
        Self {
            pattern,
            operations,
            help,
            fields: Fields::NONE,
            access: Access::Policy,
            writes: written_by(operations),
            reads: ReadScope::ActiveNode,
            catch_up: CatchUp::ForCaller,
            revocation: None,
            is_removal: false,
            rotation: None,
            is_idempotent: false,
            is_critical: false,
            reads_mount_table: false,
            hides_token: false,
            falls_back_to_confirmed: false,
            is_stream: false,
            spans_mounts: false,
            is_undo: false,
            id: "",
            has_existence_check: false,
            last_resort: false,
            is_never_wrapped: false,
            is_present_only: false,
            takes_snapshot: false,
            defers_field_check: false,
            rejects_unknown_fields: false,
            failpoint: None,
        }
    }

    /// Returns the request that the handler receives, which has only declared fields; `None` if that is `sent` itself.
    ///
    /// So a handler can't act on a field that its documentation, and the policies written from it, don't know.
    pub fn without_undeclared_fields(&self, sent: &Request) -> Option<Request> {
        let selects_page = |name: &str| sent.operation == Operation::List && PAGE_FIELDS.iter().any(|field| field.name == name);
        let is_declared = |name: &str| self.fields.knows(name) || selects_page(name);
        if self.defers_field_check || sent.data.0.keys().all(|name| is_declared(name)) {
            return None;
        }
        let declared = sent.data.0.iter().filter(|(name, _)| is_declared(name)).map(|(name, value)| (name.clone(), value.clone()));
        Some(Request { data: FieldData(declared.collect()), ..sent.clone() })
    }

    /// Reports whether a secondary forwards each request without running it, if its mount is shared.
    pub fn needs_primary(&self) -> bool {
        self.writes == WriteScope::Shared || self.reads == ReadScope::Primary
    }

    /// Reports whether `operation` removes an object that may be shared. Finding none proves nothing at a site that is behind.
    pub fn removes(&self, operation: Operation) -> bool {
        (self.is_removal || operation == Operation::Delete) && matches!(self.writes, WriteScope::Shared | WriteScope::Dynamic)
    }

    /// Reports whether `operation` removes or revokes something that other sites accept until they have the change.
    pub fn takes_away(&self, operation: Operation) -> bool {
        self.removes(operation) || self.revocation.is_some() || self.is_critical
    }

    /// Reports whether the route supports `operation`.
    pub fn supports(&self, operation: Operation) -> bool {
        self.operations.contains(&operation) || operation == Operation::Create && self.operations.contains(&Operation::Update)
    }
}

const fn written_by(operations: &[Operation]) -> WriteScope {
    let mut n = 0;
    while n < operations.len() {
        if matches!(operations[n], Operation::Create | Operation::Update | Operation::Patch | Operation::Delete) {
            return WriteScope::Shared;
        }
        n += 1;
    }
    WriteScope::Nothing
}
