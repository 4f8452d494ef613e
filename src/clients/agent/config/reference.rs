//! Keys of the agent's configuration, for `docs/reference/configuration.md`.

use coffer_config_file::reference::{StanzaKeys, key};

/// All stanzas.
pub const STANZAS: &[StanzaKeys] = &[
    StanzaKeys {
        title: "",
        help: "",
        keys: &[
            key("exit_after_auth", "false", "Exits once the token and all files are written, for jobs and init containers"),
            key("pid_file", "", "File for the process id"),
            key("log_level", "info", "`trace`, `debug`, `info`, `warn` or `error`. Reloaded on SIGHUP"),
            key("log_format", "standard", "`standard` or `json`"),
            key("log_file", "", "File that receives a copy of standard error. Reopened on SIGHUP"),
            key("log_rotate_bytes", "0", "Size at which `log_file` is rotated. 0: no limit. `-log-rotate-bytes`"),
            key("log_rotate_duration", "0", "Time after which it is rotated. 0: no limit. `-log-rotate-duration`"),
            key("log_rotate_max_files", "0", "Number of rotated files to keep. 0: all, -1: none. `-log-rotate-max-files`"),
            key(
                "disable_keep_alives",
                "",
                "Parts that open a connection for each request: `auto-auth`, `templating`, `proxying` or `caching`. Also `VAULT_AGENT_DISABLE_KEEP_ALIVES` or `VAULT_PROXY_DISABLE_KEEP_ALIVES`",
            ),
            key("disable_idle_connections", "", "The same, with `…_DISABLE_IDLE_CONNECTIONS`"),
        ],
    },
    StanzaKeys {
        title: "vault",
        help: "The server. Flags and the environment override these keys.",
        keys: &[
            key("address", "https://127.0.0.1:8200", "URL of the server, or of several sites with commas between them"),
            key("namespace", "", "Namespace of templates, and of the auth method if that has none"),
            key("ca_cert", "", "PEM file with the server's authority"),
            key("ca_path", "", "Folder of such files"),
            key("client_cert", "", "PEM file with a client certificate"),
            key("client_key", "", "PEM file with its key"),
            key("tls_server_name", "", "Name in the server's certificate, if it is not the host"),
            key("tls_skip_verify", "false", "Accepts every certificate"),
        ],
    },
    StanzaKeys {
        title: "vault / retry",
        help: "",
        keys: &[key(
            "num_retries",
            "12",
            "Number of retries before `exit_on_retry_failure` stops the agent. `-1`: none. `VAULT_MAX_RETRIES` overrides it",
        )],
    },
    StanzaKeys {
        title: "auto_auth / method \"TYPE\"",
        help: "The login. Types: `approle`, `jwt`, `kubernetes`, `ldap`, `cert`, `aws`, `gcp`, `azure` and `token_file`. Retries use exponential back-off.",
        keys: &[
            key("type", "", "Type, if the stanza has no label"),
            key("mount_path", "auth/TYPE", "Path of the auth method"),
            key(
                "namespace",
                "",
                "Namespace of the auth method, and of templates if `vault` has none. `-namespace` and `VAULT_NAMESPACE` override it",
            ),
            key("wrap_ttl", "", "Wraps the token for a sink, with this TTL"),
            key("min_backoff", "1s", "First delay after a failed login"),
            key("max_backoff", "5m", "Maximum delay"),
            key("exit_on_err", "false", "Exits after a failed login"),
        ],
    },
    StanzaKeys {
        title: "auto_auth / method \"TYPE\" / config",
        help: "Files are read at each login.",
        keys: &[
            key("role_id_file_path", "", "`approle`: file with the role ID. Required"),
            key("secret_id_file_path", "", "`approle`: file with the secret ID"),
            key("remove_secret_id_file_after_reading", "true", "`approle`: removes that file. The secret ID stays in memory"),
            key("secret_id_response_wrapping_path", "", "`approle`: creation path of the wrapping token, if the file contains one"),
            key("role", "", "`jwt`, `kubernetes`, `aws`, `gcp`, `azure`: role to log in with. Required"),
            key("path", "", "`jwt`: file with the JWT. Required"),
            key("remove_jwt_after_reading", "true", "`jwt`: removes that file"),
            key("remove_jwt_follows_symlinks", "false", "`jwt`: removes the target of a symbolic link instead of the link"),
            key("token_path", "", "`kubernetes`: file with the service account's token. Default: the pod's"),
            key("username", "", "`ldap`: user to log in as. Required"),
            key("password_file_path", "", "`ldap`: file with the password. Required"),
            key("remove_password_after_reading", "true", "`ldap`: removes that file. The password stays in memory"),
            key("remove_password_follows_symlinks", "false", "`ldap`: removes the target of a symbolic link instead of the link"),
            key("name", "", "`cert`: role to log in with. Default: any that matches"),
            key("ca_cert", "", "`cert`: replaces `ca_cert` of `vault`"),
            key("client_cert", "", "`cert`: replaces `client_cert` of `vault`"),
            key("client_key", "", "`cert`: replaces `client_key` of `vault`"),
            key("type", "", "`aws`: `iam` or `ec2`. `gcp`: `iam` or `gce`. Required"),
            key("region", "us-east-1", "`aws`, type `iam`: region of the STS endpoint for which the request is signed"),
            key("header_value", "", "`aws`, type `iam`: the server's `iam_server_id_header_value`"),
            key("access_key", "", "`aws`, type `iam`: id of a key to use instead of the identity of the pod or instance"),
            key("secret_key", "", "`aws`, type `iam`: secret of that key"),
            key("session_token", "", "`aws`, type `iam`: token of that key, if it is temporary"),
            key("nonce", "", "`aws`, type `ec2`: secret that all logins of the instance repeat. Default: random at each start"),
            key("service_account", "", "`gcp`: account to log in as. Default: that of the key file, pod or instance"),
            key("credentials", "", "`gcp`, type `iam`: content of a key file to use instead of the identity of the pod or instance"),
            key("jwt_exp", "15", "`gcp`, type `iam`: lifetime of the JWT in minutes, at most 60"),
            key("resource", "", "`azure`: audience of the access token, as in the server's configuration. Required"),
            key("client_id", "", "`azure`: client id of a user-assigned identity or an application"),
            key("object_id", "", "`azure`: object id of a virtual machine's user-assigned identity, instead of `client_id`"),
            key("authenticate_from_environment", "false", "`azure`: selects the identity by environment variables, as pods need"),
            key("scope", "RESOURCE/.default", "`azure`, with `authenticate_from_environment`: scope of the access token"),
            key("token_file_path", "", "`token_file`: file with an existing token, for tests. Required"),
        ],
    },
    StanzaKeys {
        title: "auto_auth / sink \"file\"",
        help: "A file that receives each new token. Can be repeated.",
        keys: &[
            key("type", "", "Type, if the stanza has no label"),
            key("wrap_ttl", "", "Writes a wrapping token with this TTL, as JSON with its `wrap_info`"),
        ],
    },
    StanzaKeys {
        title: "auto_auth / sink \"file\" / config",
        help: "",
        keys: &[
            key("path", "", "The file. Required"),
            key("mode", "0640", "Mode of the file"),
            key("owner", "", "Owner of the file"),
            key("group", "", "Group of the file"),
        ],
    },
    StanzaKeys {
        title: "template",
        help: "A template and its destination. Can be repeated.",
        keys: &[
            key("source", "", "File with the template. Either `source` or `contents` is required"),
            key("contents", "", "Text of the template"),
            key("destination", "", "File for the output. Required"),
            key("perms", "", "Mode of the file. Default: unchanged, or `0644` for a new file"),
            key("user", "", "Owner of the file"),
            key("uid", "", "The same as a number"),
            key("group", "", "Group of the file"),
            key("gid", "", "The same as a number"),
            key("create_dest_dirs", "true", "Creates missing folders"),
            key("backup", "false", "Keeps the previous file as `DESTINATION.bak`"),
            key(
                "error_on_missing_key",
                "",
                "`true` fails at any missing key, and `false` prints it as `<no value>`. Default: only printing it fails",
            ),
            key("left_delimiter", "{{", "Start of an action"),
            key("right_delimiter", "}}", "End of an action"),
            key("function_denylist", "", "Functions that the template must not call. `*` matches any characters"),
            key("function_blacklist", "", "The same"),
            key("sandbox_path", "", "The only folder that the functions `file` and `writeToFile` can access"),
            key("command", "", "Command to run after a change. Prefer `exec`"),
            key("command_timeout", "30s", "Time limit of `command`"),
        ],
    },
    StanzaKeys {
        title: "env_template \"VARIABLE\"",
        help: "A template for a variable of the process that `exec` starts. Can be repeated.",
        keys: &[
            key("source", "", "File with the template. Either `source` or `contents` is required"),
            key("contents", "", "Text of the template"),
            key(
                "error_on_missing_key",
                "",
                "`true` fails at any missing key, and `false` prints it as `<no value>`. Default: only printing it fails",
            ),
            key("function_denylist", "", "Functions that the template must not call"),
            key("function_blacklist", "", "The same"),
            key("left_delimiter", "{{", "Start of an action"),
            key("right_delimiter", "}}", "End of an action"),
        ],
    },
    StanzaKeys {
        title: "exec",
        help: "At the top level: the process that gets the variables of `env_template`. In a `template`: `command` and `timeout` of a command that runs after a change.",
        keys: &[
            key("command", "", "The program and its arguments. Required"),
            key("restart_on_secret_changes", "always", "`always` or `never`"),
            key("restart_stop_signal", "SIGTERM", "Signal that stops the process. It is killed after 30 seconds"),
            key("child_process_stdout", "", "File to which the standard output of the process is appended"),
            key("child_process_stderr", "", "File to which its standard error is appended"),
            key("timeout", "30s", "Time limit of a template's command"),
        ],
    },
    StanzaKeys {
        title: "template_config",
        help: "",
        keys: &[
            key("static_secret_render_interval", "5m", "Interval at which secrets without a lease are read"),
            key("lease_renewal_threshold", "0.9", "Fraction of the TTL after which a lease is replaced that cannot be renewed"),
            key("exit_on_retry_failure", "false", "Exits if a template fails after all retries"),
        ],
    },
    StanzaKeys {
        title: "api_proxy",
        help: "Forwards requests of the listeners to the server.",
        keys: &[
            key("use_auto_auth_token", "false", "`true`: requests without a token get the agent's; `\"force\"`: all requests"),
            key(
                "prepend_configured_namespace",
                "false",
                "Puts the namespace of the auth method, or else of `vault`, before the namespace of each request",
            ),
        ],
    },
    StanzaKeys {
        title: "cache",
        help: "Enables the cache for responses with a lease or a token.",
        keys: &[
            key("use_auto_auth_token", "false", "As in `api_proxy`"),
            key("disable_caching_dynamic_secrets", "false", "Caches no responses"),
        ],
    },
    StanzaKeys {
        title: "cache / persist \"TYPE\"",
        help: "Passes the token and the leases of templates to the next agent in an encrypted file. The only type is `kubernetes`.",
        keys: &[
            key("type", "", "Type, if the stanza has no label"),
            key("path", "", "Folder of the file. Required"),
            key("service_account_token_file", "", "File from which the key is derived. Default: the token of the pod's service account"),
            key("keep_after_import", "false", "Keeps and updates the file after restoring it"),
            key("exit_on_err", "false", "Exits if the file cannot be restored, instead of logging in again"),
        ],
    },
    StanzaKeys {
        title: "listener \"TYPE\"",
        help: "Address for clients: `tcp`, or `unix` for a socket. Can be repeated.",
        keys: &[
            key("type", "", "Type, if the stanza has no label"),
            key("address", "127.0.0.1:8200", "Host and port, or path of the socket"),
            key("socket_mode", "", "Mode of the socket"),
            key("socket_user", "", "Owner of the socket"),
            key("socket_group", "", "Group of the socket"),
            key("tls_disable", "false", "Serves plain HTTP"),
            key("tls_cert_file", "", "PEM certificate with its chain. Required for `tcp` unless `tls_disable` is set. Reloaded on SIGHUP"),
            key("tls_key_file", "", "PEM key of the certificate"),
            key("tls_require_and_verify_client_cert", "false", "Requires a client certificate from `tls_client_ca_file`"),
            key("tls_client_ca_file", "", "PEM certificates of the authorities of required client certificates"),
            key(
                "require_request_header",
                "false",
                "Requires the header `X-Vault-Request`, which clients of Vault send and browsers do not",
            ),
            key("tls_min_version", "tls12", "Oldest version of TLS: `tls12` or `tls13`"),
            key("tls_max_version", "tls13", "Newest version of TLS"),
            key("tls_cipher_suites", "", "Restricts the suites of TLS 1.2, as for a server"),
            key("max_request_size", "33554432", "Largest body of a request, in bytes"),
            key("max_token_header_size", "", "Longest header with a token, in bytes"),
            key("max_request_duration", "", "Time after which a request gets status 504"),
            key("role", "default", "`metrics_only`: serves only `/agent/v1/metrics`"),
        ],
    },
    StanzaKeys {
        title: "listener \"TYPE\" / agent_api",
        help: "",
        keys: &[key("enable_quit", "false", "Enables `POST /agent/v1/quit`, which stops the agent")],
    },
    StanzaKeys { title: "listener \"TYPE\" / telemetry", help: "", keys: &[key("metrics_only", "false", "As `role = \"metrics_only\"`")] },
];

