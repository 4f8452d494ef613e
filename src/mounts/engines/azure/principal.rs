//! Service principals that Coffer creates: an application, its service principal, role assignments and group memberships.

use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::application::{Application, ApplicationKey};
use super::client::{Client, resource_path};
use coffer_sdk::external::rest::{RestError, encode, found, required, retry};

/// Role assignment, whose id Coffer generates.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Assignment {
    /// Resource id, which begins with the scope.
    pub(super) id: String,
    pub(super) role_id: String,
}

/// Rights of a service principal.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Rights {
    pub(super) assignments: Vec<Assignment>,
    /// Object ids of groups.
    pub(super) groups: Vec<String>,
}

/// Service principal with its application and rights.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Principal {
    pub(super) application: ApplicationKey,
    /// Properties of the application, as Microsoft Graph names them.
    pub(super) properties: Value,
    pub(super) rights: Rights,
    /// Whether to delete application and service principal from the recycle bin too.
    pub(super) permanently_delete: bool,
}

async fn service_principal_id(client: &Client<'_>, application: &Application) -> Result<Option<String>, RestError> {
    let principal = client.find(&format!("servicePrincipals(appId='{}')", encode(&application.client_id))).await?;
    principal.map(|principal| required(&principal, "id").map(str::to_owned)).transpose()
}

async fn ensure_service_principal(client: &Client<'_>, application: &Application) -> Result<String, RestError> {
    if let Some(id) = service_principal_id(client, application).await? {
        return Ok(id);
    }
    let created = client.graph(Method::POST, "servicePrincipals", &json!({ "appId": application.client_id })).await?;
    Ok(required(&created, "id")?.to_owned())
}

impl Rights {
    async fn grant(&self, client: &Client<'_>, principal_id: &str) -> Result<(), RestError> {
        for Assignment { id, role_id } in &self.assignments {
            // With the type, Azure accepts a service principal that is not yet replicated.
            let properties = json!({ "roleDefinitionId": role_id, "principalId": principal_id, "principalType": "ServicePrincipal" });
            let (path, body) = (resource_path(id), json!({ "properties": properties }));
            let is_delay = |error: &RestError| error.is(412) || error.text.contains("PrincipalNotFound");
            match client.retry_replication(is_delay, || client.management(Method::PUT, &path, &body)).await {
                Err(error) if !error.text.contains("RoleAssignmentExists") => return Err(error),
                _ => {}
            }
        }
        let member = json!({ "@odata.id": format!("https://{}/v1.0/directoryObjects/{principal_id}", client.config.cloud().graph) });
        for group in &self.groups {
            let path = format!("groups/{}/members/$ref", encode(group));
            match client
                .retry_replication(|error| error.is_conflict() || error.is(404), || client.graph(Method::POST, &path, &member))
                .await
            {
                Err(error) if !error.text.contains("already exist") => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    async fn unassign(&self, client: &Client<'_>) -> Result<(), RestError> {
        for assignment in &self.assignments {
            found(client.management(Method::DELETE, &resource_path(&assignment.id), &Value::Null).await)?;
        }
        Ok(())
    }

    async fn withdraw(&self, client: &Client<'_>, principal_id: &str) -> Result<(), RestError> {
        for group in &self.groups {
            client.delete(&format!("groups/{}/members/{}/$ref", encode(group), encode(principal_id))).await?;
        }
        self.unassign(client).await
    }
}

impl Principal {
    /// Creates what is missing, and withdraws the `obsolete` rights. Idempotent.
    pub(super) async fn ensure(&self, client: &Client<'_>, obsolete: &Rights) -> Result<Application, RestError> {
        let path = self.application.path();
        let application = match retry(RestError::is_conflict, || client.graph(Method::PATCH, &path, &self.properties)).await? {
            // Only a new application is returned.
            Value::Null => client.retry_replication(|error| error.is(404), || self.application.read(client)).await?,
            created => Application::parse(&created)?,
        };
        // A replica that lacks the new application responds with one of these.
        let is_delay = |error: &RestError| error.is_conflict() || matches!(error.status, Some(400 | 403 | 404));
        let principal_id = client.retry_replication(is_delay, || ensure_service_principal(client, &application)).await?;
        obsolete.withdraw(client, &principal_id).await?;
        self.rights.grant(client, &principal_id).await?;
        Ok(application)
    }

    /// Deletes everything, and reports whether the application existed. Azure ends the group memberships itself.
    pub(super) async fn delete(&self, client: &Client<'_>) -> Result<bool, RestError> {
        // Each step ends access, so a failure of one must not prevent the other.
        let (deleted, unassigned) = (self.delete_application(client).await, self.rights.unassign(client).await);
        unassigned.and(deleted)
    }

    async fn delete_application(&self, client: &Client<'_>) -> Result<bool, RestError> {
        let Some(application) = self.application.find(client).await? else { return Ok(false) };
        let principal_id = service_principal_id(client, &application).await?;
        // This deletes the service principal too.
        client.delete(&format!("applications/{}", encode(&application.object_id))).await?;
        if self.permanently_delete {
            for id in principal_id.iter().chain([&application.object_id]) {
                client.delete(&format!("directory/deletedItems/{}", encode(id))).await?;
            }
        }
        Ok(true)
    }
}
