//! Changes the IAM policy of a resource for one service account, with compare-and-set. Everything else in the policy stays as it is.

use std::collections::BTreeSet;

use http::header::IF_MATCH;
use http::{HeaderValue, Method};
use serde_json::{Value, json};

use super::client::Client;
use super::resource::{PolicyApi, Resource};
use coffer_sdk::external::rest::{RestError, retry};

/// Names that BigQuery returns for some roles.
const DATASET_ROLES: [(&str, &str); 3] =
    [("OWNER", "roles/bigquery.dataOwner"), ("WRITER", "roles/bigquery.dataEditor"), ("READER", "roles/bigquery.dataViewer")];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    Grant,
    Withdraw,
}

/// Changes the bindings of a policy. Those with a condition belong to others.
fn change_bindings(bindings: &mut Vec<Value>, change: Change, email: &str, role: &str) {
    let member = json!(format!("serviceAccount:{email}"));
    let is_match = |binding: &&mut Value| binding["role"] == role && binding["condition"].is_null();
    match (bindings.iter_mut().find(is_match).and_then(|binding| binding.get_mut("members")?.as_array_mut()), change) {
        (Some(members), Change::Grant) if !members.contains(&member) => members.push(member),
        (Some(members), Change::Withdraw) => members.retain(|other| *other != member),
        (None, Change::Grant) => bindings.push(json!({ "role": role, "members": [member] })),
        _ => {}
    }
    bindings.retain(|binding| binding["members"] != json!([]));
}

/// Changes the access list of a dataset.
fn change_access(access: &mut Vec<Value>, change: Change, email: &str, role: &str) {
    let short_name = DATASET_ROLES.iter().find(|(_, long)| *long == role).map_or(role, |(short, _)| short);
    let is_match = |entry: &Value| {
        entry["userByEmail"] == email && (entry["role"] == role || entry["role"] == short_name) && entry["condition"].is_null()
    };
    match change {
        Change::Grant if access.iter().any(is_match) => {}
        Change::Grant => access.push(json!({ "role": role, "userByEmail": email })),
        Change::Withdraw => access.retain(|entry| !is_match(entry)),
    }
}

/// Reads the policy in the highest version of its resource: with a lower one, a write would remove its conditions.
async fn read(client: &Client<'_>, Resource { service, path, api }: &Resource) -> Result<Value, RestError> {
    let (method, suffix, body) = match api {
        PolicyApi::Post => (Method::POST, ":getIamPolicy", json!({ "options": { "requestedPolicyVersion": 3 } })),
        PolicyApi::Table => (Method::POST, ":getIamPolicy", json!({ "options": { "requestedPolicyVersion": 1 } })),
        PolicyApi::Get => (Method::GET, ":getIamPolicy?options.requestedPolicyVersion=3", Value::Null),
        PolicyApi::ServiceAccount => (Method::POST, ":getIamPolicy?options.requestedPolicyVersion=3", json!({})),
        PolicyApi::Compute => (Method::GET, "/getIamPolicy?optionsRequestedPolicyVersion=3", Value::Null),
        PolicyApi::Bucket => (Method::GET, "/iam?optionsRequestedPolicyVersion=3", Value::Null),
        PolicyApi::Dataset => (Method::GET, "?accessPolicyVersion=3", Value::Null),
    };
    client.call(method, (service, &[path, suffix].concat()), None, &body).await
}

/// Writes the policy, unless it has changed since its `etag` was read.
async fn write(client: &Client<'_>, Resource { service, path, api }: &Resource, policy: Value) -> Result<(), RestError> {
    let etag = policy["etag"].as_str().and_then(|etag| HeaderValue::from_str(etag).ok()).filter(|_| *api == PolicyApi::Dataset);
    let (method, suffix, body) = match api {
        PolicyApi::Post | PolicyApi::Table | PolicyApi::Get | PolicyApi::ServiceAccount => {
            (Method::POST, ":setIamPolicy", json!({ "policy": policy }))
        }
        PolicyApi::Compute => (Method::POST, "/setIamPolicy", json!({ "policy": policy })),
        PolicyApi::Bucket => (Method::PUT, "/iam", policy),
        PolicyApi::Dataset => (Method::PATCH, "?accessPolicyVersion=3", json!({ "access": policy["access"] })),
    };
    client.call(method, (service, &[path, suffix].concat()), etag.map(|etag| (IF_MATCH, etag)), &body).await.map(drop)
}

/// Grants or withdraws roles. Idempotent.
pub(super) async fn update(
    client: &Client<'_>,
    resource: &Resource,
    change: Change,
    email: &str,
    roles: &BTreeSet<String>,
) -> Result<(), RestError> {
    let is_dataset = resource.api == PolicyApi::Dataset;
    let (field, edit) =
        if is_dataset { ("access", change_access as fn(&mut Vec<Value>, Change, &str, &str)) } else { ("bindings", change_bindings as _) };
    let attempt = || async {
        let Value::Object(mut policy) = read(client, resource).await? else {
            return Err(RestError { status: None, text: format!("Google returned no policy of {}", resource.path), retry_after: None });
        };
        let before = policy.get(field).and_then(Value::as_array).cloned().unwrap_or_default();
        let mut entries = before.clone();
        roles.iter().for_each(|role| edit(&mut entries, change, email, role));
        if entries == before {
            return Ok(());
        }
        policy.insert(field.to_owned(), entries.into());
        write(client, resource, policy.into()).await
    };
    // Other services learn of a new service account with a delay.
    retry(|error| error.is_conflict() || (error.is(400) && error.text.contains(email)), attempt).await
}
