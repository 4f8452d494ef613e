//! MySQL and MariaDB: a user has an account for each host that it may connect from.
//!
//! Statements about users commit at once there, so a partly created user is removed instead of rolled back.

mod login;
mod session;
mod settings;
mod wire;

use std::sync::Arc;

use async_trait::async_trait;

use super::plugin::{DatabaseError, NewUser, Plugin, Product, with_timeout};
use super::pool::{Limits, Pool};
use super::statement;
use coffer_types::Timestamp;
use session::Session;
use settings::Settings;

/// Template for names of at most 32 characters.
const TEMPLATE: &str =
    r#"{{ printf "v-%s-%s-%s-%s" (.DisplayName | truncate 10) (.RoleName | truncate 10) (random 20) (unix_time) | truncate 32 }}"#;
/// Template for names of at most 16 characters.
const SHORT_TEMPLATE: &str = r#"{{ printf "v-%s-%s" (.RoleName | truncate 4) (random 20) | truncate 16 }}"#;

/// The products differ only in the length of names.
pub(super) static PRODUCTS: [Product; 4] = [
    product("mysql-database-plugin", TEMPLATE, 32),
    product("mysql-rds-database-plugin", SHORT_TEMPLATE, 16),
    product("mysql-aurora-database-plugin", SHORT_TEMPLATE, 16),
    product("mysql-legacy-database-plugin", SHORT_TEMPLATE, 16),
];

const fn product(name: &'static str, username_template: &'static str, username_max: usize) -> Product {
    Product {
        name,
        username_template,
        username_max,
        usual_creation: None,
        open: |connection, connector, _| {
            let (settings, limits) = (Settings::read(connection)?, Limits::read(&connection.details())?);
            Ok(Arc::new(MySql(Pool::new(settings, limits, connector))))
        },
    }
}

/// Host of an account that may connect from anywhere, which is the default.
const ANYWHERE: &str = "%";

const HOSTS: &str = "SELECT Host FROM mysql.user WHERE User = '{{name}}'";
const LOCK: &str = "ALTER USER IF EXISTS '{{name}}'@'{{host}}' ACCOUNT LOCK";
const CONNECTIONS: &str = "SELECT ID FROM information_schema.PROCESSLIST WHERE USER = '{{name}}'";
const KILL: &str = "KILL {{id}}";
const REVOKE_RIGHTS: &str = "REVOKE ALL PRIVILEGES, GRANT OPTION FROM '{{name}}'@'{{host}}'";
const DROP: &str = "DROP USER IF EXISTS '{{name}}'@'{{host}}'";
const SET_PASSWORD: &str = "ALTER USER '{{name}}'@'{{host}}' IDENTIFIED BY '{{password}}'";
/// Returns the account of the session as `name@host`.
const OWN: &str = "SELECT CURRENT_USER()";

struct MySql(Pool<Session>);

/// Runs an operator's statements.
async fn run(session: &mut Session, statements: &[String], values: &[(&str, &str)]) -> Result<(), DatabaseError> {
    let password = values.iter().find(|(name, _)| *name == "password").map_or("", |(_, value)| *value);
    for one in statements.iter().flat_map(|text| statement::expand(text)) {
        session.rows(statement::fill(&one, values)?.expose()).await.map_err(|error| error.redact(password))?;
    }
    Ok(())
}

