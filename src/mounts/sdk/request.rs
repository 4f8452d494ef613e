//! API requests, and the calls of engines that are made from them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value;

use super::{ByteStream, Captures, Entity, Mount, Route};
use coffer_types::point_in_time::AT_HEADER;
use coffer_types::{Accessor, ApiPath, ExactNumbers, NamespaceId, RequestId, Secret, Timestamp, Ttl, parse_lenient_bool};

/// Operation of a request. `Update` becomes `Create` if the existence check reports that the object does not exist.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Operation {
    /// `GET`.
    Read,
    /// `LIST`, or `GET` with `list=true`.
    List,
    /// Creates an object. Results from the existence check.
    Create,
    /// `POST` or `PUT`.
    Update,
    /// `PATCH`.
    Patch,
    /// `DELETE`.
    Delete,
    /// `GET` with `help=1`.
    Help,
}

impl Operation {
    /// Returns the name in the audit log.
    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::List => "list",
            Self::Create => "create",
            Self::Update => "update",
            Self::Patch => "patch",
            Self::Delete => "delete",
            Self::Help => "help",
        }
    }
    /// Reports whether the operation writes.
    pub fn is_write(self) -> bool {
        matches!(self, Self::Create | Self::Update | Self::Patch | Self::Delete)
    }
}

/// Client connection of a request.
#[derive(Clone, Debug, Default)]
pub struct ClientConnection {
    /// Address of the client, as the first node received it.
    pub remote: Option<SocketAddr>,
    /// TLS client certificates in DER: the client's own, whose private key it has proved to hold, then the others that it sent. Their
    /// issuers are not verified.
    pub certificates: Arc<[Bytes]>,
}

/// Error for an invalid request field. The text is for the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FieldError {
    /// A required field is missing.
    #[error("missing {0}")]
    Missing(String),
    /// A field has the wrong type.
    #[error("Field validation failed: error converting input for field \"{field}\": must be {wanted}")]
    Wrong {
        /// Name of the field.
        field: String,
        /// Expected type.
        wanted: &'static str,
    },
    /// A field that Coffer doesn't implement has another value than the neutral one.
    #[error("cannot set {field}. {reason}")]
    Refused {
        /// Name of the field.
        field: &'static str,
        /// Help text of the field.
        reason: &'static str,
    },
}

/// Request fields: from the body, or from the query of a read. Values are converted as in Vault (`"5"` is a number, `"a,b"` is a list).
///
/// `Debug` shows names only, because values are secrets.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct FieldData(pub serde_json::Map<String, Value>);

impl std::fmt::Debug for FieldData {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl FieldData {
    /// Returns the value of a field as sent. `null` counts as absent, unless [`crate::replace_nulls`] has replaced it.
    pub fn get(&self, field: &str) -> Option<&Value> {
        self.0.get(field).filter(|value| !value.is_null())
    }

