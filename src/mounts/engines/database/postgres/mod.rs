//! PostgreSQL: a user is a role with `LOGIN`.
//!
//! A user is created in one transaction, with all rights or not at all.

mod parameters;
mod revocation;
mod session;
mod settings;
mod wire;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use postgres_protocol::escape::escape_literal;
use postgres_protocol::password::scram_sha_256;

use super::plugin::{DatabaseError, NewUser, Plugin, Product, with_timeout};
use super::pool::{self, Limits, Pool};
use super::statement::{self, or_default};
use coffer_sdk::external::RetryPolicy;
use coffer_types::Timestamp;
use session::Session;
use settings::Settings;

/// The plugin `postgresql-database-plugin`.
pub(super) static PRODUCTS: [Product; 1] = [Product {
    name: "postgresql-database-plugin",
    username_template: r#"{{ printf "v-%s-%s-%s-%s" (.DisplayName | truncate 8) (.RoleName | truncate 8) (random 20) (unix_time) | truncate 63 }}"#,
    username_max: 63,
    usual_creation: None,
    open: |connection, connector, host| {
        let (settings, limits) = (Settings::read(connection, host)?, Limits::read(&connection.details())?);
        Ok(Arc::new(Postgres(Pool::new(settings, limits, connector))))
    },
}];

const SET_PASSWORD: &str = r#"ALTER ROLE "{{name}}" WITH PASSWORD '{{password}}'"#;
const SET_EXPIRATION: &str = r#"ALTER ROLE "{{name}}" VALID UNTIL '{{expiration}}'"#;

const CONFLICT_RETRIES: RetryPolicy =
    RetryPolicy { retries: 12, first_delay: Duration::from_millis(10), max_delay: Duration::from_millis(250) };

struct Postgres(Pool<Session>);

type Transaction<'p> = pool::Transaction<'p, Session>;

/// Formats a time for a statement.
fn expiration(until: Timestamp) -> String {
    let text = until.rfc3339();
    match (text.get(..10), text.get(11..19)) {
        (Some(date), Some(time)) => format!("{date} {time}+0000"),
        _ => text,
    }
}

/// Runs an operator's statements.
async fn run(transaction: &Transaction<'_>, statements: &[String], values: &[(&str, &str)]) -> Result<(), DatabaseError> {
    let password = values.iter().find(|(name, _)| *name == "password").map_or("", |(_, value)| *value);
    for one in statements.iter().flat_map(|text| statement::expand(text)) {
        transaction.run(statement::fill(&one, values)?.expose()).await.map_err(|error| error.redact(password))?;
    }
    Ok(())
}

impl Postgres {
    /// Returns the password, or its hash, as the server gets it.
    fn sent(&self, password: &str) -> String {
        if self.0.settings.hashes_passwords { scram_sha_256(password.as_bytes()) } else { password.to_owned() }
    }

    async fn create(&self, user: &NewUser) -> Result<(), DatabaseError> {
        let transaction = self.0.begin().await?;
        // Names are unique, so an earlier attempt has created this user, but could not store its result.
        if !user_exists(&transaction, &user.username).await? {
            let (password, until) = (self.sent(&user.password), expiration(Timestamp(user.until_ms)));
            let values = [("name", user.username.as_str()), ("username", &user.username), ("password", &password), ("expiration", &until)];
            run(&transaction, &user.creation, &values).await?;
        }
        transaction.commit().await
    }

    async fn change(&self, username: &str, statements: &[String], value: (&str, &str)) -> Result<(), DatabaseError> {
        let attempt = || async {
            let transaction = self.0.begin().await?;
            run(&transaction, statements, &[("name", username), ("username", username), value]).await?;
            transaction.commit().await
        };
        retry_conflicts(attempt).await
    }
}

async fn user_exists(transaction: &Transaction<'_>, username: &str) -> Result<bool, DatabaseError> {
    let query = format!("SELECT 1 FROM pg_catalog.pg_roles WHERE rolname = {}", escape_literal(username));
    Ok(!transaction.rows(&query).await?.is_empty())
}

/// Repeats a transaction that has lost against another one. PostgreSQL doesn't queue writers of one catalog row, such as the rights on a
/// table, and all sites share the server.
async fn retry_conflicts<T, F: Future<Output = Result<T, DatabaseError>>>(attempt: impl Fn() -> F) -> Result<T, DatabaseError> {
    let is_conflict = |error: &DatabaseError| matches!(error, DatabaseError::Refused(text) if text.contains("tuple concurrently"));
    CONFLICT_RETRIES.retry(is_conflict, attempt).await
}

#[async_trait]
impl Plugin for Postgres {
    async fn verify(&self) -> Result<(), DatabaseError> {
        with_timeout(async { self.0.begin().await?.commit().await }).await
    }

    async fn has_user(&self, username: &str) -> Result<bool, DatabaseError> {
        with_timeout(async {
            let transaction = self.0.begin().await?;
            let exists = user_exists(&transaction, username).await?;
            transaction.commit().await.map(|()| exists)
        })
        .await
    }

    async fn create_user(&self, user: &NewUser) -> Result<(), DatabaseError> {
        let created = with_timeout(retry_conflicts(|| self.create(user))).await;
        if let (Err(DatabaseError::Refused(_)), false) = (&created, user.rollback.is_empty()) {
            // Report the first error, not one of the cleanup.
            let _ = with_timeout(self.change(&user.username, &user.rollback, ("expiration", ""))).await;
        }
        created
    }

    async fn set_password(&self, username: &str, password: &str, statements: &[String]) -> Result<(), DatabaseError> {
        with_timeout(self.change(username, &or_default(statements, SET_PASSWORD), ("password", &self.sent(password)))).await
    }

    async fn set_expiration(&self, username: &str, until: Timestamp, statements: &[String]) -> Result<(), DatabaseError> {
        with_timeout(self.change(username, &or_default(statements, SET_EXPIRATION), ("expiration", &expiration(until)))).await
    }

    async fn delete_user(&self, username: &str, statements: &[String]) -> Result<(), DatabaseError> {
        // Each step has its own time limit: a user that is locked out stays so if the rest takes too long.
        let locked_out = with_timeout(retry_conflicts(|| self.lock_out(username))).await;
        if statements.is_empty() {
            return if locked_out? { with_timeout(retry_conflicts(|| self.drop_user(username))).await } else { Ok(()) };
        }
        // Coffer's user may be allowed nothing but the operator's statements.
        if let Err(error @ (DatabaseError::Unreachable(_) | DatabaseError::Settings(_))) = locked_out {
            return Err(error);
        }
        with_timeout(self.change(username, statements, ("expiration", ""))).await
    }
}
