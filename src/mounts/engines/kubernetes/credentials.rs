//! `creds/:name`: a token of an existing service account, or of one created for the lease.

use serde_json::{Map, Value, json};

use super::api::Api;
use super::config::Config;
use super::objects::{CreatedObjects, ObjectSpec, TokenRequest};
use super::role::{Role, RoleKind, is_object_name};
use super::{Kubernetes, name, naming};
use coffer_sdk::toolkit::StoredObject;
use coffer_sdk::{Body, Call, EngineError, LeaseSpec, Reply, Storage};
use coffer_types::{Timestamp, Ttl, fields_of, object};

/// Label for the owner of an object, as Kubernetes recommends it.
const MANAGED_BY: (&str, &str) = ("app.kubernetes.io/managed-by", "coffer");

/// Returns the TTL of a token, and a warning if it is shorter than requested.
fn token_ttl(role: &Role, call: &Call<'_>) -> Result<(Ttl, Option<String>), EngineError> {
    let requested = call.data().ttl("ttl")?.filter(|ttl| *ttl != Ttl::ZERO);
    let usual = if role.token_default_ttl > 0 { Ttl(role.token_default_ttl) } else { call.mount.default_ttl };
    let max = if role.token_max_ttl > 0 { Ttl(role.token_max_ttl).min(call.mount.max_ttl) } else { call.mount.max_ttl };
    let ttl = requested.unwrap_or(usual);
    let warning = format!("ttl of {ttl} is greater than the maximum of {max}; capping accordingly");
    Ok((ttl.min(max), (ttl > max).then_some(warning)))
}

/// `POST creds/:name`.
pub(super) async fn create(engine: &Kubernetes, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (role_name, data) = (name(call)?, call.data());
    let role = Role::load(storage, &role_name)?.ok_or_else(|| EngineError::invalid(format!("role '{role_name}' does not exist")))?;
    let namespace = data.text("kubernetes_namespace")?.filter(|namespace| !namespace.is_empty());
    let missing = || EngineError::invalid("'kubernetes_namespace' is required unless the Vault role has a single namespace specified");
    let namespace = namespace.or_else(|| role.namespace().map(str::to_owned)).ok_or_else(missing)?;
    let config = Config::load(storage)?;
    let api = Api { config: &config, mount: &engine.mount };
    if !is_object_name(&namespace) || !is_allowed(&role, &namespace, &api).await? {
        let fields = "allowed_kubernetes_namespaces or does not match role's label selector allowed_kubernetes_namespace_selector";
        return Err(EngineError::invalid(format!("kubernetes_namespace '{namespace}' is not present in role's {fields}")));
    }
    let is_cluster_wide = data.flag("cluster_role_binding")?.unwrap_or(false);
    if is_cluster_wide && role.kubernetes_role_type == RoleKind::Role {
        return Err(EngineError::invalid("a ClusterRoleBinding cannot ref a Role"));
    }
    let (ttl, warning) = token_ttl(&role, call)?;
    let audiences = data.texts("audiences")?.filter(|audiences| !audiences.is_empty());
    let token = TokenRequest { seconds: ttl.0, audiences: audiences.unwrap_or_else(|| role.token_default_audiences.clone()) };
    let reply = match role.service_account_name.as_str() {
        "" => account(&role, &role_name, TokenTarget { namespace, is_cluster_wide }, token, call)?,
        known => {
            let created = api.token(&namespace, known, &token).await?;
            let mut data = response_data(&namespace, known);
            data.insert("service_account_token".to_owned(), json!(created.token));
            // The cluster may shorten the TTL.
            let end = Timestamp::parse_rfc3339(&created.expiration_timestamp).unwrap_or(call.now.plus(ttl));
            let ttl = Ttl(end.since(call.now).as_secs().clamp(1, ttl.0));
            Body::Leased(data, LeaseSpec { ttl, max_ttl: ttl, ..LeaseSpec::default() }).into()
        }
    };
    Ok(warning.into_iter().fold(reply, Reply::warn))
}

async fn is_allowed(role: &Role, namespace: &str, api: &Api<'_>) -> Result<bool, EngineError> {
    match role.selector() {
        _ if role.names(namespace) => Ok(true),
        Some(selector) => Ok(selector.selects(&api.labels(namespace).await?)),
        None => Ok(false),
    }
}

/// Namespace and scope of a service account.
struct TokenTarget {
    namespace: String,
    is_cluster_wide: bool,
}

/// Prepares the objects of a lease.
fn account(role: &Role, role_name: &str, target: TokenTarget, token: TokenRequest, call: &Call<'_>) -> Result<Reply, EngineError> {
    let (name, rules) = (naming::name(role, role_name, call)?, role.rules());
    let TokenTarget { namespace, is_cluster_wide } = target;
    let data = response_data(&namespace, &name);
    let created =
        CreatedObjects { namespace, name: name.clone(), kind: role.kubernetes_role_type, has_role: rules.is_some(), is_cluster_wide };
    let ttl = Ttl(token.seconds);
    let lease = LeaseSpec { ttl, max_ttl: ttl, renewable: false, internal: fields_of(&created) };
    let mut labels = role.extra_labels.clone();
    labels.entry(MANAGED_BY.0.to_owned()).or_insert_with(|| MANAGED_BY.1.to_owned());
    let objects = ObjectSpec {
        made: created,
        role_name: if rules.is_some() { name } else { role.kubernetes_role_name.clone() },
        rules: rules.unwrap_or_default(),
        labels,
        annotations: role.extra_annotations.clone(),
        token,
    };
    Ok(Reply::from(Body::Leased(data, lease)).completed_by_task(fields_of(&objects)))
}

fn response_data(namespace: &str, account: &str) -> Map<String, Value> {
    object(json!({ "service_account_name": account, "service_account_namespace": namespace }))
}
