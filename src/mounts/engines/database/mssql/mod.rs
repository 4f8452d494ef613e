//! Microsoft SQL Server: a login of the server with a user in each database, or with `contained_db` a user of one database.
//!
//! Users have no expiration.

pub(super) mod handshake;
mod options;
mod rows;
mod session;
mod settings;
pub(super) mod wire;

use std::sync::Arc;

use async_trait::async_trait;

use super::plugin::{DatabaseError, NewUser, Plugin, Product, with_timeout};
use super::pool::{Limits, Pool};
use super::statement;
use coffer_types::Timestamp;
use session::Session;
use settings::Settings;

/// The plugin `mssql-database-plugin`.
pub(super) static PRODUCTS: [Product; 1] = [Product {
    name: "mssql-database-plugin",
    username_template: r#"{{ printf "v-%s-%s-%s-%s" (.DisplayName | truncate 20) (.RoleName | truncate 20) (random 20) (unix_time) | truncate 128 }}"#,
    username_max: 128,
    usual_creation: None,
    open: |connection, connector, _| {
        let (settings, limits) = (Settings::read(connection)?, Limits::read(&connection.details())?);
        let dialect = if connection.details().flag("contained_db")?.unwrap_or(false) { &CONTAINED_USERS } else { &LOGINS };
        Ok(Arc::new(MsSql { pool: Pool::new(settings, limits, connector), dialect }))
    },
}];

/// Default statements for one kind of users.
struct Dialect {
    /// Prints [`FOUND`] if the user exists.
    find: &'static str,
    set_password: &'static str,
    /// Batches that end the access of an existing user, in case its removal fails.
    lock_out: &'static [&'static str],
    /// Batches that remove an existing user.
    remove: &'static [&'static str],
}

const FOUND: &str = "found";
/// Numbers of errors that a statement causes if its login or user is already gone.
const MISSING_ERRORS: [u32; 4] = [15_007, 15_008, 15_151, 15_410];
const CLOSE_SESSIONS: &str = "DECLARE @sql nvarchar(max) = N''; \
    SELECT @sql += N'BEGIN TRY KILL ' + CAST(session_id AS nvarchar(10)) + N' END TRY BEGIN CATCH END CATCH;' \
    FROM sys.dm_exec_sessions WHERE login_name = N'{{name}}'; EXEC (@sql)";
const DROP_DATABASE_USERS: &str = "DECLARE @sql nvarchar(max) = N''; \
    SELECT @sql += N'USE ' + QUOTENAME(name) + N'; IF DATABASE_PRINCIPAL_ID(N''{{name}}'') IS NOT NULL DROP USER [{{name}}];' \
    FROM sys.databases WHERE HAS_DBACCESS(name) = 1 AND DATABASEPROPERTYEX(name, 'Updateability') = 'READ_WRITE'; EXEC (@sql)";

const LOGINS: Dialect = Dialect {
    find: "IF EXISTS (SELECT 1 FROM sys.server_principals WHERE name = N'{{name}}') PRINT 'found'",
    set_password: "ALTER LOGIN [{{name}}] WITH PASSWORD = '{{password}}'",
    lock_out: &["ALTER LOGIN [{{name}}] DISABLE", CLOSE_SESSIONS],
    remove: &[DROP_DATABASE_USERS, "DROP LOGIN [{{name}}]"],
};
const CONTAINED_USERS: Dialect = Dialect {
    find: "IF EXISTS (SELECT 1 FROM sys.database_principals WHERE name = N'{{name}}') PRINT 'found'",
    set_password: "ALTER USER [{{name}}] WITH PASSWORD = '{{password}}'",
    lock_out: &[],
    remove: &["DROP USER [{{name}}]"],
};

struct MsSql {
    pool: Pool<Session>,
    dialect: &'static Dialect,
}

/// Runs batches, and returns the messages of the last one.
async fn run(
    session: &mut Session,
    batches: &[impl AsRef<str> + Sync],
    username: &str,
    more: &[(&str, &str)],
) -> Result<Vec<String>, DatabaseError> {
    if username.contains(']') {
        return Err(DatabaseError::Settings("the name has a closing bracket, which a statement cannot contain".to_owned()));
    }
    let (values, mut messages) = ([&[("name", username), ("username", username)], more].concat(), Vec::new());
    let password = more.iter().find(|(name, _)| *name == "password").map_or("", |(_, value)| *value);
    for batch in batches {
        messages = session.batch(statement::fill(batch.as_ref(), &values)?.expose()).await.map_err(|error| error.redact(password))?;
    }
    Ok(messages)
}

impl Dialect {
    async fn exists(&self, session: &mut Session, username: &str) -> Result<bool, DatabaseError> {
        Ok(run(session, &[self.find], username, &[]).await?.iter().any(|message| message == FOUND))
    }
}

