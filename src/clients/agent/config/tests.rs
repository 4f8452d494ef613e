//! Files that people have for Vault's agent, and what is said of those that cannot work.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::{Command, Config, ListenAddress, Method, Output, Role, SHAPE, Source, TokenUse};
use coffer_config_file::{self as config_file, ConfigError};
use coffer_types::Ttl;

fn read(role: Role, text: &str) -> Result<Config, ConfigError> {
    let mut config = Config::default();
    config.merge("a.hcl", &config_file::parse("a.hcl", text, &SHAPE)?)?;
    config.check(role)?;
    Ok(config)
}

const COMPLETE: &str = r#"
pid_file = "./pidfile"
vault {
  address = "https://vault.example:8200"
  tls_skip_verify = "true"
  retry { num_retries = 5 }
}
auto_auth {
  method "approle" {
    mount_path = "auth/machines/"
    min_backoff = "2s"
    config = {
      role_id_file_path = "roleid"
      secret_id_file_path = "secretid"
      remove_secret_id_file_after_reading = false
    }
  }
  sink "file" {
    wrap_ttl = "30m"
    config = { path = "/tmp/wrapped" mode = 0600 }
  }
  sink { type = "file" config { path = "/tmp/plain" } }
}
cache { use_auto_auth_token = true }
api_proxy { use_auto_auth_token = "force" }
listener "unix" { address = "/run/agent.sock" tls_disable = true socket_mode = "0660" }
listener "tcp" {
  address = "127.0.0.1:8100"
  tls_disable = true
  require_request_header = true
  agent_api { enable_quit = true }
}
template_config { exit_on_retry_failure = true static_secret_render_interval = "10m" max_connections_per_host = 20 lease_renewal_threshold = 0.5 }
template {
  source = "/etc/app.ctmpl"
  destination = "/etc/app.conf"
  perms = "0600"
  error_on_missing_key = true
  exec { command = ["systemctl", "reload", "app"] timeout = "5s" }
}
template {
  contents = "{{ with secret \"a\" }}{{ .Data.b }}{{ end }}"
  destination = "/x"
  command = "touch y"
  error_fatal = true
}
"#;

#[test]
fn parses_a_complete_file() {
    let config = read(Role::Agent, COMPLETE).unwrap();
    assert_eq!(config.warnings.to_vec(), Vec::<String>::new());
    assert_eq!(
        (config.server.address.as_deref(), config.server.skip_verify, config.retries),
        (Some("https://vault.example:8200"), true, 5)
    );
    let auto_auth = config.auto_auth.unwrap();
    assert_eq!((auto_auth.login.mount_path.as_str(), auto_auth.login.min_backoff), ("auth/machines", Duration::from_secs(2)));
    assert!(
        matches!(&auto_auth.login.method, Method::AppRole { removes: false, secret_id: Some(path), .. } if path == Path::new("secretid"))
    );
    let sinks: Vec<_> = auto_auth.sinks.iter().map(|sink| (sink.mode, sink.wrap_ttl)).collect();
    assert_eq!(sinks, [(0o600, Some(Ttl(1800))), (0o640, None)]);
    assert!(config.has_cache && config.token_use == Some(TokenUse::Force));
    assert!(matches!(&config.listeners[0].listen_address, ListenAddress::Unix { mode: Some(0o660), .. }));
    assert!(config.listeners[1].requires_header && config.listeners[1].may_quit);
    assert!(config.rendering.exit_on_retry_failure && config.rendering.static_interval == Duration::from_secs(600));
    let commands = config.templates.iter().map(|template| match &template.output {
        Output::File { command: Some(Command { words, timeout }), mode, .. } => (words.join(" "), timeout.as_secs(), *mode),
        other => panic!("{other:?}"),
    });
    assert_eq!(commands.collect::<Vec<_>>(), [("systemctl reload app".into(), 5, Some(0o600)), ("/bin/sh -c touch y".into(), 30, None)]);
    assert_eq!(config.templates[1].source, Source::Contents("{{ with secret \"a\" }}{{ .Data.b }}{{ end }}".into(), "a.hcl:41".into()));
}

