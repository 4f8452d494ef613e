//! Cache of secrets that templates use.
//!
//! Leases are renewed at two thirds of their lifetime, and replaced when they cannot be renewed. Certificates and rotated passwords are replaced
//! before they expire. Other secrets are read again every `static_secret_render_interval`, and key-value secrets also after a change.

mod saved;

use std::collections::HashMap;
use std::time::{Duration, Instant};

use serde_json::{Map, Value, json};

pub use self::saved::SavedLease;

use super::changes::{Change, WatchedPath};
use crate::lifetime::{Lifetime, RenewalStep, random_fraction};
use crate::{config::Rendering, describe};
use coffer_cli::{ApiCall, CallError, Client, Failure, mount_of};
use coffer_types::control_group::NO_DEFER_HEADER;
use coffer_types::{Clock, SystemClock};

/// Delay after a failed renewal.
const RENEW_AGAIN: Duration = Duration::from_secs(5);

/// Cache key: a request of a template.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SecretQuery {
    /// A read, or with data a write.
    Secret(String, Vec<(String, String)>),
    /// The names below a path.
    Names(String),
    /// A certificate.
    Certificate(String, Vec<(String, String)>),
}

/// A cached secret.
struct CachedSecret {
    value: Value,
    due: Instant,
    lease: Option<Lease>,
    /// Path of a key-value secret or folder.
    watched: Option<WatchedPath>,
    /// Whether a template of this round has used the secret.
    is_used: bool,
}

struct Lease {
    id: String,
    lifetime: Lifetime,
    granted: Instant,
}

/// The cache. Belongs to one token.
pub struct Secrets {
    client: Client,
    rendering: Rendering,
    kept: HashMap<SecretQuery, CachedSecret>,
    /// Known mounts, and whether they are KV version 2.
    mounts: Vec<(String, bool)>,
    /// Secrets that this round did not find.
    missing: Vec<WatchedPath>,
    /// Whether the token was refused in this round.
    pub was_refused: bool,
    /// Whether a template read a file in this round, which may change.
    pub reads_files: bool,
}

impl Secrets {
    /// Creates an empty cache. `client` has the token.
    pub fn new(client: Client, rendering: Rendering) -> Self {
        // Each round would leave another request for the approvers.
        let client = client.with_header(NO_DEFER_HEADER, "true".to_owned());
        Self { client, rendering, kept: HashMap::new(), mounts: Vec::new(), missing: Vec::new(), was_refused: false, reads_files: false }
    }

    /// Begins a round: renews due leases, and drops secrets that must be read again.
    pub fn begin(&mut self, rendering: &Rendering) {
        self.rendering = rendering.clone();
        (self.was_refused, self.reads_files) = (false, false);
        self.missing.clear();
        let now = Instant::now();
        let client = &self.client;
        self.kept.retain(|_, kept| {
            kept.is_used = false;
            kept.due > now || kept.lease.as_mut().is_some_and(|lease| lease.renew(client).map(|due| kept.due = due).is_some())
        });
    }

    /// Ends a successful round: drops unused secrets, and returns the time of the next round.
    pub fn end(&mut self) -> Option<Instant> {
        self.kept.retain(|_, kept| kept.is_used);
        let files = self.reads_files.then(|| Instant::now() + self.rendering.static_interval);
        self.kept.values().map(|kept| kept.due).chain(files).min()
    }

    /// Reports whether templates read key-value secrets, or wait for one.
    pub fn has_watched_paths(&self) -> bool {
        !self.missing.is_empty() || self.kept.values().any(|kept| kept.watched.is_some())
    }

    /// Drops the secrets that a change affects. Reports whether a template depends on the change.
    pub fn invalidate(&mut self, change: &Change) -> bool {
        let before = self.kept.len();
        self.kept.retain(|_, kept| !kept.watched.as_ref().is_some_and(|watched| change.affects(watched)));
        self.kept.len() < before || self.missing.iter().any(|missing| change.affects(missing))
    }

