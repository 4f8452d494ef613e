//! Routes: path patterns, fields, access rules and write scopes of endpoints.
//!
//! Not here: handlers (`endpoint`), how a pattern matches a path (`path_pattern`).

use super::{Fields, Operation};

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
    /// Whether the handler checks the declared fields itself, because they don't apply to all requests.
    pub defers_field_check: bool,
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
            id: "",
            has_existence_check: false,
            last_resort: false,
            is_never_wrapped: false,
            is_present_only: false,
            takes_snapshot: false,
            defers_field_check: false,
            failpoint: None,
        }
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
