//! Operating a node: TLS with a private certificate authority, and reloading certificates, log level and audit files under load.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use ureq::tls::{Certificate, ClientCert, PrivateKey, RootCerts, TlsConfig};

use crate::support::certificate_authority::CertificateAuthority;
use crate::support::follow::commands;
use crate::support::load::StopOnDrop;
use coffer_testkit::cluster::Node;
use coffer_testkit::{free_ports, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Creates an HTTP client that opens a new connection for each call, trusts `roots` and presents the certificate `client`.
fn agent(roots: &[&CertificateAuthority], client: &(String, String)) -> ureq::Agent {
    let certificate = |pem: &str| Certificate::from_pem(pem.as_bytes()).unwrap();
    let roots: Vec<Certificate<'static>> = roots.iter().map(|root| certificate(&root.pem)).collect();
    let key = PrivateKey::from_pem(client.1.as_bytes()).unwrap();
    let tls = TlsConfig::builder()
        .root_certs(RootCerts::new_with_certs(&roots))
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .client_cert(Some(ClientCert::new_with_certs(&[certificate(&client.0)], key)))
        .build();
    let config =
        ureq::Agent::config_builder().http_status_as_error(false).max_idle_connections(0).timeout_global(Some(TIMEOUT)).tls_config(tls);
    config.build().into()
}

fn put(agent: &ureq::Agent, port: u16, path: &str, token: &str, body: &Value) -> Result<Value, String> {
    let request = agent.put(format!("https://127.0.0.1:{port}/v1/{path}")).header("X-Vault-Token", token);
    let mut response = request.send(body.to_string().as_bytes()).map_err(|error| error.to_string())?;
    let text = response.body_mut().read_to_string().map_err(|error| error.to_string())?;
    if response.status().is_success() { Ok(serde_json::from_str(&text).unwrap_or(Value::Null)) } else { Err(text) }
}

fn audit_record_count(folder: &Path) -> usize {
    let files = std::fs::read_dir(folder).unwrap().flatten().filter(|entry| entry.file_name().to_string_lossy().starts_with("audit"));
    let text: String = files.map(|file| std::fs::read_to_string(file.path()).unwrap()).collect();
    let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).expect("each line is a complete record"));
    let is_ours =
        |line: &Value| line["type"] == "response" && line["request"]["path"].as_str().is_some_and(|path| path.starts_with("cubbyhole/"));
    lines.filter(is_ours).count()
}

