//! Responses of engines.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{Call, EngineError, ExactNumbers, StreamedBody};
use coffer_types::{Secret, Timestamp, Ttl, explain_json_error, fields_of};

/// Response of an engine to one request.
#[derive(Clone, Debug, Default)]
pub struct Reply {
    /// Body of the response.
    pub body: Body,
    /// Numbers of the data in `body` that the client receives as they are stored.
    pub exact_numbers: Option<ExactNumbers>,
    /// Warnings for the client.
    pub warnings: Vec<String>,
    /// Time after which the client should read the data again: returned as `lease_duration`, without a lease. Zero for none.
    pub refresh: Ttl,
    /// External task to run after the commit.
    pub intent: Option<ExternalTask>,
    /// Timeout of the external task, instead of the default.
    pub task_timeout: Option<Duration>,
    /// Whether the client gets the response before the external task has run.
    pub runs_in_background: bool,
    /// Whether the request has configured workload identity federation. The core then checks the mount's signing key.
    pub needs_identity_key: bool,
    /// Whether a login has spent the last use of its credentials, so that the same request can't succeed again.
    pub spends_credentials: bool,
    /// Whether the external task adds data to the response.
    pub awaits_task_result: bool,
    /// HTTP status, if a protocol requires another than the default for `body`.
    pub status: Option<u16>,
    /// Additional HTTP headers, with names in lower case.
    pub headers: Vec<(&'static str, String)>,
}

/// External task for [`super::Engine::run_external_task`]: stored in the same transaction as the handler's writes, and deleted when it has
/// succeeded.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExternalTask(pub Map<String, Value>);

impl ExternalTask {
    /// Field of a task's result with an object that is added to [`LeaseSpec::internal`] instead of the response. A task that returns it is
    /// never repeated, and must not write to the storage.
    pub const LEASE_DATA: &str = "lease_data";
    /// Field of the result of a scheduled rotation that has changed nothing, and waits for its next window.
    pub const MISSED_WINDOW: &str = "missed_window";

    /// Deserializes the task.
    ///
    /// # Errors
    /// If a later version has written it.
    pub fn parse<T: DeserializeOwned>(&self) -> Result<T, EngineError> {
        let unknown = |error| EngineError::Internal(format!("unknown external task: {}", explain_json_error(&error)));
        serde_json::from_value(Value::Object(self.0.clone())).map_err(unknown)
    }
}

impl fmt::Debug for ExternalTask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ExternalTask(***)")
    }
}

/// Body of a response. `Debug` omits the values.
#[derive(Clone, Default)]
pub enum Body {
    /// No data: 204, or 200 with warnings.
    #[default]
    Empty,
    /// The operation is in progress: 202.
    Accepted,
    /// Data in the `data` field.
    Data(Map<String, Value>),
    /// Results of a batch in which some items failed. Clients can choose the HTTP status for this case.
    Partial {
        /// As in [`Body::Data`].
        data: Map<String, Value>,
        /// HTTP status.
        status: u16,
    },
    /// Data without the envelope.
    Bare(Map<String, Value>),
    /// Not found: 404, with `data` if there are details (a deleted version's metadata).
    Missing(Option<Map<String, Value>>),
    /// Data with a lease.
    Leased(Map<String, Value>, LeaseSpec),
    /// Result of a login.
    Login(Box<Grant>),
    /// Data that is always wrapped, without a request for it: `sys/wrapping/wrap` and `secondary-token`.
    Wrap {
        /// Data to wrap.
        data: Map<String, Value>,
        /// TTL of the wrapping token.
        ttl: Ttl,
        /// Whether the wrapping token is a JWT that contains this cluster's address.
        jwt: bool,
    },
    /// Token that the core created or renewed, as a complete `auth` block. For system engines.
    Auth(Box<AuthInfo>),
    /// Renewed lease: top-level `lease_id`, `renewable` and `lease_duration`. For system engines.
    Renewed {
        /// Id of the lease.
        lease_id: String,
        /// Whether the lease can be renewed again.
        renewable: bool,
        /// Remaining TTL in seconds.
        lease_duration: u64,
        /// Data of an external plugin.
        data: Option<Map<String, Value>>,
    },
    /// Response that is already wrapped: `sys/wrapping/rewrap`. For system engines.
    Wrapped(WrapInfo),
    /// Bytes without an envelope, such as metrics.
    Raw(RawBody),
    /// Stream of bytes, such as a snapshot. For system engines.
    Streamed(StreamedBody),
}

