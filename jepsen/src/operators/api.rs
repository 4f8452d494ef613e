//! Requests to the sites, as an operator who has the unseal keys.

use std::time::Duration;

use coffer::core::RawRequest;
use coffer::types::Secret;
use serde_json::{Value, json};

use super::Sites;
use crate::operator::active;
use crate::talk::{Reply, Request};
use crate::transport::raw;

pub const PERFORMANCE: &str = "sys/replication/performance";
pub const DR: &str = "sys/replication/dr";
const TIMEOUT: Duration = Duration::from_secs(20);

/// A response. The status is zero if there was none.
#[derive(Debug, Default)]
pub struct Response {
    pub status: u16,
    pub body: Value,
    /// `X-Vault-Index`.
    pub index: Option<Vec<u8>>,
}

impl Response {
    pub fn is_ok(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Reports whether the request may have had an effect.
    pub fn may_be_done(&self) -> bool {
        !(400..500).contains(&self.status)
    }

    pub fn mentions(&self, text: &str) -> bool {
        self.body.to_string().contains(text)
    }

    /// Returns the keys of a list.
    pub fn keys(&self) -> Vec<String> {
        self.body["data"]["keys"].as_array().into_iter().flatten().map(text).collect()
    }
}

pub fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

impl Sites {
    /// Sends a request to the active node of `site`.
    pub async fn send(&self, site: usize, request: RawRequest) -> Response {
        let Some(host) = active(&self.world, site) else { return Response { status: 499, ..Response::default() } };
        match self.world.net.call(self.world.plan.clients_host(), host, Request::Client(request), TIMEOUT).await {
            Ok(Reply::Response(response)) => Response {
                status: response.status,
                body: serde_json::from_slice(&response.body).unwrap_or_default(),
                index: response.headers.into_iter().find(|(name, _)| name == "x-vault-index").map(|(_, index)| index),
            },
            _ => Response::default(),
        }
    }

    /// Sends a request with a root token.
    pub async fn call(&self, site: usize, method: &str, path: &str, mut body: Value) -> Response {
        let token = self.token(site).await;
        if path.starts_with("sys/replication/dr/secondary/") && self.dr_role(site).is_secondary() {
            body["dr_operation_token"] = json!(token);
        }
        self.send(site, raw(method, path, Some(&token), &body)).await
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
        self.send(site, raw("GET", &format!("{api}/status"), None, &Value::Null)).await.body["data"].take()
    }

    /// Returns a token that operates `site`. Generates one with the unseal keys if none is valid there.
    pub async fn token(&self, site: usize) -> String {
        let Some(node) = active(&self.world, site).and_then(|host| self.world.slot(host).running()) else { return String::new() };
        let tokens = self.ledger().root_tokens.clone();
        if let Some(token) = tokens.into_iter().rfind(|token| node.core.is_token_valid(&Secret::new(token.clone()))) {
            return token;
        }
        let path =
            if self.dr_role(site).is_secondary() { &format!("{DR}/secondary/generate-operation-token") } else { "sys/generate-root" };
        let _one_attempt = self.generating[site].lock().await;
        for shares in self.world.seals() {
            if let Some(token) = self.generate_token(site, path, &shares).await {
                self.ledger().root_tokens.push(token.clone());
                return token;
            }
        }
        String::new()
    }

    async fn generate_token(&self, site: usize, path: &str, shares: &[String]) -> Option<String> {
        let send = async |method, step, body| self.send(site, raw(method, &format!("{path}/{step}"), None, &body)).await.body;
        let earlier = send("GET", "attempt", Value::Null).await;
        send("DELETE", "attempt", json!({ "nonce": earlier.get("nonce")? })).await;
        let attempt = send("PUT", "attempt", json!({})).await;
        let mut progress = Value::Null;
        for share in shares {
            progress = send("PUT", "update", json!({ "key": share, "nonce": attempt.get("nonce")? })).await;
        }
        let token = coffer::core::node::seal::decode_token(progress["encoded_token"].as_str()?, attempt["otp"].as_str()?).ok()?;
        Some(token.expose().clone())
    }
}
