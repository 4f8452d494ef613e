//! Redis and Valkey: a user is an entry of the access control list, created with all rules by one command.
//!
//! Users have no expiration, and each server has its own: replicas and other nodes of a cluster do not get them.

mod session;
mod settings;

use std::sync::Arc;

use async_trait::async_trait;

use super::plugin::{DatabaseError, NewUser, Plugin, Product, with_timeout};
use super::pool::{Limits, Pool};
use super::statement;
use coffer_types::Timestamp;
use session::Session;
use settings::Settings;

const TEMPLATE: &str =
    r#"{{ printf "v_%s_%s_%s_%s" (.DisplayName | truncate 64) (.RoleName | truncate 64) (random 20) (unix_time) | uppercase }}"#;

/// Both products use the same plugin.
pub(super) static PRODUCTS: [Product; 2] = [product("redis-database-plugin"), product("valkey-database-plugin")];

const fn product(name: &'static str) -> Product {
    Product {
        name,
        username_template: TEMPLATE,
        username_max: 200,
        usual_creation: Some(r#"["~*", "+@read"]"#),
        open: |connection, connector, _| {
            let (settings, limits) = (Settings::read(connection)?, Limits::read(&connection.details())?);
            Ok(Arc::new(Redis(Pool::new(settings, limits, connector))))
        },
    }
}

struct Redis(Pool<Session>);

/// Reads rules of the access control list: a list in JSON, or words.
fn rules(statements: &[String], username: &str) -> Result<Vec<String>, DatabaseError> {
    let mut rules = Vec::new();
    for statement in statements {
        let statement = statement::decode(statement);
        let statement = statement.trim();
        let result: Vec<String> = if statement.starts_with('[') {
            let invalid = |_| DatabaseError::Settings(r#"creation_statements must be rules such as ["~orders:*", "+@read"]"#.to_owned());
            serde_json::from_str(statement).map_err(invalid)?
        } else {
            statement.split_whitespace().map(str::to_owned).collect()
        };
        for rule in result {
            rules.push(statement::fill(&rule, &[("name", username), ("username", username)])?.expose().clone());
        }
    }
    Ok(rules)
}

/// Saves the users to the server's ACL file, if it has one. Coffer's user may lack the right to.
async fn save(session: &mut Session) -> Result<(), DatabaseError> {
    match session.call(&["ACL", "SAVE"]).await {
        Err(DatabaseError::Refused(text)) if text.starts_with("NOPERM") || text.contains("not configured to use an ACL file") => Ok(()),
        saved => saved.map(drop),
    }
}

async fn is_there(session: &mut Session, username: &str) -> Result<bool, DatabaseError> {
    Ok(session.call(&["ACL", "GETUSER", username]).await?.is_some())
}

#[async_trait]
impl Plugin for Redis {
    async fn verify(&self) -> Result<(), DatabaseError> {
        with_timeout(async { self.0.begin().await?.commit().await }).await
    }

    async fn has_user(&self, username: &str) -> Result<bool, DatabaseError> {
        with_timeout(async {
            let mut session = self.0.begin().await?;
            let is_there = is_there(&mut session, username).await?;
            session.commit().await.map(|()| is_there)
        })
        .await
    }

    async fn create_user(&self, user: &NewUser) -> Result<(), DatabaseError> {
        let (rules, password) = (rules(&user.creation, &user.username)?, format!(">{}", user.password));
        // The password comes last, so that no rule can change or remove it.
        let mut command = vec!["ACL", "SETUSER", &user.username, "reset"];
        command.extend(rules.iter().map(String::as_str));
        command.extend(["resetpass", &password, "on"]);
        with_timeout(async {
            let mut session = self.0.begin().await?;
            session.call(&command).await.map_err(|error| error.redact(&user.password))?;
            save(&mut session).await?;
            session.commit().await
        })
        .await
    }

    async fn set_password(&self, username: &str, password: &str, _: &[String]) -> Result<(), DatabaseError> {
        with_timeout(async {
            let mut session = self.0.begin().await?;
            // SETUSER would create a missing user.
            if !is_there(&mut session, username).await? {
                return Err(DatabaseError::Refused(format!("there is no user {username:?}")));
            }
            let command = ["ACL", "SETUSER", username, "resetpass", &format!(">{password}")];
            session.call(&command).await.map_err(|error| error.redact(password))?;
            save(&mut session).await?;
            session.commit().await
        })
        .await
    }

    async fn set_expiration(&self, _: &str, _: Timestamp, _: &[String]) -> Result<(), DatabaseError> {
        Ok(())
    }

    /// The server also closes the user's connections.
    async fn delete_user(&self, username: &str, _: &[String]) -> Result<(), DatabaseError> {
        with_timeout(async {
            let mut session = self.0.begin().await?;
            session.call(&["ACL", "DELUSER", username]).await?;
            save(&mut session).await?;
            session.commit().await
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_are_a_list_or_words() {
        let read = |statements: &[&str]| rules(&statements.iter().map(|one| (*one).to_owned()).collect::<Vec<_>>(), "v-a");
        assert_eq!(read(&[r#"["~a b", "+@read"]"#]).unwrap(), ["~a b", "+@read"]);
        assert_eq!(read(&["~{{name}}:*  +get", "+set"]).unwrap(), ["~v-a:*", "+get", "+set"]);
        assert!(read(&["[~*]"]).unwrap_err().to_string().contains("must be rules such as"));
    }
}
