//! Holds each configuration key and server variable of Vault 2.0.1, and OpenBao's restrictions, to one of three states: it works, it is
//! refused by name, or it is harmless and causes a warning.

use super::reference::STANZAS;
use super::{Config, ConfigError};

/// Keys of one stanza, separated by blanks.
struct Keys {
    /// Title in the reference.
    title: &'static str,
    /// A configuration with `$` in the place of the key.
    text: &'static str,
    works: &'static str,
    /// Each with a value that restricts.
    refused: &'static [&'static str],
    harmless: &'static str,
}

const KEYS: &[Keys] = &[
    Keys {
        title: "",
        text: "storage \"raft\" { path = \"/d\" }\n$",
        works: "api_addr cluster_addr cluster_name default_lease_ttl default_max_request_duration disable_performance_standby \
                disable_standby_reads enable_unauthenticated_access log_file log_format log_level log_rotate_bytes log_rotate_duration \
                log_rotate_max_files max_lease_ttl pid_file plugin_directory plugin_tmpdir ui",
        refused: &["disable_clustering = true", "ha_storage \"consul\" { }"],
        // The cluster port has only TLS 1.3, whose suites Vault can't restrict either. `plugin_file_*` relax a check that is refused.
        harmless: "administrative_namespace_path allow_audit_log_prefixing cache_size cluster_cipher_suites detect_deadlocks disable_cache \
                   disable_indexing disable_mlock disable_printable_check disable_sealwrap disable_sentinel_trace enable_multiseal \
                   enable_post_unseal_trace enable_response_header_hostname enable_response_header_raft_node_id experiments \
                   imprecise_lease_role_tracking introspection_endpoint license_path log_requests_level plugin_file_permissions \
                   plugin_file_uid post_unseal_trace_directory raw_storage_endpoint remove_irrevocable_lease_after reporting_scan_directory \
                   adaptive_overload_protection{} cloud{} entropy{} observations{} reporting{} request_limiter{} sentinel{}",
    },
    Keys {
        title: "listener \"tcp\"",
        text: "enable_unauthenticated_access = [\"rekey\", \"generate-root\"]\nlistener \"tcp\" { tls_disable = true\n$ }",
        works: "address chroot_namespace cluster_address custom_response_headers disable_replication_status_endpoints http_idle_timeout \
                http_read_header_timeout http_read_timeout http_write_timeout max_json_array_element_count max_json_depth \
                max_json_object_entry_count max_json_string_value_length max_json_token max_request_duration max_request_size \
                max_token_header_size proxy_protocol_authorized_addrs proxy_protocol_behavior redact_addresses redact_cluster_name \
                redact_version tls_cert_file tls_cipher_suites tls_client_ca_file tls_disable tls_disable_client_certs tls_key_file \
                tls_max_version tls_min_version tls_require_and_verify_client_cert x_forwarded_for_authorized_addrs \
                x_forwarded_for_client_cert_header x_forwarded_for_client_cert_header_decoders x_forwarded_for_hop_skips \
                x_forwarded_for_reject_not_authorized x_forwarded_for_reject_not_present",
        refused: &[
            "disable_unauthed_generate_root_endpoints = true",
            "disable_unauthed_rekey_endpoints = true",
            "max_request_json_memory = 1024",
            "max_request_json_strings = 10",
            "tls_require_and_verify_client_cert = true",
        ],
        // Vault's server ignores `cors_*`, `purpose`, `require_request_header` and `role` too. The stanzas permit more.
        harmless: "cors_allowed_headers cors_allowed_origins cors_enabled disable_request_limiter purpose require_request_header role \
                   tls_prefer_server_cipher_suites inflight_requests_logging{} profiling{}",
    },
    Keys {
        title: "listener \"unix\"",
        text: "listener \"unix\" { address = \"s\"\n$ }",
        works: "address socket_group socket_mode socket_user",
        refused: &[
            "proxy_protocol_behavior = \"deny_unauthorized\"",
            "tls_cert_file = \"c\"",
            "tls_require_and_verify_client_cert = true",
            "x_forwarded_for_reject_not_authorized = true",
            "x_forwarded_for_reject_not_present = true",
        ],
        harmless: "cluster_address",
    },
    Keys {
        title: "listener \"tcp\" / telemetry",
        text: "listener \"tcp\" { tls_disable = true\ntelemetry { metrics_only = true\n$ } }",
        works: "disallow_metrics metrics_only metrics_path unauthenticated_metrics_access",
        refused: &["disallow_metrics = true"],
        harmless: "",
    },
    Keys {
        title: "storage \"raft\"",
        text: "storage \"raft\" { path = \"/d\"\n$ }",
        works: "autopilot_redundancy_zone autopilot_upgrade_version node_id path performance_multiplier retry_join_as_non_voter \
                snapshot_threshold trailing_logs",
        refused: &["disable_clustering = true", "max_entry_size = 1024"],
        harmless: "autopilot_reconcile_interval autopilot_update_interval \
                   max_entry_size max_mount_and_namespace_table_entry_size raft_log_verification_interval raft_log_verifier_enabled raft_wal \
                   snapshot_interval",
    },
    Keys {
        title: "storage \"raft\" / retry_join",
        text: "storage \"raft\" { path = \"/d\"\nretry_join { $ } }",
        works: "auto_join auto_join_port auto_join_scheme leader_api_addr leader_ca_cert leader_ca_cert_file leader_client_cert \
                leader_client_cert_file leader_client_key leader_client_key_file leader_tls_servername",
        refused: &["auto_join = \"provider=aws\""],
        harmless: "",
    },
    Keys {
        title: "seal \"transit\"",
        text: "seal \"transit\" { address = \"http://127.0.0.1:1\" token = \"t\" key_name = \"k\" mount_path = \"m\"\n$ }",
        works: "address disable_renewal key_name mount_path namespace tls_ca_cert tls_client_cert tls_client_key tls_server_name \
                tls_skip_verify token",
        refused: &["tls_ca_path = \"/ca\""],
        harmless: "key_id_prefix",
    },
    Keys {
        title: "replication",
        text: "replication { $ }",
        works: "best_effort_wal_wait_duration logshipper_buffer_size",
        refused: &[],
        harmless: "allow_forwarding_via_header allow_forwarding_via_token logshipper_buffer_length \
                   replication_canary_write_interval_seconds resolver_discover_servers",
    },
    Keys {
        title: "user_lockout \"TYPE\"",
        text: "user_lockout \"all\" { $ }",
        works: "disable_lockout lockout_counter_reset lockout_duration lockout_threshold",
        refused: &[],
        harmless: "",
    },
    Keys {
        title: "service_registration \"consul\"",
        text: "service_registration \"consul\" { $ }",
        works: "address check_timeout disable_registration scheme service service_address service_tags tls_ca_file tls_cert_file \
                tls_key_file tls_skip_verify token",
        refused: &["tls_min_version = \"tls13\""],
        harmless: "reconcile_timeout tls_min_version",
    },
    Keys {
        title: "telemetry",
        text: "telemetry { $ }",
        works: "prometheus_retention_time usage_gauge_period",
        refused: &[],
        harmless: "add_lease_metrics_namespace_labels add_mount_point_rollback_metrics circonus_api_app circonus_api_token circonus_api_url \
                   circonus_broker_id circonus_broker_select_tag circonus_check_display_name circonus_check_force_metric_activation \
                   circonus_check_id circonus_check_instance_id circonus_check_search_tag circonus_check_tags circonus_submission_interval \
                   circonus_submission_url disable_hostname dogstatsd_addr dogstatsd_tags enable_hostname_label filter_default \
                   lease_metrics_epsilon maximum_gauge_cardinality metrics_prefix num_lease_metrics_buckets prefix_filter \
                   stackdriver_debug_logs stackdriver_location stackdriver_namespace stackdriver_project_id statsd_address statsite_address",
    },
];