/// `auth` block of a response.
#[derive(Clone, Debug, Default)]
pub struct AuthInfo {
    /// Token; empty if the request named it by its accessor.
    pub client_token: Secret<String>,
    /// Display name for the audit log; not part of the response.
    pub display_name: String,
    /// Whether the login has created its entity, for the audit log; not part of the response.
    pub has_new_entity: bool,
    /// Other fields of the block.
    pub fields: Map<String, Value>,
}

/// `wrap_info` block of a response.
#[derive(Clone, Debug)]
pub struct WrapInfo {
    /// Wrapping token.
    pub token: Secret<String>,
    /// Accessor of the wrapping token.
    pub accessor: String,
    /// TTL in seconds.
    pub ttl: u64,
    /// Creation time (RFC 3339).
    pub creation_time: String,
    /// Path of the wrapped response.
    pub creation_path: String,
    /// Accessor of a wrapped token, or empty.
    pub wrapped_accessor: String,
}

/// Response body without the JSON envelope.
#[derive(Clone)]
pub struct RawBody {
    /// Media type.
    pub content_type: &'static str,
    /// Content of the body.
    pub bytes: bytes::Bytes,
    /// Whether the status is 404, although there is a body.
    pub is_missing: bool,
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Empty => "Empty",
            Self::Accepted => "Accepted",
            Self::Data(_) => "Data(***)",
            Self::Partial { .. } => "Partial(***)",
            Self::Bare(_) => "Bare(***)",
            Self::Missing(_) => "Missing",
            Self::Leased(..) => "Leased(***)",
            Self::Login(_) => "Login(***)",
            Self::Wrap { .. } => "Wrap(***)",
            Self::Auth(_) => "Auth(***)",
            Self::Renewed { .. } => "Renewed",
            Self::Wrapped(_) => "Wrapped(***)",
            Self::Raw(_) => "Raw(***)",
            Self::Streamed(_) => "Streamed(***)",
        })
    }
}

/// Lease that an engine requests for a response.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LeaseSpec {
    /// TTL; zero for the mount's default.
    pub ttl: Ttl,
    /// Maximum TTL; zero for the mount's maximum.
    pub max_ttl: Ttl,
    /// Whether the lease can be renewed.
    pub renewable: bool,
    /// Data that the engine needs to revoke the lease.
    pub internal: Map<String, Value>,
}

/// TTLs for the renewal of a lease. Zero stands for that of the mount.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseTtls {
    /// TTL of a renewal without an increment.
    pub ttl: Ttl,
    /// Maximum TTL, counted from the creation.
    pub max_ttl: Ttl,
}

impl LeaseSpec {
    /// Deserializes the data that the engine has stored with the lease.
    ///
    /// # Errors
    /// If a later version has written it.
    pub fn parse_internal<T: DeserializeOwned>(&self) -> Result<T, EngineError> {
        let unknown = |error| EngineError::Internal(format!("unknown lease data: {}", explain_json_error(&error)));
        serde_json::from_value(Value::Object(self.internal.clone())).map_err(unknown)
    }
}

/// Kind of a token.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum TokenKind {
    /// Service token: stored, with a lease.
    #[default]
    Service,
    /// Batch token: encrypted, not stored.
    Batch,
}

/// Properties of the token that a login grants.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Grant {
    /// Display name for the audit log: `userpass-tester`.
    pub display_name: String,
    /// Names of policies; the core adds `default` unless `no_default_policy` is set.
    pub policies: Vec<String>,
    /// Whether to omit the `default` policy.
    pub no_default_policy: bool,
    /// Metadata of the token.
    pub metadata: BTreeMap<String, String>,
    /// TTL; zero for the mount's default.
    pub ttl: Ttl,
    /// Maximum TTL; zero for the mount's maximum.
    pub max_ttl: Ttl,
    /// Explicit maximum TTL, which renewals cannot exceed; zero for none.
    pub explicit_max_ttl: Ttl,
    /// Period: if not zero, the token can be renewed indefinitely, by this time each.
    pub period: Ttl,
    /// Maximum number of uses; zero for no limit.
    pub num_uses: u32,
    /// Whether the token can be renewed.
    pub renewable: bool,
    /// Service or batch; `None` for the mount's default.
    pub kind: Option<TokenKind>,
    /// CIDR blocks that the token is valid from; empty for any.
    pub bound_cidrs: Vec<String>,
    /// Name of the entity alias: the user's permanent name at the auth method.
    pub alias: String,
    /// Metadata of the entity alias, which policy templates can refer to.
    pub alias_metadata: BTreeMap<String, String>,
    /// Custom metadata of the entity alias, from `alias_metadata` of the user or role.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub custom_metadata: BTreeMap<String, String>,
    /// The user's groups at the auth method. Login updates the user's membership in external groups with such an alias. A renewal without
    /// an `alias` leaves it unchanged.
    pub groups: Vec<String>,
    /// Data that the auth method needs for renewals.
    pub internal: Map<String, Value>,
    /// Of a renewal: whether the method can't check that the user still exists. The token then ends with its first TTL.
    #[serde(skip)]
    pub is_unchecked: bool,
    /// Sites that accept the token; `None` leaves that to the mount.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scope: Option<TokenScope>,
}

