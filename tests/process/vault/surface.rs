//! Compares the API description with that of a running Vault: each operation is served or listed here, and each of its fields is
//! implemented or refused, and it requires `sudo` as in Vault.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};

use coffer_testkit::cluster::{Client, Process, Server};
use coffer_testkit::{WithoutCloud, free_ports, require_programs, wait_until};

const ENGINES: &str = "aws azure consul database gcp kubernetes ldap nomad pki rabbitmq ssh totp transit";
const AUTH_METHODS: &str = "approle aws azure cert gcp github jwt kerberos kubernetes ldap okta radius userpass";

/// Parameters that the core reads for every endpoint.
const COMMON: [&str; 5] = ["list", "read_snapshot_id", "recover_snapshot_id", "X-Vault-Recover-Snapshot-Id", "X-Vault-Recover-Source-Path"];

/// Fields that Vault describes for an operation but doesn't read there.
const UNREAD: [(&str, &str); 8] = [
    ("post /auth/radius/login/{}", "username"),
    ("post /secret/metadata/{}", "exclude_deleted"),
    ("patch /secret/metadata/{}", "exclude_deleted"),
    ("get /sys/internal/counters/config", "default_report_months"),
    ("get /sys/internal/counters/config", "enabled"),
    ("get /sys/internal/counters/config", "retention_months"),
    ("post /identity/entity/name/{}", "id"),
    ("post /identity/group/name/{}", "id"),
];

/// Paths that refuse every write, whatever its fields are.
const NO_RUNTIMES: &str = "post /sys/plugins/runtimes/";

/// Prefixes of the paths that Coffer doesn't serve.
const NOT_SERVED: &[&str] = &[
    // Vault's community edition describes these, and refuses them.
    "/sys/config/oauth-resource-server",
    "/sys/license/",
    "/sys/mfa/method",
    "/sys/plugins/reload/backend/status",
    "/sys/policies/egp",
    "/sys/policies/rgp",
    "/sys/reporting/",
    "/sys/sealwrap/",
    // Vault's licence, runtime and internals.
    "/sys/activation-flags/",
    "/sys/billing/",
    "/sys/config/reload/",
    "/sys/internal/inspect/",
    "/sys/pprof",
    "/sys/replication/dr/secondary/config/reload/",
    "/sys/replication/dr/secondary/license/",
    // Disabled by default.
    "/sys/raw",
    // Identity tokens and well-known paths of plugins, and their registration without a type.
    "/identity/oidc/{}/.well-known/",
    "/sys/plugins/catalog/{}",
    "/sys/well-known",
];

/// Paths that require `sudo` on one of both servers only. docs/reference/differences.md gives the reasons.
const OTHER_SUDO: [&str; 7] = [
    "/pki/issuer/{}/sign-self-issued",
    "/sys/config/group-policy-application",
    "/sys/plugins/catalog/{}",
    "/sys/plugins/pins",
    "/sys/plugins/pins/{}/{}",
    "/sys/rekey/backup",
    "/sys/rekey/recovery-key-backup",
];

/// The operations and paths of an API description.
#[derive(Default)]
struct Surface {
    /// Names of the fields, by operation.
    fields: BTreeMap<String, BTreeSet<String>>,
    /// Whether a path requires `sudo`.
    sudo: BTreeMap<String, bool>,
}

/// Mounts everything, and reads the API description.
fn surface(call: impl Fn(&str, &str, Value) -> Value) -> Surface {
    for (table, kinds) in [("mounts", ENGINES), ("auth", AUTH_METHODS)] {
        kinds.split(' ').for_each(|kind| drop(call("POST", &format!("/v1/sys/{table}/{kind}"), json!({ "type": kind }))));
    }
    let document = call("GET", "/v1/sys/internal/specs/openapi", json!({}));
    let Surface { mut fields, mut sudo } = Surface::default();
    for (path, item) in document["paths"].as_object().unwrap() {
        let parts: Vec<&str> = path.trim_end_matches('/').split('/').map(|part| if part.starts_with('{') { "{}" } else { part }).collect();
        sudo.insert(parts.join("/"), item["x-vault-sudo"] == true);
        for method in ["get", "post", "patch", "delete"].into_iter().filter(|method| item[method].is_object()) {
            let query = item[method]["parameters"].as_array().into_iter().flatten().filter_map(|parameter| parameter["name"].as_str());
            let reference = item[method]["requestBody"]["content"]["application/json"]["schema"]["$ref"].as_str();
            let schema = reference.and_then(|reference| document.pointer(&reference[1..])?["properties"].as_object());
            let body = schema.into_iter().flat_map(|properties| properties.keys().map(String::as_str));
            fields.entry(format!("{method} {}", parts.join("/"))).or_default().extend(query.chain(body).map(str::to_owned));
        }
    }
    Surface { fields, sudo }
}

fn surface_of_coffer(server: &Server) -> Surface {
    surface(|method, path, body| server.json(method, path, "root", &body).json)
}

/// Returns the operations that both servers describe, with the fields of both. Engines are mounted at their types, KV at `secret`.
pub(super) fn common_operations() -> BTreeMap<String, BTreeSet<String>> {
    let home = tempfile::tempdir().unwrap();
    let ours = surface_of_coffer(&Server::dev(home.path())).fields;
    let mut operations = surface_of_vault().fields;
    operations.retain(|operation, _| ours.contains_key(operation));
    for (operation, names) in &mut operations {
        names.retain(|name| ours[operation].contains(name) && !COMMON.contains(&name.as_str()));
    }
    operations
}

