//! Searches and changes in the directory, as the account that Coffer logs in with.

use std::time::Duration;

use ldap3_proto::proto::{
    LdapFilter, LdapModify, LdapModifyRequest, LdapModifyType, LdapOp, LdapPartialAttribute, LdapResult, LdapResultCode, LdapSearchRequest,
    LdapSearchScope,
};
use tokio::time::{Instant, timeout_at};

use super::Ldap;
use super::account::Account;
use super::config::{self, Config, PasswordKind};
use coffer_sdk::external::ExternalError;
use coffer_sdk::external::ldap::{Connection, Servers, look_at};
use coffer_sdk::{EngineError, Storage};

/// Time limit of all operations of one request, a little shorter than that of an external task.
const SESSION_MAX: Duration = Duration::from_secs(20);

/// A connection after login. Dropping it closes the connection.
pub(super) struct Session {
    connection: Connection,
    pub(super) config: Config,
    /// The password that the directory has accepted.
    pub(super) password: String,
    until: Instant,
}

fn away(error: &ExternalError) -> EngineError {
    EngineError::Unavailable(format!("the directory cannot be reached: {error}; check its url and TLS settings in config"))
}

async fn in_time<T>(until: Instant, work: impl Future<Output = Result<T, ExternalError>>) -> Result<T, EngineError> {
    timeout_at(until, work).await.unwrap_or_else(|_| Err(ExternalError::new("no answer in time"))).map_err(|error| away(&error))
}

impl Ldap {
    /// Logs in with the current or the next password: during a rotation, either may be valid.
    pub(super) async fn log_in(&self, storage: &mut Storage<'_>) -> Result<Session, EngineError> {
        let config = config::required(storage)?;
        if config.binddn.is_empty() || config.bindpass.is_empty() {
            return Err(EngineError::invalid("config needs binddn and bindpass, the account that changes passwords"));
        }
        let until = Instant::now() + config.servers.request_timeout().min(SESSION_MAX);
        let servers = Servers::new(&config.servers, self.connector.clone()).map_err(EngineError::Invalid)?;
        let mut connection = in_time(until, servers.connect()).await?;
        let name = config.login_name();
        let mut refusal = String::new();
        for password in [Some(config.bindpass.clone()), config.next_bindpass.clone()].into_iter().flatten() {
            let result = in_time(until, connection.bind(&name, &password)).await?;
            if result.code == LdapResultCode::Success {
                return Ok(Session { connection, config, password, until });
            }
            refusal = said(&result);
        }
        let text = "write binddn and bindpass to config as the directory has them";
        Err(EngineError::invalid_as_failure(format!("the directory rejects the login of {name:?}: {refusal}; {text}")))
    }

    /// Returns whether an earlier attempt has changed the password of `account` to `next`: some directories refuse the current password as
    /// a new one.
    pub(super) async fn has_changed(&self, session: &mut Session, account: &Account, next: &str) -> Result<bool, EngineError> {
        // Failed logins can lock an account. A login with the known password ends that count. An empty one would be an anonymous login.
        if account.password.is_empty() {
            return Ok(false);
        }
        let dn = session.find(&account.username, &account.dn).await?;
        let servers = Servers::new(&session.config.servers, self.connector.clone()).map_err(EngineError::Invalid)?;
        let mut connection = in_time(session.until, servers.connect()).await?;
        for password in [next, &account.password] {
            if in_time(session.until, connection.bind(&dn, password)).await?.code == LdapResultCode::Success {
                return Ok(password == next);
            }
        }
        Ok(false)
    }
}

/// Returns the code and text of a server's result.
fn said(result: &LdapResult) -> String {
    format!("{:?} {}", result.code, result.message).trim_end().to_owned()
}

impl Session {
    /// Returns the distinguished name of an account. Searches for the username if `dn` is empty.
    pub(super) async fn find(&mut self, username: &str, dn: &str) -> Result<String, EngineError> {
        // "1.1" requests no attributes: the name is enough.
        let (search, place) = if dn.is_empty() {
            let Config { userattr, userdn, .. } = &self.config;
            let filter = LdapFilter::Equality(userattr.clone(), username.to_owned());
            let search = LdapSearchRequest { scope: LdapSearchScope::Subtree, filter, ..look_at(userdn, "1.1") };
            (search, format!("account with the {userattr} {username:?} below {userdn:?}, which is config's userdn"))
        } else {
            (look_at(dn, "1.1"), format!("account {dn:?}"))
        };
        let mut matched = match in_time(self.until, self.connection.find(search)).await? {
            Ok(matched) => matched,
            Err(result) if result.code == LdapResultCode::NoSuchObject => Vec::new(),
            Err(result) => {
                return Err(EngineError::invalid(format!("the directory rejects the search for the {place}: {}", said(&result))));
            }
        };
        match (matched.pop(), matched.is_empty()) {
            (Some(entry), true) => Ok(entry.dn),
            (None, _) => Err(EngineError::invalid(format!("the directory has no {place}"))),
            (Some(_), false) => Err(EngineError::invalid(format!("the directory has more than one {place}"))),
        }
    }

    /// Changes the password of an account.
    pub(super) async fn set_password(&mut self, username: &str, dn: &str, password: &str) -> Result<(), EngineError> {
        let dn = if dn.is_empty() { self.find(username, dn).await? } else { dn.to_owned() };
        // RACF would otherwise require the user to change the password at the first login.
        let not_expired = ("racfAttributes", Vec::from("noexpired"));
        let attributes = match self.config.password_kind() {
            PasswordKind::OpenLdap => vec![("userPassword", Vec::from(password))],
            PasswordKind::ActiveDirectory => vec![("unicodePwd", quoted_utf16(password))],
            PasswordKind::RacfPassword => vec![("racfPassword", Vec::from(password)), not_expired],
            PasswordKind::RacfPhrase => vec![("racfPassPhrase", Vec::from(password)), not_expired],
        };
        let replace = |(attribute, value): (&str, Vec<u8>)| LdapModify {
            operation: LdapModifyType::Replace,
            modification: LdapPartialAttribute { atype: attribute.to_owned(), vals: vec![value] },
        };
        let changes = attributes.into_iter().map(replace).collect();
        let result = self.change(LdapOp::ModifyRequest(LdapModifyRequest { dn: dn.clone(), changes })).await?;
        match result.code {
            LdapResultCode::Success => Ok(()),
            // Servers may quote the password.
            _ => Err(refused(&format!("another password for {dn:?}"), &result, password)),
        }
    }

    /// Sends a change and returns the server's result.
    pub(super) async fn change(&mut self, requested: LdapOp) -> Result<LdapResult, EngineError> {
        in_time(self.until, self.connection.change(requested)).await
    }
}

/// Error for a change that the directory has refused.
pub(super) fn refused(what: &str, result: &LdapResult, secret: &str) -> EngineError {
    EngineError::invalid_as_failure(format!("the directory refuses {what}: {}", said(result).replace(secret, "***")))
}

/// Encodes a password for Active Directory.
pub(super) fn quoted_utf16(password: &str) -> Vec<u8> {
    format!("\"{password}\"").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn active_directory_passwords_are_quoted_utf_16() {
        assert_eq!(quoted_utf16("aä"), [b'"', 0, b'a', 0, 0xe4, 0, b'"', 0]);
    }
}
