//! MongoDB: a user belongs to a database, and gets its roles in the command that creates it.
//!
//! Statements are JSON: `{"db": "admin", "roles": [{"role": "read", "db": "shop"}]}`. Users have no expiration.

mod relay;
mod session;
mod settings;
mod statement;
mod url;

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use bson::{Bson, Document, doc};

use super::plugin::{DatabaseError, NewUser, Plugin, Product, broken, with_timeout};
use super::pool::{Limits, Pool};
use coffer_types::Timestamp;
use session::Session;
use settings::Settings;
use statement::{ADMIN, Statement};

/// The plugin `mongodb-database-plugin`.
pub(super) static PRODUCTS: [Product; 1] = [Product {
    name: "mongodb-database-plugin",
    username_template: r#"{{ printf "v-%s-%s-%s-%s" (.DisplayName | truncate 15) (.RoleName | truncate 15) (random 20) (unix_time) | replace "." "-" | truncate 100 }}"#,
    username_max: 100,
    usual_creation: None,
    open: |connection, connector, _| {
        let (settings, limits) = (Settings::read(connection)?, Limits::read(&connection.details())?);
        Ok(Arc::new(MongoDb(Pool::new(settings, limits, connector))))
    },
}];

/// Error codes of the server.
const USER_NOT_FOUND: &str = "[11]";
const UNAUTHORIZED: &str = "[13]";
const USER_EXISTS: &str = "[51003]";

struct MongoDb(Pool<Session>);

/// Returns the documents in an array of a response.
fn documents<'d>(response: &'d Document, key: &str) -> Result<impl Iterator<Item = &'d Document> + use<'d>, DatabaseError> {
    Ok(response.get_array(key).map_err(broken)?.iter().filter_map(Bson::as_document))
}

/// Lists the databases in which Coffer's user may create or remove users.
async fn managed_databases(session: &Session) -> Result<BTreeSet<String>, DatabaseError> {
    let status = session.call(ADMIN, doc! { "connectionStatus": 1, "showPrivileges": true }).await?;
    let is_about_users = |action: &Bson| matches!(action.as_str(), Some("createUser" | "dropUser"));
    let privileges = documents(status.get_document("authInfo").map_err(broken)?, "authenticatedUserPrivileges")?
        .filter(|privilege| privilege.get_array("actions").is_ok_and(|actions| actions.iter().any(is_about_users)));
    Ok(privileges.map(|privilege| privilege.get_document("resource").and_then(|one| one.get_str("db")).unwrap_or("").to_owned()).collect())
}

/// Lists the databases that may have the user of a lease that stores none.
async fn possible_databases(session: &Session, username: &str) -> Result<BTreeSet<String>, DatabaseError> {
    match session.call(ADMIN, doc! { "usersInfo": { "forAllDBs": true }, "filter": { "user": username } }).await {
        Ok(response) => Ok(documents(&response, "users")?.filter_map(|user| user.get_str("db").ok()).map(str::to_owned).collect()),
        Err(DatabaseError::Refused(text)) if text.ends_with(UNAUTHORIZED) => {
            // An empty name represents all databases, which cannot be tried one by one.
            let managed = Some(managed_databases(session).await?).filter(|managed| !managed.is_empty() && !managed.contains(""));
            managed.ok_or(DatabaseError::Refused(text))
        }
        Err(error) => Err(error),
    }
}

impl MongoDb {
    /// Runs a command that changes a user. The error with the code `harmless` counts as success.
    async fn change(&self, session: &Session, database: &str, mut command: Document, harmless: Option<&str>) -> Result<(), DatabaseError> {
        let password = command.get_str("pwd").unwrap_or_default().to_owned();
        command.insert("writeConcern", self.0.settings.write_concern.clone());
        match session.call(database, command).await {
            Err(DatabaseError::Refused(text)) if harmless.is_some_and(|code| text.ends_with(code)) => Ok(()),
            changed => changed.map(drop).map_err(|error| error.redact(&password)),
        }
    }

    /// Returns the database of a user whose password rotates. A user of that name in any other database is another user.
    fn static_database<'s>(&'s self, session: &'s Session, username: &str) -> &'s str {
        if username == self.0.settings.username { &session.auth_source } else { &self.0.settings.database }
    }
}

#[async_trait]
impl Plugin for MongoDb {
    async fn verify(&self) -> Result<(), DatabaseError> {
        with_timeout(async { self.0.begin().await?.commit().await }).await
    }

    async fn has_user(&self, username: &str) -> Result<bool, DatabaseError> {
        with_timeout(async {
            let session = self.0.begin().await?;
            let response = session.call(self.static_database(&session, username), doc! { "usersInfo": username }).await?;
            let exists = documents(&response, "users")?.next().is_some();
            session.commit().await.map(|()| exists)
        })
        .await
    }

    fn user_database(&self, creation: &[String]) -> Result<Option<String>, DatabaseError> {
        Ok(Some(Statement::parse("creation_statements", creation)?.database().to_owned()))
    }

    async fn create_user(&self, user: &NewUser) -> Result<(), DatabaseError> {
        let statement = Statement::parse("creation_statements", &user.creation)?;
        let command = statement.create_user(&user.username, &user.password)?;
        with_timeout(async {
            let session = self.0.begin().await?;
            // Names are unique, so an existing user is that of an earlier attempt, which could not store its result.
            self.change(&session, statement.database(), command, Some(USER_EXISTS)).await?;
            session.commit().await
        })
        .await
    }

    async fn set_password(&self, username: &str, password: &str, _: &[String]) -> Result<(), DatabaseError> {
        with_timeout(async {
            let session = self.0.begin().await?;
            self.change(&session, self.static_database(&session, username), doc! { "updateUser": username, "pwd": password }, None).await?;
            session.commit().await
        })
        .await
    }

    async fn set_expiration(&self, _: &str, _: Timestamp, _: &[String]) -> Result<(), DatabaseError> {
        Ok(())
    }

    async fn delete_user(&self, username: &str, statements: &[String]) -> Result<(), DatabaseError> {
        self.revoke(username, None, statements).await
    }

    /// The server also takes the rights of the user's open sessions.
    async fn revoke(&self, username: &str, database: Option<&str>, statements: &[String]) -> Result<(), DatabaseError> {
        let named = if statements.is_empty() { String::new() } else { Statement::parse("revocation_statements", statements)?.db };
        with_timeout(async {
            let session = self.0.begin().await?;
            let databases = match database {
                Some(database) => BTreeSet::from([database.to_owned()]),
                None => match possible_databases(&session, username).await {
                    Err(DatabaseError::Refused(_)) if !named.is_empty() => BTreeSet::new(),
                    databases => databases?,
                },
            };
            let named = Some(&named).filter(|named| !named.is_empty() && !databases.contains(*named));
            for database in databases.iter().chain(named) {
                self.change(&session, database, doc! { "dropUser": username }, Some(USER_NOT_FOUND)).await?;
            }
            session.commit().await
        })
        .await
    }
}