#[test]
fn json_is_equivalent_to_hcl() {
    let config = read(
        Role::Agent,
        r#"{"auto_auth": {"method": [{"type": "kubernetes", "config": {"role": "app"}}], "sinks": [{"sink": {"type": "file", "config": {"path": "/t"}}}, {"sink": {"type": "file", "config": {"path": "/u"}}}]},
            "env_template": [{"A": {"contents": "a"}}, {"B": {"contents": ""}}], "exec": {"command": ["./app", "x"], "restart_stop_signal": "SIGINT"}}"#,
    )
    .unwrap();
    let auto_auth = config.auto_auth.unwrap();
    assert_eq!(auto_auth.sinks.iter().map(|sink| sink.path.clone()).collect::<Vec<_>>(), [PathBuf::from("/t"), PathBuf::from("/u")]);
    assert_eq!(auto_auth.login.mount_path, "auth/kubernetes");
    assert_eq!(
        config.templates.iter().map(|template| template.output.clone()).collect::<Vec<_>>(),
        [Output::Variable("A".into()), Output::Variable("B".into())]
    );
    let exec = config.exec.unwrap();
    assert_eq!((exec.words.len(), exec.restarts, exec.stop_signal), (2, true, nix::sys::signal::Signal::SIGINT));
}

#[test]
fn settings_without_effect_cause_a_warning() {
    let text = "frob = 1\nauto_auth {\n  method \"token_file\" { config = { token_file_path = \"t\" } }\n  sink \"file\" { config = { path = \"x\" } }\n}\ncache {\n  persist \"kubernetes\" { path = \"/p\" }\n}\nlistener \"tcp\" {\n  tls_disable = true\n  tls_ticket_file = 5\n}\n";
    let warnings = read(Role::Proxy, text).unwrap().warnings;
    assert_eq!(
        *warnings,
        [
            "unknown or unsupported field frob found in configuration at a.hcl:1",
            "unknown or unsupported field tls_ticket_file found in configuration at a.hcl:11",
        ]
    );
}

#[test]
fn restrictions_with_neutral_values_are_accepted() {
    let text = r#"cache { disable_caching_dynamic_secrets = true }
        listener "tcp" { tls_disable = true chroot_namespace = "" redact_version = false tls_min_version = "tls13" }"#;
    let config = read(Role::Proxy, text).unwrap();
    assert_eq!((config.warnings.to_vec(), config.has_cache), (Vec::new(), false));
}

#[test]
fn settings_of_vault_that_tune_the_agent_are_not_dropped_silently() {
    let text = r#"disable_mlock = false
        auto_auth { method "jwt" { config = { role = "r", path = "p", jwt_read_period = "1s" } } }
        template { contents = "a" destination = "a" error_fatal = false }
        template { contents = "b" destination = "b" wait { min = "2s" } }"#;
    let warnings = read(Role::Agent, text).unwrap().warnings;
    let names = ["disable_mlock", "jwt_read_period", "error_fatal", "wait"];
    assert!(warnings.len() == names.len() && warnings.iter().zip(names).all(|(warning, name)| warning.contains(name)), "{warnings:?}");
}

#[test]
fn logins_prefer_the_namespace_of_the_method_and_templates_that_of_vault() {
    for (method, vault, expected) in [("org", "org/app", ["org", "org/app"]), ("org", "", ["org", "org"]), ("", "app", ["app", "app"])] {
        let text = COMPLETE.replace("vault {", &format!("vault {{ namespace = {vault:?}"));
        let config = read(Role::Agent, &text.replace("min_backoff", &format!("namespace = {method:?} min_backoff"))).unwrap();
        assert_eq!([config.login_server(), config.template_server()].map(|server| server.namespace.unwrap()), expected);
    }
}