fn surface_of_vault() -> Surface {
    let [program] = require_programs("vault", ["vault"]);
    let folder = tempfile::tempdir().unwrap();
    let address = format!("127.0.0.1:{}", free_ports());
    let mut vault = Process::new(folder.path().join("log"));
    let mut command = vault.command(&program);
    command.args(["server", "-dev", "-dev-no-store-token", "-dev-root-token-id=root", &format!("-dev-listen-address={address}")]);
    vault.start(command.without_cloud().env("CHECKPOINT_DISABLE", "1"));
    let client = Client::new(&address);
    wait_until("Vault serves", Duration::from_secs(60), || matches!(client.get("sys/mounts/secret", "root"), Some((200, _))));
    surface(|method, path, body| client.must(method, path.trim_start_matches("/v1/"), "root", &body).unwrap())
}

/// Sends a request, because a wildcard may serve an operation that the API description lacks.
fn is_served_or_listed(server: &Server, operation: &str) -> bool {
    let (method, pattern) = operation.split_once(' ').unwrap();
    let parts: Vec<&str> =
        pattern.split('/').map(|part| part.split_once('{').map_or(part, |(name, _)| if name.is_empty() { "x" } else { name })).collect();
    let is_served = |query: &str| {
        let response = server.json(&method.to_uppercase(), &format!("/v1{}{query}", parts.join("/")), "root", &json!({}));
        response.status != 405 && !response.text.contains("unsupported path")
    };
    NOT_SERVED.iter().any(|prefix| pattern.starts_with(prefix)) || is_served("") || method == "get" && is_served("?list=true")
}

#[test]
fn each_operation_and_field_of_vault_is_implemented_or_refused() {
    let home = tempfile::tempdir().unwrap();
    let server = Server::dev(home.path());
    let (ours, theirs) = (surface_of_coffer(&server), surface_of_vault());
    let other_sudo = theirs.sudo.iter().filter(|(path, is_required)| ours.sudo.get(*path).is_some_and(|own| own != *is_required));
    assert_eq!(other_sudo.map(|(path, _)| path).collect::<Vec<_>>(), OTHER_SUDO);
    let (mut compared, mut dropped) = (0, Vec::new());
    for (operation, names) in theirs.fields {
        if operation.starts_with(NO_RUNTIMES) {
            continue;
        }
        let Some(declared) = ours.fields.get(&operation) else {
            dropped.extend((!is_served_or_listed(&server, &operation)).then_some(operation));
            continue;
        };
        compared += names.len();
        let is_exempt = |name: &str| COMMON.contains(&name) || UNREAD.contains(&(operation.as_str(), name));
        dropped.extend(names.difference(declared).filter(|name| !is_exempt(name)).map(|name| format!("{operation}: {name}")));
    }
    assert!(compared > 2000, "only {compared} fields were compared");
    assert!(dropped.is_empty(), "neither implemented nor refused:\n{}", dropped.join("\n"));
}

/// Writes of Vault, Vault Enterprise or OpenBao that the description of a development server lacks. Their clients may send newer fields.
const OF_OTHER_EDITIONS: &[&str] = &[
    "/auth/jwt/oidc/poll",
    "/pki/",
    "/sys/activation-flags/",
    "/sys/managed-keys/",
    "/sys/replication/dr/secondary/generate-operation-token/",
    "/sys/replication/merkle-check",
    "/sys/replication/performance/reindex",
    "/sys/rotate/keyring",
    "/sys/rotate/recovery/init",
    "/sys/storage/raft/autopilot/",
    "/sys/storage/raft/bootstrap/",
    "/sys/storage/raft/configuration",
    "/sys/storage/raft/join",
    "/sys/sync/config",
    "/sys/sync/destinations/{}/{}/associations/",
];
/// Writes without declared fields: their body is a snapshot or a message of another site, or they only return a hint.
const WITHOUT_FIELDS: &[&str] = &[
    "/secret/{}",
    "/sys/hold/update",
    "/sys/replication/performance/divergence/take-over",
    "/sys/storage/raft/snapshot",
    "/sys/storage/raft/snapshot-force",
    "/sys/storage/raft/snapshot-force/hold",
    "/sys/storage/raft/snapshot-load",
    "/sys/storage/raft/snapshot-verify",
    "/sys/storage/raft/snapshot/hold",
    "/sys/sync/destinations/{}/{}",
];

#[test]
fn each_write_that_only_coffer_has_rejects_unknown_fields() {
    let home = tempfile::tempdir().unwrap();
    let server = Server::dev(home.path());
    let (ours, theirs) = (surface_of_coffer(&server), surface_of_vault());
    let own = ours.fields.keys().filter(|operation| !theirs.fields.contains_key(*operation));
    let own = own.filter_map(|operation| operation.strip_prefix("post ")).filter(|path| !WITHOUT_FIELDS.contains(path));
    let own = Vec::from_iter(own.filter(|path| !OF_OTHER_EDITIONS.iter().any(|prefix| path.starts_with(prefix))));
    let response = |path: &str| server.json("POST", &format!("/v1{}", path.replace("{}", "x")), "root", &json!({ "dry-run": true }));
    let lenient = Vec::from_iter(own.iter().filter(|path| !response(path).text.contains("unknown parameters: dry-run")));
    assert!(own.len() > 20 && lenient.is_empty(), "{lenient:?}");
}
