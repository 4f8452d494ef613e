//! Password rotation: static roles, and the account that Coffer logs in with. See `account` for how no password is lost.

use async_trait::async_trait;
use serde_json::Value;

use super::account::Account;
use super::config::Config;
use super::static_role::StaticRole;
use super::{Ldap, LdapTask, config, password};
use coffer_sdk::root_rotation::{CredentialFields, RootCredential, ldap_servers};
use coffer_sdk::toolkit::{PasswordRotation, StoredObject};
use coffer_sdk::{EngineError, Mount, Reply, Storage};
use coffer_types::{Timestamp, Ttl, fields_of};

/// External task: sets the next password of a static role.
pub(super) async fn run_role_rotation(engine: &Ldap, name: &str, now: Timestamp, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let Some(role) = StaticRole::load(storage, name)?.filter(|role| role.account.next_password.is_some()) else { return Ok(()) };
    let mut session = engine.log_in(storage).await?;
    let changed = role.account.change_password(engine, &mut session, &StaticRole::row(name), storage).await?;
    if let Some(account) = changed {
        let (rotated, due) = (now.secs(), now.secs() + role.rotation_period);
        StaticRole { account, rotated, due, ..role.clone() }.store(storage, name, Some(&role));
    }
    Ok(())
}

#[async_trait]
impl RootCredential for Ldap {
    fn fields(&self) -> CredentialFields {
        CredentialFields::LDAP
    }

    fn servers(&self, config: &Value) -> Vec<String> {
        ldap_servers(config)
    }

    fn static_roles(&self) -> Option<&'static str> {
        Some(StaticRole::PREFIX)
    }

    fn check_rotation(&self, _: &str, _: Ttl, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        rotatable(storage).map(drop)
    }

    async fn start_rotation(&self, _: &str, mount: &Mount, _: Timestamp, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
        rotate_root(mount, storage)
    }
}

/// Loads a configuration whose password Coffer can change.
fn rotatable(storage: &mut Storage<'_>) -> Result<Config, EngineError> {
    let config = config::required(storage)?;
    let own = own_account(&config);
    if own.username.is_empty() && !own.dn.contains('=') {
        let text = "to change its password, binddn must be a distinguished name, such as cn=coffer,dc=example,dc=com";
        return Err(EngineError::invalid(text));
    }
    Ok(config)
}

/// `POST rotate-root`: changes the password of Coffer's account to one that only Coffer knows.
pub(super) fn rotate_root(mount: &Mount, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let mut config = rotatable(storage)?;
    // Keep an existing next password: the directory may accept only that one.
    if config.next_bindpass.is_none() {
        config.next_bindpass = Some(password::generate(mount, &config)?);
    }
    storage.put_json(config::ROW, &config);
    Ok(Reply::empty().with_external_task(fields_of(&LdapTask::RotateRoot {})))
}

/// Returns the account that Coffer logs in with.
fn own_account(config: &Config) -> Account {
    let is_found = !config.upndomain.is_empty() && config.userattr.eq_ignore_ascii_case("userPrincipalName");
    let (username, dn) = if is_found { (config.login_name(), String::new()) } else { (String::new(), config.binddn.clone()) };
    Account { username, dn, next_password: config.next_bindpass.clone(), ..Account::default() }
}

/// External task: sets the next password of Coffer's account.
pub(super) async fn run_root_rotation(engine: &Ldap, now: Timestamp, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let Some(mut config) = storage.get_json::<Config>(config::ROW)? else { return Ok(()) };
    let Some(next) = config.next_bindpass.clone() else { return Ok(()) };
    let mut session = engine.log_in(storage).await?;
    // An earlier attempt may have succeeded, and some directories refuse the current password as a new one.
    let has_it = session.password == next;
    if has_it || own_account(&config).change_password(engine, &mut session, config::ROW, storage).await?.is_some() {
        (config.bindpass, config.next_bindpass, config.rotated) = (next, None, now.secs());
        storage.put_json(config::ROW, &config);
        // An error discards that write, so the former password is kept unless the new one works.
        engine.log_in(storage).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn coffers_own_account_is_identified_by_its_login_name() {
        for (binddn, upndomain, userattr, expected) in [
            ("cn=coffer,dc=x", "", "cn", ("", "cn=coffer,dc=x")),
            ("coffer", "corp.example", "userPrincipalName", ("coffer@corp.example", "")),
            ("coffer", "corp.example", "sAMAccountName", ("", "coffer")),
        ] {
            let mut config = Config::default();
            [config.binddn, config.upndomain, config.userattr] = [binddn, upndomain, userattr].map(str::to_owned);
            let own = own_account(&config);
            assert_eq!((own.username.as_str(), own.dn.as_str()), expected);
        }
    }
}
