//! `azure_roles` and `azure_groups` of a role: parses them, and completes names and ids with those in Azure.

use http::Method;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::client::{Client, filter, resource_path};
use coffer_sdk::external::rest::{encode, found, required};
use coffer_sdk::{EngineError, FieldData};
use coffer_types::explain_json_error;

/// Most Azure roles, and most groups, of a role. Each needs a request for each lease, within the timeout of an external task.
const RIGHTS_MAX: usize = 50;

/// Role of Azure at a scope.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct AzureRole {
    role_name: String,
    pub(super) role_id: String,
    pub(super) scope: String,
}

/// Group of Microsoft Entra.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct AzureGroup {
    group_name: String,
    pub(super) object_id: String,
}

/// Parses a field with a list in JSON, also within a text.
fn parse<T: DeserializeOwned>(data: &FieldData, field: &str) -> Result<Option<Vec<T>>, EngineError> {
    let parsed: Result<Vec<T>, _> = match data.get(field) {
        None => return Ok(None),
        Some(Value::String(text)) => serde_json::from_str(text),
        Some(list) => serde_json::from_value(list.clone()),
    };
    match parsed {
        Err(error) => Err(EngineError::invalid(format!("{field} must be a list of objects in JSON: {}", explain_json_error(&error)))),
        Ok(list) if list.len() > RIGHTS_MAX => Err(EngineError::invalid(format!("{field} has more than {RIGHTS_MAX} entries"))),
        Ok(list) => Ok(Some(list)),
    }
}

/// Returns the only one of the `objects` that a search by `field` has found.
fn only(mut objects: Vec<Value>, kind: &str, (field, value): (&str, &str)) -> Result<Value, EngineError> {
    if objects.len() > 1 {
        return Err(EngineError::invalid(format!("multiple matches found for {field}: '{value}'. Specify the {kind} by its id instead")));
    }
    objects.pop().ok_or_else(|| EngineError::invalid(format!("no {kind} found for {field}: '{value}'")))
}

fn listed(response: &Value) -> Vec<Value> {
    response["value"].as_array().cloned().unwrap_or_default()
}

/// Reads `azure_roles` of a request.
pub(super) async fn roles(client: &Client<'_>, data: &FieldData) -> Result<Option<Vec<AzureRole>>, EngineError> {
    let Some(requested) = parse::<AzureRole>(data, "azure_roles")? else { return Ok(None) };
    let mut roles = Vec::new();
    for AzureRole { role_name, role_id, scope } in requested {
        if scope.is_empty() || [&scope, &role_id].iter().any(|id| id.split('/').any(|segment| segment == "..")) {
            return Err(EngineError::invalid("each entry of azure_roles needs a scope such as /subscriptions/ID"));
        }
        let definition = if role_id.is_empty() {
            let (subscription, filter) = (&client.config.subscription_id, filter("roleName", &role_name));
            let path = format!("/subscriptions/{subscription}/providers/Microsoft.Authorization/roleDefinitions?{filter}");
            only(listed(&client.management(Method::GET, &path, &Value::Null).await?), "role", ("role_name", &role_name))?
        } else {
            let definition = found(client.management(Method::GET, &resource_path(&role_id), &Value::Null).await)?;
            only(Vec::from_iter(definition), "role", ("role_id", &role_id))?
        };
        let role_name = required(&definition["properties"], "roleName")?.to_owned();
        let role = AzureRole { role_name, role_id: required(&definition, "id")?.to_owned(), scope };
        if roles.contains(&role) {
            return Err(EngineError::invalid(format!("duplicate role_id and scope: '{}', '{}'", role.role_id, role.scope)));
        }
        roles.push(role);
    }
    Ok(Some(roles))
}

/// Reads `azure_groups` of a request.
pub(super) async fn groups(client: &Client<'_>, data: &FieldData) -> Result<Option<Vec<AzureGroup>>, EngineError> {
    let Some(requested) = parse::<AzureGroup>(data, "azure_groups")? else { return Ok(None) };
    let mut groups = Vec::new();
    for AzureGroup { group_name, object_id } in requested {
        let group = if object_id.is_empty() {
            let path = format!("groups?{}", filter("displayName", &group_name));
            only(listed(&client.graph(Method::GET, &path, &Value::Null).await?), "group", ("group_name", &group_name))?
        } else {
            only(Vec::from_iter(client.find(&format!("groups/{}", encode(&object_id))).await?), "group", ("object_id", &object_id))?
        };
        let group = AzureGroup { group_name: required(&group, "displayName")?.to_owned(), object_id: required(&group, "id")?.to_owned() };
        if groups.contains(&group) {
            return Err(EngineError::invalid(format!("duplicate object_id '{}'", group.object_id)));
        }
        groups.push(group);
    }
    Ok(Some(groups))
}
