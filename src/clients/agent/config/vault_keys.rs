//! Each key and each auth method of Vault's agent and proxy works, is refused by name, or is harmless and warns.

use super::{Config, SHAPE};

/// Keys of a stanza, as `NAME=VALUE` with blanks between them. A bare name stands for `NAME="1"`.
struct Keys {
    /// A valid file, with `@` where the key belongs.
    file: &'static str,
    /// The key changes the configuration.
    work: &'static str,
    /// The agent always does what the key requests.
    hold: &'static str,
    refused: &'static str,
    /// The key neither protects a secret nor denies access, or Vault's agent ignores it too.
    warn: &'static str,
}

const NONE: Keys = Keys { file: "", work: "", hold: "", refused: "", warn: "" };

const KEYS: &[Keys] = &[
    Keys {
        file: "@",
        work: "exit_after_auth pid_file log_level='warn' log_format='json' log_file disable_idle_connections='caching'
            disable_keep_alives='templating' cache={} log_rotate_bytes log_rotate_duration log_rotate_max_files",
        hold: "disable_mlock",
        refused: "default_max_request_duration",
        warn: "disable_mlock=false log_requests_level cluster_name",
    },
    Keys {
        file: "vault { @ }",
        work: "address namespace ca_cert ca_path client_cert client_key tls_server_name tls_skip_verify retry={num_retries=1}",
        ..NONE
    },
    Keys {
        file: "auto_auth { @ method 'cert' {} }",
        work: "sink={type='file',config={path='p'}} sinks=[{sink={type='file',config={path='p'}}}]",
        warn: "enable_reauth_on_new_credentials",
        ..NONE
    },
    Keys {
        file: "auto_auth { method 'cert' { @ } sink 'file' { config { path = 'p' } } }",
        work: "mount_path namespace wrap_ttl min_backoff=2 max_backoff exit_on_err",
        refused: "type='alicloud' type='cf' type='pcf' type='kerberos' type='oci'",
        ..NONE
    },
    Keys {
        file: "auto_auth { method 'approle' { config { role_id_file_path = 'r' @ } } }",
        work: "role_id_file_path secret_id_file_path remove_secret_id_file_after_reading=false secret_id_response_wrapping_path",
        ..NONE
    },
    Keys {
        file: "auto_auth { method 'jwt' { config { role = 'r' path = 'p' @ } } }",
        work: "role path remove_jwt_after_reading=false remove_jwt_follows_symlinks",
        warn: "jwt_read_period",
        ..NONE
    },
    Keys { file: "auto_auth { method 'kubernetes' { config { role = 'r' @ } } }", work: "role token_path", ..NONE },
    Keys {
        file: "auto_auth { method 'ldap' { config { username = 'u' password_file_path = 'p' @ } } }",
        work: "username password_file_path remove_password_after_reading=false remove_password_follows_symlinks",
        warn: "password_read_period",
        ..NONE
    },
    Keys {
        file: "auto_auth { method 'cert' { config { @ } } }",
        work: "name ca_cert client_cert client_key",
        hold: "reload",
        warn: "reload_period",
        ..NONE
    },
    Keys { file: "auto_auth { method 'token_file' { config { token_file_path = 't' @ } } }", work: "token_file_path", ..NONE },
    Keys {
        file: "auto_auth { method 'aws' { config { role = 'r' type = 'iam' access_key = 'a' secret_key = 's' @ } } }",
        work: "role access_key secret_key session_token region='eu-west-1' header_value",
        refused: "credential_poll_interval",
        ..NONE
    },
    Keys { file: "auto_auth { method 'aws' { config { role = 'r' type = 'ec2' @ } } }", work: "type='iam' nonce", ..NONE },
    Keys {
        file: "auto_auth { method 'gcp' { config { role = 'r' type = 'iam' @ } } }",
        work: "role type='gce' service_account jwt_exp credentials=KEY_FILE",
        refused: "project",
        ..NONE
    },
    Keys {
        file: "auto_auth { method 'azure' { config { role = 'r' resource = 'r' @ } } }",
        work: "role resource object_id client_id authenticate_from_environment",
        ..NONE
    },
    Keys {
        file: "auto_auth { method 'azure' { config { role = 'r' resource = 'r' authenticate_from_environment = true @ } } }",
        work: "scope='s/.default'",
        ..NONE
    },
    Keys {
        file: "auto_auth { method 'cert' {} sink 'file' { @ config { path = 'p' } } }",
        work: "wrap_ttl",
        refused: "dh_type dh_path aad aad_env_var",
        warn: "derive_key",
        ..NONE
    },
    Keys { file: "auto_auth { method 'cert' {} sink 'file' { config { path = 'p' @ } } }", work: "path mode owner group", ..NONE },
    Keys {
        file: "api_proxy { @ }",
        work: "use_auto_auth_token prepend_configured_namespace",
        warn: "enforce_consistency='always' when_inconsistent='retry'",
        ..NONE
    },
    Keys {
        file: "cache { @ }",
        work: "use_auto_auth_token disable_caching_dynamic_secrets",
        warn: "enforce_consistency='always' when_inconsistent='retry' cache_static_secrets static_secret_token_capability_refresh_interval
            static_secret_token_capability_refresh_behavior='pessimistic'",
        ..NONE
    },
    Keys {
        file: "cache { persist 'kubernetes' { path = 'p' @ } }",
        work: "path keep_after_import exit_on_err service_account_token_file",
        ..NONE
    },
    Keys {
        file: "template_config { @ }",
        work: "exit_on_retry_failure static_secret_render_interval lease_renewal_threshold=0.5",
        hold: "max_connections_per_host",
        ..NONE
    },
    Keys {
        file: "template { source = 's' destination = 'd' command = 'c' @ }",
        work: "source destination create_dest_dirs=false command command_timeout error_on_missing_key perms user uid group gid backup
            left_delimiter right_delimiter sandbox_path function_denylist=['env'] function_blacklist=['env']",
        hold: "error_fatal",
        warn: "error_fatal=false wait wait={min='2s'}",
        ..NONE
    },
    Keys {
        file: "template { contents = 'c' destination = 'd' exec { command = 'c' @ } }",
        work: "command timeout",
        refused: "env={pristine=true}",
        warn: "enabled=false splay kill_signal kill_timeout reload_signal",
        ..NONE
    },
    Keys {
        file: "env_template 'A' { contents = 'c' @ }",
        work: "contents error_on_missing_key left_delimiter right_delimiter function_denylist=['env']",
        refused: "sandbox_path",
        warn: "exec={command='c'} wait",
        ..NONE
    },
    Keys {
        file: "exec { command = ['c'] @ }",
        work: "command restart_on_secret_changes='never' restart_stop_signal='SIGINT' child_process_stdout child_process_stderr",
        ..NONE
    },
    Keys {
        file: "listener 'tcp' { tls_cert_file = 'c' tls_key_file = 'k' tls_client_ca_file = 'a' @ }",
        work: "address='[::1]:1' role='metrics_only' require_request_header max_request_size max_request_duration max_token_header_size
            tls_disable tls_cert_file tls_key_file tls_require_and_verify_client_cert tls_min_version='tls13' tls_max_version='tls12'
            tls_cipher_suites='TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256' agent_api={enable_quit=true} proxy_api={enable_quit=true}",
        refused: "chroot_namespace redact_addresses redact_cluster_name redact_version disable_replication_status_endpoints max_json_depth
            max_json_string_value_length max_json_object_entry_count max_json_array_element_count max_json_token proxy_protocol_behavior
            proxy_protocol_authorized_addrs x_forwarded_for_authorized_addrs x_forwarded_for_reject_not_authorized
            x_forwarded_for_reject_not_present disable_unauthed_rekey_endpoints disable_unauthed_generate_root_endpoints",
        warn: "cluster_address purpose http_idle_timeout http_read_header_timeout http_read_timeout http_write_timeout cors_enabled
            cors_allowed_headers cors_allowed_origins custom_response_headers={} disable_request_limiter tls_disable_client_certs
            x_forwarded_for_hop_skips x_forwarded_for_client_cert_header x_forwarded_for_client_cert_header_decoders profiling={}
            inflight_requests_logging={}",
        ..NONE
    },
    Keys { file: "listener 'unix' { address = 's' @ }", work: "address socket_mode socket_user socket_group", ..NONE },
    Keys {
        file: "listener 'tcp' { tls_disable = true telemetry { @ } }",
        work: "metrics_only",
        refused: "disallow_metrics",
        warn: "unauthenticated_metrics_access",
        ..NONE
    },
    Keys {
        file: "telemetry { @ }",
        hold: "prometheus_retention_time disable_hostname",
        warn: "enable_hostname_label metrics_prefix filter_default prefix_filter usage_gauge_period maximum_gauge_cardinality
            lease_metrics_epsilon num_lease_metrics_buckets add_lease_metrics_namespace_labels add_mount_point_rollback_metrics statsd_address
            statsite_address dogstatsd_addr dogstatsd_tags stackdriver_project_id stackdriver_location stackdriver_namespace
            stackdriver_debug_logs circonus_api_app circonus_api_token circonus_api_url circonus_broker_id circonus_broker_select_tag
            circonus_check_display_name circonus_check_force_metric_activation circonus_check_id circonus_check_instance_id
            circonus_check_search_tag circonus_check_tags circonus_submission_interval circonus_submission_url",
        ..NONE
    },
];