#[test]
fn errors_contain_the_line() {
    let login = "auto_auth {\n method \"token_file\" { config = { token_file_path = \"t\" } }\n";
    let sink = "sink \"file\" { config = { path = \"x\" } }\n}\n";
    for (text, describe) in [
        ("", "no auto_auth or listener found"),
        ("auto_auth {\n}", "a.hcl:1: auto_auth needs a method"),
        ("auto_auth {\n method \"oci\" { }\n}", "a.hcl:2: method \"oci\" is not supported: approle,"),
        ("auto_auth {\n method \"approle\" { }\n}", "a.hcl:2: method \"approle\" needs role_id_file_path in its config"),
        ("auto_auth {\n method { }\n}", "a.hcl:2: method needs a type"),
        (&format!("{login}}}"), "auto_auth needs a sink, a template"),
        (&format!("{login}sink \"file\" {{ }}\n}}"), "a.hcl:3: sink \"file\" needs a path"),
        (&format!("{login}sink \"file\" {{ dh_type = \"curve25519\" }}\n}}"), "a.hcl:3: dh_type: encrypted sinks are not supported"),
        (
            &format!("{login}sink \"file\" {{ config = {{ path = \"x\" mode = 640 }} }}\n}}"),
            "a.hcl:3: mode must be a mode such as \"0640\"",
        ),
        (&format!("{login}{sink}template {{ destination = \"x\" }}"), "a.hcl:5: template needs a source or contents"),
        (&format!("{login}{sink}template {{ contents = \"x\" }}"), "a.hcl:5: template needs a destination"),
        (&format!("{login}{sink}env_template \"A\" {{ contents = \"x\" }}"), "env_template needs a top-level exec"),
        (&format!("{login}{sink}exec {{ command = [\"a\"] }}"), "exec needs an env_template"),
        (&format!("{login}{sink}api_proxy {{ use_auto_auth_token = \"maybe\" }}"), "a.hcl:5: use_auto_auth_token must be true"),
        (&format!("{login}{sink}api_proxy {{ use_auto_auth_token = true }}"), "use_auto_auth_token needs a listener"),
        ("listener \"tcp\" { }", "a.hcl:1: listener needs tls_cert_file and tls_key_file, or tls_disable = true"),
        ("listener \"tcp\" { address = \"8100\" tls_disable = true }", "a.hcl:1: address \"8100\" must be a host and a port"),
        ("listener \"tcp\" { tls_disable = true chroot_namespace = \"a\" }", "a.hcl:1: chroot_namespace is not supported"),
        ("listener \"tcp\" { tls_disable = true redact_version = \"true\" }", "a.hcl:1: redact_version is not supported"),
        ("listener \"tcp\" { tls_cipher_suites = \"TLS_X\" tls_max_version = \"tls12\" }", "a.hcl:1: tls_min_version, tls_max_version and"),
        ("listener \"tcp\" { tls_max_version = \"tls11\" }", "a.hcl:1: tls_min_version, tls_max_version and tls_cipher_suites must permit"),
        (
            "listener \"unix\" { address = \"s\" tls_require_and_verify_client_cert = true }",
            "a.hcl:1: tls_require_and_verify_client_cert needs TLS",
        ),
        ("env_template \"A\" { contents = \"x\" sandbox_path = \"/a\" }", "a.hcl:1: sandbox_path is not supported"),
        ("exec { command = \"a\"\n env { pristine = true } }", "a.hcl:2: env is not supported"),
        ("template { contents = \"x\" destination = \"y\"\n exec { env = { denylist = [\"A\"] } } }", "a.hcl:2: env is not supported"),
        ("cache { persist \"disk\" { path = \"p\" } }", "a.hcl:1: persist \"disk\" is not supported"),
        ("default_max_request_duration = \"5s\"", "a.hcl:1: default_max_request_duration is not supported"),
        ("listener \"unix\" { address = \"s\" tls_cert_file = \"c\" }", "a.hcl:1: listener needs tls_cert_file and tls_key_file"),
        ("disable_keep_alives = [\"all\"]", "disable_keep_alives accepts auto-auth"),
        ("cache { }\ncache { }", "a.hcl:2: only one cache stanza"),
        ("vault { retry { num_retries = -2 } }", "a.hcl:1: num_retries must be"),
    ] {
        let error = read(Role::Agent, text).unwrap_err().to_string();
        assert!(error.starts_with(describe), "{text}\n  told {error}");
    }
    assert!(read(Role::Proxy, COMPLETE).unwrap_err().to_string().starts_with("a proxy renders no templates"));
}
