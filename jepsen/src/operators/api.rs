//! Requests to the sites, as an operator who has the unseal keys.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use serde_json::{Value, json};

use super::Sites;
use super::testbed::{Request, Response};

pub const PERFORMANCE: &str = "sys/replication/performance";
pub const DR: &str = "sys/replication/dr";

impl Response {
    pub(super) fn is_ok(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Reports whether the request may have had an effect.
    pub(super) fn may_be_done(&self) -> bool {
        !(400..500).contains(&self.status)
    }

    /// Reports whether the response has a token or a lease that all sites accept.
    pub(super) fn is_portable(&self) -> bool {
        self.is_ok() && !self.mentions("local to this site")
    }

    pub(super) fn mentions(&self, text: &str) -> bool {
        self.body.to_string().contains(text)
    }

    /// Returns the keys of a list.
    pub(super) fn keys(&self) -> Vec<String> {
        self.body["data"]["keys"].as_array().into_iter().flatten().map(text).collect()
    }
}

pub fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

impl Sites {
    /// Sends a request with a root token.
    pub async fn call(&self, site: usize, method: &str, path: &str, mut body: Value) -> Response {
        let token = self.token(site).await;
        if path.starts_with("sys/replication/dr/secondary/") && self.dr_role(site).is_secondary() {
            body["dr_operation_token"] = json!(token);
        }
        self.testbed.send(site, Request::new(method, path, &token, body)).await
    }

    pub async fn get(&self, site: usize, path: &str) -> Response {
        self.call(site, "GET", path, Value::Null).await
    }

    pub async fn post(&self, site: usize, path: &str, body: Value) -> Response {
        self.call(site, "POST", path, body).await
    }

    /// Repeats a request until it succeeds.
    ///
    /// # Errors
    /// With the last response.
    pub async fn require(&self, site: usize, path: &str, body: Value) -> Result<Value, String> {
        let mut response = Response::default();
        for _ in 0..100 {
            response = self.post(site, path, body.clone()).await;
            if response.is_ok() {
                return Ok(response.body);
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        Err(format!("site {site}: {path}: {response:?}"))
    }

    /// Returns the `data` of the status below `api`.
    pub async fn status(&self, site: usize, api: &str) -> Value {
        self.testbed.send(site, Request::new("GET", &format!("{api}/status"), "", Value::Null)).await.body["data"].take()
    }

    /// Returns a token that operates `site`. Generates one with the unseal keys if none is valid there.
    pub async fn token(&self, site: usize) -> String {
        if !self.is_up(site) {
            return String::new();
        }
        let tokens = self.ledger().root_tokens.clone();
        if let Some(token) = tokens.into_iter().rfind(|token| self.testbed.is_token_valid(site, token)) {
            return token;
        }
        let path =
            if self.dr_role(site).is_secondary() { &format!("{DR}/secondary/generate-operation-token") } else { "sys/generate-root" };
        let _one_attempt = self.generating[site].lock().await;
        for shares in self.testbed.unseal_keys() {
            if let Some(token) = self.generate_token(site, path, &shares).await {
                self.ledger().root_tokens.push(token.clone());
                return token;
            }
        }
        String::new()
    }

    pub async fn generate_token(&self, site: usize, path: &str, shares: &[String]) -> Option<String> {
        let send = async |method, step, body| self.testbed.send(site, Request::new(method, &format!("{path}/{step}"), "", body)).await.body;
        let earlier = send("GET", "attempt", Value::Null).await;
        send("DELETE", "attempt", json!({ "nonce": earlier.get("nonce")? })).await;
        let attempt = send("PUT", "attempt", json!({})).await;
        let mut progress = Value::Null;
        for share in shares {
            progress = send("PUT", "update", json!({ "key": share, "nonce": attempt.get("nonce")? })).await;
        }
        let encoded = STANDARD_NO_PAD.decode(progress["encoded_token"].as_str()?.trim_end_matches('=')).ok()?;
        String::from_utf8(encoded.iter().zip(attempt["otp"].as_str()?.bytes()).map(|(byte, pad)| byte ^ pad).collect()).ok()
    }
}