/// Variables without the prefix `VAULT_`. Not here: those of seals, of the registration in Kubernetes, and of dev mode.
const WORKING_VARIABLES: &str = "ADVERTISE_ADDR=http://a API_ADDR=http://a CLUSTER_ADDR=http://a:1 DISABLE_USER_LOCKOUT=1 \
    LOG_FILE=a LOG_FORMAT=json LOG_LEVEL=warn PLUGIN_TMPDIR=a RAFT_NODE_ID=a RAFT_PATH=a RAFT_RETRY_JOIN_AS_NON_VOTER=1 \
    REDIRECT_ADDR=http://a UI=0";
const REFUSED_VARIABLES: &str =
    "DISABLE_LOCAL_AUTH_MOUNT_ENTITIES DISABLE_PUBLIC_ACME ENABLE_FILE_PERMISSIONS_CHECK LEGACY_EXACT_MATCHING_ON_LIST";
const HARMLESS_VARIABLES: &str = "ALLOW_PENDING_REMOVAL_DUPLICATE_HCL_ATTRIBUTES ALLOW_PENDING_REMOVAL_MOUNTS \
    CLUSTER_TLS_SESSION_LOG_LEVEL DISABLE_ACTIVITY_LOG DISABLE_CERT_COUNT DISABLE_KV_GAUGE DISABLE_MLOCK \
    DISABLE_PKI_CONSTRAINTS_VERIFICATION DISABLE_RSA_DRBG ENCRYPTION_COUNT_PERSIST_TIMEOUT EXPERIMENTS GRPC_LOGGING GRPC_MAX_STREAMS \
    LEASE_REVOCATION_WORKERS LICENSE LICENSE_PATH PLUGIN_MULTIPLEXING_OPT_OUT PLUGIN_USE_LEGACY_ENV_LAYERING POSTUNSEAL_FUNC_CONCURRENCY \
    RAFT_AUTOPILOT_DISABLE RAFT_DISABLE_MAP_POPULATE RAFT_FREELIST_SYNC RAFT_FREELIST_TYPE RAFT_INITIAL_MMAP_SIZE RAFT_MAX_BATCH_ENTRIES \
    RAFT_MAX_BATCH_SIZE_BYTES ROLLBACK_WORKERS SKIP_LOGGING_LEASE_EXPIRATIONS STACKTRACE_FILE_PATH STACKTRACE_WRITE_TO_FILE";

