//! The old and the new server, and the differences between them.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Map, Value};

use super::values::different_fields;
use crate::call::ApiCall;
use crate::call_error::CallError;
use crate::client::Client;
use crate::failure::Failure;
use crate::invocation::{keys_of, members_of};

/// Most differences that are listed. Further ones are only counted.
const LISTED_MAX: usize = 10_000;
/// Longest error text in a difference, in characters.
const REASON_CHARS_MAX: usize = 200;
/// First and longest delay after a rate limit has rejected a request.
const DELAY: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(5));
/// How long one request waits for a rate limit.
const WAIT_MAX: Duration = Duration::from_secs(600);

/// A difference between the servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Difference {
    pub(super) path: String,
    pub(super) text: String,
}

pub(super) struct Servers<'c> {
    pub(super) old: Client,
    pub(super) new: Client,
    /// Path of the compared namespace, with the final slash. Empty for root.
    pub(super) namespace: String,
    /// Number of objects that were compared.
    pub(super) compared: &'c AtomicU64,
    pub(super) differences: Vec<Difference>,
    /// Number of differences that are not listed.
    pub(super) omitted: u64,
}

/// Result of a read: the data, `None` if there is none, or the reason why it can't be read.
pub(super) type ReadResult = Result<Option<Value>, String>;

impl Servers<'_> {
    /// Selects the namespace of the next requests.
    pub(super) fn enter(&mut self, namespace: String) {
        self.old = self.old.clone().in_namespace(&namespace);
        self.new = self.new.clone().in_namespace(&namespace);
        self.namespace = namespace;
    }

    pub(super) fn differ(&mut self, path: &str, text: impl Into<String>) {
        if self.differences.len() < LISTED_MAX {
            self.differences.push(Difference { path: [self.namespace.as_str(), path].concat(), text: text.into() });
        } else {
            self.omitted += 1;
        }
    }

    /// Reads `path` from both servers, and compares the data.
    ///
    /// # Errors
    /// If a server cannot be reached.
    pub(super) fn compare(&mut self, path: &str) -> Result<(), Failure> {
        self.compare_calls(path, &ApiCall::get(path))
    }

    /// Sends `call` to both servers, and compares the data. `path` is the name of the object in the report.
    ///
    /// # Errors
    /// If a server cannot be reached.
    pub(super) fn compare_calls(&mut self, path: &str, call: &ApiCall) -> Result<(), Failure> {
        let (old, new) = (read(&self.old, call)?, read(&self.new, call)?);
        self.compare_results(path, &old, &new, different_fields);
        Ok(())
    }

    /// Compares the results of both servers. `different` returns the fields that differ.
    pub(super) fn compare_results(
        &mut self,
        path: &str,
        old: &ReadResult,
        new: &ReadResult,
        different: impl Fn(&Value, &Value) -> Vec<String>,
    ) {
        self.count();
        match (old, new) {
            (Ok(Some(old)), Ok(Some(new))) => {
                let fields = different(old, new);
                if !fields.is_empty() {
                    self.differ(path, format!("different: {}", fields.join(", ")));
                }
            }
            (Err(reason), Err(_)) if reason.starts_with("403") => self.differ(path, "not compared: the token may not read it"),
            (Ok(None), Ok(None)) | (Err(_), Err(_)) => {}
            (Ok(Some(_)), Ok(None)) => self.differ(path, "missing on the new server"),
            (Ok(None), Ok(Some(_))) => self.differ(path, "missing on the old server"),
            (_, Err(reason)) => self.differ(path, format!("the new server rejects the request: {reason}")),
            (Err(reason), _) => self.differ(path, format!("the old server rejects the request: {reason}")),
        }
    }

    pub(super) fn count(&self) {
        self.compared.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the names that both servers list at `path`. Names of only one server are differences.
    ///
    /// # Errors
    /// If a server cannot be reached.
    pub(super) fn list(&mut self, path: &str) -> Result<Vec<String>, Failure> {
        let old = names(&self.old, path)?;
        let new = names(&self.new, path)?;
        let folder = path.trim_end_matches('/');
        old.difference(&new).for_each(|name| self.differ(&format!("{folder}/{name}"), "missing on the new server"));
        new.difference(&old).for_each(|name| self.differ(&format!("{folder}/{name}"), "missing on the old server"));
        Ok(old.intersection(&new).cloned().collect())
    }
}

/// Reads data. The error contains the server's reason.
pub(super) fn read(client: &Client, call: &ApiCall) -> Result<ReadResult, Failure> {
    read_with(|| client.find(call))
}

/// Returns the data of the envelope that `request` receives. A server that is sealed or keeps limiting requests is an error.
pub(super) fn read_with(request: impl Fn() -> Result<Option<Map<String, Value>>, CallError>) -> Result<ReadResult, Failure> {
    match with_back_off(request) {
        Ok(envelope) => Ok(Ok(envelope.map(|envelope| Value::Object(members_of(&envelope))))),
        Err(error @ CallError::Refused { status, .. }) if !matches!(status, 429 | 502..=504) => Ok(Err(reason(&error))),
        Err(error) => Err(error.during("Error comparing the servers")),
    }
}

/// Repeats `request` with exponential back-off while a rate limit rejects it.
pub(super) fn with_back_off<T>(request: impl Fn() -> Result<T, CallError>) -> Result<T, CallError> {
    let (started, mut delay) = (Instant::now(), DELAY.0);
    loop {
        match request() {
            Err(CallError::Refused { status: 429, .. }) if started.elapsed() < WAIT_MAX => std::thread::sleep(delay),
            result => return result,
        }
        delay = (delay * 2).min(DELAY.1);
    }
}

/// Returns the errors of a response in one line.
pub(crate) fn reason(error: &CallError) -> String {
    let CallError::Refused { status, body, .. } = error else { return error.to_string() };
    let errors = serde_json::from_slice::<Map<String, Value>>(body).ok().and_then(|body| body.get("errors").cloned());
    let texts: Vec<String> = errors.iter().filter_map(Value::as_array).flatten().filter_map(Value::as_str).map(str::to_owned).collect();
    let text = texts.join("; ").split_whitespace().collect::<Vec<_>>().join(" ");
    format!("{status} {}", text.chars().take(REASON_CHARS_MAX).collect::<String>()).trim_end().to_owned()
}

/// Reports whether `name` is the hash of a token. In namespaces, the servers have different hashes, and tokens are compared by their accessors.
fn is_token_lease(name: &str) -> bool {
    let hash = name.split('.').next().and_then(|name| name.strip_prefix('h'));
    hash.is_some_and(|hash| hash.len() == 64 && hash.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

fn names(client: &Client, path: &str) -> Result<BTreeSet<String>, Failure> {
    match with_back_off(|| client.find(&ApiCall::list(path))) {
        Ok(envelope) => {
            let names = envelope.as_ref().and_then(keys_of).unwrap_or_default();
            // Settings are named after headers.
            let is_case_sensitive = !path.starts_with("sys/config/");
            let is_compared = |name: &String| !(path.starts_with("sys/leases/") && is_token_lease(name));
            Ok(names.into_iter().filter(is_compared).map(|name| if is_case_sensitive { name } else { name.to_lowercase() }).collect())
        }
        // The path may not exist in this version.
        Err(CallError::Refused { status: 400 | 404 | 405, .. }) => Ok(BTreeSet::new()),
        Err(error) => Err(error.during("Error comparing the servers")),
    }
}
