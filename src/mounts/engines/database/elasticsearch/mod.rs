//! Elasticsearch: a user of the native realm, with existing roles or with a role of its own name.
//!
//! Statements are JSON: `{"elasticsearch_roles": ["viewer"]}` or `{"elasticsearch_role_definition": {…}}`. Users have no expiration.

mod api;

use std::sync::Arc;

use async_trait::async_trait;
use http::Method;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::plugin::{DatabaseError, NewUser, Plugin, Product, with_timeout};
use super::statement;
use api::SecurityApi;
use coffer_sdk::external::rest::{RestError, encode, found};
use coffer_types::{Timestamp, explain_json_error};

/// The plugin `elasticsearch-database-plugin`.
pub(super) static PRODUCTS: [Product; 1] = [Product {
    name: "elasticsearch-database-plugin",
    username_template: r#"{{ printf "v-%s-%s-%s-%s" (.DisplayName | truncate 15) (.RoleName | truncate 15) (random 20) (unix_time) | truncate 100 }}"#,
    username_max: 100,
    usual_creation: None,
    open: |connection, connector, _| Ok(Arc::new(Elasticsearch(SecurityApi::new(connection, connector)?))),
}];

struct Elasticsearch(SecurityApi);

/// Statement of an operator.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Statement {
    elasticsearch_roles: Vec<String>,
    elasticsearch_role_definition: Map<String, Value>,
}

impl Statement {
    fn parse(statements: &[String]) -> Result<Self, DatabaseError> {
        let invalid = |reason: &str| {
            DatabaseError::Settings(format!(r#"creation_statements must be JSON such as {{"elasticsearch_roles": ["viewer"]}}: {reason}"#))
        };
        let [text] = statements else { return Err(invalid(&format!("there are {} statements", statements.len()))) };
        let parsed: Self = serde_json::from_str(&statement::decode(text)).map_err(|error| invalid(&explain_json_error(&error)))?;
        if !parsed.elasticsearch_roles.is_empty() && !parsed.elasticsearch_role_definition.is_empty() {
            return Err(invalid("elasticsearch_roles and elasticsearch_role_definition are mutually exclusive"));
        }
        Ok(parsed)
    }
}

impl From<RestError> for DatabaseError {
    fn from(error: RestError) -> Self {
        if error.is_refusal() && !error.is(401) { Self::Refused(error.text) } else { Self::Unreachable(error.text) }
    }
}

fn path(kind: &str, name: &str) -> String {
    format!("{kind}/{}", encode(name))
}

#[async_trait]
impl Plugin for Elasticsearch {
    async fn verify(&self) -> Result<(), DatabaseError> {
        with_timeout(async { Ok(self.0.call(Method::GET, "_authenticate", &Value::Null).await.map(drop)?) }).await
    }

    async fn has_user(&self, username: &str) -> Result<bool, DatabaseError> {
        with_timeout(async { Ok(found(self.0.call(Method::GET, &path("user", username), &Value::Null).await)?.is_some()) }).await
    }

    /// After a failure, the revocation of the lease removes the role.
    async fn create_user(&self, user: &NewUser) -> Result<(), DatabaseError> {
        let Statement { elasticsearch_roles: mut roles, elasticsearch_role_definition: definition } = Statement::parse(&user.creation)?;
        let created = with_timeout(async {
            if !definition.is_empty() {
                self.0.call(Method::PUT, &path("role", &user.username), &definition.into()).await?;
                roles.push(user.username.clone());
            }
            self.0.call(Method::PUT, &path("user", &user.username), &json!({ "password": user.password, "roles": roles })).await?;
            Ok(())
        });
        created.await.map_err(|error| error.redact(&user.password))
    }

    async fn set_password(&self, username: &str, password: &str, _: &[String]) -> Result<(), DatabaseError> {
        let (path, body) = (path("user", username) + "/_password", json!({ "password": password }));
        let changed = with_timeout(async { Ok(self.0.call(Method::POST, &path, &body).await.map(drop)?) });
        changed.await.map_err(|error| error.redact(password))
    }

    async fn set_expiration(&self, _: &str, _: Timestamp, _: &[String]) -> Result<(), DatabaseError> {
        Ok(())
    }

    async fn delete_user(&self, username: &str, _: &[String]) -> Result<(), DatabaseError> {
        with_timeout(async {
            for kind in ["user", "role"] {
                found(self.0.call(Method::DELETE, &path(kind, username), &Value::Null).await)?;
            }
            Ok(())
        })
        .await
    }
}
