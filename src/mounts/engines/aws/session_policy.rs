//! Session policies: a session has no rights beyond the policies of its role, and of the role's `iam_groups`.

use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use super::client::{AwsRequest, AwsResponse, Client};
use super::role::Role;
use coffer_sdk::EngineError;

/// Returns the statements of a policy, without their ids, which must be unique in the merged policy.
fn statements(document: &str) -> Option<Vec<Value>> {
    let mut statements = match serde_json::from_str::<Value>(document).ok()?.get_mut("Statement")?.take() {
        Value::Array(statements) => statements,
        statement => vec![statement],
    };
    for statement in &mut statements {
        statement.as_object_mut()?.remove("Sid");
    }
    Some(statements)
}

/// Lists policies of a group. An incomplete list is an error: it may lack a policy that denies something.
async fn list(client: &Client<'_>, action: &'static str, group: &str) -> Result<AwsResponse, EngineError> {
    let response = client.iam(AwsRequest::new(action).with("GroupName", group)).await?;
    if response.all("IsTruncated") == ["true"] {
        return Err(EngineError::invalid(format!("the group {group:?} has too many policies for a session")));
    }
    Ok(response)
}

/// Policies of a session.
pub(super) struct SessionPolicy {
    arns: Vec<String>,
    document: String,
}

impl SessionPolicy {
    /// Adds the policies to the request for a session.
    pub(super) fn limit(&self, request: AwsRequest) -> AwsRequest {
        let request = request.with("Policy", &self.document);
        self.arns.iter().zip(1..).fold(request, |request, (arn, at)| request.with(format!("PolicyArns.member.{at}.arn"), arn))
    }
}

/// Returns the policies of a role. Those of its groups are read now, because sessions have no groups.
pub(super) async fn load(role: &Role, client: &Client<'_>) -> Result<SessionPolicy, EngineError> {
    let (mut arns, mut document, mut merged) = (role.policy_arns.clone(), role.policy_document.clone(), Vec::new());
    for group in &role.iam_groups {
        arns.extend(list(client, "ListAttachedGroupPolicies", group).await?.all("PolicyArn"));
        for name in list(client, "ListGroupPolicies", group).await?.all("member") {
            let request = AwsRequest::new("GetGroupPolicy").with("GroupName", group).with("PolicyName", &name);
            let text = client.iam(request).await?.one("PolicyDocument")?;
            // AWS encodes the document as in a URL; compatible services may not.
            let parsed = statements(&text).or_else(|| statements(&percent_decode_str(&text).decode_utf8().ok()?));
            merged.extend(parsed.ok_or_else(|| EngineError::invalid(format!("the policy {name:?} of the group {group:?} is invalid")))?);
        }
    }
    if !merged.is_empty() {
        if !document.is_empty() {
            merged.extend(statements(&document).ok_or_else(|| EngineError::invalid("policy_document has no valid Statement"))?);
        }
        document = json!({ "Version": "2012-10-17", "Statement": merged }).to_string();
    }
    // Without a policy, the session would have all rights of the AWS role.
    if !role.iam_groups.is_empty() && arns.is_empty() && document.is_empty() {
        return Err(EngineError::invalid("the groups in iam_groups have no policies"));
    }
    arns.sort();
    arns.dedup();
    Ok(SessionPolicy { arns, document })
}
