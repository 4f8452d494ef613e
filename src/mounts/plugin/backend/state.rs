//! Plugin state in leases and tokens. JSON stays text, so that its numbers return unchanged.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::request::connection;
use super::{PluginRequest, nanos};
use crate::wire::pb;
use coffer_sdk::{ClientConnection, Grant, LeaseSpec, Mount};
use coffer_types::{Timestamp, Ttl};

/// Internal data of a lease.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseState {
    /// Path of the request, below the mount.
    pub path: String,
    /// Data of the response.
    pub data: String,
    /// The plugin's own data.
    pub internal_data: String,
}

/// Internal data of a token.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LoginState {
    /// Path of the login, below the mount.
    pub path: String,
    /// The plugin's own data.
    pub internal_data: String,
    /// Name of the entity alias.
    pub alias: String,
    /// Metadata of the entity alias.
    pub alias_metadata: BTreeMap<String, String>,
    /// Names of the group aliases.
    pub groups: Vec<String>,
}

/// Renewal of a token.
#[derive(Clone)]
pub struct TokenRenewal<'a> {
    /// The token's properties, with a [`LoginState`] as internal data.
    pub token: Grant,
    /// Token accessor.
    pub accessor: &'a str,
    /// Empty for a token without an entity.
    pub entity_id: &'a str,
    /// Time of the login.
    pub issued: Timestamp,
    /// The requested TTL.
    pub increment: Ttl,
    /// Connection of the renewal.
    pub client: &'a ClientConnection,
}

impl LeaseState {
    /// Creates the request that renews the lease `id` by `increment`, or revokes it without one.
    pub fn request(
        self,
        (mount, name): (&Mount, &str),
        id: &str,
        spec: &LeaseSpec,
        issued: Timestamp,
        increment: Option<Ttl>,
    ) -> PluginRequest {
        let lease =
            pb::LeaseOptions { renewable: spec.renewable, ..lease_options(spec.ttl, spec.max_ttl, issued, increment.unwrap_or_default()) };
        PluginRequest(pb::Request {
            data: or_null(self.data),
            secret: Some(pb::Secret { lease: Some(lease), internal_data: or_null(self.internal_data), lease_id: id.to_owned() }),
            ..PluginRequest::new(if increment.is_some() { "renew" } else { "revoke" }, &self.path, mount, name).0
        })
    }
}

impl LoginState {
    /// Creates the request that renews the token.
    pub fn request(self, (mount, name): (&Mount, &str), renewal: TokenRenewal<'_>) -> PluginRequest {
        let TokenRenewal { token, accessor, entity_id, issued, increment, client } = renewal;
        let alias =
            |alias| pb::Alias { name: alias, mount_type: name.to_owned(), mount_accessor: mount.accessor.clone(), ..pb::Alias::default() };
        let auth = pb::Auth {
            lease: Some(lease_options(token.ttl, token.max_ttl, issued, increment)),
            internal_data: or_null(self.internal_data),
            display_name: token.display_name,
            policies: token.policies.clone(),
            token_policies: token.policies,
            metadata: token.metadata,
            accessor: accessor.to_owned(),
            entity_id: entity_id.to_owned(),
            period: nanos(token.period),
            explicit_max_ttl: nanos(token.explicit_max_ttl),
            alias: (!self.alias.is_empty()).then(|| pb::Alias { metadata: self.alias_metadata, ..alias(self.alias) }),
            group_aliases: self.groups.into_iter().map(alias).collect(),
            bound_cidrs: token.bound_cidrs,
            token_type: 1,
            ..pb::Auth::default()
        };
        let base = PluginRequest::new("renew", &self.path, mount, name).0;
        PluginRequest(pb::Request { auth: Some(auth), connection: Some(connection(client)), ..base })
    }
}

fn lease_options(ttl: Ttl, max_ttl: Ttl, issued: Timestamp, increment: Ttl) -> pb::LeaseOptions {
    let issue_time = Some(pb::Timestamp { seconds: issued.secs().cast_signed(), nanos: 0 });
    pb::LeaseOptions { ttl: nanos(ttl), max_ttl: nanos(max_ttl), renewable: true, increment: nanos(increment), issue_time }
}

fn or_null(json: String) -> String {
    if json.is_empty() { "null".to_owned() } else { json }
}
