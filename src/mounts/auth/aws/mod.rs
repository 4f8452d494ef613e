//! `aws`: logins of IAM users and roles (type `iam`), and of EC2 instances (type `ec2`).
//!
//! | Row | Content |
//! | --- | --- |
//! | `config/client` | credentials, endpoints and required headers, optional |
//! | `config/identity` | entity aliases and metadata, optional |
//! | `config/certificate/NAME` | further certificate of AWS |
//! | `config/sts/ACCOUNT` | IAM role for lookups in the account |
//! | `config/tidy/identity-accesslist`, `config/tidy/roletag-denylist` | retention of expired entries, optional |
//! | `role/NAME` | role |
//! | `identity-accesslist/INSTANCE` | nonce of an instance; stays in its cluster |
//! | `identity-expiration/TIME.INSTANCE` | index of these entries; stays in its cluster |
//! | `roletag-denylist/HASH`, `roletag-expiration/TIME.HASH` | denied role tag, and the index of these entries |

mod access_list;
mod accounts;
mod api;
mod arn;
mod caller;
mod config;
mod deny_list;
mod document;
mod ec2_login;
mod endpoints;
mod iam_login;
mod identity;
mod instance;
mod keys;
mod migrate;
mod pkcs7;
mod principals;
mod renewal;
mod request;
mod role;
mod role_tag;
mod rotation;
#[cfg(test)]
mod tests;
mod tidy;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quick_cache::sync::Cache;
use serde_json::{Map, Value};

use crate::roles::{load_for_login, role_in};
use api::{AwsApi, LookupError};
use coffer_sdk::external::Connector;
use coffer_sdk::mount_identity::CloudLogin;
use coffer_sdk::root_rotation::{self, RootCredential};
use coffer_sdk::undo::{Exception, HistoryRows, PLAIN_ROLE, RowKind, SETTINGS};
use coffer_sdk::{
    Call, Engine, EngineError, EngineKind, ExternalTask, Field, Grant, Mount, MountClass, PeriodicContext, RenewalRequest, Reply, Storage,
    open,
};
use coffer_types::Timestamp;
use principals::PrincipalNames;
use role::{AuthType, Role};

/// Maximum number of cached ARNs.
const FULL_ARNS_MAX: usize = 4096;

/// Auth method `aws`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    local: &[access_list::ENTRIES, access_list::EXPIRATIONS],
    api_path: |_, row| deny_list::api_path(row),
    interval: Some(Duration::from_secs(60)),
    login_role: Some(role_in),
    migrate: Some(migrate::migrate),
    ..EngineKind::new("aws", MountClass::Auth, |mount| open(Aws::new(mount), endpoints::ENDPOINTS))
};

const HISTORY: HistoryRows = &[
    (config::ROW, root_rotation::CONFIG),
    ("config/", SETTINGS),
    ("role/", PLAIN_ROLE),
    ("roletag-", RowKind::Exempt(Exception::Issued)),
    (access_list::ENTRIES, RowKind::Exempt(Exception::Issued)),
    (access_list::EXPIRATIONS, RowKind::Exempt(Exception::Derived)),
];

struct Aws {
    login: CloudLogin,
    connector: Arc<dyn Connector>,
    mount_path: String,
    /// ARNs of IAM roles with their paths, by unique id. IAM has a low rate limit, and the ARN of a role never changes.
    full_arns: Cache<String, String>,
}

impl Aws {
    fn new(mount: Mount) -> Self {
        Self { login: CloudLogin::new(&mount), connector: mount.connector, mount_path: mount.path, full_arns: Cache::new(FULL_ARNS_MAX) }
    }

    /// Returns the ARN of an IAM role with its path.
    async fn full_arn(&self, api: &AwsApi<'_>, role: &PrincipalNames) -> Result<String, LookupError> {
        let look_up = async {
            let entity = api.entity(&role.canonical_arn).await?;
            match entity.unique_id == role.unique_id {
                true => Ok(entity.arn),
                false => Err(LookupError::Mismatch(format!("{} was created again after this session began", role.canonical_arn))),
            }
        };
        self.full_arns.get_or_insert_async(&role.unique_id, look_up).await
    }
}

#[async_trait]
impl Engine for Aws {
    fn rotated_path(&self, task: &ExternalTask) -> Option<String> {
        matches!(task.parse(), Ok(rotation::RotationTask::Replace { .. })).then(|| config::ROW.to_owned())
    }

    fn root_credential(&self) -> Option<&dyn RootCredential> {
        Some(self)
    }

    fn has_case_insensitive_names(&self) -> bool {
        true
    }

    fn check_renewal(&self, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<Option<Grant>, EngineError> {
        renewal::check(holder, storage).map(Some)
    }

    async fn check_renewal_external(&self, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        renewal::check_external(self, holder, storage).await
    }

    fn periodic(&self, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<bool, EngineError> {
        Ok(tidy::INSTANCES.periodic(storage, &due.clock)? || !due.is_copy && tidy::TAGS.periodic(storage, &due.clock)?)
    }

    fn next_external_task(&self, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<Option<ExternalTask>, EngineError> {
        rotation::next_task(due, storage)
    }

    async fn run_external_task(
        &self,
        task: &ExternalTask,
        now: Timestamp,
        storage: &mut Storage<'_>,
    ) -> Result<Map<String, Value>, EngineError> {
        rotation::run_task(self, task.parse()?, now, storage).await
    }
}

/// Logs in with the type whose fields the request contains.
async fn login(aws: &Aws, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let has_any = |fields: &[Field]| fields.iter().any(|field| call.data().get(field.name).is_some_and(|value| *value != ""));
    match (has_any(document::FIELDS), has_any(iam_login::FIELDS)) {
        (true, true) => Err(EngineError::invalid("supplied auth values for both ec2 and iam auth types")),
        (true, false) => ec2_login::login(aws, call, storage).await,
        (false, _) => iam_login::login(aws, call, storage).await,
    }
}

/// Loads the role for a login of one type.
fn load_role(call: &Call<'_>, storage: &mut Storage<'_>, name: &str, auth_type: AuthType) -> Result<Role, EngineError> {
    let role: Role = load_for_login(call, storage, name)?;
    match role.auth_type == auth_type {
        true => Ok(role),
        false => Err(EngineError::Invalid(format!("auth method {} not allowed for role {name}", auth_type.name()))),
    }
}
