//! `service_registration "kubernetes"`: labels on the pod of this node, which services can select. The label names are Vault's.

use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Value, json};

use super::Registry;
use crate::server::kubernetes_api::KubernetesApi;
use coffer_core::node::health::{HealthKind, NodeHealth};
use coffer_types::API_VERSION;

/// Interval at which the labels are set again, in case they were changed.
const REPEAT: Duration = Duration::from_secs(60);

/// Configuration of the registration, from the file and the environment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kubernetes {
    /// API server of the pod's cluster.
    pub api: KubernetesApi,
    /// The pod's namespace.
    pub namespace: String,
    /// Name of the pod.
    pub pod_name: String,
}

impl Kubernetes {
    async fn patch(&self, labels: &Value) -> Result<(), String> {
        let path = format!("/api/v1/namespaces/{}/pods/{}", self.namespace, self.pod_name);
        let body = json!({ "metadata": { "labels": labels } }).to_string();
        self.api.call("PATCH", &path, "application/merge-patch+json", body).await.map(drop)
    }
}

/// Returns all labels for a state of the node.
fn labels(NodeHealth { kind: now, leads_dr_secondary }: NodeHealth) -> Value {
    let is_sealed = matches!(now, HealthKind::Uninitialized | HealthKind::Removed | HealthKind::Sealed);
    json!({
        "vault-active": (now == HealthKind::Active || leads_dr_secondary).to_string(),
        "vault-initialized": (now != HealthKind::Uninitialized).to_string(),
        "vault-perf-standby": "false",
        "vault-sealed": is_sealed.to_string(),
        "vault-version": API_VERSION,
    })
}

#[async_trait]
impl Registry for Kubernetes {
    fn name(&self) -> &'static str {
        "kubernetes"
    }

    fn refresh_interval(&self) -> Duration {
        REPEAT
    }

    async fn update(&self, _: Option<NodeHealth>, now: NodeHealth) -> Result<(), String> {
        self.patch(&labels(now)).await
    }

    /// Returns the labels of a stopped node, as Vault sets them.
    async fn deregister(&self) -> Result<(), String> {
        self.patch(&labels(HealthKind::Uninitialized.into())).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::kubernetes_api::tests::api_server;

    #[tokio::test]
    async fn the_pod_is_labelled_with_the_credentials_of_its_service_account() {
        let account = tempfile::tempdir().unwrap();
        let pod = |api| Kubernetes { api, namespace: "ns".into(), pod_name: "vault-0".into() };
        let labels = |body: &str| serde_json::from_str::<Value>(body).unwrap()["metadata"]["labels"].clone();
        let (api, serving) = api_server(account.path(), "200 OK", "{}".into());
        pod(api).update(None, NodeHealth { kind: HealthKind::Closed, leads_dr_secondary: true }).await.unwrap();
        let (head, body) = serving.join().unwrap();
        assert!(head.starts_with("PATCH /api/v1/namespaces/ns/pods/vault-0 HTTP/1.1\r\n"), "{head}");
        let head = head.to_lowercase();
        assert!(
            head.contains("authorization: bearer of the pod\r\n") && head.contains("content-type: application/merge-patch+json"),
            "{head}"
        );
        let expected = json!({
            "vault-active": "true", "vault-initialized": "true", "vault-perf-standby": "false", "vault-sealed": "false",
            "vault-version": API_VERSION,
        });
        assert_eq!(labels(&body), expected);

        let (api, serving) = api_server(account.path(), "403 Forbidden", "{}".into());
        let refused = pod(api).deregister().await.unwrap_err();
        assert!(
            refused.contains("returned status 403 for PATCH /api/v1/namespaces/ns/pods/vault-0") && !refused.contains("of the pod"),
            "{refused}"
        );
        let labels = labels(&serving.join().unwrap().1);
        assert_eq!((&labels["vault-sealed"], &labels["vault-initialized"]), (&json!("true"), &json!("false")));
    }
}
