//! Classifies a request for admission control, by its path and its expected size.

use std::hash::{DefaultHasher, Hash, Hasher};

use quick_cache::sync::Cache;

use crate::pipeline::prepare::path_rules::{is_for_overload, is_scan};
use coffer_sdk::Operation;

const REQUEST_SIZES: SizeLimits = SizeLimits { short: 32 * 1024, inline: 32 * 1024 };
/// Each name can be a row to read and a value to hash. But for a cached listing, changing threads is a large part of the work.
const LISTING_SIZES: SizeLimits = SizeLimits { short: 4 * 1024, inline: 64 * 1024 };
const PREDICTIONS_MAX: usize = 4096;

/// Limits for the bytes of a body or a response.
pub(super) struct SizeLimits {
    /// A larger request is [`RequestClass::Long`].
    short: usize,
    /// A larger request leaves the runtime's threads.
    pub(super) inline: usize,
}

/// A request before its body is parsed.
#[derive(Clone, Copy)]
pub struct Arrival<'a> {
    /// The operation.
    pub operation: Operation,
    /// With the namespace.
    pub path: &'a str,
    /// The decoded query.
    pub query: &'a [(String, String)],
    /// Size of the body.
    pub body_bytes: usize,
    /// The client's address, with its port.
    pub remote: &'a str,
}

impl Arrival<'_> {
    pub(super) fn size_limits(&self) -> SizeLimits {
        if self.operation == Operation::List { LISTING_SIZES } else { REQUEST_SIZES }
    }

    fn id(&self) -> u64 {
        id_of((self.operation.name(), self.path, self.query))
    }
}

/// Each class has its own slots and queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequestClass {
    Operator,
    Short,
    Long,
}

impl RequestClass {
    pub(super) fn of(arrival: &Arrival<'_>, bytes: usize) -> Self {
        if is_for_overload(arrival.path) {
            Self::Operator
        } else if bytes > arrival.size_limits().short {
            Self::Long
        } else {
            Self::Short
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Operator => "operator",
            Self::Short => "short",
            Self::Long => "long",
        }
    }
}

/// Predicts the size of a response from the last one to an equal request.
pub struct SizePredictor {
    /// Last response sizes of listings within [`SizeLimits::inline`], and of other requests above it.
    exceptions: Cache<u64, usize>,
}

impl SizePredictor {
    pub(super) fn new() -> Self {
        Self { exceptions: Cache::new(PREDICTIONS_MAX) }
    }

    /// Records the size of a successful response.
    pub fn record_response(&self, arrival: &Arrival<'_>, bytes: usize) {
        let is_exception = (arrival.operation == Operation::List) != (bytes > arrival.size_limits().inline);
        if !is_exception {
            self.exceptions.remove(&arrival.id());
        } else if arrival.body_bytes <= arrival.size_limits().inline {
            self.exceptions.insert(arrival.id(), bytes);
        }
    }

    /// Returns the expected size of the body or the response, whichever is larger. A scan has no bound.
    pub(super) fn predict_bytes(&self, arrival: &Arrival<'_>) -> usize {
        if is_scan(arrival.path) {
            return usize::MAX;
        }
        let default = if arrival.operation == Operation::List { usize::MAX } else { 0 };
        self.exceptions.get(&arrival.id()).unwrap_or(default).max(arrival.body_bytes)
    }
}

pub(super) fn id_of(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::RequestClass::{Long, Operator, Short};
    use super::*;

    #[test]
    fn the_class_follows_from_path_body_and_last_response() {
        let sizes = SizePredictor::new();
        let classify = |arrival: &Arrival<'_>| RequestClass::of(arrival, sizes.predict_bytes(arrival));
        let read = |path| Arrival { operation: Operation::Read, path, query: &[], body_bytes: 0, remote: "" };
        for (path, class) in [("sys/step-down", Operator), ("team/sys/quotas/config", Short), ("sys/leases/renew", Short)] {
            assert_eq!(classify(&read(path)), class, "{path}");
        }
        assert_eq!(classify(&Arrival { body_bytes: 1 << 20, ..read("kv/a") }), Long);
        for (operation, initial) in [(Operation::Read, Short), (Operation::List, Long)] {
            let arrival = Arrival { operation, ..read("kv/a") };
            assert_eq!(classify(&arrival), initial);
            for (bytes, class) in [(100, Short), (1 << 20, Long), (REQUEST_SIZES.short, initial), (100, Short)] {
                sizes.record_response(&arrival, bytes);
                assert_eq!(classify(&arrival), class);
            }
        }
    }

    #[test]
    fn a_scan_leaves_the_threads_of_the_runtime_after_a_small_response() {
        let sizes = SizePredictor::new();
        for path in ["sys/history", "sys/history/undo", "team/sys/history/local/purge"] {
            let arrival = Arrival { operation: Operation::Update, path, query: &[], body_bytes: 100, remote: "" };
            sizes.record_response(&arrival, 100);
            let bytes = sizes.predict_bytes(&arrival);
            assert_eq!(RequestClass::of(&arrival, bytes), Long, "{path}");
            assert!(bytes > arrival.size_limits().inline, "{path}");
        }
    }
}