#[test]
fn certificates_and_files_are_reloaded_under_load() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    let text = |name: &str| path(name).display().to_string();
    let (first, second) = (CertificateAuthority::new(), CertificateAuthority::new());
    let client = first.sign(&["client.test"]);
    let install = |(cert, key): (String, String)| {
        std::fs::write(path("tls.key"), key).unwrap();
        std::fs::write(path("tls.crt"), cert).unwrap();
    };
    install(first.sign(&["127.0.0.1", "node.test"]));
    for (name, pem) in [("first.pem", &first.pem), ("second.pem", &second.pem), ("client.crt", &client.0), ("client.key", &client.1)] {
        std::fs::write(path(name), pem).unwrap();
    }
    let mut node = Node::new(folder.path(), "operated", "operated", free_ports(), &[]);
    let tls = format!(
        "tls_cert_file = \"{}\"\n  tls_key_file = \"{}\"\n  tls_client_ca_file = \"{}\"\n  \
         tls_require_and_verify_client_cert = true\n  tls_min_version = \"tls13\"",
        text("tls.crt"),
        text("tls.key"),
        text("first.pem")
    );
    node.configure("tls_disable = true", &tls);
    node.configure(&format!("http://127.0.0.1:{}", node.port), &format!("https://127.0.0.1:{}", node.port));
    node.start();

    // Client and server require trusted certificates. Errors name the problem.
    let url = format!("https://127.0.0.1:{}", node.port);
    let (first_pem, second_pem, cert, key) = (text("first.pem"), text("second.pem"), text("client.crt"), text("client.key"));
    let tls_variables = [("VAULT_ADDR", url.as_str()), ("VAULT_CLIENT_CERT", cert.as_str()), ("VAULT_CLIENT_KEY", key.as_str())];
    let status = |node: &Node, more: &[(&str, &str)]| node.coffer(&["status"], &[&tls_variables[..], more].concat());
    let check = |(exit_code, output): (i32, String), code: i32, words: &str| {
        assert!(exit_code == code && output.contains(words), "{exit_code} {output}")
    };
    check(node.coffer(&["status"], &[]), 1, "Client sent an HTTP request to an HTTPS server");
    check(status(&node, &[("VAULT_CACERT", &second_pem)]), 1, "failed to verify certificate");
    check(node.coffer(&["status"], &[("VAULT_ADDR", &url), ("VAULT_CACERT", &first_pem)]), 1, "tls: certificate required");
    check(status(&node, &[("VAULT_CACERT", &first_pem), ("VAULT_TLS_SERVER_NAME", "other.test")]), 1, "not valid for name");
    check(status(&node, &[("VAULT_CACERT", &first_pem), ("VAULT_TLS_SERVER_NAME", "node.test")]), 2, "Initialized");
    check(status(&node, &[("VAULT_SKIP_VERIFY", "true")]), 2, "Initialized");

    let agent = agent(&[&first, &second], &client);
    let init = put(&agent, node.port, "sys/init", "", &json!({"secret_shares": 1, "secret_threshold": 1})).unwrap();
    let root = init["root_token"].as_str().unwrap();
    put(&agent, node.port, "sys/unseal", "", &json!({"key": init["keys_base64"][0]})).unwrap();
    wait_until("the node serves", TIMEOUT, || status(&node, &[("VAULT_CACERT", &first_pem)]).1.contains("active"));
    put(&agent, node.port, "sys/audit/file", root, &json!({"type": "file", "options": {"file_path": text("audit.log")}})).unwrap();

    let (is_over, succeeded) = (AtomicBool::new(false), AtomicUsize::new(0));
    let errors = std::thread::scope(|scope| {
        let over = StopOnDrop(&is_over);
        let load = |name: &'static str| {
            let (agent, port, is_over, succeeded) = (&agent, node.port, &is_over, &succeeded);
            move || -> Vec<String> {
                let mut errors = Vec::new();
                while !is_over.load(Ordering::Relaxed) {
                    let n = succeeded.fetch_add(1, Ordering::Relaxed);
                    errors.extend(put(agent, port, &format!("cubbyhole/{name}{n}"), root, &json!({"n": n})).err());
                }
                errors
            }
        };
        let load = [scope.spawn(load("a")), scope.spawn(load("b"))];
        let log_contains = |words: &str| std::fs::read_to_string(node.log_path()).unwrap().contains(words);

        install(second.sign(&["127.0.0.1"]));
        for (_, command) in commands("Change addresses and certificates") {
            assert_eq!(command, "systemctl reload coffer");
            node.signal(Signal::SIGHUP);
        }
        wait_until("the new certificate is active", TIMEOUT, || status(&node, &[("VAULT_CACERT", &second_pem)]).0 == 0);
        std::fs::write(path("tls.crt"), "no certificate").unwrap();
        node.signal(Signal::SIGHUP);
        wait_until("the invalid certificate is reported", TIMEOUT, || {
            log_contains("failed to reload the certificate, keeping the old one") && log_contains("tls.crt")
        });
        check(status(&node, &[("VAULT_CACERT", &second_pem)]), 0, "active");
        for n in 0..3 {
            let before = succeeded.load(Ordering::Relaxed);
            wait_until("requests continue", TIMEOUT, || succeeded.load(Ordering::Relaxed) > before + 5);
            std::fs::rename(path("audit.log"), path(&format!("audit.{n}"))).unwrap();
            node.signal(Signal::SIGHUP);
            wait_until("the audit file is recreated", TIMEOUT, || path("audit.log").exists());
        }
        node.configure("log_level = \"info\"", "log_level = \"debug\"");
        node.signal(Signal::SIGHUP);
        wait_until("the log level has changed", TIMEOUT, || log_contains("level=debug"));
        drop(over);
        load.into_iter().flat_map(|load| load.join().unwrap()).collect::<Vec<_>>()
    });
    assert_eq!(errors, Vec::<String>::new(), "no request may fail");
    assert_eq!(audit_record_count(folder.path()), succeeded.load(Ordering::Relaxed), "each request is audited, whichever file was open");

    node.signal(Signal::SIGINT);
    node.check_exit();
}
