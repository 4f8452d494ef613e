//! Redaction of status endpoints for clients without a valid token.

use serde_json::{Map, Value};

use super::namespace_header::NAMESPACE_HEADER;
use super::parse::{self, RequestHead};
use super::response::HttpResponse;
use coffer_core::{RawRequest, RawResponse};

const STATUS_PATHS: [&str; 4] = ["sys/health", "sys/leader", "sys/seal-status", "sys/unseal"];
const REPLICATION_PATHS: [&str; 3] = ["sys/replication/status", "sys/replication/performance/status", "sys/replication/dr/status"];

/// Something that a listener hides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Redaction {
    /// The addresses of the active node.
    Addresses,
    /// The name of the cluster.
    ClusterName,
    /// The version and the date of the build.
    Version,
    /// The endpoints for the status of replication.
    ReplicationStatus,
}

impl Redaction {
    fn apply(self, body: &mut Map<String, Value>) {
        let blanked: &[&str] = match self {
            Self::Addresses => &["leader_address", "leader_cluster_address"],
            Self::Version => &["version", "coffer_release", "build_date"],
            Self::ClusterName => return body.retain(|name, _| name != "cluster_name"),
            Self::ReplicationStatus => return,
        };
        body.iter_mut().filter(|(name, _)| blanked.contains(&name.as_str())).for_each(|(_, value)| *value = "".into());
    }
}

pub(super) fn hides_endpoint(redactions: &[Redaction], head: &RequestHead, raw: &RawRequest) -> bool {
    redactions.contains(&Redaction::ReplicationStatus) && {
        // The header is a prefix of the path.
        let namespace = parse::header(raw, NAMESPACE_HEADER).unwrap_or_default().trim_matches('/');
        let path = format!("{namespace}/{}", head.path.as_str().trim_end_matches('/'));
        REPLICATION_PATHS.iter().any(|hidden| path.ends_with(hidden))
    }
}

/// Redacts the response of a node-local endpoint.
pub(super) fn redact(redactions: &[Redaction], head: &RequestHead, response: RawResponse) -> RawResponse {
    let body = STATUS_PATHS.contains(&head.path.as_str()).then(|| serde_json::from_slice(&response.body).ok());
    let Some(mut body) = body.flatten() else { return response };
    redactions.iter().for_each(|redaction| redaction.apply(&mut body));
    HttpResponse::json(response.status, &body).into_raw()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::serve::{Api, Options, RequestSource};
    use coffer_core::testing::TestCore;

    #[test]
    fn a_redaction_blanks_only_its_fields() {
        let mut body = coffer_types::object(json!({"leader_address": "a", "leader_cluster_address": "b", "version": "1"}));
        Redaction::Addresses.apply(&mut body);
        assert_eq!(Value::from(body), json!({"leader_address": "", "leader_cluster_address": "", "version": "1"}));
    }

    #[tokio::test]
    async fn only_a_valid_token_sees_what_is_redacted() {
        let test = TestCore::new(&[]).await;
        let all = [Redaction::Addresses, Redaction::ClusterName, Redaction::Version, Redaction::ReplicationStatus];
        let api = Api::new(test.core.clone(), Options::default()).with_redactions(&all);
        for (token, is_valid) in [("", false), ("invalid", false), (test.root.expose().as_str(), true)] {
            let get = async |path: &str| {
                let headers = vec![("x-vault-token".to_owned(), token.into())];
                let raw = RawRequest { method: "GET".to_owned(), uri: format!("/v1/sys/{path}"), headers, ..RawRequest::default() };
                let response =
                    std::sync::Arc::new(api.clone()).respond(raw, RequestSource::Client { unauthenticated_metrics: false }, ()).await;
                (response.status, serde_json::from_slice::<Value>(&response.body).unwrap())
            };
            for path in ["health", "seal-status"] {
                let (status, body) = get(path).await;
                assert_eq!((status, body["version"] != "", body["cluster_name"].is_string()), (200, is_valid, is_valid), "{body}");
            }
            assert_eq!(get("replication/dr/status").await.0, if is_valid { 200 } else { 404 });
        }
    }
}