/// Lists the hosts of a user's accounts. `None`: Coffer's user may not read them.
async fn hosts(session: &mut Session, username: &str) -> Result<Option<Vec<String>>, DatabaseError> {
    match session.rows(statement::fill(HOSTS, &[("name", username)])?.expose()).await {
        Ok(hosts) => Ok(Some(hosts)),
        Err(DatabaseError::Refused(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Runs a statement that Coffer's user may not be allowed, or that an older server does not know.
async fn attempt(session: &mut Session, statement: &str, values: &[(&str, &str)]) -> Result<Vec<String>, DatabaseError> {
    match session.rows(statement::fill(statement, values)?.expose()).await {
        Err(DatabaseError::Refused(_)) => Ok(Vec::new()),
        result => result,
    }
}

/// Locks all accounts of a user, revokes their rights and closes their connections. A later step that fails cannot bring these back.
/// Returns the hosts of the accounts.
async fn lock_out(session: &mut Session, username: &str) -> Result<Vec<String>, DatabaseError> {
    let hosts = hosts(session, username).await?.unwrap_or_else(|| vec![ANYWHERE.to_owned()]);
    for host in &hosts {
        let values = [("name", username), ("host", host.as_str())];
        attempt(session, LOCK, &values).await?;
        attempt(session, REVOKE_RIGHTS, &values).await?;
    }
    for id in attempt(session, CONNECTIONS, &[("name", username)]).await? {
        attempt(session, KILL, &[("id", &id)]).await?;
    }
    Ok(hosts)
}

/// Removes all accounts of a user. A missing account is no error.
async fn remove(session: &mut Session, username: &str) -> Result<(), DatabaseError> {
    for host in lock_out(session, username).await? {
        session.rows(statement::fill(DROP, &[("name", username), ("host", &host)])?.expose()).await?;
    }
    Ok(())
}

/// Returns whether statements create an account that is limited to a host: `'{{name}}'@'10.0.0.1'`.
fn limits_host(statements: &[String]) -> bool {
    let is_quote = |c: char| "'\"`".contains(c);
    let is_limited = |(placeholder, after): (&str, &str)| {
        let host = after.trim_start_matches(is_quote).trim_start().strip_prefix('@')?.trim_start().trim_start_matches(is_quote);
        let host = host.split(|c: char| is_quote(c) || c.is_whitespace()).next()?;
        Some(matches!(placeholder.trim(), "name" | "username") && host != ANYWHERE)
    };
    let statements = statements.iter().flat_map(|text| statement::expand(text));
    statements.into_iter().any(|text| text.split("{{").filter_map(|part| is_limited(part.split_once("}}")?)).any(|is_limited| is_limited))
}

/// Returns the host of the account whose password to change.
async fn host_of(session: &mut Session, username: &str) -> Result<String, DatabaseError> {
    let mut hosts = hosts(session, username).await?.unwrap_or_else(|| vec![ANYWHERE.to_owned()]);
    match hosts.iter().position(|host| host == ANYWHERE) {
        Some(_) => Ok(ANYWHERE.to_owned()),
        None if hosts.len() > 1 => Err(DatabaseError::Settings(format!(
            "user {username:?} has several accounts, for {}: set rotation_statements that name one",
            hosts.join(", ")
        ))),
        None => hosts.pop().ok_or_else(|| DatabaseError::Refused(format!("there is no user {username:?}"))),
    }
}

impl MySql {
    async fn create(&self, user: &NewUser) -> Result<(), DatabaseError> {
        let (name, until) = (user.username.as_str(), expiration(Timestamp(user.until_ms)));
        let mut transaction = self.0.begin().await?;
        // Names are unique, so an existing user is left over from an interrupted attempt and may lack rights.
        remove(&mut transaction, name).await?;
        if user.needs_default_revocation && limits_host(&user.creation) && hosts(&mut transaction, name).await?.is_none() {
            let text = "creation_statements limit the user to a host, so Coffer's own user must be able to find its accounts: GRANT SELECT ON mysql.user";
            return Err(DatabaseError::Settings(format!("{text} to it, use '%' as the host, or set revocation_statements")));
        }
        let values = [("name", name), ("username", name), ("password", &user.password), ("expiration", &until)];
        let created = run(&mut transaction, &user.creation, &values).await;
        if let Err(DatabaseError::Refused(_)) = created {
            // Report the first error, not one of the cleanup.
            let _ = match user.rollback.as_slice() {
                [] => remove(&mut transaction, name).await,
                rollback => run(&mut transaction, rollback, &values[..2]).await,
            };
        }
        created?;
        transaction.commit().await
    }

    async fn change(&self, username: &str, statements: &[String], value: (&str, &str)) -> Result<(), DatabaseError> {
        let mut transaction = self.0.begin().await?;
        run(&mut transaction, statements, &[("name", username), ("username", username), value]).await?;
        transaction.commit().await
    }

    async fn set_usual_password(&self, username: &str, password: &str) -> Result<(), DatabaseError> {
        let mut transaction = self.0.begin().await?;
        let is_own = username == self.0.settings.username;
        let host = if is_own {
            let account = transaction.rows(OWN).await?.pop().unwrap_or_default();
            account.rsplit_once('@').map_or(ANYWHERE, |(_, host)| host).to_owned()
        } else {
            host_of(&mut transaction, username).await?
        };
        run(&mut transaction, &[SET_PASSWORD.to_owned()], &[("name", username), ("host", &host), ("password", password)]).await?;
        transaction.commit().await
    }
}

/// Formats a time for a statement. Sessions use UTC.
fn expiration(until: Timestamp) -> String {
    until.rfc3339().get(..19).unwrap_or_default().replace('T', " ")
}

#[async_trait]
impl Plugin for MySql {
    async fn verify(&self) -> Result<(), DatabaseError> {
        with_timeout(async { self.0.begin().await?.commit().await }).await
    }

    async fn has_user(&self, username: &str) -> Result<bool, DatabaseError> {
        with_timeout(async {
            let mut transaction = self.0.begin().await?;
            let hosts = hosts(&mut transaction, username).await?;
            transaction.commit().await.map(|()| hosts.is_none_or(|hosts| !hosts.is_empty()))
        })
        .await
    }

    async fn create_user(&self, user: &NewUser) -> Result<(), DatabaseError> {
        with_timeout(self.create(user)).await
    }

    async fn set_password(&self, username: &str, password: &str, statements: &[String]) -> Result<(), DatabaseError> {
        if statements.is_empty() {
            return with_timeout(self.set_usual_password(username, password)).await;
        }
        with_timeout(self.change(username, statements, ("password", password))).await
    }

    /// Accounts have no expiration here, unless a role's statements set one.
    async fn set_expiration(&self, username: &str, until: Timestamp, statements: &[String]) -> Result<(), DatabaseError> {
        if statements.is_empty() {
            return Ok(());
        }
        with_timeout(self.change(username, statements, ("expiration", &expiration(until)))).await
    }

    async fn delete_user(&self, username: &str, statements: &[String]) -> Result<(), DatabaseError> {
        with_timeout(async {
            let mut transaction = self.0.begin().await?;
            if statements.is_empty() {
                remove(&mut transaction, username).await?;
                return transaction.commit().await;
            }
            // An operator's statements may fail half way.
            lock_out(&mut transaction, username).await?;
            transaction.commit().await?;
            self.change(username, statements, ("expiration", "")).await
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accounts_for_one_host_are_recognized() {
        for (statement, expected) in [
            ("CREATE USER '{{name}}'@'%' IDENTIFIED BY '{{password}}'; GRANT SELECT ON a.* TO '{{name}}'@'%'", false),
            ("CREATE USER '{{name}}' IDENTIFIED BY '{{password}}@x'", false),
            ("CREATE USER `{{name}}` @ \"%\" IDENTIFIED BY '{{password}}'", false),
            ("CREATE USER '{{name}}'@'%.example.com' IDENTIFIED BY '{{password}}'", true),
            ("CREATE USER {{name}}@localhost IDENTIFIED BY '{{password}}'", true),
        ] {
            assert_eq!(limits_host(&[statement.to_owned()]), expected, "{statement}");
        }
    }
}
