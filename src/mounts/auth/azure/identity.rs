//! Identity and resource in the claims of a Microsoft Entra token. Pure.
//!
//! For a system-assigned identity, `xms_mirid` is the resource id of the resource that has the identity. For a user-assigned identity, `xms_mirid` is
//! the identity's own resource id, and `xms_az_rid` that of the resource.

use serde_json::Value;

use super::resource::Resource;
use coffer_crypto::jws::{Claims, JwtError};
use coffer_types::limits::LOGIN_NAME_BYTES_MAX;

/// Maximum number of groups. Entra includes at most 200 in a token.
const GROUPS_MAX: usize = 1000;

/// Managed identity or service principal.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ManagedIdentity {
    /// Unique id, which is the name of the entity alias.
    pub(super) object_id: String,
    /// Application id, or empty.
    pub(super) app_id: String,
    pub(super) groups: Vec<String>,
    /// `xms_mirid`.
    pub(super) own: Option<Resource>,
    /// `xms_az_rid`.
    runs_on: Option<Resource>,
}

impl ManagedIdentity {
    /// Reads the identity from claims.
    ///
    /// # Errors
    /// If the claims contain no valid identity.
    pub(super) fn of(claims: &Claims) -> Result<Self, JwtError> {
        let text = |name: &str| claims.get(name).and_then(Value::as_str).unwrap_or_default();
        let groups = claims.get("groups").and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default();
        let groups: Vec<String> = groups.iter().filter_map(Value::as_str).filter(|group| !group.is_empty()).map(str::to_owned).collect();
        let object_id = text("oid").to_owned();
        if object_id.is_empty() || object_id.len() > LOGIN_NAME_BYTES_MAX || groups.len() > GROUPS_MAX {
            return Err(JwtError::new("it has no valid oid, or too many groups"));
        }
        let [own, runs_on] = ["xms_mirid", "xms_az_rid"].map(|name| Resource::parse(text(name)));
        Ok(Self { object_id, app_id: text("appid").to_owned(), groups, own, runs_on })
    }

    /// Reports whether the token was issued to `resource`, or to a virtual machine of that scale set.
    pub(super) fn runs_on(&self, resource: &Resource) -> bool {
        self.runs_on.iter().chain(&self.own).any(|named| resource.has(named))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn identity_and_resource_are_read_from_claims() {
        let of = |claims: Value| ManagedIdentity::of(claims.as_object().unwrap());
        let id = |rest: &str| format!("/subscriptions/11111111-2222-3333-4444-555555555555/resourcegroups/shop/providers/{rest}");
        let [machine, other] = ["web", "other"].map(|name| id(&format!("Microsoft.Compute/virtualMachines/{name}")));
        let runs_on = |result: &ManagedIdentity| [&machine, &other].map(|id| result.runs_on(&Resource::parse(id).unwrap()));
        let systems = of(json!({ "oid": "o1", "appid": "a1", "groups": ["g1", "", 5], "xms_mirid": machine })).unwrap();
        assert_eq!(
            (systems.object_id.as_str(), systems.app_id.as_str(), systems.groups.as_slice()),
            ("o1", "a1", ["g1".to_owned()].as_slice())
        );
        assert_eq!(runs_on(&systems), [true, false]);
        let own = id("Microsoft.ManagedIdentity/userAssignedIdentities/shop");
        assert_eq!(runs_on(&of(json!({ "oid": "o1", "xms_mirid": own, "xms_az_rid": machine })).unwrap()), [true, false]);
        assert_eq!(runs_on(&of(json!({ "oid": "o1" })).unwrap()), [false, false]);
        assert!(of(json!({ "sub": "o1" })).is_err() && of(json!({ "oid": "" })).is_err());
    }
}
