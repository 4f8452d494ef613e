//! Checks that a client can get a useful token once the root token is revoked.

use std::collections::BTreeSet;

use anyhow::ensure;
use serde_json::Value;

use super::request_fields::{texts, writes_below};

const POLICY_FIELDS: [&str; 3] = ["token_policies", "policies", "unregistered_user_policies"];

const BUILT_IN_POLICIES: [&str; 4] = ["default", "root", "response-wrapping", "control-group"];

/// The access that successful requests have created.
#[derive(Default)]
pub struct AccessCheck {
    has_login: bool,
    /// Whether policies may come from elsewhere than these requests.
    has_other_source: bool,
    written_policies: BTreeSet<String>,
    assigned_policies: BTreeSet<String>,
}

impl AccessCheck {
    pub fn record(&mut self, fields: &Value, response: &Value) {
        // Recovery keys generate a root token, and a secondary gets the auth methods of its primary.
        if writes_below(fields, &["secondary/enable", "sys/rotate/recovery", "sys/rekey-recovery-key"]) {
            self.has_login = true;
            self.has_other_source = true;
        }
        self.has_other_source |= writes_below(fields, &["sys/plugins/catalog/auth/"]);
        self.has_login |= writes_below(fields, &["sys/auth/"]) && fields["data"]["type"].is_string();
        if writes_below(fields, &["sys/policies/acl/", "sys/policy/"]) {
            let path = fields["path"].as_str().unwrap_or_default();
            let split = path.split_once("sys/policies/acl/").or_else(|| path.split_once("sys/policy/"));
            self.written_policies.extend(split.map(|(_, name)| name.to_lowercase()));
        }
        if response["auth"]["orphan"] == true {
            self.has_login = true;
            self.has_other_source |= texts(&response["auth"]["policies"]).iter().any(|name| name == "root");
            self.assign(&response["auth"]["policies"]);
        } else if response["auth"].is_null() && writes_below(fields, &["auth/", "identity/"]) {
            POLICY_FIELDS.iter().for_each(|name| self.assign(&fields["data"][name]));
            if writes_below(fields, &["/map/teams/", "/map/users/"]) {
                self.assign(&fields["data"]["value"]);
            }
        }
    }

    fn assign(&mut self, policies: &Value) {
        let names = texts(policies).join(",").to_lowercase();
        self.assigned_policies.extend(names.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned));
    }

    pub fn check(&self) -> anyhow::Result<()> {
        ensure!(self.has_login, "no client could ever log in: no request has enabled an auth method or created an orphan token");
        let has_policy = self.written_policies.iter().any(|name| name == "default" || self.assigned_policies.contains(name));
        ensure!(
            has_policy || self.has_other_source,
            "no client could ever get a permission: no user, role or group has a policy that a request has written. \
             Check the spelling of token_policies, and the names in it"
        );
        let unwritten = self.assigned_policies.difference(&self.written_policies).map(String::as_str);
        let missing: Vec<&str> = unwritten.filter(|name| !BUILT_IN_POLICIES.contains(name)).collect();
        ensure!(
            missing.is_empty() || self.has_other_source,
            "these policies are assigned, but no request has written them: {}. Correct their names, or write them",
            missing.join(", ")
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn passes(path: &str, data: &Value, response: &Value) -> bool {
        let mut access = AccessCheck::default();
        access.record(&json!({"path": "sys/auth/a", "data": {"type": "userpass"}}), &Value::Null);
        access.record(&json!({"path": "sys/policies/acl/Admin"}), &Value::Null);
        access.record(&json!({"path": path, "data": data}), response);
        access.check().is_ok()
    }

    #[test]
    fn a_written_policy_must_reach_a_client() {
        assert!(passes("auth/a/users/u", &json!({"token_policies": "default, ADMIN"}), &Value::Null));
        assert!(!passes("auth/a/users/u", &json!({"token_policies": "supper, admin"}), &Value::Null));
        assert!(passes("auth/a/map/teams/t", &json!({"value": "admin"}), &Value::Null));
        assert!(passes("identity/group", &json!({"policies": ["admin"]}), &Value::Null));
        assert!(passes("sys/policy/default", &Value::Null, &Value::Null));
        assert!(passes("auth/token/create-orphan", &Value::Null, &json!({"auth": {"orphan": true, "policies": ["root"]}})));
        assert!(!passes("auth/token/create", &json!({"policies": ["admin"]}), &json!({"auth": {"orphan": false}})));
        assert!(!passes("secret/a", &json!({"policies": ["admin"]}), &Value::Null));
    }
}
