//! Converts parsed files to a [`Config`].

use std::path::PathBuf;

use super::{Config, ConfigError, StorageKind, initialize, listener, lockout, registration, seal, storage};
use crate::server::kubernetes_api::KubernetesApi;
use crate::server::memory;
use coffer_config_file::{Stanza, StanzaReader, fill_address};
use coffer_core::base::{EgressRule, KmsLibrary};
use coffer_types::{Cidr, Ttl, parse_lenient_bool};

/// Half of the time after which the package's unit kills a server.
const DRAIN_TIME_MAX: Ttl = Ttl(30);

/// Adds the settings of a file to `config`.
///
/// # Errors
/// The first invalid setting.
pub fn merge(config: &mut Config, file: &str, root: &Stanza) -> Result<(), ConfigError> {
    let mut fields = StanzaReader::of(file, root);
    set(&mut config.api_addr, fields.address("api_addr")?);
    set(&mut config.cluster_addr, fields.address("cluster_addr")?);
    set(&mut config.site_addr, fields.address("site_addr")?);
    set(&mut config.cluster_name, fields.text("cluster_name")?);
    config.log.merge(&mut fields)?;
    config.log.merge_rotation(&mut fields)?;
    set(&mut config.pid_file, fields.text("pid_file")?.map(PathBuf::from));
    set(&mut config.plugins.directory, fields.text("plugin_directory")?.filter(|path| !path.is_empty()).map(PathBuf::from));
    set(&mut config.plugins.tmpdir, fields.text("plugin_tmpdir")?.filter(|path| !path.is_empty()).map(PathBuf::from));
    config.host_access.identity_namespaces.extend(fields.texts("cloud_identity_namespaces")?);
    put(&mut config.ui, fields.flag("ui")?);
    put(&mut config.report_enterprise, fields.flag("report_enterprise")?);
    put(&mut config.default_lease_ttl, fields.ttl("default_lease_ttl")?);
    put(&mut config.max_lease_ttl, fields.ttl("max_lease_ttl")?);
    put(
        &mut config.default_max_request_duration,
        fields.ttl("default_max_request_duration")?.filter(|ttl| ttl.0 > 0).map(|ttl| ttl.duration()),
    );
    put(&mut config.disable_performance_standby, fields.flag("disable_performance_standby")?);
    put(&mut config.disable_performance_standby, fields.flag("disable_standby_reads")?.filter(|flag| *flag));
    put(&mut config.disable_clustering, fields.flag("disable_clustering")?);
    put(&mut config.disable_linearizable_reads, fields.flag("disable_linearizable_reads")?);
    put(&mut config.max_concurrent_requests, fields.number("max_concurrent_requests")?);
    put(&mut config.drain_time, fields.ttl("drain_time")?);
    set(&mut config.memory_limit, memory_limit(&mut fields, file, root)?);
    for name in fields.texts("enable_unauthenticated_access")? {
        match name.as_str() {
            "generate-root" => config.unauthenticated_access.generate_root = true,
            "rekey" => config.unauthenticated_access.rekey = true,
            _ => config.warnings.push(format!("{file}: enable_unauthenticated_access accepts generate-root and rekey, not {name:?}")),
        }
    }
    fields.accept_true(&["disable_mlock", "disable_sealwrap"]);
    fields.finish(&mut config.warnings);
    for item in &root.unparsed {
        match &item.keys[..] {
            [key, kind, name] if key == "audit" => {
                let request =
                    format!(r#"operation = "update", path = "sys/audit/{name}", data = {{ type = "{kind}", options = {{ … }} }}"#);
                return Err(ConfigError::at(file, item.line, format!("replace the stanza audit with a request in initialize: {request}")));
            }
            [key, ..] if key == "audit" => config.warnings.ignore(file, key, item.line),
            _ => initialize::read(&mut config.initialize, file, item)?,
        }
    }
    let mut has_storage = false;
    for block in &root.blocks {
        match block.name.as_str() {
            "listener" => {
                let listener = listener::read(config, file, block)?;
                config.listeners.push(listener);
            }
            "storage" | "backend" if has_storage => {
                return Err(ConfigError::at(file, block.line, "only one storage stanza is allowed in a file"));
            }
            "storage" | "backend" => {
                has_storage = true;
                config.storage = Some(storage::read(config, file, block)?);
            }
            "kms_library" if block.label == "pkcs11" => kms_library(config, file, block)?,
            "egress" => egress(config, file, block)?,
            "telemetry" => telemetry(config, file, block)?,
            "replication" => replication(config, file, block)?,
            "user_lockout" => lockout::read(config, file, block)?,
            "service_registration" => config.registration = registration::read(&mut config.warnings, file, block)?,
            "seal" => {
                let stanza = seal::read(config, file, block)?;
                config.seal_stanzas.push(stanza);
            }
            "ha_storage" => {
                return Err(ConfigError::at(file, block.line, "remove ha_storage: storage \"raft\" is highly available itself"));
            }
            name => config.warnings.ignore(file, name, block.line),
        }
    }
    Ok(())
}

/// Sets an optional setting if there is a value.
pub fn set<T>(into: &mut Option<T>, value: Option<T>) {
    if value.is_some() {
        *into = value;
    }
}

/// Sets a setting with a default if there is a value.
pub fn put<T>(into: &mut T, value: Option<T>) {
    if let Some(value) = value {
        *into = value;
    }
}

fn memory_limit(fields: &mut StanzaReader<'_>, file: &str, root: &Stanza) -> Result<Option<u64>, ConfigError> {
    match fields.bytes("memory_limit")? {
        Some(bytes) if bytes < memory::LIMIT_MIN => {
            let line = root.fields.iter().find(|field| field.name == "memory_limit").map_or(root.line, |field| field.line);
            Err(ConfigError::at(file, line, format!("memory_limit is {bytes} bytes, the minimum is \"{}MiB\"", memory::LIMIT_MIN >> 20)))
        }
        limit => Ok(limit),
    }
}

fn kms_library(config: &mut Config, file: &str, block: &Stanza) -> Result<(), ConfigError> {
    let mut fields = StanzaReader::of(file, block);
    let (Some(name), Some(path)) = (fields.text("name")?, fields.text("library")?) else {
        return Err(ConfigError::at(file, block.line, "kms_library needs name and library"));
    };
    if config.host_access.libraries.iter().any(|library| library.name.eq_ignore_ascii_case(&name)) {
        return Err(ConfigError::at(file, block.line, format!("another kms_library has the name {name:?}")));
    }
    if path.contains('/') && !PathBuf::from(&path).is_file() {
        config.warnings.push(format!("{file}: {path} is missing, so the keys of kms_library {name:?} are unavailable"));
    }
    config.host_access.libraries.push(KmsLibrary { name, path, namespaces: fields.texts("namespaces")? });
    fields.finish(&mut config.warnings);
    Ok(())
}

fn egress(config: &mut Config, file: &str, block: &Stanza) -> Result<(), ConfigError> {
    let invalid = |text: String| ConfigError::at(file, block.line, text);
    let mut fields = StanzaReader::of(file, block);
    let (namespaces, networks) = (fields.texts("namespaces")?, fields.texts("networks")?);
    if namespaces.is_empty() || namespaces.iter().any(|pattern| matches!(pattern.trim_matches('/'), "" | "root")) {
        return Err(invalid("egress needs namespaces other than root, such as [\"team\"]".to_owned()));
    }
    let networks = networks.iter().map(|network| network.parse::<Cidr>().map_err(|error| invalid(format!("networks of egress: {error}"))));
    config.host_access.egress.push(EgressRule { namespaces, networks: networks.collect::<Result<_, _>>()? });
    fields.finish(&mut config.warnings);
    Ok(())
}

fn telemetry(config: &mut Config, file: &str, block: &Stanza) -> Result<(), ConfigError> {
    let mut fields = StanzaReader::of(file, block);
    if let Some(retention) = fields.ttl("prometheus_retention_time")? {
        config.has_metrics = retention.0 > 0;
    }
    if block.fields.iter().any(|field| field.name == "usage_gauge_period" && field.value == "none") {
        fields.accept(&["usage_gauge_period"]);
        config.warnings.push(format!("{file}: usage_gauge_period = \"none\" has no effect: alerts depend on the counts"));
    }
    set(&mut config.usage_gauge_period, fields.ttl("usage_gauge_period")?.filter(|ttl| ttl.0 > 0).map(|ttl| ttl.duration()));
    fields.accept_true(&["disable_hostname"]);
    fields.finish(&mut config.warnings);
    Ok(())
}

fn replication(config: &mut Config, file: &str, block: &Stanza) -> Result<(), ConfigError> {
    let mut fields = StanzaReader::of(file, block);
    set(&mut config.replication.keep_bytes, fields.bytes("logshipper_buffer_size")?);
    put(&mut config.replication.keep, fields.ttl("keep")?.map(|ttl| ttl.duration()));
    put(&mut config.replication.wal_wait, fields.ttl("best_effort_wal_wait_duration")?.map(|ttl| ttl.duration()));
    let after_outage = &mut config.replication.after_outage;
    put(&mut after_outage.wait, fields.ttl("outage_wait")?.map(|ttl| ttl.duration()));
    put(&mut after_outage.writes_after_timeout, fields.known_text("outage_unheard", writes_after_timeout, "write or refuse")?);
    let replication = &mut config.replication;
    replication.kept_snapshots_path = fields.text("kept_snapshots_path")?.map(PathBuf::from).or(replication.kept_snapshots_path.take());
    put(&mut replication.kept_snapshots_max_age, fields.ttl("kept_snapshots_max_age")?);
    // Zero is invalid: `skip_snapshot` disables the snapshot.
    put(&mut replication.kept_snapshots_max_count, fields.number("kept_snapshots_max_count")?.map(|count| count.max(1)));
    fields.finish(&mut config.warnings);
    Ok(())
}

/// Parses `outage_unheard`: the behavior of a primary that returns after an outage and reaches none of the clusters that it knows.
fn writes_after_timeout(word: &str) -> Option<bool> {
    match word {
        "write" => Some(true),
        "refuse" => Some(false),
        _ => None,
    }
}

/// Vault's variables that restrict something, each with a remedy.
const REFUSED_VARIABLES: [(&str, &str); 4] = [
    ("VAULT_DISABLE_LOCAL_AUTH_MOUNT_ENTITIES", "logins at local mounts have entities"),
    ("VAULT_DISABLE_PUBLIC_ACME", "set eab_policy=always-required in config/acme of each PKI mount"),
    ("VAULT_ENABLE_FILE_PERMISSIONS_CHECK", "check the owner and mode of the configuration and the plugins before the start"),
    ("VAULT_LEGACY_EXACT_MATCHING_ON_LIST", "write the rules for listings with a final slash"),
];

/// Vault's variables that tune or relax something that Coffer doesn't have.
const HARMLESS_VARIABLES: &[&str] = &[
    "VAULT_ALLOW_PENDING_REMOVAL_DUPLICATE_HCL_ATTRIBUTES",
    "VAULT_ALLOW_PENDING_REMOVAL_MOUNTS",
    "VAULT_CLUSTER_TLS_SESSION_LOG_LEVEL",
    "VAULT_DISABLE_ACTIVITY_LOG",
    "VAULT_DISABLE_CERT_COUNT",
    "VAULT_DISABLE_KV_GAUGE",
    "VAULT_DISABLE_MLOCK",
    "VAULT_DISABLE_PKI_CONSTRAINTS_VERIFICATION",
    "VAULT_DISABLE_RSA_DRBG",
    "VAULT_ENCRYPTION_COUNT_PERSIST_TIMEOUT",
    "VAULT_EXPERIMENTS",
    "VAULT_GRPC_LOGGING",
    "VAULT_GRPC_MAX_STREAMS",
    "VAULT_LEASE_REVOCATION_WORKERS",
    "VAULT_LICENSE",
    "VAULT_LICENSE_PATH",
    "VAULT_PLUGIN_MULTIPLEXING_OPT_OUT",
    "VAULT_PLUGIN_USE_LEGACY_ENV_LAYERING",
    "VAULT_POSTUNSEAL_FUNC_CONCURRENCY",
    "VAULT_RAFT_AUTOPILOT_DISABLE",
    "VAULT_RAFT_DISABLE_MAP_POPULATE",
    "VAULT_RAFT_FREELIST_SYNC",
    "VAULT_RAFT_FREELIST_TYPE",
    "VAULT_RAFT_INITIAL_MMAP_SIZE",
    "VAULT_RAFT_MAX_BATCH_ENTRIES",
    "VAULT_RAFT_MAX_BATCH_SIZE_BYTES",
    "VAULT_ROLLBACK_WORKERS",
    "VAULT_SKIP_LOGGING_LEASE_EXPIRATIONS",
    "VAULT_STACKTRACE_FILE_PATH",
    "VAULT_STACKTRACE_WRITE_TO_FILE",
];

/// Overrides settings of files with those of the environment.
///
/// # Errors
/// If a variable has an invalid value.
pub fn environment(config: &mut Config, env: &dyn Fn(&str) -> Option<String>) -> Result<(), ConfigError> {
    let env = |name: &str| env(name).filter(|value| !value.is_empty());
    let flag = |name: &str| match env(name) {
        None => Ok(None),
        Some(text) => {
            parse_lenient_bool(&text).map(Some).ok_or_else(|| ConfigError::whole(format!("{name} must be true or false, but is {text:?}")))
        }
    };
    let address = |name: &str| {
        let filled = env(name).map(|text| fill_address(&text)).transpose();
        filled.map_err(|why| ConfigError::whole(format!("{name}: {why}")))
    };
    for (name, remedy) in REFUSED_VARIABLES {
        if env(name).is_some_and(|value| parse_lenient_bool(&value) != Some(false)) {
            return Err(ConfigError::whole(format!("{name} is not supported: {remedy}")));
        }
    }
    for name in HARMLESS_VARIABLES.iter().filter(|name| env(name).is_some()) {
        config.warnings.push(format!("{name} has no effect"));
    }
    for name in ["VAULT_ADVERTISE_ADDR", "VAULT_REDIRECT_ADDR", "VAULT_API_ADDR"] {
        set(&mut config.api_addr, address(name)?);
    }
    set(&mut config.cluster_addr, address("VAULT_CLUSTER_ADDR")?);
    set(&mut config.site_addr, address("COFFER_SITE_ADDR")?);
    if let Some(text) = env("COFFER_DRAIN_TIME") {
        config.drain_time = Ttl::parse(&text).map_err(|_| ConfigError::whole("COFFER_DRAIN_TIME must be a duration, such as 3s"))?;
    }
    if config.drain_time > DRAIN_TIME_MAX {
        return Err(ConfigError::whole(format!("drain_time is {}, the limit is {DRAIN_TIME_MAX}", config.drain_time)));
    }
    if let Some(level) = env("VAULT_LOG_LEVEL") {
        config.log.set_level("VAULT_LOG_LEVEL", &level)?;
    }
    if let Some(format) = env("VAULT_LOG_FORMAT") {
        config.log.set_format("VAULT_LOG_FORMAT", &format)?;
    }
    set(&mut config.log.file, env("VAULT_LOG_FILE").map(PathBuf::from));
    set(&mut config.plugins.tmpdir, env("VAULT_PLUGIN_TMPDIR").map(PathBuf::from));
    set(&mut config.user_lockout.is_disabled, flag("VAULT_DISABLE_USER_LOCKOUT")?);
    put(&mut config.ui, flag("VAULT_UI")?);
    config.kubernetes = KubernetesApi::of_pod(&env);
    if let Some(registration) = &mut config.registration {
        registration::complete(registration, &env)?;
    }
    if let Some(storage) = config.storage.as_mut().filter(|storage| storage.kind == StorageKind::Raft) {
        set(&mut storage.node_id, env("VAULT_RAFT_NODE_ID"));
        put(&mut storage.joins_without_vote, flag("VAULT_RAFT_RETRY_JOIN_AS_NON_VOTER")?);
        put(&mut storage.path, env("VAULT_RAFT_PATH").map(PathBuf::from));
        if storage.path.as_os_str().is_empty() {
            return Err(ConfigError::whole("storage \"raft\" needs a path, in the configuration or in VAULT_RAFT_PATH"));
        }
    }
    config.seals = seal::build(config, &env)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::server::config::{Registration, SHAPE};
    use coffer_config_file as config_file;
    use coffer_types::Ttl;

    fn read(text: &str) -> Result<Config, ConfigError> {
        let mut config = Config::default();
        merge(&mut config, "c.hcl", &config_file::parse("c.hcl", text, &SHAPE)?)?;
        environment(&mut config, &|name| (name == "VAULT_RAFT_NODE_ID").then(|| "from-env".to_owned()))?;
        Ok(config)
    }

    const VALID: &str = r#"
ui            = false
api_addr      = "https://127.0.0.1:8200"
max_lease_ttl = "1h"
default_lease_ttl = 600
enable_unauthenticated_access = ["generate-root"]
disable_mlock = true
default_max_request_duration = "20s"
listener "tcp" {
  address     = "127.0.0.1:8200"
  tls_disable = "true"
  telemetry { unauthenticated_metrics_access = true }
}
storage "raft" {
  path    = "/data"
  node_id = "n1"
  retry_join_as_non_voter = true
  retry_join { leader_api_addr = "http://127.0.0.1:8210" }
  retry_join { leader_api_addr = "http://127.0.0.1:8220" }
}
replication { logshipper_buffer_size = "500mb" outage_wait = "5s" outage_unheard = "refuse" kept_snapshots_path = "/backup" kept_snapshots_max_age = "7d" kept_snapshots_max_count = 0 }
user_lockout "all" { lockout_threshold = 3 }
service_registration "consul" { address = "https://10.0.0.9:8501/" service_tags = "Eu, west" service_address = "" service_meta { a = "b" } }
frobnicate = 1
"#;

    #[test]
    fn a_memory_limit_below_the_minimum_is_an_error() {
        assert_eq!(read("memory_limit = \"256MiB\"").unwrap().memory_limit, Some(256 << 20));
        for (value, bytes) in [("\"256mb\"", 256_000_000), ("512", 512), ("0", 0)] {
            let error = read(&format!("ui = true\nmemory_limit = {value}")).unwrap_err().to_string();
            assert_eq!(error, format!("c.hcl:2: memory_limit is {bytes} bytes, the minimum is \"256MiB\""));
        }
    }

    #[test]
    fn parses_a_complete_file() {
        let config = read(VALID).unwrap();
        assert!(!config.ui && config.check().is_ok());
        assert_eq!(config.default_lease_ttl, Ttl(600));
        assert_eq!(config.unauthenticated_access, coffer_core::UnauthenticatedAccess { generate_root: true, rekey: false });
        assert_eq!(config.listeners[0].tls, None);
        assert_eq!(config.request_duration(&config.listeners[0]), Duration::from_secs(20));
        assert!(config.listeners[0].unauthenticated_metrics);
        let storage = config.storage.unwrap();
        assert_eq!(storage.node_id.as_deref(), Some("from-env"), "the environment wins");
        assert!(storage.retry_join.len() == 2 && storage.joins_without_vote);
        assert_eq!(config.replication.keep_bytes, Some(500_000_000));
        let after_outage = coffer_core::set::OutageReturnConfig { wait: Duration::from_secs(5), writes_after_timeout: false };
        assert_eq!(config.replication.after_outage, after_outage);
        let snapshot_settings = (config.replication.kept_snapshots_path, config.replication.kept_snapshots_max_age);
        assert_eq!(snapshot_settings, (Some(PathBuf::from("/backup")), Ttl(7 * 24 * 3600)));
        assert_eq!(config.replication.kept_snapshots_max_count, 1);
        assert_eq!(config.user_lockout.settings().all.threshold, 3);
        let Some(Registration::Consul(consul)) = config.registration else { panic!("{:?}", config.registration) };
        assert_eq!((consul.agent.url.as_str(), consul.service.as_str()), ("https://10.0.0.9:8501", "vault"));
        assert_eq!((consul.tags, consul.address), (vec!["Eu".to_owned(), "west".to_owned()], Some(String::new())));
        assert_eq!((consul.meta["a"].as_str(), consul.check_timeout), (Some("b"), Duration::from_secs(5)));
        assert_eq!(*config.warnings, ["unknown or unsupported field frobnicate found in configuration at c.hcl:24"]);
    }

    #[test]
    fn settings_without_effect_cause_a_warning() {
        let config = read(
            r#"
cache_size = 1048576
enable_response_header_hostname = true
disable_mlock = true
listener "tcp" {
  tls_disable = true
  max_json_depth = 500
  max_request_size = -1
}
"#,
        );
        let warnings = config.unwrap().warnings;
        let expected = ["field cache_size", "field enable_response_header_hostname", "the limit is 33554432 bytes", "can only be lowered"];
        assert_eq!(warnings.len(), expected.len(), "{warnings:?}");
        assert!(warnings.iter().zip(expected).all(|(warning, part)| warning.contains(part)), "{warnings:?}");
    }

    #[track_caller]
    fn check(text: &str, part: &str) {
        let error = read(text).and_then(|config| config.check()).unwrap_err().to_string();
        assert!(error.contains(part), "{error}");
    }

    #[test]
    fn errors_name_the_invalid_setting() {
        check("storage \"consul\" { path = \"vault/\" }", "c.hcl:1: storage \"consul\" is not supported: write storage \"raft\"");
        check("storage \"file\" { }", "c.hcl:1: storage \"file\" needs a path");
        check("storage \"raft\" { }", "needs a path");
        check("storage \"raft\" { path = \"/d\" }", "at least one listener is required");
        check("listener \"tcp\" { tls_disable = true }", "a storage stanza is required");
        check("listener \"tcp\" { }", "c.hcl:1: listener needs tls_cert_file");
        check("replication { outage_unheard = \"maybe\" }", "outage_unheard must be write or refuse");
        check("listener \"udp\" { }", "\"tcp\" and \"unix\" are");
        check("listener \"unix\" { }", "needs the path of the socket");
        check("listener \"unix\" { address = \"s\" socket_mode = \"rw\" }", "socket_mode must be an octal mode");
        check("storage \"inmem\" { }\nlistener \"unix\" { address = \"s\" }", "at least one listener is required for the API");
        check("seal \"kmip\" { }", "seal \"kmip\" is not supported");
        check("service_registration \"etcd\" { }", "service_registration \"etcd\" is not supported");
        check(
            "service_registration \"consul\" { address = \"unix:///run/consul.sock\" }",
            "c.hcl:1: Consul's scheme must be http or https",
        );
        check("service_registration \"consul\" { service = \"a b\" }", "service must be a name");
        check("service_registration \"kubernetes\" { namespace = \"n\" }", "needs a pod_name, there or in VAULT_K8S_POD_NAME");
        check("ui = \"maybe\"", "c.hcl:1: ui must be true or false");
        check("max_lease_ttl = \"soon\"", "must be a duration");
        check("log_level = \"loud\"", "c.hcl:1: log_level must be trace, debug, info, warn or error");
        check("\nlog_format = \"xml\"", "c.hcl:2: log_format must be standard or json");
        check("listener \"tcp\" { address = \"a:99999\" }", "c.hcl:1: address \"a:99999\" must be a host and a port");
        check("listener \"tcp\" { address = \"8200\" }", "c.hcl:1: address \"8200\" must be a host and a port");
        check(
            "listener \"tcp\" { cluster_address = \"8201\" }",
            "cluster_address \"8201\" must be a host and a port, such as 127.0.0.1:8201",
        );
        check("storage \"raft\" { path = \"/d\" }\nstorage \"raft\" { path = \"/e\" }", "c.hcl:2: only one storage stanza");
        check(
            "listener \"tcp\" { tls_cert_file = \"c\" tls_key_file = \"k\" tls_require_and_verify_client_cert = true }",
            "needs tls_client_ca_file",
        );
    }
}