#[test]
fn every_key_is_declared() {
    let methods = [
        ("approle", "role_id_file_path = \"r\""),
        ("jwt", "role = \"r\" path = \"p\""),
        ("kubernetes", "role = \"r\""),
        ("ldap", "username = \"u\" password_file_path = \"p\""),
        ("cert", ""),
        ("aws", "role = \"r\" type = \"iam\""),
        ("gcp", "role = \"r\" type = \"iam\""),
        ("azure", "role = \"r\" resource = \"r\""),
        ("token_file", "token_file_path = \"t\""),
    ];
    let rest = r#"
vault { retry { } }
template { contents = "a" destination = "b"
  exec { command = "c" } }
env_template "A" { contents = "a" }
exec { command = "c" }
template_config { }
api_proxy { }
cache { persist "kubernetes" { path = "p" } }
listener "tcp" { tls_disable = true
  agent_api { }
  telemetry { } }
listener "unix" { address = "s" }
"#;
    let rejected = ["dh_type", "dh_path", "aad", "aad_env_var", "disallow_metrics", "env", "credential_poll_interval", "project"];
    let rejected = [&rejected, super::listener::SERVER_ONLY, &["default_max_request_duration", "disable_mlock"]].concat();
    coffer_config_file::reference::check(STANZAS, &rejected, || {
        for (kind, config) in methods {
            let method = format!(
                "auto_auth {{\nmethod \"{kind}\" {{\nconfig {{ {config} }}\n}}\nsink \"file\" {{\nconfig {{ path = \"s\" }}\n}}\n}}"
            );
            let root = coffer_config_file::parse("a.hcl", &format!("{method}{rest}"), &super::SHAPE).unwrap();
            super::Config::default().merge("a.hcl", &root).unwrap();
        }
    });
}