    /// Reports whether a secret is cached.
    pub fn contains(&self, query: &SecretQuery) -> bool {
        self.kept.contains_key(query)
    }

    /// Returns a secret from the cache, or fetches it.
    pub fn get(&mut self, question: SecretQuery, ask: impl FnOnce(&mut Self) -> Result<FetchedSecret, String>) -> Result<Value, String> {
        if let Some(kept) = self.kept.get_mut(&question) {
            kept.is_used = true;
            return Ok(kept.value.clone());
        }
        let answered = ask(self)?;
        let lease = answered.lease.map(|(id, lifetime)| Lease { id, lifetime, granted: Instant::now() });
        let due = Instant::now() + answered.good_for;
        let kept = CachedSecret { value: answered.value.clone(), due, lease, watched: answered.watched, is_used: true };
        self.kept.insert(question, kept);
        Ok(answered.value)
    }

    fn refused(&mut self, error: &CallError) -> String {
        self.was_refused |= error.status() == Some(403);
        describe(error)
    }

    /// Sends the request, and returns the response with its validity.
    pub fn ask(&mut self, path: &str, data: &[(String, String)]) -> Result<(Map<String, Value>, FetchedSecret), String> {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let path = self.versioned(path.trim_matches('/'), "data");
        let call = if data.is_empty() {
            let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
            pairs.fold(ApiCall::get(&path), |call, (name, value)| call.with(name, value))
        } else {
            ApiCall::put(&path, data.iter().map(|(name, value)| (name.clone(), Value::from(value.as_str()))).collect())
        };
        let result = self.client.find(&call).map_err(|error| self.refused(&error))?;
        let watched = data.is_empty().then(|| WatchedPath { path: path.clone(), is_folder: false });
        let Some(response) = result.filter(|response| !is_nothing(response)) else {
            self.missing.extend(watched);
            return Err(format!("no secret exists at {path}"));
        };
        let watched = watched.filter(|_| response.get("mount_type").is_some_and(|kind| *kind == "kv"));
        let (lease, good_for) = self.good_for(&response);
        let value = fields_of(&response);
        Ok((response, FetchedSecret { value, good_for, lease, watched }))
    }

    /// Lists the names below a path.
    pub fn names(&mut self, path: &str) -> Result<FetchedSecret, String> {
        let path = self.versioned(path.trim_matches('/'), "metadata");
        let result = self.client.find(&ApiCall::list(&path)).map_err(|error| self.refused(&error))?;
        let names = result.and_then(|response| response.get("data")?.get("keys").cloned());
        let watched = Some(WatchedPath { path, is_folder: true });
        Ok(FetchedSecret { value: names.unwrap_or_else(|| json!([])), good_for: self.rendering.static_interval, lease: None, watched })
    }

    fn good_for(&self, response: &Map<String, Value>) -> (Option<(String, Lifetime)>, Duration) {
        let number = |of: Option<&Value>, name: &str| of.and_then(|of| of.get(name)).and_then(Value::as_u64);
        let (data, auth) = (response.get("data"), response.get("auth"));
        let secs = response.get("lease_duration").and_then(Value::as_u64).unwrap_or(0);
        let is_renewable = response.get("renewable").and_then(Value::as_bool).unwrap_or(false);
        let threshold = self.rendering.threshold;
        let id = response.get("lease_id").and_then(Value::as_str).filter(|id| !id.is_empty());
        let part_of = |secs: u64| Duration::from_secs(secs).mul_f64(threshold);
        if let Some(id) = id.filter(|_| secs > 0) {
            let lifetime = Lifetime::new(secs, is_renewable, threshold);
            let (RenewalStep::Renew(wait) | RenewalStep::Replace(wait)) = lifetime.next(random_fraction()) else {
                return (None, self.rendering.static_interval);
            };
            return (Some((id.to_owned(), lifetime)), wait);
        }
        let good_for = if let Some(ttl) = number(data, "ttl").filter(|_| is_rotated(data)) {
            // The next password is available shortly after this one expires.
            Duration::from_secs(ttl + 1)
        } else if let Some(end) = number(data, "expiration").filter(|_| data.is_some_and(|data| data.get("certificate").is_some())) {
            part_of(end.saturating_sub(SystemClock.now().secs()))
        } else if let Some(secs) = number(auth, "lease_duration").filter(|secs| *secs > 0) {
            part_of(secs)
        } else {
            self.rendering.static_interval
        };
        (None, good_for.max(Duration::from_secs(1)))
    }