fn load(text: &str, variable: (&str, &str)) -> Result<Config, ConfigError> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    Config::load(&[file.path().to_owned()], &|name| (name.strip_prefix("VAULT_") == Some(variable.0)).then(|| variable.1.to_owned()))
}

#[test]
fn each_key_works_or_is_refused_or_warns() {
    for keys in KEYS {
        let with = |setting: &str| load(&keys.text.replace('$', setting), ("", ""));
        // `every_key_is_declared` checks that the server reads the keys of the reference.
        let declared = STANZAS.iter().find(|stanza| stanza.title == keys.title).unwrap().keys;
        for name in keys.works.split_whitespace() {
            assert!(declared.iter().any(|key| key.name == name), "{}: {name}", keys.title);
        }
        for setting in keys.refused {
            let error = with(setting).unwrap_err().to_string();
            assert!(error.contains(setting.split(' ').next().unwrap()), "{setting}: {error}");
        }
        for entry in keys.harmless.split_whitespace() {
            let (name, value) = entry.strip_suffix("{}").map_or((entry, "= 0"), |name| (name, "{ a = 1 }"));
            let warnings = with(&format!("{name} {value}")).unwrap().warnings;
            assert!(matches!(&*warnings, [warning] if warning.contains(name)), "{name}: {warnings:?}");
            assert_eq!(warnings.unknown_keys(), []);
        }
    }
}

#[test]
fn each_variable_works_or_is_refused_or_warns() {
    let text = "storage \"raft\" { path = \"/d\" }";
    let unchanged = format!("{:?}", load(text, ("", "")).unwrap());
    for entry in WORKING_VARIABLES.split_whitespace() {
        let variable = entry.split_once('=').unwrap();
        let config = load(text, variable).unwrap();
        assert!(config.warnings.is_empty() && format!("{config:?}") != unchanged, "{entry}");
    }
    for name in REFUSED_VARIABLES.split_whitespace() {
        assert!(load(text, (name, "true")).unwrap_err().to_string().starts_with(&format!("VAULT_{name} is not supported")));
        assert!(load(text, (name, "false")).is_ok(), "{name}");
    }
    for name in HARMLESS_VARIABLES.split_whitespace() {
        assert_eq!(*load(text, (name, "1")).unwrap().warnings, [format!("VAULT_{name} has no effect")]);
    }
}
