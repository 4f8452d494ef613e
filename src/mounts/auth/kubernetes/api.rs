//! Calls to the Kubernetes API: `TokenReview`, labels of a namespace, and annotations of an account.

use bytes::Bytes;
use http::{HeaderValue, Method, header};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::account::Account;
use super::config::Config;
use crate::verification_error::VerificationError;
use coffer_crypto::jws::JwtError;
use coffer_sdk::external::rest::encode;
use coffer_sdk::external::{self, ExternalError, ExternalRequest};
use coffer_sdk::kubernetes::Labels;
use coffer_sdk::{Host, Mount};

/// Client of the Kubernetes API for one login.
pub(super) struct Api<'a> {
    pub(super) config: &'a Config,
    pub(super) mount: &'a Mount,
    pub(super) token: &'a str,
}

impl Api<'_> {
    async fn ask(&self, method: Method, path: &str, body: Value) -> Result<Value, VerificationError> {
        let bearer = self.config.reviewer(Host::of(self.mount), self.token);
        let authorization = HeaderValue::from_str(&format!("Bearer {}", bearer.expose()));
        let mut authorization = authorization.map_err(|_| JwtError::new("the token for the Kubernetes API contains invalid characters"))?;
        authorization.set_sensitive(true);
        let json = HeaderValue::from_static("application/json");
        let call = ExternalRequest {
            method,
            url: self.config.url(path),
            headers: vec![(header::AUTHORIZATION, authorization), (header::CONTENT_TYPE, json.clone()), (header::ACCEPT, json)],
            body: if body.is_null() { Bytes::new() } else { body.to_string().into() },
            // A review of a token stores nothing.
            is_idempotent: true,
            ..ExternalRequest::default()
        };
        let response = external::call(self.mount.connector.as_ref(), call, &self.config.trust()?).await?;
        match response.status {
            200..=202 => {
                serde_json::from_slice(&response.body).map_err(|_| ExternalError::new("the Kubernetes API did not return JSON").into())
            }
            401 => Err(JwtError::new("the Kubernetes API refused the server's own token, which may have been deleted").into()),
            403 => Err(JwtError::new("the token for the Kubernetes API lacks permissions: its account needs system:auth-delegator").into()),
            status => Err(ExternalError(format!("the Kubernetes API returned status {status}")).into()),
        }
    }

    /// Calls `TokenReview` to verify that the token belongs to `account` and is valid for one of `audiences`.
    ///
    /// An API server that ignores audiences returns none, and has then verified the token for itself only.
    pub(super) async fn review(&self, audiences: &[&str], account: &Account) -> Result<(), VerificationError> {
        let review = json!({
            "apiVersion": "authentication.k8s.io/v1",
            "kind": "TokenReview",
            "spec": { "token": self.token, "audiences": audiences },
        });
        let response = self.ask(Method::POST, "/apis/authentication.k8s.io/v1/tokenreviews", review).await?;
        let text = |pointer: &str| response.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
        if response.pointer("/status/authenticated") != Some(&Value::Bool(true)) {
            let why: String = text("/status/error").chars().take(256).collect();
            return Err(JwtError(format!("the API refused the token: {why}")).into());
        }
        let reviewed = response.pointer("/status/audiences").and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default();
        if !audiences.is_empty() && !reviewed.iter().any(|audience| audiences.iter().any(|accepted| audience == accepted)) {
            return Err(JwtError(format!("the API accepted the token for none of the audiences {audiences:?}")).into());
        }
        let expected = format!("system:serviceaccount:{}:{}", account.namespace, account.name);
        match text("/status/user/username") == expected && text("/status/user/uid") == account.uid {
            true => Ok(()),
            false => Err(JwtError::new("the API returned another service account").into()),
        }
    }

    /// Reads the annotations of a service account that are meant for its alias, without their prefix.
    pub(super) async fn alias_annotations(&self, account: &Account) -> Result<Labels, VerificationError> {
        let path = format!("/api/v1/namespaces/{}/serviceaccounts/{}", encode(&account.namespace), encode(&account.name));
        let response = self.ask(Method::GET, &path, Value::Null).await?;
        let annotations = response["metadata"]["annotations"].as_object().into_iter().flatten();
        let for_alias = |(key, value): (&String, &Value)| {
            Some((key.strip_prefix("vault.hashicorp.com/alias-metadata-")?.to_owned(), value.as_str()?.to_owned()))
        };
        Ok(annotations.filter_map(for_alias).collect())
    }

    /// Reads the labels of a namespace.
    pub(super) async fn labels(&self, namespace: &str) -> Result<Labels, VerificationError> {
        let path = format!("/api/v1/namespaces/{}", utf8_percent_encode(namespace, NON_ALPHANUMERIC));
        let response = self.ask(Method::GET, &path, Value::Null).await?;
        let labels = response.pointer("/metadata/labels").cloned().unwrap_or_else(|| json!({}));
        serde_json::from_value(labels).map_err(|_| ExternalError::new("the Kubernetes API returned invalid labels").into())
    }
}
