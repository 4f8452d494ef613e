//! Refuses to rotate a credential that another configuration has too, which would be locked out.

use serde_json::Value;

use super::RootCredential;
use super::initial::Fingerprint;
use super::inventory::config_rows;
use super::job::RotationJob;
use crate::{BarrierError, EngineError, Mount, Storage};
use coffer_types::NamespaceId;

const FOREIGN_USER: &str = "a mount of another namespace names the same account, and may be locked out. \
    Give each its own, or run rotate-root once with a token of the root namespace, which compares their passwords";

/// The account of a configuration, or of a static role.
pub struct RootAccount {
    credential: Fingerprint,
    origin: Origin,
    is_password: bool,
    servers: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    /// A client has written the credential, and may have written it to another configuration too.
    Client,
    /// Coffer has generated the credential, so no other configuration has it.
    Rotation,
    /// The role replaces any credential of the account, so only the name counts.
    StaticRole,
}

/// Another configuration with the same account.
pub enum AccountUser {
    /// The configuration's path in the caller's namespace.
    Visible(String),
    /// The configuration is outside the caller's namespace.
    Foreign,
}

/// The configurations of all mounts.
pub trait AccountDirectory: Send + Sync {
    /// Finds a user of `account` other than the configuration at `path` of `mount`, for a caller in `namespace`.
    ///
    /// # Errors
    /// If storage fails.
    fn other_user(
        &self,
        mount: &Mount,
        path: &str,
        account: &RootAccount,
        namespace: &NamespaceId,
    ) -> Result<Option<AccountUser>, EngineError>;
}

impl RootAccount {
    fn load(engine: &dyn RootCredential, path: &str, job: &RotationJob, storage: &mut Storage<'_>) -> Result<Option<Self>, BarrierError> {
        let fields = engine.fields();
        let config: Value = storage.get_json(path)?.unwrap_or_default();
        let Some(credential) = fields.in_row(&config) else { return Ok(None) };
        let origin = if job.has_generated(&credential) { Origin::Rotation } else { Origin::Client };
        Ok(Some(Self { credential, origin, is_password: fields.is_password, servers: engine.servers(&config) }))
    }

    /// Returns the accounts of a mount, with the paths of their configurations.
    ///
    /// # Errors
    /// If storage fails.
    pub fn load_all(engine: &dyn RootCredential, storage: &mut Storage<'_>) -> Result<Vec<(String, Self)>, BarrierError> {
        let mut accounts = Vec::new();
        for path in config_rows(engine, storage)? {
            let job = RotationJob::load(storage, &path)?.unwrap_or_default();
            accounts.extend(Self::load(engine, &path, &job, storage)?.map(|account| (path, account)));
        }
        Ok(accounts)
    }

    fn has_same_name(&self, other: &Self) -> bool {
        let has_common_server = self.servers == other.servers || self.servers.iter().any(|server| other.servers.contains(server));
        has_common_server && self.credential.has_same_account(&other.credential)
    }

    /// Compares the secrets too: one server can have two accounts of one name, such as in two databases of MongoDB.
    pub fn is_same(&self, other: &Self) -> bool {
        self.has_same_name(other) && (self.origin == Origin::StaticRole || self.credential.has_same_secret(&other.credential))
    }

    /// Compares no passwords, so that the result can't confirm a guess.
    pub fn may_be_same(&self, other: &Self) -> bool {
        if other.is_password && other.origin == Origin::Client { self.has_same_name(other) } else { self.is_same(other) }
    }
}

/// [`RootCredential::servers`] of a configuration with LDAP URLs. A directory has one port with TLS and one without, so only hosts count.
pub fn ldap_servers(config: &Value) -> Vec<String> {
    let urls = config["url"].as_str().unwrap_or_default().split(',');
    urls.filter_map(|url| Some(url::Url::parse(url.trim()).ok()?.host_str()?.to_lowercase())).collect()
}

/// `namespace` is that of the caller, or that of the mount for a schedule.
pub(super) fn check_exclusive(
    engine: &dyn RootCredential,
    mount: &Mount,
    path: &str,
    job: &RotationJob,
    namespace: &NamespaceId,
    storage: &mut Storage<'_>,
) -> Result<(), EngineError> {
    let Some(directory) = &mount.accounts else { return Ok(()) };
    let Some(account) = RootAccount::load(engine, path, job, storage)?.filter(|account| account.origin == Origin::Client) else {
        return Ok(());
    };
    let reason = match directory.other_user(mount, path, &account, namespace)? {
        None => return Ok(()),
        Some(AccountUser::Visible(other)) => format!("{other} uses the same account, and would be locked out. Give each its own"),
        Some(AccountUser::Foreign) => FOREIGN_USER.to_owned(),
    };
    Err(EngineError::Invalid(format!("unable to rotate root credentials: {reason}")))
}

/// Checks that no other configuration logs in as `username` at the servers of the configuration at `path`.
///
/// # Errors
/// If a static role of that account would lock a configuration out.
pub fn check_static_account(
    engine: &dyn RootCredential,
    mount: &Mount,
    path: &str,
    username: &str,
    storage: &mut Storage<'_>,
) -> Result<(), EngineError> {
    let Some(directory) = &mount.accounts else { return Ok(()) };
    let servers = engine.servers(&storage.get_json(path)?.unwrap_or_default());
    let account = RootAccount { credential: Fingerprint::of_account(username), origin: Origin::StaticRole, is_password: true, servers };
    let user = match directory.other_user(mount, path, &account, &mount.namespace.id)? {
        None => return Ok(()),
        Some(AccountUser::Visible(other)) => other,
        Some(AccountUser::Foreign) => "a mount of another namespace".to_owned(),
    };
    Err(EngineError::Invalid(format!("{user} logs in as {username:?}, and would be locked out: give the static role another account")))
}
