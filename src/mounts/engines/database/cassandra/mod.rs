//! Cassandra: a user is a role that may log in. There are no transactions, so a partly created user is removed. Users have no expiration.

mod session;
mod settings;

use std::sync::Arc;

use async_trait::async_trait;

use super::plugin::{DatabaseError, NewUser, Plugin, Product, with_timeout};
use super::pool::{Limits, Pool};
use super::statement::{self, or_default};
use coffer_types::Timestamp;
use session::Session;
use settings::Settings;

/// The plugin `cassandra-database-plugin`.
pub(super) static PRODUCTS: [Product; 1] = [Product {
    name: "cassandra-database-plugin",
    username_template: r#"{{ printf "v_%s_%s_%s_%s" (.DisplayName | truncate 15) (.RoleName | truncate 15) (random 20) (unix_time) | truncate 100 | replace "-" "_" | lowercase }}"#,
    username_max: 100,
    usual_creation: Some("CREATE USER '{{username}}' WITH PASSWORD '{{password}}' NOSUPERUSER"),
    open: |connection, connector, _| {
        let (settings, limits) = (Settings::read(connection)?, Limits::read(&connection.details())?);
        Ok(Arc::new(Cassandra(Pool::new(settings, limits, connector))))
    },
}];

const FIND: &str = "LIST ROLES OF '{{username}}' NORECURSIVE";
const SET_PASSWORD: &str = "ALTER USER '{{username}}' WITH PASSWORD '{{password}}'";
const DROP: &str = "DROP USER IF EXISTS '{{username}}'";

struct Cassandra(Pool<Session>);

impl Cassandra {
    /// Runs statements, one in each request.
    async fn run(&self, statements: &[String], username: &str, password: &str) -> Result<(), DatabaseError> {
        let mut session = self.0.begin().await?;
        for one in statement::split(statements) {
            let query = statement::fill(&one, &[("name", username), ("username", username), ("password", password)])?;
            session.query(query.expose()).await.map_err(|error| error.redact(password))?;
        }
        session.commit().await
    }

    /// Runs the creation statements, and after a failure the rollback statements.
    async fn create_or_roll_back(&self, user: &NewUser) -> Result<(), DatabaseError> {
        let created = self.run(&user.creation, &user.username, &user.password).await;
        if created.is_err() {
            // The revocation of the lease tries again, and the first error is the cause.
            let _ = self.run(&or_default(&user.rollback, DROP), &user.username, "").await;
        }
        created
    }
}

#[async_trait]
impl Plugin for Cassandra {
    async fn verify(&self) -> Result<(), DatabaseError> {
        with_timeout(self.run(&[], "", "")).await
    }

    async fn has_user(&self, username: &str) -> Result<bool, DatabaseError> {
        match with_timeout(self.run(&[FIND.to_owned()], username, "")).await {
            Err(DatabaseError::Refused(text)) if text.contains("doesn't exist") => Ok(false),
            listed => listed.map(|()| true),
        }
    }

    async fn create_user(&self, user: &NewUser) -> Result<(), DatabaseError> {
        with_timeout(async {
            match self.create_or_roll_back(user).await {
                // Names are unique, so an earlier attempt has created this user, perhaps without its rights. It is removed now.
                Err(DatabaseError::Refused(text)) if text.contains("already exists") => self.create_or_roll_back(user).await,
                created => created,
            }
        })
        .await
    }

    async fn set_password(&self, username: &str, password: &str, statements: &[String]) -> Result<(), DatabaseError> {
        with_timeout(self.run(&or_default(statements, SET_PASSWORD), username, password)).await
    }

    async fn set_expiration(&self, _: &str, _: Timestamp, _: &[String]) -> Result<(), DatabaseError> {
        Ok(())
    }

    async fn delete_user(&self, username: &str, statements: &[String]) -> Result<(), DatabaseError> {
        with_timeout(self.run(&or_default(statements, DROP), username, "")).await
    }
}
