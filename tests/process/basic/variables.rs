//! Each environment variable of the client of Vault 2.0.1 works, or causes a warning. Not here: those of `ssh` and `list`.

use coffer_testkit::cluster::Node;
use coffer_testkit::free_ports;

const READ: &str = "read -output-curl-string a/b";
const OVER_TLS: &str = "status -address=https://127.0.0.1:PORT";

/// Name without `VAULT_`, value, command, and a part of the output that appears only with the variable.
const VARIABLES: &[(&str, &str, &str, &str)] = &[
    ("ADDR", "http://localhost:PORT", READ, "localhost"),
    ("AGENT_ADDR", "http://localhost:PORT", READ, "localhost"),
    ("AUTH_GITHUB_TOKEN", "given", "login -method=github", "auth/github/login"),
    ("CACERT", "missing.pem", OVER_TLS, "missing.pem"),
    ("CACERT_BYTES", "text", OVER_TLS, "VAULT_CACERT_BYTES"),
    ("CAPATH", "missing", OVER_TLS, "cannot read missing"),
    ("CLIENT_CERT", "missing.pem", OVER_TLS, "missing.pem"),
    ("CLIENT_KEY", "missing.pem", "status -address=https://127.0.0.1:PORT -client-cert=CERT", "missing.pem"),
    ("CLIENT_TIMEOUT", "soon", READ, "VAULT_CLIENT_TIMEOUT"),
    ("CONFIG_PATH", "CERT", READ, "client configuration"),
    ("DISABLE_REDIRECTS", "maybe", READ, "VAULT_DISABLE_REDIRECTS"),
    ("FORMAT", "json", "status", "\"sealed\""),
    ("HEADERS", r#"{"gate": "c"}"#, READ, "gate: c"),
    ("HEADERS", r#"{"gate": 1}"#, READ, "VAULT_HEADERS must be"),
    ("HEADERS", r#"{"X-Vault-A": "c"}"#, READ, "for internal usage only"),
    ("HTTP_PROXY", "not a proxy", "status", "VAULT_HTTP_PROXY"),
    ("HTTP_PROXY", "http://127.0.0.1:0", "status", "proxyconnect tcp: dial tcp 127.0.0.1:0"),
    ("LDAP_PASSWORD", "given", "login -method=ldap username=a", "auth/ldap/login/a"),
    ("MAX_RETRIES", "many", READ, "VAULT_MAX_RETRIES"),
    ("MFA", "a:b", READ, "X-Vault-MFA: a:b"),
    ("NAMESPACE", "team", READ, "X-Vault-Namespace: team"),
    ("PROXY_ADDR", "not a proxy", "status", "VAULT_PROXY_ADDR"),
    ("RATE_LIMIT", "fast", READ, "VAULT_RATE_LIMIT"),
    ("SKIP_VERIFY", "true", READ, "--insecure"),
    ("SRV_LOOKUP", "true", READ, "VAULT_SRV_LOOKUP has no effect"),
    ("TLS_SERVER_NAME", "not a name", OVER_TLS, "invalid dns name"),
    ("TOKEN", "given", "print token", "given"),
    ("WRAP_TTL", "1m", READ, "X-Vault-Wrap-TTL: 1m"),
];

#[test]
fn each_variable_of_the_client_has_an_effect() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Node::new(folder.path(), "variables", "variables-0", free_ports(), &[]);
    node.start();
    let cert = folder.path().join("cert.pem");
    std::fs::write(&cert, rcgen::generate_simple_self_signed(["a".to_owned()]).unwrap().cert.pem()).unwrap();
    let filled = |text: &str| text.replace("PORT", &node.port.to_string()).replace("CERT", cert.to_str().unwrap());
    for (name, value, line, expected) in VARIABLES {
        let line = filled(line);
        let args = Vec::from_iter(line.split(' '));
        let (with, without) = (node.coffer(&args, &[(&format!("VAULT_{name}"), &filled(value))]).1, node.coffer(&args, &[]).1);
        assert!(with.contains(expected) && !without.contains(expected), "{name}\n{with}\n{without}");
    }
}
