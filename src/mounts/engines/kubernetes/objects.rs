//! Objects of a lease in the cluster: a service account, its role binding, and perhaps the role.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::api::Api;
use super::role::RoleKind;
use coffer_sdk::EngineError;

/// API path of roles and bindings.
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";

/// Objects to delete when the lease is revoked. All have the same name.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct CreatedObjects {
    pub(super) namespace: String,
    pub(super) name: String,
    pub(super) kind: RoleKind,
    /// Whether the role was created for the lease.
    pub(super) has_role: bool,
    /// Whether the account is bound in all namespaces.
    pub(super) is_cluster_wide: bool,
}

/// Objects to create.
#[derive(Serialize, Deserialize)]
pub(super) struct ObjectSpec {
    pub(super) made: CreatedObjects,
    /// The role that the account is bound to.
    pub(super) role_name: String,
    /// Rules of the role, if it is created.
    pub(super) rules: Vec<Value>,
    pub(super) labels: BTreeMap<String, String>,
    pub(super) annotations: BTreeMap<String, String>,
    pub(super) token: TokenRequest,
}

/// Settings of a token.
#[derive(Serialize, Deserialize)]
pub(super) struct TokenRequest {
    pub(super) seconds: u64,
    pub(super) audiences: Vec<String>,
}

impl CreatedObjects {
    fn accounts(&self) -> String {
        format!("/api/v1/namespaces/{}/serviceaccounts", self.namespace)
    }

    fn roles(&self) -> String {
        match self.kind {
            RoleKind::Role => format!("{RBAC}/namespaces/{}/roles", self.namespace),
            RoleKind::ClusterRole => format!("{RBAC}/clusterroles"),
        }
    }

    fn bindings(&self) -> String {
        if self.is_cluster_wide {
            format!("{RBAC}/clusterrolebindings")
        } else {
            format!("{RBAC}/namespaces/{}/rolebindings", self.namespace)
        }
    }

    /// Deletes all objects. The service account goes first, which revokes its tokens.
    pub(super) async fn remove(&self, api: &Api<'_>) -> Result<(), EngineError> {
        let roles = self.has_role.then(|| self.roles());
        for all in [self.accounts(), self.bindings()].into_iter().chain(roles) {
            api.delete(&format!("{all}/{}", self.name)).await?;
        }
        Ok(())
    }
}

impl ObjectSpec {
    /// Creates all objects and returns a token.
    pub(super) async fn ensure(&self, api: &Api<'_>) -> Result<Map<String, Value>, EngineError> {
        let CreatedObjects { namespace, name, kind, has_role, is_cluster_wide } = &self.made;
        let metadata = |is_in_namespace: bool| {
            let mut metadata = json!({ "name": name, "labels": self.labels, "annotations": self.annotations });
            if is_in_namespace {
                metadata["namespace"] = json!(namespace);
            }
            metadata
        };
        if *has_role {
            let role = json!({ "kind": kind.name(), "metadata": metadata(*kind == RoleKind::Role), "rules": self.rules });
            api.make(&self.made.roles(), role).await?;
        }
        let binding = json!({
            "kind": if *is_cluster_wide { "ClusterRoleBinding" } else { "RoleBinding" },
            "metadata": metadata(!is_cluster_wide),
            "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": kind.name(), "name": self.role_name },
            "subjects": [{ "kind": "ServiceAccount", "name": name, "namespace": namespace }],
        });
        api.make(&self.made.bindings(), binding).await?;
        api.make(&self.made.accounts(), json!({ "kind": "ServiceAccount", "metadata": metadata(true) })).await?;
        let token = api.token(namespace, name, &self.token).await?;
        Ok(Map::from_iter([("service_account_token".to_owned(), json!(token.token))]))
    }
}
