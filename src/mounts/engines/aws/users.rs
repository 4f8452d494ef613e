//! IAM users for leases. AWS generates the keys, so the response is complete only after the external task.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::AwsTask;
use super::client::{AwsError, AwsRequest, Client};
use super::config::LeaseTimes;
use super::credentials::keys;
use super::role::Role;
use coffer_sdk::{Body, Call, EngineError, LeaseSpec, Reply, Storage};
use coffer_types::fields_of;

/// How long after its creation AWS may still report a user as missing.
const UNSEEN_MS: u64 = 300_000;

/// Data stored with a lease.
#[derive(Serialize, Deserialize)]
pub(super) struct UserLease {
    username: String,
    made_ms: u64,
}

/// Generates the user's name.
pub(super) fn create(
    role_name: &str,
    role: Role,
    username: String,
    call: &Call<'_>,
    storage: &mut Storage<'_>,
) -> Result<Reply, EngineError> {
    let times = LeaseTimes::load(storage)?;
    let leased = UserLease { username: username.clone(), made_ms: call.now.0 };
    let lease = LeaseSpec { ttl: times.lease, max_ttl: times.lease_max, renewable: true, internal: fields_of(&leased) };
    let deed = AwsTask::CreateUser { username, policy_name: role_name.to_owned(), role: Box::new(role) };
    Ok(Reply::from(Body::Leased(Map::new(), lease)).completed_by_task(fields_of(&deed)))
}

/// External task: creates the user with a new key.
pub(super) async fn ensure_user(
    client: &Client<'_>,
    username: &str,
    policy_name: &str,
    role: &Role,
) -> Result<Map<String, Value>, AwsError> {
    let of_user = |action| AwsRequest::new(action).with("UserName", username);
    let user = of_user("CreateUser").with("Path", &role.user_path).with("PermissionsBoundary", &role.permissions_boundary_arn);
    match client.iam(user.with_tags(&role.iam_tags)).await {
        // An earlier attempt has created the user, and perhaps a key that no client received.
        Err(error) if error.is_there() => delete_keys(client, username).await?,
        created => drop(created?),
    }
    for group in &role.iam_groups {
        client.iam(of_user("AddUserToGroup").with("GroupName", group)).await?;
    }
    for arn in &role.policy_arns {
        client.iam(of_user("AttachUserPolicy").with("PolicyArn", arn)).await?;
    }
    if !role.policy_document.is_empty() {
        client.iam(of_user("PutUserPolicy").with("PolicyName", policy_name).with("PolicyDocument", &role.policy_document)).await?;
    }
    let key = client.iam(of_user("CreateAccessKey")).await?;
    Ok(keys(&key.one("AccessKeyId")?, &key.one("SecretAccessKey")?, Value::Null))
}

async fn delete_keys(client: &Client<'_>, username: &str) -> Result<(), AwsError> {
    delete_each(client, username, "ListAccessKeys", "AccessKeyId", "DeleteAccessKey").await
}

/// Deletes everything of a user that `list` returns in `element`.
async fn delete_each(client: &Client<'_>, username: &str, list: &'static str, element: &str, delete: &'static str) -> Result<(), AwsError> {
    // Inline policies are listed without an element name.
    let parameter = if element == "member" { "PolicyName" } else { element };
    for name in client.iam(AwsRequest::new(list).with("UserName", username)).await?.all(element) {
        match client.iam(AwsRequest::new(delete).with("UserName", username).with(parameter, &name)).await {
            Err(error) if error.is_missing() => {}
            deleted => drop(deleted?),
        }
    }
    Ok(())
}

/// Removes a user. AWS requires that its keys, policies and groups are removed first.
async fn delete(client: &Client<'_>, username: &str) -> Result<(), AwsError> {
    delete_keys(client, username).await?;
    delete_each(client, username, "ListGroupsForUser", "GroupName", "RemoveUserFromGroup").await?;
    delete_each(client, username, "ListAttachedUserPolicies", "PolicyArn", "DetachUserPolicy").await?;
    delete_each(client, username, "ListUserPolicies", "member", "DeleteUserPolicy").await?;
    client.iam(AwsRequest::new("DeleteUser").with("UserName", username)).await.map(drop)
}

/// Lease revocation: removes the user.
pub(super) async fn revoke(client: &Client<'_>, leased: &UserLease) -> Result<(), EngineError> {
    match delete(client, &leased.username).await {
        // A new user may not be visible everywhere in AWS yet.
        Err(error) if error.is_missing() && client.now.0 < leased.made_ms + UNSEEN_MS => {
            Err(EngineError::Unavailable(format!("AWS reports no user {}, which may be too new", leased.username)))
        }
        Err(error) if error.is_missing() => Ok(()),
        deleted => Ok(deleted?),
    }
}
