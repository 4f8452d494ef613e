//! ACME certificates with certbot. The test runs in a separate network namespace, where port 80 is free.

use std::net::{Ipv4Addr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use std::{fs, thread};

use serde_json::json;
use simple_dns::rdata::{A, RData, TXT};
use simple_dns::{CLASS, Packet, QTYPE, ResourceRecord, TYPE};

use crate::support::pair::start_pair;
use coffer_testkit::{WithoutCloud, require, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);
const CERTBOT: &str = "/usr/bin/certbot";
/// Set in the process that runs in the separate network namespace.
const IN_NAMESPACE: &str = "COFFER_TEST_ALONE";

/// Reports whether this process has its own network namespace. Otherwise runs `test` again in a new one.
fn enter_namespace(test: &str) -> bool {
    if std::env::var_os(IN_NAMESPACE).is_some() {
        assert!(Command::new("ip").args(["link", "set", "lo", "up"]).status().unwrap().success());
        return true;
    }
    let can = |program: &str, args: &[&str]| Command::new(program).args(args).output().is_ok_and(|output| output.status.success());
    let has_namespaces = can("ip", &["-V"]) && can("unshare", &["--map-root-user", "--net", "true"]);
    require("certbot", Path::new(CERTBOT).exists().then_some(()));
    require("netns", has_namespaces.then_some(()));
    let test = format!("{}::{test}", module_path!().trim_start_matches("process::"));
    let mut again = Command::new("unshare");
    again.args(["--map-root-user", "--net"]).arg(std::env::current_exe().unwrap()).args([&test, "--exact", "--nocapture"]);
    let output = again.env(IN_NAMESPACE, "1").output().unwrap();
    let text = format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success() && text.contains("1 passed"), "{test} failed, or has another name:\n{text}");
    false
}

/// Kills the process on drop.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts a DNS server without TCP that resolves all names to this machine, and returns the contents of `file` as TXT records. Returns the port.
fn resolver(file: PathBuf) -> u16 {
    let port = coffer_testkit::free_ports();
    let socket = UdpSocket::bind(("127.0.0.1", port)).unwrap();
    thread::spawn(move || {
        let mut question = [0; 512];
        while let Ok((len, client)) = socket.recv_from(&mut question) {
            socket.send_to(&respond(&question[..len], &fs::read_to_string(&file).unwrap_or_default()), client).unwrap();
        }
    });
    port
}

fn respond(question: &[u8], text: &str) -> Vec<u8> {
    let query = Packet::parse(question).unwrap();
    let data = match query.questions[0].qtype {
        QTYPE::TYPE(TYPE::A) => Some(RData::A(A { address: Ipv4Addr::LOCALHOST.to_bits() })),
        QTYPE::TYPE(TYPE::TXT) => Some(RData::TXT(TXT::new().with_string(text.trim()).unwrap())),
        _ => None,
    };
    let name = query.questions[0].qname.clone();
    let mut packet = query.clone().into_reply();
    packet.answers.extend(data.map(|data| ResourceRecord::new(name, CLASS::IN, 60, data)));
    packet.build_bytes_vec().unwrap()
}

/// Runs certbot with all its files in `folder`.
fn certbot(folder: &Path, args: &[&str]) {
    let dir = |name: &str| format!("--{name}-dir={}", folder.join(name).display());
    let mut command = Command::new(CERTBOT);
    command.args(args).args(["--non-interactive", &dir("config"), &dir("work"), &dir("logs")]);
    let output = command.env("REQUESTS_CA_BUNDLE", folder.join("vault-ca.pem")).output().unwrap();
    let text = format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    let log = || fs::read_to_string(folder.join("logs/letsencrypt.log")).unwrap_or_default();
    assert!(output.status.success(), "certbot {args:?}\n{text}\n{}", log());
}

