//! Metrics of the requests to each mount and of new tokens, under Vault's names, which dashboards for Vault query.

use std::collections::HashMap;
use std::sync::LazyLock;
use std::time::Duration;

use arc_swap::ArcSwap;
use metrics::Histogram;

use crate::access::token::ttl_range;
use crate::base::{Response, namespace_label};
use crate::pipeline::prepare::{AuthorizedRequest, RouteTarget};
use coffer_sdk::{MountClass, Operation};

/// Maximum number of mounts with metrics, because each one adds a series for each operation.
const MOUNTS_MAX: usize = 500;

/// Durations by mount path and operation. The handles are stored, so that requests don't search the registry.
type Durations = HashMap<String, HashMap<&'static str, Histogram>>;

static BY_MOUNT: LazyLock<ArcSwap<Durations>> = LazyLock::new(ArcSwap::default);
static LOGINS: LazyLock<Histogram> = LazyLock::new(|| metrics::histogram!("vault.core.handle_login_request"));

/// Records how long the handler of `target` ran.
pub fn record_handler(target: &RouteTarget<'_>, operation: Operation, duration: Duration) {
    let path = target.mounted.mount.path.as_str();
    let millis = coffer_telemetry::millis(duration);
    if target.is_login() {
        LOGINS.record(millis);
    }
    let by_mount = BY_MOUNT.load();
    match by_mount.get(path).and_then(|operations| operations.get(operation.name())) {
        Some(histogram) => histogram.record(millis),
        None if by_mount.len() < MOUNTS_MAX || by_mount.contains_key(path) => {
            let histogram = metrics::histogram!(format!("vault.route.{}.{}", operation.name(), path.replace('/', "-")));
            histogram.record(millis);
            BY_MOUNT.rcu(|durations| {
                let mut durations = Durations::clone(durations);
                durations.entry(path.to_owned()).or_default().insert(operation.name(), histogram.clone());
                durations
            });
        }
        None => {}
    }
}

/// Labels of a token that a request creates.
pub struct NewToken {
    namespace: String,
    auth_method: String,
    mount_point: String,
    creation_ttl: &'static str,
    token_type: String,
}

impl NewToken {
    /// Returns the token in `response`, unless it is a renewed one.
    pub fn of(request: &AuthorizedRequest<'_>, response: &Response) -> Option<Self> {
        let mounted = &request.target.mounted;
        let auth = response.auth.as_ref()?;
        let is_new = mounted.class == MountClass::Auth && !request.target.route.is_idempotent;
        is_new.then(|| Self {
            namespace: namespace_label(&mounted.mount.namespace).to_owned(),
            auth_method: mounted.row.kind.clone(),
            mount_point: mounted.mount.local_path().to_owned(),
            creation_ttl: ttl_range(auth.fields.get("lease_duration").and_then(serde_json::Value::as_u64).unwrap_or(0)),
            token_type: auth.fields.get("token_type").and_then(serde_json::Value::as_str).unwrap_or_default().to_owned(),
        })
    }

    /// Counts the token, once it is stored.
    pub fn record(self) {
        let Self { namespace, auth_method, mount_point, creation_ttl, token_type } = self;
        let labels = [
            ("namespace", namespace),
            ("auth_method", auth_method),
            ("mount_point", mount_point),
            ("creation_ttl", creation_ttl.to_owned()),
            ("token_type", token_type),
        ];
        metrics::counter!("vault.token.creation", &labels).increment(1);
    }
}
