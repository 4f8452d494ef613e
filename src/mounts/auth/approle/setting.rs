//! Single fields of a role, each with an endpoint of its own, such as `role/NAME/token-ttl` for `token_ttl`.

use serde_json::{Map, Value, json};

use super::role::{self, Role};
use coffer_sdk::{Call, EngineError, FieldData, Operation, Reply, Storage};
use coffer_types::Ttl;

const OLDER_CIDRS: &str = "The \"bound_cidr_list\" field is deprecated and will be removed. Please use \"secret_id_bound_cidrs\" instead.";

/// Returns the field names that the endpoint accepts: the current one, and a deprecated one for some.
fn names(call: &Call<'_>) -> (String, Option<&'static str>) {
    match call.route.pattern.rsplit('/').next().unwrap_or_default() {
        "policies" => ("token_policies".to_owned(), Some("policies")),
        "period" => ("token_period".to_owned(), Some("period")),
        "bound-cidr-list" => ("secret_id_bound_cidrs".to_owned(), Some("bound_cidr_list")),
        part => (part.replace('-', "_"), None),
    }
}

pub(super) fn read(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let Some(role) = Role::load(storage, &role::name(call)?)? else { return Ok(Reply::not_found()) };
    let mut all = role.show();
    all.insert("role_id".to_owned(), json!(role.role_id));
    let (name, older) = names(call);
    if older == Some("bound_cidr_list") {
        return Ok(Reply::json(json!({ "bound_cidr_list": all[&name] })).warn(OLDER_CIDRS));
    }
    let is_shown = |field: &String| *field == name || older == Some(field.as_str());
    Ok(Reply::data(all.into_iter().filter(|(field, _)| is_shown(field)).collect()))
}

pub(super) fn change(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let role_name = role::name(call)?;
    let Some(before) = Role::load(storage, &role_name)? else {
        return if call.operation == Operation::Delete {
            Ok(Reply::empty())
        } else {
            Err(EngineError::NotFound("unsupported path".to_owned()))
        };
    };
    let (name, older) = names(call);
    let sent: Map<String, Value> = match call.operation {
        Operation::Delete => [(name.clone(), first_value(&name))].into_iter().collect(),
        _ => {
            let field = |name: &str| Some((name.to_owned(), call.data().get(name)?.clone()));
            [Some(name.as_str()), older].into_iter().flatten().filter_map(field).collect()
        }
    };
    if sent.is_empty() || name == "role_id" && sent[&name] == "" {
        return Err(EngineError::Invalid(format!("missing {name}")));
    }
    let sent = FieldData(sent);
    check_ttls(&sent, &before)?;
    let mut role = before.clone();
    let warnings = role.update(&sent, call.mount)?;
    role.save(call, storage, &role_name, Some(&before))?;
    Ok(Reply { warnings, ..Reply::empty() })
}

/// Returns the error that Vault uses if only one of the two lifetimes is changed.
fn check_ttls(sent: &FieldData, role: &Role) -> Result<(), EngineError> {
    let (ttl, max_ttl) = (sent.ttl("token_ttl")?, sent.ttl("token_max_ttl")?);
    let now = role.token.grant();
    let is_over = |ttl: Ttl, most: Ttl| most > Ttl::ZERO && ttl > most;
    if ttl.is_some_and(|ttl| is_over(ttl, now.max_ttl)) {
        return Err(EngineError::invalid("token_ttl should not be greater than token_max_ttl"));
    }
    if max_ttl.is_some_and(|most| is_over(now.ttl, most)) {
        return Err(EngineError::invalid("token_max_ttl should be greater than or equal to token_ttl"));
    }
    Ok(())
}

/// Returns the default of a field.
fn first_value(name: &str) -> Value {
    match name {
        "bind_secret_id" => json!(true),
        "token_policies" | "secret_id_bound_cidrs" | "token_bound_cidrs" => json!([]),
        _ => json!(0),
    }
}
