//! `identity/mfa/method`: what all types of MFA methods have in common.
//!
//! A namespace lists and reads its own methods and those of the namespaces above it, and changes only its own.

use serde_json::{Map, Value, json};

use super::{IdentityApi, NAME_BYTES_MAX, name_in};
use crate::access::identity::rows::all_below;
use crate::access::mfa::VisibleMethod;
use crate::access::mfa::rows::{LoginEnforcement, MfaMethod, Provider, ProviderMethod};
use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint, identity_keys as keys};
use coffer_barrier::Txn;
use coffer_sdk::Operation::{List, Read};
use coffer_sdk::{Call, EngineError, Field, FieldType, Reply};
use coffer_types::{NamespaceId, object};

type Endpoint = SystemEndpoint<MfaMethodApi>;

/// `identity/mfa/method`.
pub struct MfaMethodApi(pub(super) IdentityApi);

pub(super) const METHOD_NAME: Field =
    Field::new("method_name", FieldType::Text, "Name of the method, which clients can send instead of its id. Default: none.");

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("mfa/method", &[List], "Lists all MFA methods.", SyncHandler(|api, call, txn| list(&api.0, call, txn, None)))
        .id("mfa-list-methods"),
    Endpoint::new("mfa/method/:method_id", &[Read], "Reads an MFA method.", SyncHandler(|api, call, txn| read(&api.0, call, txn, None)))
        .id("mfa-read-method-configuration"),
];

impl SystemApi for MfaMethodApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

/// Returns the settings of a method, without its credentials.
fn to_data(VisibleMethod { owner, method }: &VisibleMethod) -> Map<String, Value> {
    let mut data = object(match method {
        MfaMethod::Totp(totp) => json!({
            "issuer": totp.issuer,
            "period": totp.period,
            "key_size": totp.key_size,
            "qr_size": totp.qr_size,
            "algorithm": totp.algorithm.name(),
            "digits": totp.digits,
            "skew": totp.skew,
            "max_validation_attempts": totp.max_validation_attempts,
        }),
        MfaMethod::Provider(ProviderMethod { username_format, provider: Provider::Duo(duo), .. }) => json!({
            "username_format": username_format,
            "mount_accessor": "",
            "api_hostname": duo.api_hostname,
            "push_info": duo.push_info,
            // Vault's name in responses.
            "pushinfo": duo.push_info,
            "use_passcode": duo.use_passcode,
        }),
        MfaMethod::Provider(ProviderMethod { username_format, provider: Provider::Okta(okta), .. }) => json!({
            "username_format": username_format,
            "mount_accessor": "",
            "org_name": okta.org_name,
            "base_url": okta.base_url,
            "primary_email": okta.primary_email,
        }),
        MfaMethod::Provider(ProviderMethod { username_format, provider: Provider::PingId(ping), .. }) => json!({
            "username_format": username_format,
            "idp_url": ping.idp_url,
            "org_alias": ping.org_alias,
            "use_signature": ping.use_signature,
            "admin_url": ping.admin_url,
            "authenticator_url": ping.authenticator_url,
        }),
    });
    data.extend(object(
        json!({ "id": method.id(), "name": method.name(), "type": method.kind(), "namespace_id": owner.id, "namespace_path": owner.path }),
    ));
    data
}

fn methods_in(txn: &mut Txn, namespace: &NamespaceId) -> Result<Vec<MfaMethod>, EngineError> {
    let mut methods = Vec::new();
    for id in all_below(txn, &keys::mfa_methods(namespace))? {
        methods.extend(txn.get_json::<MfaMethod>(&keys::mfa_method(namespace, &id))?);
    }
    Ok(methods)
}

/// Lists the methods of one type, or all.
pub(super) fn list(api: &IdentityApi, call: &Call<'_>, txn: &mut Txn, kind: Option<&str>) -> Result<Reply, EngineError> {
    let mut key_info = Map::new();
    for owner in api.mounts.namespaces()?.lineage(&call.mount.namespace) {
        for method in methods_in(txn, &owner.id)?.into_iter().filter(|method| kind.is_none_or(|kind| kind == method.kind())) {
            key_info.insert(method.id().to_owned(), Value::Object(to_data(&VisibleMethod { owner: owner.clone(), method })));
        }
    }
    Ok(Reply::key_info(key_info))
}

