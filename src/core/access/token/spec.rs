//! Specification of a new token, and the created token.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::entry::TokenEntry;
use crate::access::ttl::TtlTerms;
use coffer_sdk::{AuthInfo, Entity, TokenKind, union};
use coffer_types::{NamespaceId, Secret, Timestamp, Ttl};

/// Specification of a new token, after all permission checks.
#[derive(Clone, Debug, Default)]
pub struct TokenSpec {
    /// Id of the token, if it isn't random.
    pub id: Option<Secret<String>>,
    /// Service or batch.
    pub kind: TokenKind,
    /// Key of the parent token; `None` for an orphan.
    pub parent: Option<String>,
    /// Home mount of a portable orphan. A child has that of its parent.
    pub home_mount: Option<String>,
    /// Namespace of the token.
    pub namespace: NamespaceId,
    /// Complete request path that creates it.
    pub path: String,
    /// Id of the auth method of a login; empty for none.
    pub mount_id: String,
    /// Display name in audit records.
    pub display_name: String,
    /// Names of policies.
    pub policies: Vec<String>,
    /// Metadata, which lookups return.
    pub meta: BTreeMap<String, String>,
    /// Number of uses; zero for unlimited.
    pub num_uses: u32,
    /// TTL; zero for no expiration, which only root tokens may have.
    pub ttl: Ttl,
    /// TTL settings for renewals.
    pub terms: TtlTerms,
    /// For tokens of a role: the settings that don't come from the role.
    pub own_terms: Option<TtlTerms>,
    /// Whether the token can be renewed.
    pub renewable: bool,
    /// Name of the token role that creates it; empty for none.
    pub role: String,
    /// CIDRs that may use it; empty for any.
    pub bound_cidrs: Vec<String>,
    /// Id of the entity; empty for none.
    pub entity_id: String,
    /// Data that the auth method needs for renewals.
    pub internal: Map<String, Value>,
}

impl TokenSpec {
    /// Returns the specification of a root token that doesn't expire. One with an `id` is for dev mode, and looks as if the API had created
    /// it, as clients expect.
    pub fn root(id: Option<Secret<String>>) -> Self {
        let (path, display_name) = if id.is_some() { ("auth/token/create", "token") } else { ("auth/token/root", "root") };
        Self { id, path: path.to_owned(), display_name: display_name.to_owned(), policies: vec!["root".to_owned()], ..Self::default() }
    }
}

/// Created token. It is valid once its transaction is committed.
#[derive(Clone, Debug)]
pub struct CreatedToken {
    /// The token itself.
    pub token: Secret<String>,
    /// Key of the token's row.
    pub key: String,
    /// Entry of the token.
    pub entry: TokenEntry,
    /// Warnings for the client.
    pub warnings: Vec<String>,
}

impl CreatedToken {
    /// Returns the `auth` block of a response.
    pub fn auth(&self, entity: Option<&Entity>, now: Timestamp) -> AuthInfo {
        auth_block(self.token.clone(), &self.entry, entity, now)
    }
}

/// Returns the `auth` block of a token. `token` is empty for a lookup by accessor.
pub(crate) fn auth_block(token: Secret<String>, entry: &TokenEntry, entity: Option<&Entity>, now: Timestamp) -> AuthInfo {
    let of_identity = entity.map_or(&[][..], |entity| &entity.policies);
    let fields = json!({
        "accessor": entry.accessor,
        "policies": union(&entry.policies, of_identity),
        "token_policies": entry.policies,
        "metadata": if entry.meta.is_empty() { Value::Null } else { json!(entry.meta) },
        "lease_duration": entry.ttl_left(now).0,
        "renewable": entry.renewable,
        "entity_id": entry.entity_id,
        "token_type": entry.kind_name(),
        "orphan": entry.parent.is_empty(),
        "mfa_requirement": null,
        "num_uses": entry.num_uses,
    });
    let mut fields = if let Value::Object(fields) = fields { fields } else { Map::new() };
    if !of_identity.is_empty() {
        fields.insert("identity_policies".to_owned(), json!(of_identity));
    }
    AuthInfo { client_token: token, has_new_entity: false, display_name: entry.display_name.clone(), fields }
}
