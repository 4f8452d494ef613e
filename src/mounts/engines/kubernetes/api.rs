//! Client for the API of a Kubernetes cluster.

use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use super::config::Config;
use super::objects::TokenRequest;
use coffer_sdk::external;
use coffer_sdk::kubernetes::Labels;
use coffer_sdk::{EngineError, Host, Mount};

/// A created token.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Token {
    pub(super) token: String,
    pub(super) expiration_timestamp: String,
}

/// Client that uses the configured service account.
pub(super) struct Api<'a> {
    pub(super) config: &'a Config,
    pub(super) mount: &'a Mount,
}

impl Api<'_> {
    /// Sends a request and returns the response. `None`: the status is `fine`, which is no failure here.
    async fn ask(&self, method: Method, path: &str, body: Value, fine: u16) -> Result<Option<Value>, EngineError> {
        let (mut call, trust) = self.config.call(Host::of(self.mount), path)?;
        call.method = method;
        if !body.is_null() {
            call.body = body.to_string().into();
        }
        let response = external::call(self.mount.connector.as_ref(), call, &trust).await?;
        let message: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        match response.status {
            200..=202 => Ok(Some(message)),
            status if status == fine => Ok(None),
            401 => Err(EngineError::Unavailable("the Kubernetes API rejects service_account_jwt: it may have expired".to_owned())),
            400..=499 => {
                let why = message["message"].as_str().unwrap_or("no reason given").chars().take(512).collect::<String>();
                Err(EngineError::Invalid(format!("the Kubernetes API refuses the request: {why}")))
            }
            status => Err(EngineError::Unavailable(format!("the Kubernetes API returns status {status}"))),
        }
    }

    /// Creates an object, unless it exists.
    pub(super) async fn make(&self, all: &str, object: Value) -> Result<(), EngineError> {
        self.ask(Method::POST, all, object, 409).await.map(drop)
    }

    /// Deletes an object, if it exists.
    pub(super) async fn delete(&self, path: &str) -> Result<(), EngineError> {
        self.ask(Method::DELETE, path, Value::Null, 404).await.map(drop)
    }

    /// Returns the labels of a namespace. A missing namespace has none.
    pub(super) async fn labels(&self, namespace: &str) -> Result<Labels, EngineError> {
        let result = self.ask(Method::GET, &format!("/api/v1/namespaces/{namespace}"), Value::Null, 404).await?.unwrap_or_default();
        Ok(serde_json::from_value(result["metadata"]["labels"].clone()).unwrap_or_default())
    }

    /// Creates a token for a service account.
    pub(super) async fn token(&self, namespace: &str, account: &str, request: &TokenRequest) -> Result<Token, EngineError> {
        let mut spec = json!({ "expirationSeconds": request.seconds });
        if !request.audiences.is_empty() {
            spec["audiences"] = json!(request.audiences);
        }
        let path = format!("/api/v1/namespaces/{namespace}/serviceaccounts/{account}/token");
        let body = json!({ "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec });
        let response = self.ask(Method::POST, &path, body, 0).await?.unwrap_or_default();
        let none = |_| EngineError::Unavailable("the Kubernetes API answers without a token".to_owned());
        serde_json::from_value(response["status"].clone()).map_err(none)
    }
}
