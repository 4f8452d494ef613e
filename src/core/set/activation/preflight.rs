//! `secondary/enable dry_run=true`: reports what would be deleted, and whether the primary can be reached. Changes nothing and leaves the
//! token valid.
//!
//! Each check has its own field in the response. The text begins with `ok`, `failed`, `unknown` or `skipped`. The checks use only endpoints
//! of the primary that need no authentication, and look the token up without unwrapping it.

use futures::future::join_all;
use serde_json::{Map, Value, json};

use super::Activation;
use super::bundle::{ActivationBundle, ActivationToken};
use crate::base::keys;
use crate::node::seal::join::JoinTarget;
use crate::set::protocol::PortCheckError;
use coffer_barrier::BarrierError;
use coffer_sdk::{Call, EngineError, MountClass, Reply};
use coffer_state_machine::{ReplicationRole, SyncState};
use coffer_types::{API_VERSION, KeyPrefix, NamespaceId, Scope, SetId, Timestamp};

/// Maximum difference of both clocks, in seconds. Larger ones are reported: they falsify the lag, and certificates fail at a difference of
/// an hour.
const CLOCKS_APART_MAX: u64 = 60;
/// Maximum number of ports that are checked.
const PORTS_MAX: usize = 16;
/// Reason for all checks that need the primary's API.
const NO_API: &str = "the primary's API was not reached";