fn openssl(folder: &Path, args: &str) -> String {
    let output =
        Command::new("openssl").args(args.split_whitespace()).current_dir(folder).output().expect("this test needs the program `openssl`");
    assert!(output.status.success(), "openssl {args}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn certbot_issues_renews_and_revokes_certificates() {
    if !enter_namespace("certbot_issues_renews_and_revokes_certificates") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let mut server = Command::new(env!("CARGO_BIN_EXE_coffer"));
    server.args(["server", "-dev", "-dev-tls", "-dev-root-token-id=root", "-dev-listen-address=127.0.0.1:8200", "-log-level=warn"]);
    server.without_cloud().arg(format!("-dev-tls-cert-dir={}", folder.path().display())).env("HOME", folder.path());
    let _server = KillOnDrop(server.stdin(Stdio::null()).stdout(Stdio::null()).spawn().unwrap());
    let run = |line: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_coffer"));
        command.args(line.split_whitespace()).env("VAULT_TOKEN", "root").env("HOME", folder.path());
        command.env("VAULT_ADDR", "https://127.0.0.1:8200").env("VAULT_CACERT", path("vault-ca.pem")).output().unwrap()
    };
    let coffer = |line: &str| {
        let output = run(line);
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    wait_until("the server responds", TIMEOUT, || run("status").status.success());

    let text = folder.path().join("text");
    let port = resolver(text.clone());
    coffer("secrets enable pki");
    fs::write(
        folder.path().join("root.pem"),
        coffer("write -field=certificate pki/root/generate/internal common_name=Root key_type=ec ttl=700h"),
    )
    .unwrap();
    coffer("write pki/roles/web allowed_domains=example.test allow_subdomains=true key_type=any max_ttl=240h");
    coffer("write pki/config/cluster path=https://127.0.0.1:8200/v1/pki");
    coffer(&format!("write pki/config/acme enabled=true dns_resolver=127.0.0.1:{port} challenge_permitted_ip_ranges=127.0.0.0/8"));

    let web = ["--server=https://127.0.0.1:8200/v1/pki/roles/web/acme/directory", "--agree-tos", "--email=admin@example.test"];
    certbot(folder.path(), &[&["certonly", "--standalone", "--domain=www.example.test", "--domain=mail.example.test"], &web[..]].concat());
    let verify = "verify -CAfile root.pem -purpose sslserver -verify_hostname";
    openssl(folder.path(), &format!("{verify} mail.example.test config/live/www.example.test/cert.pem"));
    let serial = || openssl(folder.path(), "x509 -noout -serial -in config/live/www.example.test/cert.pem");
    let first = serial();
    certbot(folder.path(), &["renew", "--force-renewal", "--no-random-sleep-on-renew"]);
    assert_ne!(serial(), first);

    let hook = format!("--manual-auth-hook=echo $CERTBOT_VALIDATION > {}", text.display());
    let wildcard = ["certonly", "--manual", "--preferred-challenges=dns", &hook, "--domain=*.example.test", "--key-type=rsa"];
    certbot(folder.path(), &[&wildcard, &web[..]].concat());
    openssl(folder.path(), &format!("{verify} any.example.test config/live/example.test/cert.pem"));

    certbot(folder.path(), &[&["revoke", "--cert-name=example.test", "--no-delete-after-revoke"], &web[..1]].concat());
    let serial = openssl(folder.path(), "x509 -noout -serial -in config/live/example.test/cert.pem");
    let revoked = coffer("list pki/certs/revoked").replace(':', "").to_uppercase();
    assert!(revoked.contains(serial.trim().trim_start_matches("serial=")), "{serial} {revoked}");

    coffer("write pki/config/acme eab_policy=always-required");
    let credentials = coffer("write -format=json -f pki/roles/web/acme/new-eab");
    let credentials: serde_json::Value = serde_json::from_str(&credentials).unwrap();
    let of = |field: &str| credentials["data"][field].as_str().unwrap().to_owned();
    let (id, key) = (format!("--eab-kid={}", of("id")), format!("--eab-hmac-key={}", of("key")));
    let other_folder = tempfile::tempdir().unwrap();
    fs::copy(path("vault-ca.pem"), other_folder.path().join("vault-ca.pem")).unwrap();
    certbot(other_folder.path(), &[&["certonly", "--standalone", "--domain=bound.example.test", &id, &key], &web[..]].concat());
    let json = |line: &str| serde_json::from_str::<serde_json::Value>(&coffer(line)).unwrap();
    let ids = json("list -format=json pki/acme/mgmt/account/keyid");
    let read =
        |id: &serde_json::Value| json(&format!("read -format=json pki/acme/mgmt/account/keyid/{}", id.as_str().unwrap()))["data"].take();
    let account = ids.as_array().unwrap().iter().map(read).find(|account| account["eab"]["eab_id"] == of("id")).unwrap();
    let [order] = account["orders"].as_array().unwrap().as_slice() else { panic!("{account}") };
    assert_eq!((&order["status"], &order["identifiers"]), (&json!("valid"), &json!(["bound.example.test"])));
    coffer(&format!("read pki/cert/{}", order["cert_serial_number"].as_str().unwrap()));
}

#[test]
fn a_secondary_renews_acme_certificates_without_its_primary() {
    if !enter_namespace("a_secondary_renews_acme_certificates_without_its_primary") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let mut pair = start_pair(1);
    let (root, tester) = (pair.primary.root.clone(), pair.tester.clone());
    let (primary, secondary) = (pair.primary.active(), pair.secondary.active());
    primary.put_ok("sys/mounts/pki", &root, &json!({"type": "pki"}));
    primary.put_ok("pki/root/generate/internal", &root, &json!({"common_name": "Root", "key_type": "ec"}));
    let address = |port: u16| format!("http://127.0.0.1:{port}/v1/pki");
    primary.put_ok("pki/config/cluster", &root, &json!({"path": address(primary.port)}));
    let resolver = format!("127.0.0.1:{}", resolver(folder.path().join("text")));
    let settings = json!({"enabled": true, "dns_resolver": resolver, "challenge_permitted_ip_ranges": "127.0.0.0/8"});
    primary.put_ok("pki/config/acme", &root, &settings);
    let has_acme = || secondary.get("pki/config/acme", &tester).is_some_and(|(_, response)| response["data"]["enabled"] == true);
    wait_until("the settings are replicated", TIMEOUT, has_acme);
    secondary.put_ok("pki/config/cluster", &tester, &json!({"path": address(secondary.port)}));

    let server = format!("--server={}/acme/directory", address(secondary.port));
    let args = ["certonly", "--standalone", "--domain=www.example.test", "--agree-tos", "--email=admin@example.test", &server];
    certbot(folder.path(), &args);
    let serial = || openssl(folder.path(), "x509 -noout -serial -in config/live/www.example.test/cert.pem");
    let first = serial();
    pair.primary.nodes[0].kill();
    certbot(folder.path(), &["renew", "--force-renewal", "--no-random-sleep-on-renew"]);
    assert_ne!(serial(), first);
}