    /// Inserts `data/` into the path of a KV version 2 secret, if it is missing.
    fn versioned(&mut self, path: &str, part: &str) -> String {
        let below = |mounts: &[(String, bool)]| mounts.iter().find(|(mount, _)| format!("{path}/").starts_with(mount)).cloned();
        let known = below(&self.mounts).or_else(|| {
            // A policy may allow reading the secret, but not this lookup. Then use the path as it is.
            let lookup: Result<_, Failure> = mount_of(&self.client, path);
            let result = lookup.ok().filter(|(mount, _)| !mount.is_empty())?;
            self.mounts.push(result.clone());
            Some(result)
        });
        match known {
            Some((mount, true)) => in_versions(path, &mount, part),
            _ => path.to_owned(),
        }
    }
}

/// A fetched secret with its validity and lease.
pub struct FetchedSecret {
    /// Value for the template.
    pub value: Value,
    /// How long the value is valid.
    pub good_for: Duration,
    /// The lease, if the secret has one.
    pub lease: Option<(String, Lifetime)>,
    /// The path, if events report its changes.
    pub watched: Option<WatchedPath>,
}

impl Lease {
    /// Renews the lease. Returns the time of the next renewal. `None`: the secret must be replaced.
    fn renew(&mut self, client: &Client) -> Option<Instant> {
        if !matches!(self.lifetime.next(0.0), RenewalStep::Renew(_)) {
            return None;
        }
        let call = ApiCall::put("sys/leases/renew", json!({ "lease_id": self.id }));
        match client.envelope(&call) {
            Ok(response) => {
                let of = |name: &str| response.as_ref().and_then(|response| response.get(name));
                let secs = of("lease_duration").and_then(Value::as_u64).unwrap_or(0);
                let is_renewable = of("renewable").and_then(Value::as_bool).unwrap_or(false);
                self.lifetime = self.lifetime.renewed(secs, is_renewable);
                self.granted = Instant::now();
                match self.lifetime.next(random_fraction()) {
                    RenewalStep::Renew(wait) | RenewalStep::Replace(wait) => Some(self.granted + wait),
                    RenewalStep::Keep => None,
                }
            }
            Err(error) => {
                let is_over = self.granted.elapsed() + RENEW_AGAIN > self.lifetime.granted();
                let is_final = is_over || error.is_rejection();
                tracing::warn!(reason = describe(&error), is_final, "failed to renew a lease");
                (!is_final).then(|| Instant::now() + RENEW_AGAIN)
            }
        }
    }
}

fn in_versions(path: &str, mount: &str, part: &str) -> String {
    let rest = format!("{path}/").strip_prefix(mount).map(|rest| rest.trim_end_matches('/').to_owned()).unwrap_or_default();
    let has_part = ["data", "metadata"].iter().any(|part| rest == *part || rest.starts_with(&format!("{part}/")));
    if has_part { path.to_owned() } else { format!("{mount}{part}/{rest}").trim_end_matches('/').to_owned() }
}

/// Returns whether the data is a password that the server rotates.
fn is_rotated(data: Option<&Value>) -> bool {
    let has = |name: &str| data.and_then(|data| data.get(name)).is_some_and(|value| !value.is_null());
    has("rotation_period") || has("rotation_schedule")
}

