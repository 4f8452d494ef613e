//! MongoDB: a user belongs to a database, and gets its roles in the command that creates it.
//!
//! Statements are JSON: `{"db": "admin", "roles": [{"role": "read", "db": "shop"}]}`. Users have no expiration.

mod login;
mod session;
mod settings;

use std::sync::Arc;

use async_trait::async_trait;
use bson::{Document, doc};
use serde::Deserialize;

use super::plugin::{DatabaseError, NewUser, Plugin, Product, broken, with_timeout};
use super::pool::{Limits, Pool};
use super::statement;
use coffer_types::{Timestamp, explain_json_error};
use session::Session;
use settings::Settings;

/// The plugin `mongodb-database-plugin`.
pub(super) static PRODUCTS: [Product; 1] = [Product {
    name: "mongodb-database-plugin",
    username_template: r#"{{ printf "v-%s-%s-%s-%s" (.DisplayName | truncate 15) (.RoleName | truncate 15) (random 20) (unix_time) | replace "." "-" | truncate 100 }}"#,
    username_max: 100,
    usual_creation: None,
    open: |connection, connector| {
        let (settings, limits) = (Settings::read(connection)?, Limits::read(&connection.details())?);
        Ok(Arc::new(MongoDb(Pool::new(settings, limits, connector))))
    },
}];

/// Error codes of the server.
const USER_NOT_FOUND: &str = "[11]";
const USER_EXISTS: &str = "[51003]";

struct MongoDb(Pool<Session>);

/// Statement of an operator.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Statement {
    /// Database of the user. Empty: the default.
    db: String,
    roles: Vec<Role>,
}

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
struct Role {
    role: String,
    /// Database that the role is for. Default: the user's.
    db: Option<String>,
}

impl Statement {
    /// Parses the only statement of `field`.
    fn parse(field: &str, statements: &[String]) -> Result<Self, DatabaseError> {
        let invalid = |why: String| {
            DatabaseError::Settings(format!(
                r#"{field} must be JSON such as {{"db": "admin", "roles": [{{"role": "read", "db": "shop"}}]}}: {why}"#
            ))
        };
        let [statement] = statements else { return Err(invalid(format!("there are {} statements", statements.len()))) };
        serde_json::from_str(&statement::decode(statement)).map_err(|error| invalid(explain_json_error(&error)))
    }
}

/// Completes a command that changes users: a failover must not undo it.
fn durable(mut command: Document) -> Document {
    command.insert("writeConcern", doc! { "w": "majority", "wtimeout": 10_000 });
    command
}

/// Removes a user from a database. A missing user is no error.
async fn drop_user(session: &mut Session, database: &str, username: &str) -> Result<(), DatabaseError> {
    match session.call(database, durable(doc! { "dropUser": username })).await {
        Err(DatabaseError::Refused(text)) if text.ends_with(USER_NOT_FOUND) => Ok(()),
        dropped => dropped.map(drop),
    }
}

impl MongoDb {
    /// Lists the databases that have a user called `username`.
    async fn databases(&self, session: &mut Session, username: &str) -> Result<Vec<String>, DatabaseError> {
        let settings = &self.0.settings;
        if username == settings.username {
            return Ok(vec![settings.auth_source.clone()]);
        }
        let query = doc! { "usersInfo": { "forAllDBs": true }, "filter": { "user": username } };
        let response = session.call("admin", query).await?;
        let users = response.get_array("users").map_err(broken)?.iter().filter_map(|user| user.as_document());
        Ok(users.filter_map(|user| user.get_str("db").ok()).map(str::to_owned).collect())
    }