    /// Returns a string. Converts numbers and booleans.
    ///
    /// # Errors
    /// If the value is a list or an object.
    pub fn text(&self, field: &str) -> Result<Option<String>, FieldError> {
        match self.get(field) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text.clone())),
            Some(Value::Number(number)) => Ok(Some(number.to_string())),
            Some(Value::Bool(flag)) => Ok(Some(flag.to_string())),
            Some(_) => Err(wrong(field, "a string")),
        }
    }

    /// Returns a string that is required and not empty.
    ///
    /// # Errors
    /// If the field is missing or empty.
    pub fn required_text(&self, field: &str) -> Result<String, FieldError> {
        self.text(field)?.filter(|text| !text.is_empty()).ok_or_else(|| FieldError::Missing(field.to_owned()))
    }

    /// Returns an integer, also from its text.
    ///
    /// # Errors
    /// If the value is not an integer.
    pub fn integer(&self, field: &str) -> Result<Option<i64>, FieldError> {
        match self.get(field) {
            None => Ok(None),
            Some(Value::Number(number)) => number.as_i64().map(Some).ok_or_else(|| wrong(field, "an integer")),
            Some(Value::String(text)) if text.is_empty() => Ok(None),
            Some(Value::String(text)) => text.trim().parse().map(Some).map_err(|_| wrong(field, "an integer")),
            Some(_) => Err(wrong(field, "an integer")),
        }
    }

    /// Returns a boolean: `true`, `"true"`, `"1"`, `1` and their opposites.
    ///
    /// # Errors
    /// If the value is not a boolean.
    pub fn flag(&self, field: &str) -> Result<Option<bool>, FieldError> {
        let text = match self.get(field) {
            None => return Ok(None),
            Some(Value::Bool(flag)) => return Ok(Some(*flag)),
            Some(Value::String(text)) => text.trim().to_owned(),
            Some(Value::Number(number)) => number.to_string(),
            Some(_) => return Err(wrong(field, "a boolean")),
        };
        match text.as_str() {
            "" => Ok(None),
            text => parse_lenient_bool(text).map(Some).ok_or_else(|| wrong(field, "a boolean")),
        }
    }

    /// Returns a duration: seconds, or text such as `1h30m`.
    ///
    /// # Errors
    /// If the value is not a duration.
    pub fn ttl(&self, field: &str) -> Result<Option<Ttl>, FieldError> {
        const WANTED: &str = "a duration such as 90, 45s or 1h30m";
        match self.get(field) {
            None => Ok(None),
            Some(Value::Number(number)) => number.as_u64().and_then(Ttl::of).map(Some).ok_or_else(|| wrong(field, WANTED)),
            Some(Value::String(text)) => Ttl::parse(text).map(Some).map_err(|_| wrong(field, WANTED)),
            Some(_) => Err(wrong(field, WANTED)),
        }
    }

    /// Reports whether the value is a negative number, or a text that begins like one. [`Self::ttl`] rejects such values.
    pub fn is_negative(&self, field: &str) -> bool {
        match self.get(field) {
            Some(Value::Number(number)) => number.as_f64().is_some_and(|number| number < 0.0),
            Some(Value::String(text)) => text.trim_start().starts_with('-'),
            _ => false,
        }
    }

    /// Returns a list of strings, also from one string with commas.
    ///
    /// # Errors
    /// If the value is neither.
    pub fn texts(&self, field: &str) -> Result<Option<Vec<String>>, FieldError> {
        const WANTED: &str = "a list of strings";
        match self.get(field) {
            None => Ok(None),
            Some(Value::String(text)) => {
                Ok(Some(text.split(',').map(str::trim).filter(|part| !part.is_empty()).map(str::to_owned).collect()))
            }
            Some(Value::Array(values)) => values
                .iter()
                .map(|value| match value {
                    Value::String(text) => Ok(text.trim().to_owned()),
                    Value::Number(number) => Ok(number.to_string()),
                    _ => Err(wrong(field, WANTED)),
                })
                .collect::<Result<_, _>>()
                .map(Some),
            Some(_) => Err(wrong(field, WANTED)),
        }
    }

    /// Returns a map of strings: from an object, or from `k=v` strings.
    ///
    /// # Errors
    /// If the value is neither.
    pub fn text_map(&self, field: &str) -> Result<Option<BTreeMap<String, String>>, FieldError> {
        const WANTED: &str = "a map of strings";
        let pair = |text: &str| text.split_once('=').map(|(k, v)| (k.trim().to_owned(), v.to_owned())).ok_or_else(|| wrong(field, WANTED));
        match self.get(field) {
            None => Ok(None),
            Some(Value::Object(map)) => map
                .iter()
                .map(|(key, value)| match value {
                    Value::String(text) => Ok((key.clone(), text.clone())),
                    Value::Number(_) | Value::Bool(_) => Ok((key.clone(), value.to_string())),
                    _ => Err(wrong(field, WANTED)),
                })
                .collect::<Result<_, _>>()
                .map(Some),
            Some(Value::String(text)) if text.is_empty() => Ok(Some(BTreeMap::new())),
            Some(Value::String(text)) => pair(text).map(|pair| Some(BTreeMap::from([pair]))),
            Some(Value::Array(values)) => values
                .iter()
                .map(|value| value.as_str().ok_or_else(|| wrong(field, WANTED)).and_then(pair))
                .collect::<Result<_, _>>()
                .map(Some),
            Some(_) => Err(wrong(field, WANTED)),
        }
    }
}