/// Returns whether a response has no secret: a deleted version has only metadata, and a wrong path may return only warnings.
fn is_nothing(response: &Map<String, Value>) -> bool {
    let data = response.get("data");
    let is_deleted =
        data.and_then(|data| data.get("metadata")).is_some() && data.and_then(|data| data.get("data")).is_some_and(Value::is_null);
    is_deleted || ["data", "auth", "wrap_info"].iter().all(|name| response.get(*name).is_none_or(Value::is_null))
}

/// Converts a response to the field names of templates.
fn fields_of(response: &Map<String, Value>) -> Value {
    let of = |members: &Value, name: &str| members.get(name).cloned().unwrap_or_default();
    let whole = |name: &str| response.get(name).cloned().unwrap_or_default();
    let auth = response.get("auth").filter(|auth| auth.is_object()).map(|auth| {
        json!({
            "ClientToken": of(auth, "client_token"), "Accessor": of(auth, "accessor"), "Policies": of(auth, "policies"),
            "Metadata": of(auth, "metadata"), "LeaseDuration": of(auth, "lease_duration"), "Renewable": of(auth, "renewable"),
        })
    });
    let wrapped = response.get("wrap_info").filter(|wrapped| wrapped.is_object()).map(|wrapped| {
        json!({
            "Token": of(wrapped, "token"), "TTL": of(wrapped, "ttl"), "CreationTime": of(wrapped, "creation_time"),
            "WrappedAccessor": of(wrapped, "wrapped_accessor"),
        })
    });
    json!({
        "RequestID": whole("request_id"), "LeaseID": whole("lease_id"), "LeaseDuration": whole("lease_duration"),
        "Renewable": whole("renewable"), "Data": whole("data"), "Warnings": whole("warnings"), "Auth": auth, "WrapInfo": wrapped,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_cli::{Connection, Parsed};

    #[test]
    fn versioned_paths_may_leave_out_data() {
        for (path, expected) in [
            ("secret/app/db", "secret/data/app/db"),
            ("secret/data/app", "secret/data/app"),
            ("secret/metadata/app", "secret/metadata/app"),
            ("secret/database", "secret/data/database"),
            ("secret", "secret/data"),
        ] {
            assert_eq!(in_versions(path, "secret/", "data"), expected);
        }
    }

    #[test]
    fn each_kind_of_secret_has_its_own_lifetime() {
        let client = Client::at(Connection::read(&Parsed::default()).unwrap()).unwrap();
        let secrets = Secrets::new(client, Rendering::default());
        let now = SystemClock.now().secs();
        for (response, least, most) in [
            (json!({"lease_id": "a", "lease_duration": 3600, "renewable": true}), 2280, 2400),
            (json!({"lease_id": "a", "lease_duration": 3600, "renewable": false}), 3078, 3240),
            (json!({"lease_id": "", "lease_duration": 2_764_800, "data": {"ttl": "1h"}}), 300, 300),
            (json!({"lease_id": "", "data": {"ttl": 50, "rotation_period": 3600, "password": "x"}}), 51, 51),
            (json!({"lease_id": "", "data": {"certificate": "x", "expiration": now + 1000}}), 898, 900),
            (json!({"lease_id": "", "auth": {"lease_duration": 100}}), 90, 90),
        ] {
            let secs = secrets.good_for(response.as_object().unwrap()).1.as_secs();
            assert!((least..=most).contains(&secs), "{response}: {secs}");
        }
    }

    #[test]
    fn a_deleted_version_contains_no_secret() {
        let is = |response: Value| is_nothing(response.as_object().unwrap());
        assert!(is(json!({"data": {"data": null, "metadata": {}}})) && is(json!({"data": null, "warnings": ["Invalid path"]})));
        assert!(!is(json!({"data": {"data": {}, "metadata": {}}})) && !is(json!({"data": {"a": 1}})));
    }
}
