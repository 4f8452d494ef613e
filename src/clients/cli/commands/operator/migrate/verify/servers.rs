//! The old and the new server, and the differences between them.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use serde_json::{Map, Value};

use super::rate_limit::RateLimitWaiter;
use super::values::different_fields;
use crate::call::ApiCall;
use crate::call_error::CallError;
use crate::client::Client;
use crate::commands::operator::parallel::in_parallel;
use crate::failure::Failure;
use crate::invocation::{keys_of, members_of};

/// Most differences that are listed. Further ones are only counted.
const LISTED_MAX: usize = 10_000;
/// Number of names that [`Servers::walk`] takes at a time. Limits the folders whose names are in memory.
const WALK_BATCH: usize = 512;
/// Longest error text in a difference, in characters.
const REASON_CHARS_MAX: usize = 200;

/// A difference between the servers.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Difference {
    pub(super) path: String,
    pub(super) text: String,
}

/// Result of a comparison, which the workers update.
#[derive(Default)]
pub(super) struct Findings {
    /// Number of objects that were compared.
    pub(super) compared: AtomicU64,
    /// Number of secrets outside the sample.
    pub(super) unsampled: AtomicU64,
    pub(super) differences: Mutex<BTreeSet<Difference>>,
    /// Number of differences that are not listed.
    pub(super) omitted: AtomicU64,
    /// Mounts of external plugins, whose objects are unknown.
    pub(super) opaque_mounts: Mutex<BTreeSet<String>>,
}

/// One namespace of both servers.
pub(super) struct Servers<'f> {
    pub(super) old: Client,
    pub(super) new: Client,
    /// Path of the namespace, with the final slash. Empty for root.
    pub(super) namespace: String,
    /// Number of secrets in each mount whose data is compared. `None`: all.
    pub(super) sample_size: Option<usize>,
    pub(super) findings: &'f Findings,
    pub(super) waiter: &'f RateLimitWaiter,
}

/// Result of a read: the data, `None` if there is none, or the reason why it can't be read.
pub(super) type ReadResult = Result<Option<Value>, String>;

impl Servers<'_> {
    pub(super) fn in_namespace(&self, namespace: String) -> Self {
        Self { old: self.old.clone().in_namespace(&namespace), new: self.new.clone().in_namespace(&namespace), namespace, ..*self }
    }

    pub(super) fn differ(&self, path: &str, text: impl Into<String>) {
        let mut differences = self.findings.differences.lock();
        differences.insert(Difference { path: [self.namespace.as_str(), path].concat(), text: text.into() });
        if differences.len() > LISTED_MAX {
            differences.pop_last();
            self.findings.omitted.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Reads `path` from both servers, and compares the data.
    ///
    /// # Errors
    /// If a server cannot be reached.
    pub(super) fn compare(&self, path: &str) -> Result<(), Failure> {
        self.compare_calls(path, &ApiCall::get(path))
    }

    /// Sends `call` to both servers, and compares the data. `path` is the name of the object in the report.
    ///
    /// # Errors
    /// If a server cannot be reached.
    pub(super) fn compare_calls(&self, path: &str, call: &ApiCall) -> Result<(), Failure> {
        let (old, new) = (self.read(&self.old, call)?, self.read(&self.new, call)?);
        self.compare_results(path, &old, &new, different_fields);
        Ok(())
    }

    /// Compares the results of both servers. `different` returns the fields that differ.
    pub(super) fn compare_results(
        &self,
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
            // Some engines of Vault reject the read of a configuration that was never written.
            (Err(reason), Ok(None)) if reason.starts_with("400") && reason.contains("configured") => {}
            (Ok(Some(_)), Ok(None)) => self.differ(path, "missing on the new server"),
            (Ok(None), Ok(Some(_))) => self.differ(path, "missing on the old server"),
            (_, Err(reason)) => self.differ(path, format!("the new server rejects the request: {reason}")),
            (Err(reason), _) => self.differ(path, format!("the old server rejects the request: {reason}")),
        }
    }

    pub(super) fn count(&self) {
        self.findings.compared.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the names that both servers list at `path`. Names of only one server are differences.
    ///
    /// # Errors
    /// If a server cannot be reached.
    pub(super) fn list(&self, path: &str) -> Result<Vec<String>, Failure> {
        let old = self.names(&self.old, path)?;
        let mut new = self.names(&self.new, path)?;
        if path.starts_with("auth/") && path.ends_with("/users") {
            // Vault lists the users of Okta and RADIUS as they were written, Coffer in lower case.
            for name in old.iter().filter(|name| !old.contains(&name.to_lowercase())) {
                if new.remove(&name.to_lowercase()) {
                    new.insert(name.clone());
                }
            }
        }
        let folder = path.trim_end_matches('/');
        old.difference(&new).for_each(|name| self.differ(&format!("{folder}/{name}"), "missing on the new server"));
        new.difference(&old).for_each(|name| self.differ(&format!("{folder}/{name}"), "missing on the old server"));
        Ok(old.into_iter().filter(|name| new.contains(name)).collect())
    }

    /// Lists the folders below `root` that `is_entered` accepts, and calls `visit` with the relative path of each object of both servers.
    ///
    /// # Errors
    /// If a server cannot be reached, or `visit` fails.
    pub(super) fn walk(
        &self,
        root: &str,
        is_entered: impl Fn(&str) -> bool + Sync,
        visit: impl Fn(String) -> Result<(), Failure> + Sync,
    ) -> Result<(), Failure> {
        let pending = Mutex::new(self.list(root)?);
        let next_batch = || {
            let mut pending = pending.lock();
            let start = pending.len().saturating_sub(WALK_BATCH);
            Some(pending.split_off(start)).filter(|batch| !batch.is_empty())
        };
        while let Some(batch) = next_batch() {
            in_parallel(batch.into_iter(), |path| {
                if !path.ends_with('/') {
                    return visit(path);
                }
                if is_entered(&path) {
                    let names = self.list(&[root, &path].concat())?;
                    pending.lock().extend(names.into_iter().map(|name| [path.as_str(), &name].concat()));
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Reads data. The error contains the server's reason.
    pub(super) fn read(&self, client: &Client, call: &ApiCall) -> Result<ReadResult, Failure> {
        self.read_with(|| client.find(call))
    }

    /// Returns the data of the envelope that `request` receives. A server that is sealed or keeps limiting requests is an error.
    pub(super) fn read_with(&self, request: impl Fn() -> Result<Option<Map<String, Value>>, CallError>) -> Result<ReadResult, Failure> {
        match self.waiter.retry(request) {
            Ok(envelope) => Ok(Ok(envelope.map(|envelope| Value::Object(members_of(&envelope))))),
            Err(error @ CallError::Refused { status, .. }) if !matches!(status, 429 | 502..=504) => Ok(Err(reason(&error))),
            Err(error) => Err(error.during("Error comparing the servers")),
        }
    }

    fn names(&self, client: &Client, path: &str) -> Result<BTreeSet<String>, Failure> {
        match self.waiter.retry(|| client.find(&ApiCall::list(path))) {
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