fn wrong(field: &str, wanted: &'static str) -> FieldError {
    FieldError::Wrong { field: field.to_owned(), wanted }
}

/// Snapshot that a request reads from or recovers data from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotSource {
    /// Id of the loaded snapshot.
    pub id: String,
    /// Path to recover from, if it differs from the request's path.
    pub source: Option<ApiPath>,
}

/// API request, as parsed from HTTP.
#[derive(Clone, Debug)]
pub struct Request {
    /// Id of the request, in the response and the audit log.
    pub id: RequestId,
    /// Operation from the HTTP method.
    pub operation: Operation,
    /// Path of the namespace in the header `X-Vault-Namespace`, with the final slash; empty for root.
    pub namespace: String,
    /// Complete path, canonical, without `/v1/`. Begins with the namespace.
    pub path: ApiPath,
    /// Whether the client wants only the headers of the response: `HEAD`.
    pub headers_only: bool,
    /// Fields from the body, or from the query of a read.
    pub data: FieldData,
    /// Numbers of `data` as the client has written them.
    pub exact_numbers: Option<ExactNumbers>,
    /// `X-Vault-Token`, or a bearer token.
    pub token: Option<Secret<String>>,
    /// `X-Vault-Wrap-TTL`.
    pub wrap_ttl: Option<Ttl>,
    /// Other headers, for audit devices and engines; never the token.
    pub headers: BTreeMap<String, Vec<String>>,
    /// Client connection.
    pub connection: ClientConnection,
    /// Snapshot in the request body, instead of JSON.
    pub upload: Option<ByteStream>,
    /// Loaded snapshot that the request refers to.
    pub snapshot: Option<SnapshotSource>,
}

impl Request {
    /// Creates a write of the server itself, for an audit record.
    pub fn internal(id: RequestId, path: ApiPath) -> Self {
        Self {
            id,
            operation: Operation::Update,
            namespace: String::new(),
            path,
            headers_only: false,
            data: FieldData::default(),
            token: None,
            wrap_ttl: None,
            headers: BTreeMap::new(),
            connection: ClientConnection::default(),
            upload: None,
            snapshot: None,
            exact_numbers: None,
        }
    }

    /// Returns the earlier time that the request reads, as it was sent.
    pub fn read_time(&self) -> Option<&str> {
        self.headers.get(AT_HEADER)?.last().map(String::as_str)
    }

    /// Reports whether the request names an earlier time or a loaded snapshot.
    pub fn reads_past(&self) -> bool {
        self.snapshot.is_some() || self.read_time().is_some()
    }
}

/// Caller of a request, as far as engines need it.
#[derive(Clone, Debug, Default)]
pub struct Caller {
    /// Accessor of the caller's token.
    pub accessor: Option<Accessor>,
    /// HMAC of the caller's token, which identifies its cubbyhole. Never the token.
    pub token_key: Option<String>,
    /// Key of the portable token whose revocation revokes the caller's token: its own, or the parent of a batch token.
    pub portable_key: Option<String>,
    /// Epoch of the entity in which the caller's token was issued. The token is invalid in a later one.
    pub entity_epoch: Option<u64>,
    /// Display name for the audit log.
    pub display_name: String,
    /// Namespace of the caller's token.
    pub namespace: NamespaceId,
    /// Policies of the caller's token, in its namespace.
    pub policies: Vec<String>,
    /// Metadata of the caller's token.
    pub meta: BTreeMap<String, String>,
    /// Id of the identity entity, or empty.
    pub entity_id: String,
    /// Identity entity.
    pub entity: Option<Arc<Entity>>,
}

impl Caller {
    /// Reports whether the request has a valid token. Only an endpoint without authentication can lack one.
    pub fn has_token(&self) -> bool {
        self.accessor.is_some() || !self.all_policies().is_empty()
    }

