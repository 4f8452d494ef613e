//! Rotation of `bindpass`.
//!
//! The next password is stored before the directory receives it, and binds try it too. So after a crash, one of the stored passwords is
//! valid.

use ldap3_proto::proto::{LdapModify, LdapModifyRequest, LdapModifyType, LdapOp, LdapPartialAttribute, LdapResultCode};
use serde::{Deserialize, Serialize};
use serde_json::{Map, json};
use tokio::time::timeout;

use super::DirectoryCache;
use super::client::bind_account;
use super::config::Config;
use coffer_crypto::entropy::random_base62;
use coffer_sdk::FieldType::Text;
use coffer_sdk::external::ExternalError;
use coffer_sdk::external::ldap::{self, Connection, LdapConfig, Servers};
use coffer_sdk::toolkit::with_fields;
use coffer_sdk::{EngineError, Field, FieldData, Mount, Reply, Storage};
use coffer_types::object;

/// Maximum number of next passwords. Each can cost a failed bind.
const NEXT_PASSWORDS_MAX: usize = 3;
const PASSWORD_CHARS: usize = 64;

pub(crate) const FIELDS: &[Field] = &[
    Field::new("password_policy", Text, "Password policy for config/rotate-root. Default: 64 letters and digits."),
    Field::new("rotation_url", Text, "URLs of the servers on which config/rotate-root changes the password. Default: url."),
];

/// Stored settings. The fields are those of the API.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RotationConfig {
    password_policy: String,
    rotation_url: String,
}

impl RotationConfig {
    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    fn generate_password(&self, mount: &Mount) -> Result<String, EngineError> {
        if !self.password_policy.is_empty() {
            return Ok(mount.passwords.generate(&self.password_policy)?.expose().clone());
        }
        // Active Directory requires three classes of characters.
        Ok(random_base62(mount.entropy.as_ref(), PASSWORD_CHARS - 3) + "aA1")
    }
}

impl Config {
    /// Returns the servers that change the password.
    pub(super) fn rotation_servers(&self) -> Result<LdapConfig, EngineError> {
        let url = &self.rotation.rotation_url;
        let changes = if url.is_empty() { Map::new() } else { object(json!({ "url": url })) };
        let servers = with_fields(&self.servers, ldap::FIELDS, &FieldData(changes))?;
        servers.check().map_err(|error| EngineError::Invalid(format!("rotation_url: {error}")))?;
        Ok(servers)
    }

    /// Builds the request that sets the password of `binddn`.
    fn password_change(&self, password: &str) -> Result<LdapOp, EngineError> {
        let (attribute, value) = match self.schema.to_lowercase().as_str() {
            "" | "openldap" => ("userPassword", password.into()),
            "ad" => ("unicodePwd", format!("\"{password}\"").encode_utf16().flat_map(u16::to_le_bytes).collect()),
            _ => return Err(EngineError::invalid("to rotate bindpass, schema must be openldap or ad")),
        };
        let modification = LdapPartialAttribute { atype: attribute.to_owned(), vals: vec![value] };
        let changes = vec![LdapModify { operation: LdapModifyType::Replace, modification }];
        Ok(LdapOp::ModifyRequest(LdapModifyRequest { dn: self.binddn.clone(), changes }))
    }
}

/// Limits the time of an exchange with the directory. The error is for operators.
async fn in_time<T>(config: &Config, work: impl Future<Output = Result<T, ExternalError>>) -> Result<T, EngineError> {
    let result = timeout(config.servers.request_timeout(), work).await.unwrap_or_else(|_| Err(ExternalError::new("no response in time")));
    result.map_err(|error| EngineError::Unavailable(format!("failed to rotate bindpass: {error}")))
}

impl DirectoryCache {
    /// Binds as `binddn`, and returns the password that the directory has accepted.
    async fn connect_for_rotation<'c>(&self, config: &'c Config) -> Result<(Connection, &'c str), EngineError> {
        let servers = Servers::new(&config.rotation_servers()?, self.connector.clone()).map_err(EngineError::Invalid)?;
        let mut connection = in_time(config, servers.connect()).await?;
        let password = in_time(config, bind_account(&mut connection, config)).await?;
        Ok((connection, password))
    }

    /// Loads a configuration whose password Coffer can change.
    pub(crate) fn rotatable(&self, storage: &mut Storage<'_>) -> Result<Config, EngineError> {
        let config = Config::load(storage, self.row)?.filter(|config| config.has_account() && config.binddn.contains('='));
        let missing = || EngineError::invalid("to rotate bindpass, config needs bindpass, and a distinguished name in binddn");
        let config = config.ok_or_else(missing)?;
        config.password_change("").map(|_| config)
    }

    /// `POST config/rotate-root`. Binds first: with wrong credentials, no task must be stored that would rotate later.
    pub(crate) async fn rotate(&self, mount: &Mount, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
        let mut config = self.rotatable(storage)?;
        let password = config.rotation.generate_password(mount)?;
        self.connect_for_rotation(&config).await?;
        // Earlier next passwords stay, because a task that is still running may set one. At the limit, the task tries the last one again.
        if config.next_bindpasses.len() < NEXT_PASSWORDS_MAX {
            config.next_bindpasses.push(password);
        }
        storage.put_json(self.row, &config);
        Ok(Reply::empty().with_external_task(object(json!({ "task": "rotate_root" }))))
    }

    /// External task: sets the last of the next passwords in the directory, and makes it `bindpass`.
    pub(crate) async fn run_rotation(&self, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        let (Some(revision), Some(mut config)) = (storage.revision(self.row)?, Config::load(storage, self.row)?) else { return Ok(()) };
        let Some(next) = config.next_bindpasses.last().cloned() else { return Ok(()) };
        let Some(_lock) = self.rotation_locks.lock_if_current(self.row, revision).await else { return Ok(()) };
        let (mut connection, current) = self.connect_for_rotation(&config).await?;
        // An earlier attempt may have succeeded, and some directories refuse the current password as a new one.
        if current != next {
            let result = in_time(&config, connection.change(config.password_change(&next)?)).await?;
            // Servers may quote the password.
            let refusal = ldap::refused("the directory refuses a new password for binddn", &result).0.replace(&next, "***");
            match result.code {
                LdapResultCode::Success => {}
                LdapResultCode::Busy | LdapResultCode::Unavailable => return Err(EngineError::Unavailable(refusal)),
                _ => return Err(EngineError::Invalid(refusal)),
            }
        }
        (config.bindpass, config.next_bindpasses) = (next, Vec::new());
        // The former password is kept unless the new one works.
        in_time(&config, bind_account(&mut connection, &config)).await?;
        storage.put_json(self.row, &config);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn active_directory_receives_the_password_in_quotes_and_utf_16() {
        let change = |schema: &str| Config { schema: schema.to_owned(), ..Config::default() }.password_change("aä");
        let Ok(LdapOp::ModifyRequest(request)) = change("ad") else { panic!("expected a modification") };
        let LdapPartialAttribute { atype, vals } = &request.changes[0].modification;
        assert_eq!((atype.as_str(), vals[0].as_slice()), ("unicodePwd", [b'"', 0, b'a', 0, 0xe4, 0, b'"', 0].as_slice()));
        assert!(change("racf").is_err());
    }
}
