//! `roles/:name`: rights of new tokens.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use coffer_sdk::external::rest::encode;
use coffer_sdk::toolkit::{FromRequest, StoredObject, with_fields};
use coffer_sdk::{Call, EngineError, Storage};
use coffer_types::{Ttl, fields_of};

/// Stored role.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Role {
    policies: Vec<String>,
    consul_roles: Vec<String>,
    service_identities: Vec<String>,
    node_identities: Vec<String>,
    consul_namespace: String,
    partition: String,
    local: bool,
    pub(super) ttl: Ttl,
    pub(super) max_ttl: Ttl,
}

impl StoredObject for Role {
    const PREFIX: &'static str = "roles/";

    fn to_response_data(&self) -> Map<String, Value> {
        let mut data = fields_of(self);
        data.insert("consul_policies".to_owned(), self.policies.clone().into());
        data.insert("lease".to_owned(), self.ttl.0.into());
        data.insert("token_type".to_owned(), "client".into());
        data
    }
}

impl FromRequest for Role {
    /// Omitted fields get their defaults.
    fn from_request(_: Option<Self>, call: &Call<'_>, _: &mut Storage<'_>) -> Result<Self, EngineError> {
        let data = call.data();
        let is_old = data.text("policy")?.is_some_and(|policy| !policy.is_empty());
        if is_old || data.text("token_type")?.is_some_and(|kind| kind != "client") {
            let text =
                "policy and other values of token_type than client are for Consul before 1.4: set policies, such as global-management";
            return Err(EngineError::invalid(text));
        }
        let mut role = with_fields(&Self::default(), super::ROLE, data)?;
        if let Some(policies) = data.texts("consul_policies")?.filter(|policies| !policies.is_empty()) {
            role.policies = policies;
        }
        // In one text, commas separate datacenters.
        if let Some(Value::String(text)) = data.get("service_identities") {
            role.service_identities = text.split(';').map(str::trim).filter(|part| !part.is_empty()).map(str::to_owned).collect();
        }
        if data.ttl("ttl")?.is_none() {
            role.ttl = data.ttl("lease")?.unwrap_or_default();
        }
        if [&role.policies, &role.consul_roles, &role.service_identities, &role.node_identities].iter().all(|rights| rights.is_empty()) {
            return Err(EngineError::invalid("a role needs policies, consul_roles, service_identities or node_identities"));
        }
        Ok(role)
    }
}

impl Role {
    /// Returns the query that selects the namespace and partition of the tokens; empty for the default ones.
    pub(super) fn tenancy(&self) -> String {
        let parameters =
            [("ns", &self.consul_namespace), ("partition", &self.partition)].into_iter().filter(|(_, value)| !value.is_empty());
        parameters
            .zip(['?', '&'])
            .map(|((name, value), separator)| format!("{separator}{name}={}", encode(value)))
            .collect::<Vec<_>>()
            .concat()
    }

    /// Returns the fields of a new token.
    pub(super) fn token(&self) -> Value {
        let nodes = self.node_identities.iter().map(|identity| {
            let (name, datacenter) = identity.split_once(':').unwrap_or((identity, ""));
            json!({ "NodeName": name, "Datacenter": datacenter })
        });
        let named = |names: &[String]| names.iter().map(|name| json!({ "Name": name })).collect::<Vec<_>>();
        let services = self.service_identities.iter().map(|identity| {
            let (name, datacenters) = identity.split_once(':').unwrap_or((identity, ""));
            let datacenters: Vec<_> = datacenters.split(',').filter(|name| !name.is_empty()).collect();
            json!({ "ServiceName": name, "Datacenters": datacenters })
        });
        let mut token = json!({
            "Policies": named(&self.policies),
            "Roles": named(&self.consul_roles),
            "ServiceIdentities": services.collect::<Vec<_>>(),
            "Local": self.local,
        });
        // Consul before 1.8 rejects the field.
        if !self.node_identities.is_empty() {
            token["NodeIdentities"] = nodes.collect();
        }
        token
    }
}