    /// Returns the policies of the caller's entity and groups.
    pub fn identity_policies(&self) -> &[String] {
        self.entity.as_ref().map_or(&[], |entity| &entity.policies)
    }

    /// Returns all policies that apply to the caller, sorted.
    pub fn all_policies(&self) -> Cow<'_, [String]> {
        union(&self.policies, self.identity_policies())
    }
}

/// Merges two sorted lists.
pub fn union<'p>(one: &'p [String], other: &'p [String]) -> Cow<'p, [String]> {
    if other.is_empty() {
        return Cow::Borrowed(one);
    }
    let mut all: Vec<String> = one.iter().chain(other).cloned().collect();
    all.sort_unstable();
    all.dedup();
    Cow::Owned(all)
}

/// The caller's permissions, for responses that contain data of more paths than the request's.
pub trait Permissions: std::fmt::Debug + Sync {
    /// Reports whether the caller may do `operation` on `path`, which begins with the mount's path.
    fn allow(&self, operation: Operation, path: &str) -> bool;

    /// Reports whether the caller has `sudo` on the path of `call`.
    fn has_sudo(&self, call: &Call<'_>) -> bool {
        let _ = call;
        false
    }
}

/// Call of an engine: a request with its route, mount and caller.
#[derive(Debug)]
pub struct Call<'a> {
    /// The request, with only the fields that the route declares.
    pub request: &'a Request,
    /// Operation after the existence check: `Create` or `Update`, `Read` and so on.
    pub operation: Operation,
    /// Path below the mount: `data/a` for `secret/data/a`.
    pub path: &'a str,
    /// Matched route.
    pub route: &'static Route,
    /// Values of the route's placeholders.
    pub captures: Captures<'a>,
    /// Caller; empty on unauthenticated routes, except those of the core.
    pub caller: &'a Caller,
    /// The caller's permissions on other paths.
    pub permissions: &'a dyn Permissions,
    /// Mount of the engine.
    pub mount: &'a Mount,
    /// Time of the request, the same if the request runs again.
    pub now: Timestamp,
}

impl Call<'_> {
    /// Returns the request fields.
    pub fn data(&self) -> &FieldData {
        &self.request.data
    }

    /// Returns the last value of a request header; `name` is in lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.request.headers.get(name)?.last().map(String::as_str)
    }

    /// Reports whether the caller may do `operation` on `path`, which is relative to the mount.
    pub fn is_allowed(&self, operation: Operation, path: &str) -> bool {
        self.permissions.allow(operation, &[self.mount.path.as_str(), path].concat())
    }

    /// Reports whether the caller has `sudo` on the path of the request.
    pub fn has_sudo(&self) -> bool {
        self.permissions.has_sudo(self)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn data(value: Value) -> FieldData {
        let Value::Object(map) = value else { panic!("tests pass objects") };
        FieldData(map)
    }

    #[test]
    fn fields_are_weakly_typed_as_clients_expect() {
        let sent = data(json!({"n": "5", "f": "true", "l": "a, b", "t": "1h", "m": ["a=b"], "s": 7, "z": null, "bad": {}}));
        assert_eq!(sent.integer("n"), Ok(Some(5)));
        assert_eq!(sent.flag("f"), Ok(Some(true)));
        assert_eq!(sent.texts("l"), Ok(Some(vec!["a".to_owned(), "b".to_owned()])));
        assert_eq!(sent.ttl("t"), Ok(Some(Ttl(3600))));
        assert_eq!(sent.text_map("m"), Ok(Some(BTreeMap::from([("a".to_owned(), "b".to_owned())]))));
        assert_eq!(sent.text("s"), Ok(Some("7".to_owned())));
        assert_eq!(sent.text("z"), Ok(None));
        assert!(sent.text("bad").is_err());
        assert_eq!(sent.required_text("none"), Err(FieldError::Missing("none".to_owned())));
    }

    #[test]
    fn debug_shows_no_values() {
        assert!(!format!("{:?}", data(json!({"password": "hunter2"}))).contains("hunter2"));
    }
}
