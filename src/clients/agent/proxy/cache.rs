//! Response cache: responses with a token or lease, by request. Equal requests in parallel use single flight. Pure, except for the clock and a
//! lock.
//!
//! Only responses to tokens that this agent knows are cached: its own, or one that it has proxied. Others could be revoked unseen.
//! Not here: the calls that renew leases (`keeper`).

use std::collections::{HashMap, hash_map};
use std::time::Instant;

use parking_lot::Mutex;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::sync::{Notify, watch};

use super::{ProxyRequest, marked};
use crate::lifetime::{Lifetime, RenewalStep, random_fraction};
use coffer_cli::{ApiCall, ProxiedResponse};
use coffer_types::Secret;

/// Most cached responses. Limits the memory that a client can use.
const ENTRIES_MAX: usize = 10_000;
/// Largest response to cache, in bytes.
const RESPONSE_BYTES_MAX: usize = 256 * 1024;
/// Fraction of the lifetime after which a response is dropped if it cannot be renewed.
const THRESHOLD: f64 = 0.9;

/// Cache key: hash of a request.
pub type Key = [u8; 32];

/// Token or lease of a response.
#[derive(Clone, Debug)]
enum CachedGrant {
    Token { token: Secret<String>, accessor: String },
    Lease(String),
}

struct Entry {
    response: ProxiedResponse,
    grant: CachedGrant,
    /// Token of the request. Its revocation also revokes the response's lease.
    owner: Option<Secret<String>>,
    /// Path below `/v1/`, without the query.
    path: String,
    namespace: String,
    lifetime: Lifetime,
    granted: Instant,
    due: Option<Instant>,
}

/// Selects cached responses to drop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EvictionSelector {
    /// All.
    All,
    /// Responses that issued or used this token.
    Token(String),
    /// Responses that issued or used the token with this accessor.
    Accessor(String),
    /// Leases with this prefix.
    Lease(String),
    /// Responses to requests below this path, in a namespace.
    Path(String, String),
}

/// A renewal that is due.
pub struct Renewal {
    /// Key of the cached response.
    pub key: Key,
    /// Token for the call.
    pub token: Option<Secret<String>>,
    /// Namespace that the client has sent.
    pub namespace: String,
    /// Path and body of the call.
    pub call: ApiCall,
}

/// The cache.
#[derive(Default)]
pub struct Cache {
    entries: Mutex<HashMap<Key, Entry>>,
    /// Requests in flight. Each sender is dropped when its response has arrived.
    under_way: Mutex<HashMap<Key, watch::Receiver<()>>>,
    /// Notified when the next renewal may be earlier.
    pub has_more: Notify,
}

/// Guard of the first of several equal requests, until its response has arrived.
pub struct SingleFlightGuard<'c> {
    cache: &'c Cache,
    key: Key,
    _ends: watch::Sender<()>,
}

impl Drop for SingleFlightGuard<'_> {
    fn drop(&mut self) {
        self.cache.under_way.lock().remove(&self.key);
    }
}

/// Hashes a request and its token.
pub fn key(request: &ProxyRequest) -> Key {
    let mut hash = Sha256::new();
    let mut part = |bytes: &[u8]| {
        hash.update((bytes.len() as u64).to_be_bytes());
        hash.update(bytes);
    };
    part(request.method.as_str().as_bytes());
    part(request.path.as_bytes());
    part(request.token.as_ref().map_or(b"", |token| token.expose().as_bytes()));
    part(&request.body);
    let mut headers: Vec<_> = request.headers.iter().collect();
    headers.sort();
    for (name, value) in headers {
        part(name.as_bytes());
        part(value.as_bytes());
    }
    hash.finalize().into()
}