    async fn change_password(&self, username: &str, password: &str) -> Result<(), DatabaseError> {
        let mut session = self.0.begin().await?;
        let databases = self.databases(&mut session, username).await?;
        let usual = &self.0.settings.database;
        let database = match databases.as_slice() {
            [] => return Err(DatabaseError::Refused(format!("there is no user {username:?}"))),
            [only] => only,
            several if several.contains(usual) => usual,
            several => {
                let text = format!("databases {} have a user {username:?}: name one in connection_url", several.join(", "));
                return Err(DatabaseError::Settings(text));
            }
        };
        let changed = session.call(database, durable(doc! { "updateUser": username, "pwd": password })).await;
        changed.map_err(|error| error.redact(password))?;
        session.commit().await
    }
}

#[async_trait]
impl Plugin for MongoDb {
    async fn verify(&self) -> Result<(), DatabaseError> {
        with_timeout(async { self.0.begin().await?.commit().await }).await
    }

    async fn has_user(&self, username: &str) -> Result<bool, DatabaseError> {
        with_timeout(async {
            let mut session = self.0.begin().await?;
            let databases = self.databases(&mut session, username).await?;
            session.commit().await.map(|()| !databases.is_empty())
        })
        .await
    }

    async fn create_user(&self, user: &NewUser) -> Result<(), DatabaseError> {
        let Statement { db, roles } = Statement::parse("creation_statements", &user.creation)?;
        if roles.is_empty() {
            return Err(DatabaseError::Settings("roles array is required in creation statement".to_owned()));
        }
        let database = if db.is_empty() { "admin" } else { &db };
        let roles = roles.into_iter().map(|role| doc! { "role": role.role, "db": role.db.as_deref().unwrap_or(database) });
        let command = doc! { "createUser": &user.username, "pwd": &user.password, "roles": roles.collect::<Vec<_>>() };
        with_timeout(async {
            let mut session = self.0.begin().await?;
            match session.call(database, durable(command)).await {
                // Names are unique, so an earlier attempt has created this user, but could not store its result.
                Err(DatabaseError::Refused(text)) if text.ends_with(USER_EXISTS) => {}
                created => drop(created.map_err(|error| error.redact(&user.password))?),
            }
            session.commit().await
        })
        .await
    }

    async fn set_password(&self, username: &str, password: &str, _: &[String]) -> Result<(), DatabaseError> {
        with_timeout(self.change_password(username, password)).await
    }

    async fn set_expiration(&self, _: &str, _: Timestamp, _: &[String]) -> Result<(), DatabaseError> {
        Ok(())
    }

    /// The server also takes the rights of the user's open sessions.
    async fn delete_user(&self, username: &str, statements: &[String]) -> Result<(), DatabaseError> {
        let named = if statements.is_empty() { String::new() } else { Statement::parse("revocation_statements", statements)?.db };
        with_timeout(async {
            let mut session = self.0.begin().await?;
            let databases = if named.is_empty() { self.databases(&mut session, username).await? } else { vec![named] };
            for database in &databases {
                drop_user(&mut session, database, username).await?;
            }
            session.commit().await
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_is_one_json_object() {
        let parse = |statements: &[&str]| {
            Statement::parse("creation_statements", &statements.iter().map(|one| (*one).to_owned()).collect::<Vec<_>>())
        };
        let expected = Statement {
            db: "shop".to_owned(),
            roles: vec![Role { role: "read".to_owned(), db: None }, Role { role: "dbAdmin".to_owned(), db: Some("other".to_owned()) }],
        };
        let text = r#"{"db": "shop", "roles": [{"role": "read"}, {"role": "dbAdmin", "db": "other"}]}"#;
        assert_eq!(parse(&[text]).unwrap(), expected);
        assert_eq!(parse(&[&coffer_sdk::base64::encode(text.as_bytes())]).unwrap(), expected);
        assert_eq!(parse(&["{}"]).unwrap(), Statement::default());
        for (statements, part) in [
            (&["{}", "{}"][..], "there are 2 statements"),
            (&["CREATE"], "expected value"),
            (&[r#"{"role": "read"}"#], "expected `db` or `roles`"),
        ] {
            let error = parse(statements).unwrap_err().to_string();
            assert!(error.contains("creation_statements must be JSON such as") && error.contains(part), "{error}");
        }
    }
}
