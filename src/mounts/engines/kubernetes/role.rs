//! `roles/:name`: namespaces and service account of tokens.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::naming;
use coffer_sdk::kubernetes::Selector;
use coffer_sdk::toolkit::{FromRequest, StoredObject};
use coffer_sdk::{Call, EngineError, FieldData, Reply, Storage};
use coffer_types::Ttl;

/// Stored role. Exactly one of service account, Kubernetes role and rules is set.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Role {
    allowed_kubernetes_namespaces: Vec<String>,
    allowed_kubernetes_namespace_selector: String,
    pub(super) service_account_name: String,
    pub(super) kubernetes_role_name: String,
    pub(super) kubernetes_role_type: RoleKind,
    generated_role_rules: String,
    pub(super) name_template: String,
    pub(super) extra_labels: BTreeMap<String, String>,
    pub(super) extra_annotations: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) token_default_audiences: Vec<String>,
    /// In seconds. Zero: the mount's.
    pub(super) token_default_ttl: u64,
    /// In seconds. Zero: the mount's.
    pub(super) token_max_ttl: u64,
}

/// Type of a Kubernetes role.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) enum RoleKind {
    /// For one namespace.
    #[default]
    Role,
    /// For all namespaces.
    ClusterRole,
}

impl RoleKind {
    pub(super) fn name(self) -> &'static str {
        if self == Self::Role { "Role" } else { "ClusterRole" }
    }
}

/// Returns whether a text is a valid Kubernetes name, which needs no escaping in a URL.
pub(super) fn is_object_name(name: &str) -> bool {
    let is_inner = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-.:".contains(c);
    (1..=253).contains(&name.len()) && name.chars().all(is_inner) && !name.starts_with('.') && !name.contains("..")
}

/// Parses the rules of a role: YAML or JSON with `rules`.
fn rules(text: &str) -> Option<Vec<Value>> {
    let given: Value = serde_yaml_ng::from_str(text).ok()?;
    let rules = given.get("rules")?.as_array()?;
    let is_rule = |rule: &Value| rule.get("verbs").is_some_and(Value::is_array);
    (!rules.is_empty() && rules.iter().all(is_rule)).then(|| rules.clone())
}

impl Role {
    /// Returns the rules of the role to create for a lease, if any.
    pub(super) fn rules(&self) -> Option<Vec<Value>> {
        rules(&self.generated_role_rules)
    }

    /// Returns whether the role lists the namespace. Its selector may allow others.
    pub(super) fn names(&self, namespace: &str) -> bool {
        self.allowed_kubernetes_namespaces.iter().any(|allowed| allowed == "*" || allowed == namespace)
    }

    /// Returns the role's only namespace, if it has exactly one.
    pub(super) fn namespace(&self) -> Option<&str> {
        match self.allowed_kubernetes_namespaces.as_slice() {
            [only] if only != "*" && self.allowed_kubernetes_namespace_selector.is_empty() => Some(only),
            _ => None,
        }
    }

    pub(super) fn selector(&self) -> Option<Selector> {
        Selector::parse(&self.allowed_kubernetes_namespace_selector)
    }

    /// Takes the fields of a request. Omitted fields keep their values.
    fn update(&mut self, data: &FieldData) -> Result<(), EngineError> {
        for (field, list) in [
            ("allowed_kubernetes_namespaces", &mut self.allowed_kubernetes_namespaces),
            ("token_default_audiences", &mut self.token_default_audiences),
        ] {
            *list = data.texts(field)?.unwrap_or(std::mem::take(list));
        }
        for (field, map) in [("extra_labels", &mut self.extra_labels), ("extra_annotations", &mut self.extra_annotations)] {
            *map = data.text_map(field)?.unwrap_or(std::mem::take(map));
        }
        for (field, text) in [
            ("allowed_kubernetes_namespace_selector", &mut self.allowed_kubernetes_namespace_selector),
            ("service_account_name", &mut self.service_account_name),
            ("kubernetes_role_name", &mut self.kubernetes_role_name),
            ("generated_role_rules", &mut self.generated_role_rules),
            ("name_template", &mut self.name_template),
        ] {
            *text = data.text(field)?.unwrap_or(std::mem::take(text));
        }
        for (field, ttl) in [("token_default_ttl", &mut self.token_default_ttl), ("token_max_ttl", &mut self.token_max_ttl)] {
            *ttl = data.ttl(field)?.map_or(*ttl, |given| given.0);
        }
        match data.text("kubernetes_role_type")?.unwrap_or_default().to_lowercase().as_str() {
            "" => {}
            "role" => self.kubernetes_role_type = RoleKind::Role,
            "clusterrole" => self.kubernetes_role_type = RoleKind::ClusterRole,
            _ => return Err(EngineError::invalid("kubernetes_role_type must be either 'Role' or 'ClusterRole'")),
        }
        Ok(())
    }

    fn check(&self) -> Result<(), String> {
        let selector = &self.allowed_kubernetes_namespace_selector;
        if self.allowed_kubernetes_namespaces.is_empty() && selector.is_empty() {
            let fields = "allowed_kubernetes_namespaces or allowed_kubernetes_namespace_selector";
            return Err(format!("one (at least) of {fields} must be set"));
        }
        let whose = [&self.service_account_name, &self.kubernetes_role_name, &self.generated_role_rules];
        if whose.iter().filter(|text| !text.is_empty()).count() != 1 {
            let fields = "service_account_name, kubernetes_role_name or generated_role_rules";
            return Err(format!("one (and only one) of {fields} must be set"));
        }
        let (account, role) = (&self.service_account_name, &self.kubernetes_role_name);
        // Names of roles may have almost any character. They are not part of a URL here.
        if !account.is_empty() && !is_object_name(account) || role.contains(['/', '%']) {
            return Err("service_account_name and kubernetes_role_name must be names that Kubernetes gives".to_owned());
        }
        if self.token_max_ttl > 0 && self.token_default_ttl > self.token_max_ttl {
            let [usual, max] = [self.token_default_ttl, self.token_max_ttl].map(|secs| Ttl(secs).go_string());
            return Err(format!("token_default_ttl {usual} cannot be greater than token_max_ttl {max}"));
        }
        if !selector.is_empty() && self.selector().is_none() {
            return Err("failed to parse 'allowed_kubernetes_namespace_selector' as k8s.io/api/meta/v1/LabelSelector object".to_owned());
        }
        if !self.generated_role_rules.is_empty() && self.rules().is_none() {
            return Err("failed to parse 'generated_role_rules' as k8s.io/api/rbac/v1/Policy object".to_owned());
        }
        Ok(())
    }
}

impl StoredObject for Role {
    const PREFIX: &'static str = "role/";

    fn name(call: &Call<'_>) -> Result<String, EngineError> {
        super::name(call)
    }
}

impl FromRequest for Role {
    fn from_request(existing: Option<Self>, call: &Call<'_>, _: &mut Storage<'_>) -> Result<Self, EngineError> {
        let mut role = existing.unwrap_or_default();
        role.update(call.data())?;
        role.check().map_err(EngineError::Invalid)?;
        naming::name(&role, &super::name(call)?, call)?;
        Ok(role)
    }
}

/// `GET roles/:name`. The response includes the name.
pub(super) fn read(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = super::name(call)?;
    let Some(role) = Role::load(storage, &name)? else { return Ok(Reply::not_found()) };
    let mut data = role.to_response_data();
    data.insert("name".to_owned(), name.into());
    Ok(Reply::data(data))
}
