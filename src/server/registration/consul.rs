//! `service_registration "consul"`: a service with tags for the role of the node, and a health check.
//!
//! The names of tags, service and check are Vault's, so that existing queries work.

use std::time::Duration;

use async_trait::async_trait;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, Value, json};

use super::{Registry, RegistryClient};
use coffer_core::node::health::{HealthKind, NodeHealth};
use coffer_types::Secret;

/// Configuration of the registration.
#[derive(Clone, Debug)]
pub struct Consul {
    /// Consul agent.
    pub agent: RegistryClient,
    /// `Authorization` header for a proxy in front of the agent.
    pub credentials: Option<Secret<String>>,
    /// ACL token.
    pub token: Option<Secret<String>>,
    /// Name of the service.
    pub service: String,
    /// Additional tags.
    pub tags: Vec<String>,
    /// `service_meta`.
    pub meta: Map<String, Value>,
    /// Address of the service, instead of the host of `api_addr`. Empty: the address of the agent.
    pub address: Option<String>,
    /// TTL of the check: it becomes critical without an update for this time.
    pub check_timeout: Duration,
}

/// Registration of a node at its agent.
pub struct ConsulRegistry {
    settings: Consul,
    host: String,
    port: u16,
}

impl ConsulRegistry {
    /// Creates the registration for the node with the address `api_addr`.
    pub fn new(settings: Consul, api_addr: &str) -> Self {
        let is_tls = api_addr.starts_with("https:");
        let authority = api_addr.split_once("://").map_or(api_addr, |(_, rest)| rest).split('/').next().unwrap_or_default();
        let (host, port) = match authority.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?))) {
            Some(host_and_port) => host_and_port,
            None => (authority, if is_tls { 443 } else { 80 }),
        };
        Self { settings, host: host.trim_matches(['[', ']']).to_owned(), port }
    }

    fn id(&self) -> String {
        format!("{}:{}:{}", self.settings.service, self.host, self.port)
    }

    fn check_id(&self) -> String {
        format!("{}:vault-sealed-check", self.id())
    }

    async fn send(&self, path: &str, body: &Value) -> Result<(), String> {
        let secrets = [("X-Consul-Token", &self.settings.token), ("Authorization", &self.settings.credentials)];
        let secrets = secrets.into_iter().filter_map(|(name, secret)| Some((name, secret.as_ref()?.expose().as_str())));
        let headers: Vec<_> = secrets.chain([("Content-Type", "application/json")]).collect();
        self.settings.agent.send("PUT", path, &headers, body.to_string()).await.map(drop)
    }

    fn registration(&self, now: HealthKind) -> Value {
        let settings = &self.settings;
        let (status, output) = check(now);
        json!({
            "ID": self.id(),
            "Name": settings.service,
            "Tags": tags(now, &settings.tags),
            "Meta": settings.meta,
            "Address": settings.address.as_ref().unwrap_or(&self.host),
            "Port": self.port,
            "Check": {
                "CheckID": self.check_id(),
                "Name": "Vault Sealed Status",
                "Notes": output,
                "TTL": format!("{}s", settings.check_timeout.as_secs()),
                "Status": status,
            },
        })
    }
}

fn encoded(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// Returns the name of the service, as in `active.vault.service.consul`.
fn tags(now: HealthKind, more: &[String]) -> Vec<String> {
    let role = if now == HealthKind::Active { "active" } else { "standby" };
    let initialized = (now != HealthKind::Uninitialized).then_some("initialized");
    [role].into_iter().chain(initialized).map(str::to_owned).chain(more.iter().cloned()).collect()
}

/// Returns the status of the check with the reason.
fn check(now: HealthKind) -> (&'static str, &'static str) {
    match now {
        HealthKind::Active => ("passing", "this node is active"),
        HealthKind::Standby => ("passing", "this node is a standby"),
        HealthKind::Unhealthy => ("warning", "this node is a standby without an active node"),
        HealthKind::Unaudited => ("critical", "all audit devices have failed"),
        HealthKind::Closed => ("critical", "the cluster is a DR secondary, is in its initial sync, or was replaced by another primary"),
        HealthKind::Draining => ("critical", "this node is about to stop"),
        HealthKind::Sealed => ("critical", "Vault Sealed"),
        HealthKind::Removed => ("critical", "this node was removed from its cluster"),
        HealthKind::Uninitialized => ("critical", "the cluster is not initialized"),
    }
}

#[async_trait]
impl Registry for ConsulRegistry {
    fn name(&self) -> &'static str {
        "consul"
    }

    /// Half of the TTL, so that one failed update is harmless.
    fn refresh_interval(&self) -> Duration {
        self.settings.check_timeout / 2
    }

    async fn update(&self, last_reported: Option<NodeHealth>, NodeHealth { kind: now, .. }: NodeHealth) -> Result<(), String> {
        if last_reported.is_some_and(|last_reported| tags(last_reported.kind, &[]) == tags(now, &[])) {
            let (status, output) = check(now);
            let path = format!("/v1/agent/check/update/{}", encoded(&self.check_id()));
            return self.send(&path, &json!({ "Status": status, "Output": output })).await;
        }
        self.send("/v1/agent/service/register?replace-existing-checks=true", &self.registration(now)).await
    }

    async fn deregister(&self) -> Result<(), String> {
        self.send(&format!("/v1/agent/service/deregister/{}", encoded(&self.id())), &Value::Null).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_of_a_service_contains_its_address() {
        let settings = Consul {
            agent: RegistryClient::default(),
            credentials: None,
            token: None,
            service: "vault".to_owned(),
            tags: Vec::new(),
            meta: Map::new(),
            address: None,
            check_timeout: Duration::from_secs(5),
        };
        for (api_addr, id) in [
            ("https://a.example:8200", "vault:a.example:8200"),
            ("https://a.example", "vault:a.example:443"),
            ("http://a.example/", "vault:a.example:80"),
            ("https://[::1]:8200", "vault:::1:8200"),
        ] {
            assert_eq!(ConsulRegistry::new(settings.clone(), api_addr).id(), id);
        }
    }

    #[test]
    fn only_serving_nodes_are_healthy() {
        use HealthKind::{Active, Closed, Removed, Sealed, Standby, Unhealthy, Uninitialized};
        let more = ["eu".to_owned()];
        for (now, status, expected) in [
            (Active, "passing", &["active", "initialized", "eu"][..]),
            (Standby, "passing", &["standby", "initialized", "eu"]),
            (Unhealthy, "warning", &["standby", "initialized", "eu"]),
            (Closed, "critical", &["standby", "initialized", "eu"]),
            (Sealed, "critical", &["standby", "initialized", "eu"]),
            (Removed, "critical", &["standby", "initialized", "eu"]),
            (Uninitialized, "critical", &["standby", "eu"]),
        ] {
            assert_eq!((check(now).0, tags(now, &more)), (status, expected.iter().map(|tag| (*tag).to_owned()).collect()), "{now:?}");
        }
    }
}