/// The sites that accept the tokens of a role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TokenScope {
    /// Only the site of the login.
    Local,
    /// All sites. A login fails instead of getting a local token.
    Portable,
}

impl Reply {
    /// Creates a response without data.
    pub fn empty() -> Self {
        Self::default()
    }
    /// Creates a response with `data`.
    pub fn data(data: Map<String, Value>) -> Self {
        Body::Data(data).into()
    }
    /// Creates a response with the fields of a struct.
    pub fn fields(value: &impl Serialize) -> Self {
        Self::data(fields_of(value))
    }
    /// Creates a response with the fields of a JSON object.
    ///
    /// # Panics
    /// If `value` is not an object.
    pub fn json(value: Value) -> Self {
        match value {
            Value::Object(map) => Self::data(map),
            _ => panic!("replies are built from JSON objects"),
        }
    }
    /// Creates a 404 response.
    pub fn not_found() -> Self {
        Body::Missing(None).into()
    }

    /// Reports whether the core would write for this reply: a lease, a token, a wrapped response or an external task.
    pub fn has_effects(&self) -> bool {
        let is_plain =
            matches!(self.body, Body::Empty | Body::Data(_) | Body::Partial { .. } | Body::Bare(_) | Body::Missing(_) | Body::Raw(_));
        self.intent.is_some() || !is_plain
    }
    /// Creates a listing; an empty one is a 404, as clients expect.
    pub fn keys(keys: Vec<String>) -> Self {
        if keys.is_empty() { Self::not_found() } else { Self::data(Map::from_iter([("keys".to_owned(), keys.into())])) }
    }
    /// Adds an external task that runs before the response is sent. If the task fails, the response's lease is revoked.
    #[must_use]
    pub fn with_external_task(mut self, task: Map<String, Value>) -> Self {
        self.intent = Some(ExternalTask(task));
        self
    }
    /// Adds an external task that runs before the response is sent and adds its data to the response.
    #[must_use]
    pub fn completed_by_task(self, task: Map<String, Value>) -> Self {
        Self { awaits_task_result: true, ..self.with_external_task(task) }
    }
    /// Replaces the external task's timeout of 30 s. The task must end within the request's limit, by default 90 s.
    #[must_use]
    pub fn with_task_timeout(self, timeout: Duration) -> Self {
        Self { task_timeout: Some(timeout), ..self }
    }
    /// Adds an external task that runs in the background. The response is sent immediately; the task stores its result in rows.
    #[must_use]
    pub fn with_background_task(self, task: Map<String, Value>) -> Self {
        Self { runs_in_background: true, ..self.with_external_task(task) }
    }
    /// Sets the HTTP status that a protocol requires.
    #[must_use]
    pub fn with_status(self, status: u16) -> Self {
        Self { status: Some(status), ..self }
    }
    /// Adds an HTTP header, with its name in lower case.
    #[must_use]
    pub fn with_header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }
    /// Creates a response of bytes that were last modified at `at`, or a 304 if the client has the current version. Such dates have whole
    /// seconds, so the header is omitted during the second of the change: another change may follow in it.
    #[must_use]
    pub fn modified(mut self, call: &Call<'_>, at: Timestamp) -> Self {
        let known = call.header("if-modified-since").and_then(Timestamp::parse_http_date);
        if let (Body::Raw(raw), true) = (&mut self.body, known.is_some_and(|known| known >= at)) {
            raw.bytes.clear();
            self.status = Some(304);
        }
        let shown = Timestamp::from_secs(at.0.div_ceil(1000));
        if shown <= call.now { self.with_header("last-modified", shown.http_date()) } else { self }
    }
    /// Adds a warning.
    #[must_use]
    pub fn warn(mut self, warning: impl Into<String>) -> Self {
        self.warnings.push(warning.into());
        self
    }
}

impl From<Body> for Reply {
    fn from(body: Body) -> Self {
        Self { body, ..Self::default() }
    }
}