impl MsSql {
    /// Reports whether a login or a user of the session's database exists. An operator's statements may create either.
    async fn has_principal(&self, session: &mut Session, username: &str) -> Result<bool, DatabaseError> {
        Ok(self.dialect.exists(session, username).await? || CONTAINED_USERS.exists(session, username).await?)
    }

    async fn remove(&self, session: &mut Session, username: &str) -> Result<(), DatabaseError> {
        for dialect in [self.dialect, &CONTAINED_USERS] {
            if dialect.exists(session, username).await? {
                return run(session, &[dialect.lock_out, dialect.remove].concat(), username, &[]).await.map(drop);
            }
        }
        Ok(())
    }

    /// Runs each of an operator's texts as one batch, also after an error: an earlier attempt may have removed a part.
    async fn remove_with(&self, session: &mut Session, username: &str, statements: &[String]) -> Result<(), DatabaseError> {
        if self.dialect.exists(session, username).await? {
            match run(session, self.dialect.lock_out, username, &[]).await {
                // Coffer's login may be allowed nothing but the operator's statements.
                Ok(_) | Err(DatabaseError::Refused(_)) => {}
                Err(error) => return Err(error),
            }
        }
        let mut errors = Vec::new();
        for text in statements.iter().flat_map(|text| statement::expand(text)) {
            errors.extend(session.errors_of(statement::fill(&text, &[("name", username), ("username", username)])?.expose()).await?);
        }
        match errors.into_iter().min_by_key(|(number, _)| MISSING_ERRORS.contains(number)) {
            // These errors also represent a missing right.
            Some((number, _)) if MISSING_ERRORS.contains(&number) && !self.has_principal(session, username).await? => Ok(()),
            Some((_, error)) => Err(error),
            None => Ok(()),
        }
    }
}

#[async_trait]
impl Plugin for MsSql {
    async fn verify(&self) -> Result<(), DatabaseError> {
        with_timeout(async { self.pool.begin().await?.commit().await }).await
    }

    async fn has_user(&self, username: &str) -> Result<bool, DatabaseError> {
        with_timeout(async {
            let mut session = self.pool.begin().await?;
            let exists = self.dialect.exists(&mut session, username).await?;
            session.commit().await.map(|()| exists)
        })
        .await
    }

    async fn create_user(&self, user: &NewUser) -> Result<(), DatabaseError> {
        let expiration = Timestamp(user.until_ms).rfc3339();
        with_timeout(async {
            let mut session = self.pool.begin().await?;
            // Names are unique, so an earlier attempt has created this user, in a transaction and thus completely.
            if !self.has_principal(&mut session, &user.username).await? {
                session.batch("BEGIN TRANSACTION").await?;
                let values = [("password", user.password.as_str()), ("expiration", &expiration)];
                run(&mut session, &statement::split(&user.creation), &user.username, &values).await?;
                if user.needs_default_revocation && !self.dialect.exists(&mut session, &user.username).await? {
                    let text = "creation_statements create no login that Coffer could remove: set contained_db or revocation_statements";
                    return Err(DatabaseError::Settings(text.to_owned()));
                }
                session.batch("COMMIT TRANSACTION").await?;
            }
            session.commit().await
        })
        .await
    }

    async fn set_password(&self, username: &str, password: &str, statements: &[String]) -> Result<(), DatabaseError> {
        let batches = statement::split(&statement::or_default(statements, self.dialect.set_password));
        with_timeout(async {
            let mut session = self.pool.begin().await?;
            // A later statement that fails must not leave a password that Coffer does not return.
            let is_transaction = batches.len() > 1;
            if is_transaction {
                session.batch("BEGIN TRANSACTION").await?;
            }
            run(&mut session, &batches, username, &[("password", password)]).await?;
            if is_transaction {
                session.batch("COMMIT TRANSACTION").await?;
            }
            session.commit().await
        })
        .await
    }

    async fn set_expiration(&self, _: &str, _: Timestamp, _: &[String]) -> Result<(), DatabaseError> {
        Ok(())
    }

    async fn delete_user(&self, username: &str, statements: &[String]) -> Result<(), DatabaseError> {
        with_timeout(async {
            let mut session = self.pool.begin().await?;
            match statements {
                [] => self.remove(&mut session, username).await?,
                _ => self.remove_with(&mut session, username, statements).await?,
            }
            session.commit().await
        })
        .await
    }

    /// A missing login does not prove that the user is gone, so an error stays an error.
    async fn revoke(&self, username: &str, _: Option<&str>, statements: &[String]) -> Result<(), DatabaseError> {
        self.delete_user(username, statements).await
    }
}
