//! `roles/:name`: rights of new service principals, or the application that gets new passwords.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::application::ApplicationKey;
use super::client::Client;
use super::config::Config;
use super::endpoints::ROLE;
use super::principal::{Assignment, Principal, Rights};
use super::rights::{self, AzureGroup, AzureRole};
use super::{Azure, AzureTask};
use coffer_crypto::Entropy;
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::mount_identity::CloudLogin;
use coffer_sdk::toolkit::{StoredObject, name_in_path, with_fields};
use coffer_sdk::undo::{Undo, UndoOutcome, restore_row};
use coffer_sdk::{Call, EngineError, Reply, Storage};
use coffer_types::{Ttl, fields_of};

const AUDIENCES: [&str; 4] = ["AzureADMyOrg", "AzureADMultipleOrgs", "AzureADandPersonalMicrosoftAccount", "PersonalMicrosoftAccount"];
/// Longest tag that Microsoft Graph accepts, in characters.
const TAG_MAX: usize = 256;

/// Stored role.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Role {
    azure_roles: Vec<AzureRole>,
    azure_groups: Vec<AzureGroup>,
    /// Application that gets a password for each lease. Empty: each lease has its own.
    pub(super) application_object_id: String,
    sign_in_audience: String,
    tags: Vec<String>,
    pub(super) ttl: Ttl,
    max_ttl: Ttl,
    explicit_max_ttl: Ttl,
    permanently_delete: bool,
    pub(super) persist_app: bool,
    /// With `persist_app`: the service principal of the role.
    pub(super) persisted: Option<Principal>,
    /// Rights of `persisted` that the role no longer has, until they are withdrawn.
    obsolete: Rights,
}

impl StoredObject for Role {
    const PREFIX: &'static str = "roles/";

    fn name(call: &Call<'_>) -> Result<String, EngineError> {
        name_in_path(call, "name").map(str::to_lowercase)
    }

    fn to_response_data(&self) -> Map<String, Value> {
        let mut data = fields_of(self);
        data.retain(|field, _| field != "persisted" && field != "obsolete");
        data
    }
}

/// Restores a role, unless it has a service principal: an undo changes nothing in Azure.
pub(super) fn undo(undo: &mut Undo<'_>) -> Result<UndoOutcome, EngineError> {
    let (former, current) = undo.load::<Role>()?;
    if former.iter().chain(&current).all(|role| role.persisted.is_none()) {
        return restore_row(undo);
    }
    if former.map(|role| role.to_response_data()) == current.map(|role| role.to_response_data()) {
        return Ok(UndoOutcome::Unchanged);
    }
    Ok(UndoOutcome::Kept("its service principal was changed in Azure: read the former role, and write it again".to_owned()))
}

/// Generates a name for an application or a password.
pub(super) fn unique_name(entropy: &dyn Entropy) -> String {
    format!("vault-{}", random_uuid(entropy))
}

impl Role {
    /// Returns the maximum TTL of leases; zero for the mount's.
    pub(super) fn lease_max_ttl(&self) -> Ttl {
        [self.max_ttl, self.explicit_max_ttl].into_iter().filter(|ttl| *ttl != Ttl::ZERO).min().unwrap_or_default()
    }

    /// Returns a service principal with the rights of the role. Reuses those of the `existing` assignments that the role has.
    pub(super) fn principal(&self, application: ApplicationKey, existing: &[Assignment], entropy: &dyn Entropy) -> Principal {
        let assignment = |AzureRole { role_id, scope, .. }: &AzureRole| {
            let prefix = format!("{}/providers/Microsoft.Authorization/roleAssignments/", scope.trim_end_matches('/'));
            let same = existing.iter().find(|assignment| assignment.role_id == *role_id && assignment.id.starts_with(&prefix));
            same.cloned().unwrap_or_else(|| Assignment { id: prefix + &random_uuid(entropy), role_id: role_id.clone() })
        };
        let mut properties = json!({ "tags": self.tags });
        if let ApplicationKey::UniqueName(name) = &application {
            properties["displayName"] = json!(name);
        }
        if !self.sign_in_audience.is_empty() {
            properties["signInAudience"] = json!(self.sign_in_audience);
        }
        let groups = self.azure_groups.iter().map(|group| group.object_id.clone()).collect();
        let rights = Rights { assignments: self.azure_roles.iter().map(assignment).collect(), groups };
        Principal { application, properties, rights, permanently_delete: self.permanently_delete }
    }

