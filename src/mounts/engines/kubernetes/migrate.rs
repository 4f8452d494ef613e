//! Moves in the configuration and roles from Vault and OpenBao.

use serde::Deserialize;
use serde_json::{Map, Value};

use super::objects::CreatedObjects;
use super::role::RoleKind;
use coffer_sdk::migrate::MountImport;
use coffer_types::fields_of;
use coffer_vault_backup::BackupError;

/// Objects that the old server created for a lease.
#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceLease {
    service_account_namespace: String,
    cluster_role_binding: bool,
    created_service_account: String,
    created_role: String,
    created_role_type: RoleKind,
}

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    import.configure("config", |_| {})?;
    import.create_all("roles/", "roles/", "Kubernetes roles", |stored| {
        stored.remove("name");
    })
}

/// A lease of an existing service account has no data, because its token expires by itself.
pub(super) fn migrate_lease(_: &str, mut data: Map<String, Value>) -> Option<Map<String, Value>> {
    // Without a role, the type is empty.
    data.retain(|_, value| value != "");
    let source: SourceLease = serde_json::from_value(data.into()).ok()?;
    if source.created_service_account.is_empty() {
        return Some(Map::new());
    }
    Some(fields_of(&CreatedObjects {
        namespace: source.service_account_namespace,
        name: source.created_service_account,
        kind: source.created_role_type,
        has_role: !source.created_role.is_empty(),
        is_cluster_wide: source.cluster_role_binding,
    }))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use coffer_types::object;

    #[test]
    fn leases_name_the_objects_to_delete() {
        let lease = |service_account: &str, role: &str, kind: &str| {
            let data = json!({
                "role": "dev", "service_account_namespace": "apps", "cluster_role_binding": true, "created_service_account": service_account,
                "created_role_binding": service_account, "created_role": role, "created_role_type": kind,
            });
            migrate_lease("kube_token", object(data)).map(Value::Object)
        };
        let expected = json!({ "namespace": "apps", "name": "v-1", "kind": "ClusterRole", "has_role": true, "is_cluster_wide": true });
        assert_eq!(lease("v-1", "v-1", "ClusterRole"), Some(expected));
        assert_eq!(lease("", "", ""), Some(json!({})), "an existing service account");
    }
}
