//! What a site says in its response to a probe.

use std::time::Duration;

use serde_json::Value;

use crate::ProxiedResponse;

/// The path of a probe, below `/v1/`.
pub const PROBE_PATH: &str = "sys/ready/portable";
/// Shortest time between two probes of a site.
pub const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// Time after which a silent site is down.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Limit of what a site reports.
const FAILOVER_TIME_MAX: Duration = Duration::from_secs(900);

/// From worst to best.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// Silent, sealed, or without an active node.
    #[default]
    Down,
    /// Serves reads, and has no primary.
    CutOff,
    /// Serves all requests.
    Ready,
}

/// The replication set that a site has reported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Membership {
    /// The site has not responded, or is Vault or OpenBao.
    #[default]
    Unknown,
    None,
    Set(String),
}

/// The result of a site's probes.
#[derive(Clone, Debug, Default)]
pub struct SiteReport {
    /// Of the last probe.
    pub health: Health,
    /// Whether the server has the probe. Vault and OpenBao would ignore the mark of a repeated request.
    pub(super) checks_repetitions: bool,
    pub(super) membership: Membership,
    /// The time that a failover may take, as the site has reported it last.
    pub(super) failover_time: Duration,
}

impl SiteReport {
    /// Takes the response to a probe; `None` if there was none.
    pub fn update(&mut self, response: Option<&ProxiedResponse>) {
        let body: Value = response.and_then(|response| serde_json::from_slice(&response.body).ok()).unwrap_or_default();
        self.health = match response {
            Some(response) if response.status < 500 => Health::Ready,
            Some(_) if body["serves_reads"] == true => Health::CutOff,
            _ => Health::Down,
        };
        if !body.is_null() || self.health != Health::Down {
            self.checks_repetitions = body["ready"].is_boolean();
        }
        self.membership = match body.get("replication_set") {
            Some(Value::String(set)) => Membership::Set(set.clone()),
            Some(_) => Membership::None,
            None => Membership::Unknown,
        };
        if let Some(seconds) = body["failover_seconds"].as_u64() {
            self.failover_time = Duration::from_secs(seconds).min(FAILOVER_TIME_MAX);
        }
    }
}