fn read(file: &str, entry: &str) -> Result<Config, String> {
    let entry = if entry.is_empty() || entry.contains('=') { entry.to_owned() } else { format!("{entry}='1'") };
    let mut text = file.replace('@', &entry).replace('\'', "\"");
    if text.contains("KEY_FILE") {
        text = text.replace("KEY_FILE", &format!("{:?}", key_file()));
    }
    let mut config = Config::default();
    let root = coffer_config_file::parse("a.hcl", &text, &SHAPE);
    root.and_then(|root| config.merge("a.hcl", &root)).map(|()| config).map_err(|error| error.to_string())
}

/// Returns the key file of a service account of Google.
fn key_file() -> String {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap().serialize_pem();
    serde_json::json!({"type": "service_account", "client_email": "a@example.com", "private_key_id": "1", "token_uri": "http://127.0.0.1:1", "private_key": key}).to_string()
}

#[test]
fn each_key_works_is_refused_or_warns() {
    let mut failures = Vec::new();
    for Keys { file, work, hold, refused, warn } in KEYS {
        let plain = read(file, "").unwrap();
        assert!(plain.warnings.is_empty(), "{file}");
        for (entries, expected) in [(work, "works"), (hold, "holds"), (refused, "is refused"), (warn, "warns")] {
            for entry in entries.split_whitespace() {
                let name = entry.strip_prefix("type=").unwrap_or(entry).split('=').next().unwrap().trim_matches('\'');
                let result = read(file, entry);
                let state = match &result {
                    Err(error) if error.contains(name) && error.contains("not supported") => "is refused",
                    Ok(config) if *config == plain => "holds",
                    Ok(config) if config.warnings.is_empty() => "works",
                    Ok(config) if config.warnings.iter().all(|warning| warning.contains(name)) => "warns",
                    _ => "fails",
                };
                if state != expected {
                    failures.push(format!("{entry} in {file} {state}: {:?}", result.map(|config| config.warnings)));
                }
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
