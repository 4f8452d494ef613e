//! `coffer agent` and `coffer proxy` as services: systemd, restarts, and the flags and variables of Vault's commands.

use std::fs;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::json;

use crate::support::agent::{Agent, enable_pki};
use coffer_testkit::cluster::{Client, Cluster};
use coffer_testkit::{WithoutCloud, free_ports};

#[test]
fn systemd_is_notified_and_listeners_enforce_their_limits() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("notify");
    let systemd = UnixDatagram::bind(&socket).unwrap();
    systemd.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let receive = || {
        let mut text = [0; 64];
        let length = systemd.recv(&mut text).unwrap();
        String::from_utf8_lossy(&text[..length]).into_owned()
    };
    let cluster = Cluster::start(folder.path(), "agent-systemd", 1);
    let [api, metrics] = [(); 2].map(|()| Client::new(&format!("127.0.0.1:{}", free_ports())));
    let config = format!(
        r#"vault {{ address = "http://{}" }}
        listener "tcp" {{ address = {:?} tls_disable = true max_token_header_size = 8 }}
        listener "tcp" {{ address = {:?} tls_disable = true telemetry {{ metrics_only = true }} }}"#,
        cluster.active().address,
        api.address,
        metrics.address
    );
    let mut agent = Agent::start_with(folder.path(), &config, &[("NOTIFY_SOCKET", socket.to_str().unwrap())]);
    assert_eq!(receive(), "READY=1");
    let status = |listener: &Client, token| listener.get("sys/seal-status", token).unwrap().0;
    assert_eq!([status(&api, "12345678"), status(&api, "123456789"), status(&metrics, "")], [200, 431, 404]);
    agent.signal(Signal::SIGHUP);
    assert_eq!([receive(), receive()], ["RELOADING=1", "READY=1"]);
    agent.signal(Signal::SIGTERM);
    assert_eq!((receive(), agent.code()), ("STOPPING=1".to_owned(), Some(0)));
}

#[test]
fn a_restart_issues_only_the_certificates_that_the_files_lack() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "agent-certificates", 1);
    let (node, root) = (cluster.active(), &cluster.root);
    enable_pki(node, root);
    node.put_ok("sys/auth/userpass", root, &json!({"type": "userpass"}));
    node.put_ok("sys/policies/acl/pki", root, &json!({"policy": r#"path "pki/issue/web" { capabilities = ["update"] }"#}));
    node.put_ok("auth/userpass/users/app", root, &json!({"password": " pass word ", "token_policies": "pki"}));
    let read = |name: &str| fs::read_to_string(folder.path().join(name)).unwrap();
    // Returns the destinations whose commands have run.
    let run = |name_of_alone: &str| {
        let templates = [
            ("alone", name_of_alone, "{{ .Cert }}"),
            ("bundle", "b", "{{ .Key }}{{ .Cert }}{{ .CA }}"),
            ("cert", "c", "{{ .Cert }}{{ range .CAChain }}{{ . }}{{ end }}"),
            ("key", "c", "{{ .Key }}"),
            ("main", "d", r#"{{ .Cert }}{{ .Key | writeToFile "extra" "" "" "0600" }}"#),
        ];
        let stanzas = templates.map(|(file, name, body)| {
            let contents =
                format!(r#"{{{{ with pkiCert "pki/issue/web" "common_name={name}.example.com" "ttl=100h" }}}}{body}{{{{ end }}}}"#);
            format!("template {{ contents = {contents:?} destination = {file:?} command = \"echo {file} >> commands\" }}\n")
        });
        let config = format!(
            r#"exit_after_auth = true
            vault {{ address = "http://{}" }}
            auto_auth {{
              method "ldap" {{ mount_path = "auth/userpass" exit_on_err = true config {{ username = "app" password_file_path = "password" }} }}
            }}
            {}"#,
            node.address,
            stanzas.concat()
        );
        fs::write(folder.path().join("password"), " pass word \n").unwrap();
        fs::write(folder.path().join("commands"), "").unwrap();
        assert_eq!(Agent::start(folder.path(), &config).code(), Some(0));
        assert!(!folder.path().join("password").exists());
        assert!(["bundle", "key", "extra"].iter().all(|file| read(file).contains("PRIVATE KEY")));
        read("commands").split_whitespace().collect::<Vec<_>>().join(" ")
    };
    assert_eq!(run("a"), "alone bundle cert key main");
    assert_eq!(run("a"), "");
    fs::copy(folder.path().join("key"), folder.path().join("extra")).unwrap();
    fs::remove_file(folder.path().join("key")).unwrap();
    assert_eq!(run("renamed"), "alone cert key main", "another name, a lost key, and the key of another certificate");
}

/// Checks a configuration without starting. Returns whether it is valid, and the messages.
fn verify(folder: &Path, command: &str, setting: &str) -> (bool, String) {
    let mut process = Command::new(env!("CARGO_BIN_EXE_coffer"));
    process.args([command, "-config=agent.hcl", "-test-verify-only"]).current_dir(folder).env_clear().without_cloud();
    match setting.split_once('=').filter(|(name, _)| name.starts_with("VAULT_")) {
        Some((name, value)) => process.env(name, value),
        None => process.args(setting.split(' ')),
    };
    let output = process.output().unwrap();
    (output.status.success(), String::from_utf8(output.stderr).unwrap())
}

#[test]
fn each_flag_and_variable_works_is_refused_or_warns() {
    const ACCEPTED: &str = "-address=http://127.0.0.1:1 -ca-cert=a -ca-path=a -client-cert=a -client-key=a -disable-redirects -header=a=b -mfa=a \
        -namespace=a -ns=a -non-interactive -policy-override -tls-server-name=a -tls-skip-verify -exit-after-auth -log-file=./ \
        -log-format=json -log-level=warn -log-rotate-bytes=1000 -log-rotate-duration=1h -log-rotate-max-files=1";
    const WARNED: &str = "-agent-address=a -combine-logs -unlock-key=a -wrap-ttl=1h VAULT_WRAP_TTL=1h VAULT_SRV_LOOKUP=true";
    // An error for an invalid value shows that a setting is read.
    const REFUSED: &str = "-output-curl-string -output-policy VAULT_ADDR=ftp://a VAULT_CLIENT_TIMEOUT=x VAULT_DISABLE_REDIRECTS=x \
        VAULT_LOG_FORMAT=x VAULT_LOG_LEVEL=x VAULT_MAX_RETRIES=x VAULT_SKIP_VERIFY=x VAULT_COMMAND_DISABLE_IDLE_CONNECTIONS=x \
        VAULT_COMMAND_DISABLE_KEEP_ALIVES=x VAULT_HEADERS=x VAULT_RATE_LIMIT=x -log-rotate-bytes=x";
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("agent.hcl"), "listener \"unix\" { address = \"socket\" }").unwrap();
    for command in ["agent", "proxy"] {
        assert_eq!(verify(folder.path(), command, ACCEPTED), (true, String::new()));
        assert!(folder.path().join(format!("{command}.log")).exists());
        for (settings, is_valid) in [(WARNED, true), (REFUSED, false)] {
            for setting in settings.replace("COMMAND", &command.to_uppercase()).split(' ') {
                let (result, name) = (verify(folder.path(), command, setting), setting.split('=').next().unwrap());
                assert!(result.0 == is_valid && result.1.contains(name.trim_start_matches('-')), "{command} {setting}: {result:?}");
            }
        }
    }
}