impl Cache {
    /// Single flight: the first of equal requests gets a guard, the others wait for its response, so they share one lease. `None`: the request has
    /// waited.
    pub async fn join_single_flight(&self, key: Key) -> Option<SingleFlightGuard<'_>> {
        let (ends, receiver) = watch::channel(());
        let other = match self.under_way.lock().entry(key) {
            hash_map::Entry::Occupied(other) => Some(other.get().clone()),
            hash_map::Entry::Vacant(slot) => {
                slot.insert(receiver);
                None
            }
        };
        let Some(mut other) = other else { return Some(SingleFlightGuard { cache: self, key, _ends: ends }) };
        // The value never changes. The wait ends when the sender is dropped.
        let _ = other.changed().await;
        None
    }

    /// Returns the cached response to a request.
    pub fn find(&self, key: &Key) -> Option<ProxiedResponse> {
        let entries = self.entries.lock();
        let entry = entries.get(key)?;
        Some(marked(entry.response.clone(), "HIT", entry.granted.elapsed().as_secs()))
    }

    /// Caches a response that has a token or lease. `own`: the agent's token.
    pub fn keep(&self, key: Key, request: &ProxyRequest, response: &ProxiedResponse, own: Option<&Secret<String>>) -> bool {
        let is_wrapped = request.header("x-vault-wrap-ttl").is_some();
        if response.status != 200 || is_wrapped || must_reach_the_server(core_path_of(request)) || response.body.len() > RESPONSE_BYTES_MAX
        {
            return false;
        }
        let Ok(body) = serde_json::from_slice::<Value>(&response.body) else { return false };
        let mut entries = self.entries.lock();
        let is_known = request.token.as_ref().is_some_and(|token| own.is_some_and(|own| same(own, token)) || has_issued(&entries, token));
        let Some((grant, terms)) = grant_of(&body, is_known) else { return false };
        let secs = terms.get("lease_duration").and_then(Value::as_u64).unwrap_or(0);
        let is_renewable = terms.get("renewable").and_then(Value::as_bool).unwrap_or(false);
        // A client that can't renew its token logs in again, and needs a new one with the complete lifetime.
        if entries.len() >= ENTRIES_MAX || !is_renewable && matches!(grant, CachedGrant::Token { .. }) {
            return false;
        }
        let lifetime = Lifetime::new(secs, is_renewable, THRESHOLD);
        let granted = Instant::now();
        let entry = Entry {
            response: response.clone(),
            grant,
            owner: request.token.clone(),
            path: path_of(request).to_owned(),
            namespace: request.header(super::NAMESPACE_HEADER).unwrap_or_default().trim_matches('/').to_owned(),
            lifetime,
            granted,
            due: due(lifetime, granted),
        };
        entries.insert(key, entry);
        self.has_more.notify_one();
        true
    }

    /// Drops responses whose token or lease a successful request has revoked.
    pub fn evict_ended_by(&self, request: &ProxyRequest, status: u16) {
        if status >= 300 {
            return;
        }
        if let Some(choice) = ended_by(request) {
            self.forget(&choice);
        }
    }

    /// Drops the selected responses and returns their number.
    pub fn forget(&self, choice: &EvictionSelector) -> usize {
        let mut entries = self.entries.lock();
        let before = entries.len();
        let mut ended: Vec<Secret<String>> = Vec::new();
        entries.retain(|_, entry| {
            let is_chosen = match (choice, &entry.grant) {
                (EvictionSelector::All, _) => true,
                (EvictionSelector::Token(chosen), CachedGrant::Token { token, .. }) => token.ct_eq(chosen.as_bytes()),
                (EvictionSelector::Accessor(chosen), CachedGrant::Token { accessor, .. }) => accessor == chosen,
                (EvictionSelector::Lease(chosen), CachedGrant::Lease(id)) => id.starts_with(chosen.as_str()),
                (EvictionSelector::Path(path, namespace), _) => entry.path.starts_with(path.as_str()) && entry.namespace == *namespace,
                _ => false,
            };
            if let (true, CachedGrant::Token { token, .. }) = (is_chosen, &entry.grant) {
                ended.push(token.clone());
            }
            !is_chosen
        });
        if let EvictionSelector::Token(token) = choice {
            // The agent's own token has no cached response.
            ended.push(Secret::new(token.clone()));
        }
        // The revocation of a token also revokes its leases and child tokens, recursively.
        while let Some(token) = ended.pop() {
            entries.retain(|_, entry| {
                let is_owned = entry.owner.as_ref().is_some_and(|owner| same(owner, &token));
                if let (true, CachedGrant::Token { token, .. }) = (is_owned, &entry.grant) {
                    ended.push(token.clone());
                }
                !is_owned
            });
        }
        before - entries.len()
    }

    /// Returns the time of the next renewal or expiration.
    pub fn next_due(&self) -> Option<Instant> {
        self.entries.lock().values().filter_map(|entry| entry.due).min()
    }

    /// Drops expired responses and returns the renewals that are due.
    pub fn due(&self, now: Instant) -> Vec<Renewal> {
        let mut entries = self.entries.lock();
        let is_due = |entry: &Entry| entry.due.is_some_and(|due| due <= now);
        entries.retain(|_, entry| !is_due(entry) || matches!(entry.lifetime.next(0.0), RenewalStep::Renew(_)));
        let renewal = |(key, entry): (&Key, &Entry)| {
            let (token, call) = match &entry.grant {
                CachedGrant::Token { token, .. } => (Some(token.clone()), ApiCall::put("auth/token/renew-self", json!({}))),
                CachedGrant::Lease(id) => (entry.owner.clone(), ApiCall::put("sys/leases/renew", json!({ "lease_id": id }))),
            };
            Renewal { key: *key, token, namespace: entry.namespace.clone(), call }
        };
        entries.iter().filter(|(_, entry)| is_due(entry)).map(renewal).collect()
    }

    /// Stores the result of a renewal, in seconds. `None` drops the response.
    pub fn renewed(&self, key: &Key, terms: Option<(u64, bool)>) {
        let mut entries = self.entries.lock();
        match (terms, entries.get_mut(key)) {
            (Some((secs, is_renewable)), Some(entry)) if secs > 0 => {
                entry.lifetime = entry.lifetime.renewed(secs, is_renewable);
                entry.due = due(entry.lifetime, Instant::now());
            }
            _ => drop(entries.remove(key)),
        }
    }
}