/// Reads the method in the path, if it has the type `kind`.
pub(super) fn read(api: &IdentityApi, call: &Call<'_>, txn: &mut Txn, kind: Option<&str>) -> Result<Reply, EngineError> {
    let visible = api.mfa.method(txn, &call.mount.namespace, call.captures.get("method_id"))?;
    let visible = visible.filter(|visible| kind.is_none_or(|kind| kind == visible.method.kind()));
    Ok(visible.map_or_else(Reply::not_found, |visible| Reply::data(to_data(&visible))))
}

/// Returns the method that a request updates, by its id or else its name; `None` if it creates one.
pub(super) fn existing(call: &Call<'_>, txn: &mut Txn, kind: &str) -> Result<Option<MfaMethod>, EngineError> {
    let id = call.captures.get("method_id");
    if id.is_empty() {
        let Some(name) = name_of(call)?.filter(|name| !name.is_empty()) else { return Ok(None) };
        return Ok(methods_in(txn, &call.mount.namespace.id)?.into_iter().find(|method| method.name() == name && method.kind() == kind));
    }
    match txn.get_json::<MfaMethod>(&keys::mfa_method(&call.mount.namespace.id, id))? {
        Some(method) if method.kind() == kind => Ok(Some(method)),
        _ => Err(EngineError::NotFound(format!("there is no MFA method {id:?} of the type {kind} in this namespace"))),
    }
}

/// Reads the name of a method.
pub(super) fn name_of(call: &Call<'_>) -> Result<Option<String>, EngineError> {
    match name_in(call)?.or(call.data().text("method_name")?) {
        Some(name) if name.len() > NAME_BYTES_MAX => {
            Err(EngineError::Invalid(format!("method_name is longer than {NAME_BYTES_MAX} bytes")))
        }
        name => Ok(name),
    }
}

/// Stores a method in the request's namespace, unless another one there has its name.
pub(super) fn store(call: &Call<'_>, txn: &mut Txn, method: &MfaMethod) -> Result<Reply, EngineError> {
    let (namespace, name) = (&call.mount.namespace.id, method.name());
    if !name.is_empty() && methods_in(txn, namespace)?.iter().any(|other| other.name() == name && other.id() != method.id()) {
        return Err(EngineError::Invalid(format!("another MFA method is called {name:?}")));
    }
    txn.put_json(keys::mfa_method(namespace, method.id()), method);
    let lacks_id = call.captures.get("method_id").is_empty();
    Ok(if lacks_id { Reply::json(json!({ "method_id": method.id() })) } else { Reply::empty() })
}

/// Deletes the method in the path, unless an enforcement of this namespace or below uses it.
pub(super) fn delete(api: &IdentityApi, call: &Call<'_>, txn: &mut Txn, kind: &str) -> Result<Reply, EngineError> {
    let (own, id) = (&call.mount.namespace, call.captures.get("method_id"));
    match api.mfa.method(txn, own, id)? {
        None => return Ok(Reply::empty()),
        Some(visible) if visible.owner.id != own.id => {
            return Err(EngineError::invalid("request namespace does not match method namespace"));
        }
        Some(visible) if visible.method.kind() != kind => {
            return Err(EngineError::Invalid(format!("method ID {id:?} is not of the type {kind}")));
        }
        Some(_) => {}
    }
    let namespaces = api.mounts.namespaces()?;
    for namespace in std::iter::once(own).chain(namespaces.below(&own.path).map(|entry| &entry.namespace)) {
        for name in all_below(txn, &keys::mfa_enforcements(&namespace.id))? {
            let rule: Option<LoginEnforcement> = txn.get_json(&keys::mfa_enforcement(&namespace.id, &name))?;
            if rule.is_some_and(|rule| rule.mfa_method_ids.iter().any(|used| used == id)) {
                let name = [own.relative(&namespace.path), &name].concat();
                return Err(EngineError::Invalid(format!("methodID is still used by the login enforcement {name:?}")));
            }
        }
    }
    txn.delete(keys::mfa_method(&own.id, id));
    Ok(Reply::empty())
}
