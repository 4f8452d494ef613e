//! `creds/:role`: a service principal, or a password of an existing application, for each lease.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::application::{ApplicationKey, PasswordKey};
use super::client::Client;
use super::principal::{Principal, Rights};
use super::role::{Role, unique_name};
use super::{Azure, AzureTask};
use coffer_sdk::toolkit::{StoredObject, name_in_path};
use coffer_sdk::{Body, Call, EngineError, LeaseSpec, Reply, Storage};
use coffer_types::{Timestamp, Ttl, fields_of, object};

/// How long a password outlasts the maximum TTL of its lease, for clocks that differ.
const GRACE_PERIOD: Ttl = Ttl(300);
/// How long after its creation Azure may still report an object as missing.
const REPLICATION_DELAY: Ttl = Ttl(120);

/// Object in Azure that belongs to a lease.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Credential {
    Principal(Principal),
    Password { application: ApplicationKey, password: PasswordKey },
}

/// Data that is stored with a lease.
#[derive(Serialize, Deserialize)]
pub(super) struct LeaseData {
    pub(super) credential: Credential,
    pub(super) created_ms: u64,
}

/// `GET creds/:role`: generates names. An external task creates the credentials and completes the response.
pub(super) async fn create(engine: &Azure, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let role_name = name_in_path(call, "role")?.to_lowercase();
    let role = Role::load(storage, &role_name)?.ok_or_else(|| EngineError::invalid(format!("role '{role_name}' does not exist")))?;
    engine.client(call.now, storage)?.check_identity().await?;
    let entropy = call.mount.entropy.as_ref();
    let name = unique_name(entropy);
    let credential = match role.application_object_id.clone() {
        id if !id.is_empty() => {
            Credential::Password { application: ApplicationKey::ObjectId(id), password: PasswordKey::Name(name.clone()) }
        }
        _ if role.persist_app => {
            let text = "its application could not be created yet. Coffer retries; a write to the role retries now and returns the error";
            return Err(EngineError::Unavailable(format!("role '{role_name}': {text}")));
        }
        _ => Credential::Principal(role.principal(ApplicationKey::UniqueName(name.clone()), &[], entropy)),
    };
    // The lease gets an explicit maximum: a higher one of the mount, set later, would outlast the password.
    let max_ttl = call.mount.lease_ttl(Ttl::MAX, role.lease_max_ttl());
    let internal = fields_of(&LeaseData { credential: credential.clone(), created_ms: call.now.0 });
    let task = AzureTask::Issue { credential, password_name: name, until_ms: call.now.plus(max_ttl).plus(GRACE_PERIOD).0 };
    let lease = LeaseSpec { ttl: role.ttl, max_ttl, renewable: true, internal };
    Ok(Reply::from(Body::Leased(Map::new(), lease)).completed_by_task(fields_of(&task)).with_task_timeout(super::client::TASK_TIMEOUT))
}

/// External task: creates the credentials and returns them.
pub(super) async fn issue(
    client: &Client<'_>,
    credential: &Credential,
    password_name: &str,
    until: Timestamp,
) -> Result<Map<String, Value>, EngineError> {
    let application = match credential {
        Credential::Principal(principal) => principal.ensure(client, &Rights::default()).await?,
        Credential::Password { application, .. } => application.read(client).await?,
    };
    let password = application.add_password(client, password_name, until).await?;
    Ok(object(json!({ "client_id": application.client_id, "client_secret": password.secret })))
}

/// Lease revocation: deletes the service principal, or the password.
pub(super) async fn revoke(client: &Client<'_>, lease: &LeaseData, now: Timestamp) -> Result<(), EngineError> {
    let was_found = match &lease.credential {
        Credential::Principal(principal) => principal.delete(client).await?,
        Credential::Password { application, password } => match application.find(client).await? {
            Some(application) => application.remove_password(client, password).await?,
            None => false,
        },
    };
    if !was_found && now < Timestamp(lease.created_ms).plus(REPLICATION_DELAY) {
        return Err(EngineError::Unavailable("Azure reports no such credentials, which may be too new".to_owned()));
    }
    Ok(())
}
