//! Applications of Microsoft Entra, and their passwords.

use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::client::Client;
use coffer_sdk::external::rest::{RestError, encode, required};
use coffer_types::Timestamp;

/// Key of an application in Microsoft Graph.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ApplicationKey {
    /// Immutable name of an application that Coffer creates.
    UniqueName(String),
    ObjectId(String),
    ClientId(String),
}

/// Key of a password of an application.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum PasswordKey {
    Name(String),
    Id(String),
}

/// Application, as Microsoft Graph has returned it.
pub(super) struct Application {
    pub(super) object_id: String,
    pub(super) client_id: String,
    /// Ids and names of the passwords.
    pub(super) passwords: Vec<(String, String)>,
}

/// Password that was added to an application.
pub(super) struct NewPassword {
    pub(super) key_id: String,
    pub(super) secret: String,
}

impl ApplicationKey {
    pub(super) fn path(&self) -> String {
        match self {
            Self::UniqueName(name) => format!("applications(uniqueName='{}')", encode(name)),
            Self::ObjectId(id) => format!("applications/{}", encode(id)),
            Self::ClientId(id) => format!("applications(appId='{}')", encode(id)),
        }
    }

    /// Reads the application. Returns `None` if it does not exist.
    pub(super) async fn find(&self, client: &Client<'_>) -> Result<Option<Application>, RestError> {
        client.find(&self.path()).await?.as_ref().map(Application::parse).transpose()
    }

    pub(super) async fn read(&self, client: &Client<'_>) -> Result<Application, RestError> {
        Application::parse(&client.graph(Method::GET, &self.path(), &Value::Null).await?)
    }
}

impl Application {
    pub(super) fn parse(response: &Value) -> Result<Self, RestError> {
        let password = |password: &Value| {
            Some((password["keyId"].as_str()?.to_owned(), password["displayName"].as_str().unwrap_or_default().to_owned()))
        };
        Ok(Self {
            object_id: required(response, "id")?.to_owned(),
            client_id: required(response, "appId")?.to_owned(),
            passwords: response["passwordCredentials"].as_array().into_iter().flatten().filter_map(password).collect(),
        })
    }

    /// Calls an action of the application, which may be too new for the replica that receives the request.
    async fn act(&self, client: &Client<'_>, action: &str, body: &Value) -> Result<Value, RestError> {
        let path = format!("applications/{}/{action}", encode(&self.object_id));
        client.retry_replication(|error| error.is_conflict() || error.is(404), || client.graph(Method::POST, &path, body)).await
    }

    /// Adds the password `name`. Replaces that of an earlier attempt, which no client has received.
    pub(super) async fn add_password(&self, client: &Client<'_>, name: &str, until: Timestamp) -> Result<NewPassword, RestError> {
        self.remove_password(client, &PasswordKey::Name(name.to_owned())).await?;
        let body = json!({ "passwordCredential": { "displayName": name, "endDateTime": until.rfc3339() } });
        let added = self.act(client, "addPassword", &body).await?;
        Ok(NewPassword { key_id: required(&added, "keyId")?.to_owned(), secret: required(&added, "secretText")?.to_owned() })
    }

    /// Removes a password. Reports whether the application had it.
    pub(super) async fn remove_password(&self, client: &Client<'_>, key: &PasswordKey) -> Result<bool, RestError> {
        let mut was_found = false;
        for (id, name) in &self.passwords {
            let is_match = match key {
                PasswordKey::Name(expected) => name == expected,
                PasswordKey::Id(expected) => id == expected,
            };
            if is_match {
                self.act(client, "removePassword", &json!({ "keyId": id })).await?;
                was_found = true;
            }
        }
        Ok(was_found)
    }
}