/// Result of a check, with a text for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
enum CheckResult {
    Fine(String),
    Wrong(String),
    Unknown(&'static str),
    /// Not needed for this token.
    Skipped(&'static str),
}

impl CheckResult {
    fn text(&self) -> String {
        match self {
            Self::Fine(text) => format!("ok: {text}"),
            Self::Wrong(text) => format!("failed: {text}"),
            Self::Unknown(text) => format!("unknown: {text}"),
            Self::Skipped(text) => format!("skipped: {text}"),
        }
    }
}

/// The checks, in the order in which an activation would fail.
struct Checks {
    token: CheckResult,
    api: CheckResult,
    port: CheckResult,
    tls: CheckResult,
    clock: CheckResult,
    version: CheckResult,
    /// The primary's replication set, if it was returned.
    set: Option<String>,
}

impl Checks {
    /// Only `token` was checked, because of `why`.
    fn only(token: CheckResult, why: &'static str) -> Self {
        let unknown = || CheckResult::Unknown(why);
        Self { token, api: unknown(), port: unknown(), tls: unknown(), clock: unknown(), version: unknown(), set: None }
    }

    fn into_data(self) -> Map<String, Value> {
        let all = [
            ("check_token", self.token),
            ("check_primary_api", self.api),
            ("check_cluster_port", self.port),
            ("check_tls", self.tls),
            ("check_clock", self.clock),
            ("check_version", self.version),
        ];
        let is_ready = all.iter().all(|(_, result)| matches!(result, CheckResult::Fine(_) | CheckResult::Skipped(_)));
        let mut data: Map<String, Value> = all.iter().map(|(name, result)| ((*name).to_owned(), result.text().into())).collect();
        data.insert("ready".to_owned(), is_ready.into());
        data
    }
}

impl Activation {
    /// The response to a dry run of `secondary/enable`, or of `secondary/update-primary` if this cluster belongs to the set `ours`. The
    /// latter deletes rows only if the primary belongs to another set.
    pub async fn preflight(&self, call: &Call<'_>, ours: Option<&SetId>) -> Result<Reply, EngineError> {
        let held = self.held()?;
        let invalid = |why: EngineError| Checks::only(CheckResult::Wrong(why.to_string()), "the token is invalid");
        let checks = match self.decrypt_activation(&call.data().text("token")?.unwrap_or_default(), call.now) {
            Ok(Some(bundle)) if bundle.log() != self.log => invalid(self.other_type()),
            Ok(Some(bundle)) => self.look_at_bundle(bundle).await,
            Ok(None) => match self.activation(call).await {
                Ok((activation, target)) => self.look_at_primary(&activation, &target).await,
                Err(why) => invalid(why),
            },
            Err(why) => invalid(why),
        };
        let is_wiped = ours.is_none_or(|ours| checks.set.as_ref().is_none_or(|set| *set != ours.as_str()));
        let cost = match (ours, &checks.set) {
            (Some(_), None) => "If the primary belongs to another replication set, the call itself wipes all that this cluster holds",
            _ if is_wiped => "The call itself wipes all that this cluster holds",
            _ => "The call itself wipes nothing: this cluster belongs to the primary's replication set",
        };
        let mut data = checks.into_data();
        data.insert("dry_run".to_owned(), true.into());
        let reply = |data| Reply::data(data).warn("Nothing was changed, and the token is as good as before: this was a dry run.");
        if !is_wiped {
            return Ok(reply(data).warn(format!("{cost}.")));
        }
        let cost = format!(
            "{cost}: its secrets engines ({}) and auth methods ({}), and with them all policies, users, tokens and leases.",
            held["secrets_engines"], held["auth_methods"]
        );
        data.extend(held);
        let reply = reply(data).warn(cost);
        let saved = if self.keeps_own(call)? { self.snapshots.announced() } else { None };
        let keys = "From then on, its nodes are unsealed with the keys of the primary. Its present keys no longer work.".to_owned();
        Ok(saved.into_iter().chain([keys]).fold(reply, Reply::warn))
    }

    /// Reports whether to save a snapshot before all rows are deleted: there is data, and the operator did not decline.
    pub fn keeps_own(&self, call: &Call<'_>) -> Result<bool, EngineError> {
        let is_filling = matches!(self.site.role(), ReplicationRole::Secondary { sync: SyncState::Initial, .. });
        let is_unwanted = call.data().flag("skip_snapshot")? == Some(true);
        let held = self.held()?;
        let has_any = held["has_data"] == true || held["secrets_engines"] != 0 || held["auth_methods"] != 0;
        Ok(has_any && !is_filling && !is_unwanted)
    }

    /// The response to a dry run with new addresses.
    pub async fn look_at_ports(&self, addrs: &[String]) -> Reply {
        let (port, tls) = self.ports(addrs).await;
        let data = [("check_cluster_port", port), ("check_tls", tls)].map(|(name, result)| (name.to_owned(), Value::from(result.text())));
        Reply::data(data.into_iter().chain([("dry_run".to_owned(), true.into())]).collect())
            .warn("Nothing was changed: this was a dry run.")
    }

    /// Returns the data that would be deleted. Ignores mounts that every cluster has.
    pub fn held(&self) -> Result<Map<String, Value>, EngineError> {
        let reader = self.ctx.store.reader();
        let mut has_data = false;
        let mut engines = 0;
        let mut methods = 0;
        for scope in [Scope::Shared, Scope::Local] {
            for (class, count, own) in
                [(MountClass::Secret, &mut engines, &["sys", "identity", "cubbyhole"][..]), (MountClass::Auth, &mut methods, &["token"])]
            {
                let under = keys::mounts(scope, &NamespaceId::ROOT, class);
                let paths = reader.list(&under, None, usize::MAX).map_err(BarrierError::from)?;
                *count += paths.iter().filter(|path| !own.contains(&&path[under.path.len()..])).count();
            }
            // Rows of mounts come before or after those of the core.
            let behind_own = format!("{}\u{10ffff}", keys::OWN);
            for after in [None, Some(behind_own.as_str())] {
                let first = reader.list(&KeyPrefix::new(scope, ""), after, 1).map_err(BarrierError::from)?;
                has_data |= first.iter().any(|path| !path.starts_with(keys::OWN));
            }
        }
        Ok(coffer_types::object(json!({ "secrets_engines": engines, "auth_methods": methods, "has_data": has_data })))
    }

    /// A token that is encrypted to a public key contains the bundle, so the primary's API is not needed.
    async fn look_at_bundle(&self, bundle: ActivationBundle) -> Checks {
        let (port, tls) = self.ports(&bundle.cluster_addrs).await;
        let skipped = || CheckResult::Skipped("a token for a public key doesn't need the primary's API");
        let token = CheckResult::Fine("encrypted to this cluster's public key".to_owned());
        Checks { token, api: skipped(), port, tls, clock: skipped(), version: skipped(), set: Some(bundle.set) }
    }

    async fn look_at_primary(&self, activation: &ActivationToken, target: &JoinTarget) -> Checks {
        let client = &self.member_client;
        let api_addr = &target.leader_api_addr;
        let health = match client.look(target, "sys/health?standbyok=true", None).await {
            Ok(health) => health,
            Err(why) => {
                let checks = Checks::only(CheckResult::Unknown(NO_API), NO_API);
                return Checks { api: CheckResult::Wrong(format!("{why} (primary_api_addr names another node of the primary)")), ..checks };
            }
        };
        let status = client.look(target, &format!("{}/status", self.site.api_path()), None).await.unwrap_or_default();
        let status = &status["data"];
        let api = match status["mode"].as_str() {
            Some("primary") if status["fenced_by_generation"].is_null() => {
                CheckResult::Fine(format!("{api_addr} is a {} primary", self.site.name()))
            }
            Some("primary") => {
                CheckResult::Wrong(format!("{api_addr} was replaced as primary by another cluster: take a token of that one"))
            }
            mode => CheckResult::Wrong(format!(
                "{api_addr} is no {} primary; its replication is {:?}",
                self.site.name(),
                mode.unwrap_or("unknown")
            )),
        };
        let token = match client.look(target, "sys/wrapping/lookup", Some(&activation.whole)).await {
            Ok(origin) => judge_token(&origin["data"], self.site.is_dr(), self.ctx.now()),
            Err(why) => {
                CheckResult::Wrong(format!("{why}: it was used, has expired or was cut short; primary/secondary-token makes a new one"))
            }
        };
        let mut addrs: Vec<String> = status["primary_cluster_addr"]
            .as_str()
            .unwrap_or_default()
            .split(',')
            .filter(|addr| !addr.is_empty())
            .map(str::to_owned)
            .collect();
        if addrs.is_empty() {
            let leader = client.look(target, "sys/leader", None).await.unwrap_or_default();
            addrs.extend(leader["leader_cluster_address"].as_str().filter(|addr| !addr.is_empty()).map(str::to_owned));
        }
        let (port, tls) = self.ports(&addrs).await;
        let set = status["cluster_id"].as_str().map(str::to_owned);
        let clock = judge_clock(&health, self.ctx.now());
        let version = judge_version(&health);
        Checks { token, api, port, tls, clock, version, set }
    }

    /// Checks the cluster ports of the primary's nodes. One node is enough; the others are reported.
    async fn ports(&self, addrs: &[String]) -> (CheckResult, CheckResult) {
        if addrs.is_empty() {
            let unknown = || CheckResult::Unknown("the primary returns no address of its cluster port");
            return (unknown(), unknown());
        }
        let checks = addrs.iter().take(PORTS_MAX).map(|addr| async move { (addr, self.member_client.probe(addr).await) });
        judge_ports(&join_all(checks).await)
    }
}

fn judge_ports(results: &[(&String, Result<(), PortCheckError>)]) -> (CheckResult, CheckResult) {
    let mut reached = Vec::new();
    let mut unreachable = Vec::new();
    let mut nodes = Vec::new();
    let mut others = Vec::new();
    for (addr, result) in results {
        match result {
            Ok(()) => {
                reached.push((*addr).clone());
                nodes.push((*addr).clone());
            }
            Err(PortCheckError::Unreachable(why)) => unreachable.push(format!("{addr}: {why}")),
            Err(PortCheckError::NoNode(why)) => {
                reached.push((*addr).clone());
                others.push(format!("{addr}: {why}"));
            }
        }
    }
    let judge = |good: &[String], bad: &[String]| match (good.is_empty(), bad.is_empty()) {
        (true, true) => CheckResult::Unknown("no port was reached"),
        (true, false) => CheckResult::Wrong(bad.join("; ")),
        (false, true) => CheckResult::Fine(good.join(", ")),
        (false, false) => CheckResult::Fine(format!("{} (but not {})", good.join(", "), bad.join("; "))),
    };
    (judge(&reached, &unreachable), judge(&nodes, &others))
}

/// Evaluates the primary's lookup of the token.
fn judge_token(origin: &Value, is_dr: bool, now: Timestamp) -> CheckResult {
    let path = origin["creation_path"].as_str().unwrap_or_default();
    if !path.starts_with("sys/replication/") || !path.ends_with("/secondary-token") {
        return CheckResult::Wrong(format!("it wraps an answer of {path:?}, not one of primary/secondary-token"));
    }
    if path.starts_with("sys/replication/dr/") != is_dr {
        return CheckResult::Wrong(format!("it was made by {path:?}, for the other type of replication"));
    }
    let created = origin["creation_time"].as_str().and_then(Timestamp::parse_rfc3339);
    let ends =
        created.zip(origin["creation_ttl"].as_u64()).map(|(created, ttl)| Timestamp(created.0.saturating_add(ttl.saturating_mul(1000))));
    CheckResult::Fine(match ends {
        Some(ends) if ends > now => format!("good until {}", ends.rfc3339()),
        // The primary's clock is decisive, and the primary still accepts the token.
        _ => "good".to_owned(),
    })
}

fn judge_clock(health: &Value, now: Timestamp) -> CheckResult {
    let Some(theirs) = health["server_time_utc"].as_u64() else { return CheckResult::Unknown("the primary does not return its time") };
    match theirs.abs_diff(now.secs()) {
        apart if apart > CLOCKS_APART_MAX => {
            CheckResult::Wrong(format!("the primary's clock and this one are {apart} s apart: set them first"))
        }
        apart => CheckResult::Fine(format!("{apart} s apart")),
    }
}

fn judge_version(health: &Value) -> CheckResult {
    match health["version"].as_str() {
        None => CheckResult::Unknown("the primary does not return its version"),
        Some(API_VERSION | coffer_types::ENTERPRISE_API_VERSION) => CheckResult::Fine(format!("both are {API_VERSION}")),
        Some(theirs) => CheckResult::Wrong(format!("the primary is {theirs}, this cluster {API_VERSION}: upgrade all nodes of both first")),
    }
}
