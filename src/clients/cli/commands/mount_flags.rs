//! Flags to enable and tune mounts, and the request body with their values.

use serde_json::{Map, Value};

use crate::args::Flag;
use crate::invocation::Invocation;

pub const DESCRIPTION: Flag = Flag::text("description", "Description of the mount.");
pub const DEFAULT_TTL: Flag =
    Flag::time_or_system("default-lease-ttl", "Default lifetime of leases and tokens. `system`: that of the server.");
pub const MAX_TTL: Flag = Flag::time_or_system("max-lease-ttl", "Longest lifetime of leases and tokens. `system`: that of the server.");
pub const AUDIT_REQUEST: Flag = Flag::list("audit-non-hmac-request-keys", "A request field that audit devices write in plain; repeatable.");
pub const AUDIT_RESPONSE: Flag =
    Flag::list("audit-non-hmac-response-keys", "A response field that audit devices write in plain; repeatable.");
pub const LISTING: Flag = Flag::text("listing-visibility", "unauth, hidden or empty: whether it is listed before login.");
pub const PASSTHROUGH: Flag = Flag::list("passthrough-request-headers", "Request header to forward to the engine. Repeatable.");
pub const ALLOWED: Flag = Flag::list("allowed-response-headers", "Response header that the engine may set. Repeatable.");
pub const OPTIONS: Flag = Flag::pairs("options", "key=value for the engine; repeatable.");
pub const PLUGIN_VERSION: Flag = Flag::text("plugin-version", "Version of the plugin.");
pub const PLUGIN_NAME: Flag = Flag::text("plugin-name", "Name of the plugin, if it differs from the type.");
pub const FORCE_NO_CACHE: Flag = Flag::switch("force-no-cache", "Disable caching.");
pub const LOCAL: Flag = Flag::switch("local", "Mount in this cluster only, without replication.");
pub const SEAL_WRAP: Flag =
    Flag::switch("seal-wrap", "Stored without effect: the barrier encrypts all values, and the seal only the root key.");
pub const ENTROPY: Flag = Flag::switch("external-entropy-access", "Stored without effect: random numbers come from the operating system.");
pub const PATH: Flag = Flag::text("path", "Path of the mount. Default: the type.");
pub const VERSION: Flag = Flag::number("version", "Version of the engine, such as 2 for kv.");
pub const TOKEN_TYPE: Flag = Flag::text("token-type", "Type of issued tokens: default-service, default-batch, service or batch.");
pub const MANAGED_KEYS: Flag = Flag::list("allowed-managed-keys", "A managed key the mount may use; repeatable.");
pub const DELEGATED_AUTH: Flag =
    Flag::list("delegated-auth-accessors", "Accessor of an auth method that the engine may log in with. Repeatable.");
pub const IDENTITY_TOKEN_KEY: Flag = Flag::text("identity-token-key", "Key that signs the identity tokens of the plugin.");
pub const OVERRIDE_PIN: Flag = Flag::switch("override-pinned-version", "Use -plugin-version although another version is pinned.");
pub const DELETION_PROTECTION: Flag =
    Flag::switch("deletion-protection", "Refuse its deletion until this is set to false, which needs sudo.");
pub const TRIM_SLASHES: Flag = Flag::switch("trim-request-trailing-slashes", "Remove a final slash from the paths of requests.");

/// Returns the configuration from the specified flags.
pub fn config_of(run: &Invocation) -> Map<String, Value> {
    let mut config = Map::new();
    for (flag, field) in [("default-lease-ttl", "default_lease_ttl"), ("max-lease-ttl", "max_lease_ttl")] {
        if let Some(text) = run.text(flag) {
            config.insert(field.into(), run.parsed.time(flag).map_or_else(|| text.to_owned(), |ttl| format!("{}s", ttl.0)).into());
        }
    }
    for flag in [
        "audit-non-hmac-request-keys",
        "audit-non-hmac-response-keys",
        "passthrough-request-headers",
        "allowed-response-headers",
        "allowed-managed-keys",
        "delegated-auth-accessors",
    ] {
        if run.parsed.has(flag) {
            let values: Vec<String> =
                run.parsed.list(flag).iter().flat_map(|list| list.split(',')).filter(|item| !item.is_empty()).map(str::to_owned).collect();
            config.insert(flag.replace('-', "_"), values.into());
        }
    }
    for flag in ["listing-visibility", "token-type", "plugin-version", "identity-token-key"] {
        if let Some(text) = run.text(flag) {
            config.insert(flag.replace('-', "_"), text.into());
        }
    }
    for flag in ["force-no-cache", "trim-request-trailing-slashes", "override-pinned-version", "deletion-protection"] {
        if run.parsed.has(flag) {
            config.insert(flag.replace('-', "_"), run.is(flag).into());
        }
    }
    config
}

/// Returns the options, including `-version`.
pub fn options_of(run: &Invocation) -> Option<Map<String, Value>> {
    let mut options: Map<String, Value> =
        run.parsed.pairs("options").into_iter().map(|(name, value)| (name.to_owned(), value.into())).collect();
    if let Some(version) = run.text("version") {
        options.insert("version".into(), version.into());
    }
    (!options.is_empty()).then_some(options)
}

/// Returns the request body to enable a mount.
pub fn enable_body(run: &Invocation, kind: &str) -> Value {
    let mut body = Map::new();
    body.insert("type".into(), kind.into());
    body.insert("description".into(), run.text("description").unwrap_or_default().into());
    body.insert("config".into(), Value::Object(config_of(run)));
    body.insert("local".into(), run.is("local").into());
    for flag in [SEAL_WRAP, ENTROPY].iter().filter(|flag| run.is(flag.name)) {
        run.warn(&format!("WARNING! -{} has no effect in Coffer.", flag.name));
    }
    body.insert("seal_wrap".into(), run.is("seal-wrap").into());
    body.insert("external_entropy_access".into(), run.is("external-entropy-access").into());
    if let Some(version) = run.text("plugin-version") {
        body.insert("plugin_version".into(), version.into());
    }
    body.insert("options".into(), options_of(run).map_or(Value::Null, Value::Object));
    Value::Object(body)
}

/// Returns the request body to tune a mount: specified settings only.
pub fn tune_body(run: &Invocation) -> Map<String, Value> {
    let mut body = config_of(run);
    if let Some(text) = run.text("description") {
        body.insert("description".into(), text.into());
    }
    if let Some(options) = options_of(run) {
        body.insert("options".into(), Value::Object(options));
    }
    body
}
