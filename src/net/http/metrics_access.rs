//! Listeners that serve only `sys/metrics`, or everything else.

use super::parse;
use super::response::HttpResponse;
use coffer_core::RawRequest;
use coffer_sdk::Operation;

const METRICS: &str = "sys/metrics";

/// `metrics_only` and `disallow_metrics` of a listener.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MetricsAccess {
    /// Metrics are served like any other path.
    #[default]
    Allowed,
    /// No other path is served.
    Only,
    /// Metrics are not served.
    Denied,
}

impl MetricsAccess {
    /// Returns the response to a request that the listener doesn't serve.
    pub(super) fn rejection(self, raw: &RawRequest) -> Option<HttpResponse> {
        // The namespace is a prefix of the path.
        let target = || {
            let (namespace, head) = (parse::namespace(raw).ok()?, parse::head(raw).ok()?);
            Some((head.operation, format!("{namespace}{}", head.path)))
        };
        match self {
            Self::Allowed => None,
            Self::Only => {
                let is_served = target().is_some_and(|(operation, path)| operation == Operation::Read && path == METRICS);
                (!is_served).then(|| HttpResponse::error(404, "this listener serves only metrics"))
            }
            Self::Denied => {
                let is_denied = parse::head(raw).is_ok_and(|head| head.path.as_str() == METRICS)
                    || target().is_some_and(|(_, path)| path.trim_end_matches('/') == METRICS);
                is_denied.then(|| HttpResponse::error(403, "this listener serves no metrics"))
            }
        }
    }
}

/// Replaces `metrics_path` in `uri` with the path of the API.
pub(super) fn resolve_alias(uri: &mut String, metrics_path: &str) {
    if uri.split('?').next() == Some(metrics_path) {
        uri.replace_range(..metrics_path.len(), &format!("/v1/{METRICS}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_the_path_is_judged_alike() {
        for (method, uri, namespace, only, denied) in [
            ("GET", "/v1/sys/metrics?format=prometheus", "", None, Some(403)),
            ("GET", "/v1/sys/%6detrics", "root", None, Some(403)),
            ("GET", "/v1/metrics", "sys", None, Some(403)),
            ("GET", "/v1/sys/metrics", "secret", Some(404), Some(403)),
            ("PUT", "/v1/sys/metrics", "", Some(404), Some(403)),
            ("GET", "/v1/secret/sys/metrics", "", Some(404), None),
            ("GET", "/v1/sys/health", "", Some(404), None),
            ("GET", "/ui/", "", Some(404), None),
        ] {
            let headers = vec![("x-vault-namespace".to_owned(), namespace.into())];
            let raw = RawRequest { method: method.to_owned(), uri: uri.to_owned(), headers, ..RawRequest::default() };
            let status = |access: MetricsAccess| access.rejection(&raw).map(|response| response.status);
            assert_eq!((status(MetricsAccess::Only), status(MetricsAccess::Denied)), (only, denied), "{method} {uri} {namespace}");
        }
    }
}