fn same(a: &Secret<String>, b: &Secret<String>) -> bool {
    a.ct_eq(b.expose().as_bytes())
}

/// Returns whether the agent has proxied the response that issued a token.
fn has_issued(entries: &HashMap<Key, Entry>, token: &Secret<String>) -> bool {
    entries.values().any(|entry| matches!(&entry.grant, CachedGrant::Token { token: issued, .. } if same(issued, token)))
}

fn due(lifetime: Lifetime, granted: Instant) -> Option<Instant> {
    match lifetime.next(random_fraction()) {
        RenewalStep::Renew(after) | RenewalStep::Replace(after) => Some(granted + after),
        RenewalStep::Keep => None,
    }
}

/// Returns the token or lease of a response, and its TTL. `is_known`: whether the agent knows the token of the request.
fn grant_of(body: &Value, is_known: bool) -> Option<(CachedGrant, &Value)> {
    if !body.get("wrap_info").is_none_or(Value::is_null) {
        return None;
    }
    let text = |of: &Value, name: &str| of.get(name).and_then(Value::as_str).unwrap_or_default().to_owned();
    if let Some(auth) = body.get("auth").filter(|auth| auth.is_object()) {
        let token = text(auth, "client_token");
        let is_orphan = auth.get("orphan").and_then(Value::as_bool).unwrap_or(false);
        let is_kept = !token.is_empty() && (is_orphan || is_known);
        return is_kept.then(|| (CachedGrant::Token { token: Secret::new(token), accessor: text(auth, "accessor") }, auth));
    }
    let lease = text(body, "lease_id");
    (!lease.is_empty() && is_known).then_some((CachedGrant::Lease(lease), body))
}

/// Returns whether a request must reach the server each time: unwrapping works once, and renewals change the TTL.
fn must_reach_the_server(path: &str) -> bool {
    path.starts_with("sys/") || path.starts_with("identity/") || (path.starts_with("auth/token/") && !path.starts_with("auth/token/create"))
}

fn path_of(request: &ProxyRequest) -> &str {
    let path = request.path.split('?').next().unwrap_or_default();
    path.strip_prefix("/v1/").unwrap_or(path)
}

/// Returns the path from `sys/`, `identity/` or `auth/` on, because a namespace may precede them. Other paths are unchanged. A mount path that
/// is mistaken for one of these only bypasses the cache.
fn core_path_of(request: &ProxyRequest) -> &str {
    let path = path_of(request);
    let mut suffixes = std::iter::successors(Some(path), |rest| Some(rest.split_once('/')?.1));
    suffixes.find(|rest| ["sys/", "identity/", "auth/"].iter().any(|start| rest.starts_with(start))).unwrap_or(path)
}

/// Returns what a request revokes, if any.
fn ended_by(request: &ProxyRequest) -> Option<EvictionSelector> {
    if request.only_reads() {
        return None;
    }
    let body = serde_json::from_slice::<Value>(&request.body).unwrap_or_default();
    let text = |name: &str| body.get(name).and_then(Value::as_str).map(str::to_owned);
    let path = core_path_of(request).trim_end_matches('/');
    let after = |start: &str| path.strip_prefix(start).and_then(|rest| rest.strip_prefix('/')).map(str::to_owned);
    match path {
        "auth/token/revoke" | "auth/token/revoke-orphan" => text("token").map(EvictionSelector::Token),
        "auth/token/revoke-self" => request.token.as_ref().map(|token| EvictionSelector::Token(token.expose().clone())),
        "auth/token/revoke-accessor" => text("accessor").map(EvictionSelector::Accessor),
        "sys/leases/revoke" | "sys/revoke" => text("lease_id").map(EvictionSelector::Lease),
        _ => [
            "sys/leases/revoke-prefix",
            "sys/leases/revoke-force",
            "sys/leases/revoke",
            "sys/revoke-prefix",
            "sys/revoke-force",
            "sys/revoke",
        ]
        .into_iter()
        .find_map(after)
        .map(EvictionSelector::Lease),
    }
}