    /// Sets the rights of the persisted service principal to the role's, and records the obsolete ones.
    fn update_persisted(&mut self, entropy: &dyn Entropy) {
        let (application, before) = match self.persisted.take() {
            Some(principal) => (principal.application, principal.rights),
            None => (ApplicationKey::UniqueName(unique_name(entropy)), Rights::default()),
        };
        let principal = self.principal(application, &before.assignments, entropy);
        self.obsolete.assignments.extend(before.assignments.into_iter().filter(|old| !principal.rights.assignments.contains(old)));
        self.obsolete.groups.extend(before.groups);
        self.obsolete.groups.retain(|old| !principal.rights.groups.contains(old));
        self.persisted = Some(principal);
    }

    /// Checks the settings that need no request to Azure.
    fn check(&self, existing: &Self) -> Result<(), String> {
        let ttls = [("ttl", self.ttl), ("max_ttl", self.max_ttl), ("explicit_max_ttl", self.explicit_max_ttl)];
        for ((shorter, ttl), (longer, limit)) in [(ttls[0], ttls[1]), (ttls[0], ttls[2]), (ttls[1], ttls[2])] {
            if limit != Ttl::ZERO && ttl > limit {
                return Err(format!("{shorter} cannot be greater than {longer}"));
            }
        }
        if !self.sign_in_audience.is_empty() && !AUDIENCES.contains(&self.sign_in_audience.as_str()) {
            return Err(format!("sign_in_audience must be one of: {}", AUDIENCES.join(", ")));
        }
        if self.tags.iter().any(|tag| !(1..=TAG_MAX).contains(&tag.chars().count()) || tag.contains(char::is_whitespace)) {
            return Err(format!("each of tags must have 1 to {TAG_MAX} characters, without whitespace"));
        }
        if existing.persist_app && !self.persist_app {
            return Err("persist_app cannot be disabled: delete the role, and with it the application".to_owned());
        }
        let own_application = if existing.persist_app { existing.application_object_id.as_str() } else { "" };
        if self.persist_app && self.application_object_id != own_application {
            return Err("application_object_id cannot be set together with persist_app".to_owned());
        }
        if self.permanently_delete && !self.persist_app && !self.application_object_id.is_empty() {
            return Err("permanently_delete must be false if application_object_id is provided".to_owned());
        }
        Ok(())
    }
}

/// `POST roles/:name`. Omitted fields keep their values.
pub(super) async fn write(engine: &Azure, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = Role::name(call)?;
    let existing = Role::load(storage, &name)?.unwrap_or_default();
    let mut role = with_fields(&existing, ROLE, call.data())?;
    if existing.persist_app && role.application_object_id.is_empty() {
        role.application_object_id.clone_from(&existing.application_object_id);
    }
    role.tags.sort_unstable();
    role.tags.dedup();
    role.check(&existing).map_err(EngineError::Invalid)?;
    let client = engine.client(call.now, storage)?;
    role.azure_roles = rights::roles(&client, call.data()).await?.unwrap_or(existing.azure_roles);
    role.azure_groups = rights::groups(&client, call.data()).await?.unwrap_or(existing.azure_groups);
    if !role.persist_app && !role.application_object_id.is_empty() {
        ApplicationKey::ObjectId(role.application_object_id.clone()).read(&client).await?;
    } else if role.azure_roles.is_empty() && role.azure_groups.is_empty() {
        return Err(EngineError::invalid("either Azure role definitions, group definitions, or an Application Object ID must be provided"));
    }
    let mut reply = Reply::empty();
    if role.persist_app {
        role.update_persisted(call.mount.entropy.as_ref());
        reply =
            reply.with_external_task(fields_of(&AzureTask::Persist { role: name.clone() })).with_task_timeout(super::client::TASK_TIMEOUT);
    }
    storage.put_json(&Role::row(&name), &role);
    Ok(reply)
}

/// External task: makes the service principal of a role with `persist_app` match the stored role.
pub(super) async fn persist(client: &Client<'_>, name: &str, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let Some(mut role) = Role::load(storage, name)? else { return Ok(()) };
    let Some(principal) = &role.persisted else { return Ok(()) };
    // Retried after a refusal too: the service principal may still have obsolete rights.
    let application = principal.ensure(client, &role.obsolete).await.map_err(|error| EngineError::from(error).into_retryable())?;
    (role.application_object_id, role.obsolete) = (application.object_id, Rights::default());
    storage.put_json(&Role::row(name), &role);
    Ok(())
}

/// `DELETE roles/:name`. Also deletes a persisted application, whose passwords stop working.
pub(super) fn delete(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = Role::name(call)?;
    let role = Role::load(storage, &name)?.unwrap_or_default();
    storage.delete(&Role::row(&name));
    let Some(mut principal) = role.persisted else { return Ok(Reply::empty()) };
    Config::required(&CloudLogin::new(call.mount), storage)?;
    principal.rights.assignments.extend(role.obsolete.assignments);
    Ok(Reply::empty().with_external_task(fields_of(&AzureTask::Delete { principal })))
}
