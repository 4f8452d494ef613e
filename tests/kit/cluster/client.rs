//! Client for a node with the Vault API.

use std::time::Duration;

use anyhow::Context;
use serde_json::Value;
use ureq::http::Request;

/// Response: status, and the JSON body (`null` if the body is not JSON).
pub type ApiResponse = (u16, Value);

#[derive(Clone)]
pub struct Client {
    pub address: String,
    agent: ureq::Agent,
}

impl Client {
    /// Creates a client for an address such as `127.0.0.1:8200`.
    pub fn new(address: &str) -> Self {
        let agent = ureq::Agent::config_builder()
            .http_status_as_error(false)
            .allow_non_standard_methods(true)
            .timeout_global(Some(Duration::from_secs(40)))
            .build()
            .into();
        Self { address: address.into(), agent }
    }

    /// Sends a request. Returns the status, and the body as text.
    ///
    /// # Errors
    /// If there is no response.
    pub fn send(&self, method: &str, path: &str, headers: &[(&str, &str)], body: Option<&Value>) -> anyhow::Result<(u16, String)> {
        let mut request = Request::builder().method(method).uri(self.url(path));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(body.map(Value::to_string).unwrap_or_default())?;
        let mut response = self.agent.run(request).with_context(|| format!("{method} {path} at {}", self.address))?;
        Ok((response.status().as_u16(), response.body_mut().read_to_string()?))
    }

    /// Sends a request that must succeed, and returns the response.
    ///
    /// # Errors
    /// If it fails.
    pub fn must(&self, method: &str, path: &str, token: &str, body: &Value) -> anyhow::Result<Value> {
        let (status, text) = self.send(method, path, &headers(method, token), Some(body))?;
        anyhow::ensure!(status < 300, "{method} {path}: {status} {text}");
        Ok(serde_json::from_str(&text).unwrap_or_default())
    }

    /// Sends a request. Returns `None` without a response.
    pub fn call(&self, method: &str, path: &str, token: &str, body: Option<&Value>) -> Option<ApiResponse> {
        self.call_with(method, path, &headers(method, token), body)
    }

    /// Sends a request with these headers only.
    pub fn call_with(&self, method: &str, path: &str, headers: &[(&str, &str)], body: Option<&Value>) -> Option<ApiResponse> {
        let (status, text) = self.send(method, path, headers, body).ok()?;
        Some((status, serde_json::from_str(&text).unwrap_or_default()))
    }

    /// Returns the text of a response that is not JSON.
    #[track_caller]
    pub fn text(&self, path: &str, headers: &[(&str, &str)]) -> String {
        self.send("GET", path, headers, None).unwrap().1
    }

    pub fn get(&self, path: &str, token: &str) -> Option<ApiResponse> {
        self.call("GET", path, token, None)
    }

    pub fn put(&self, path: &str, token: &str, body: &Value) -> Option<ApiResponse> {
        self.call("PUT", path, token, Some(body))
    }

    /// Sends a write that must succeed, and returns the response.
    #[track_caller]
    pub fn put_ok(&self, path: &str, token: &str, body: &Value) -> Value {
        self.must("PUT", path, token, body).unwrap()
    }

    /// Returns the status of `sys/health`: 200 active, 429 standby, 503 sealed. 0 without a response.
    pub fn health(&self) -> u16 {
        self.get("sys/health", "").map_or(0, |(status, _)| status)
    }

    /// Returns a metric summed over its labels. `None` if it is not exported.
    pub fn metric(&self, name: &str) -> Option<f64> {
        self.metrics()?.sum(name)
    }

    /// Returns all metrics. `None` without a response.
    pub fn metrics(&self) -> Option<Metrics> {
        // A redirect would lead to the metrics of another node.
        let request = self.agent.get(self.url("sys/metrics?format=prometheus")).config().max_redirects(0).build();
        request.call().ok()?.body_mut().read_to_string().ok().map(Metrics)
    }

    /// Returns the data of an unauthenticated path, or `null` without a response.
    pub(super) fn data(&self, path: &str) -> Value {
        self.get(path, "").map(|(_, response)| response["data"].clone()).unwrap_or_default()
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}/v1/{path}", self.address)
    }
}

fn headers<'t>(method: &str, token: &'t str) -> [(&'static str, &'t str); 2] {
    let json = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
    [("X-Vault-Token", token), ("Content-Type", json)]
}

/// Metrics of a node in Prometheus format.
pub struct Metrics(String);

impl Metrics {
    /// Returns a metric summed over its labels. `None` if it doesn't exist.
    pub fn sum(&self, name: &str) -> Option<f64> {
        self.samples(name).map(|(_, value)| value).reduce(|sum, value| sum + value)
    }

    /// Returns the recent maximum of a summary. `None` without recent samples.
    pub fn recent_max(&self, name: &str) -> Option<f64> {
        let of_all = self.samples(name).filter(|(labels, _)| labels.contains("quantile=\"1\""));
        of_all.map(|(_, value)| value).reduce(f64::max)
    }

    /// Returns labels and value of each sample of a metric.
    fn samples(&self, name: &str) -> impl Iterator<Item = (&str, f64)> {
        let of_name = move |line: &&str| line.strip_prefix(name).is_some_and(|rest| rest.starts_with([' ', '{']));
        self.0.lines().filter(of_name).filter_map(|line| {
            let (labels, value) = line.rsplit_once(' ')?;
            Some((labels, value.parse().ok()?))
        })
    }
}
