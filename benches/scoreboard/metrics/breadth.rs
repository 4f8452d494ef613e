//! Metric 42: the time of other features for one client, small and large, through the API, the command line and the page.
//!
//! The pages of Vault and OpenBao are applications in the browser, so only Coffer's are timed.

use std::io;
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::Context;
use serde_json::{Value, json};
use ureq::http::Request;

use super::certificates::create_authority;
use super::operator::{Operator, concurrently, operator};
use crate::cluster::{Cluster, System};
use crate::load::generator::fill_folder;
use crate::metric::Metric;
use crate::probe::median;
use crate::result::{CaseRun, MetricResult};
use crate::rounds::slowly;
use crate::stage::BenchContext;

const PEERS: [System; 2] = [System::Vault, System::OpenBao];
const TIME: &str = "p50 µs";
/// Number of items in a large case.
const MANY: usize = 1000;
const REPEATS_MIN: usize = 5;

enum Action {
    /// Method, path and body.
    Api(&'static str, &'static str, Value),
    Command(&'static str),
    Page(&'static str),
}

pub struct Breadth;

impl Metric for Breadth {
    fn number(&self) -> u8 {
        42
    }
    fn name(&self) -> &'static str {
        "breadth"
    }
    fn title(&self) -> &'static str {
        "Other features, for one client: API, command line and page"
    }
    fn run(&self, stage: &BenchContext) -> anyhow::Result<MetricResult> {
        let rounds = slowly(stage, &[System::Coffer, System::Vault, System::OpenBao], |system| measure(stage, system))?;
        let row = |(name, action): (&str, Action)| {
            rounds.line(name, TIME, TIME, false, if matches!(action, Action::Page(_)) { &[] } else { &PEERS })
        };
        Ok(MetricResult { lines: cases(&Value::Null).into_iter().map(row).collect(), ..rounds.measured() })
    }
}

/// Returns about `bytes` in base64.
fn text(bytes: usize) -> String {
    "QUJD".repeat(bytes / 3)
}

fn batch(item: Value) -> Value {
    json!({ "batch_input": vec![item; MANY] })
}

fn policy(rules: usize) -> Value {
    let rule = |number| format!("path \"kv/data/team-{number}/*\" {{ capabilities = [\"read\", \"list\"] }}\n");
    json!({ "policy": (0..rules).map(rule).collect::<String>() })
}

fn secret(fields: usize, bytes: usize) -> Value {
    json!({ "data": Value::from_iter((0..fields).map(|number| (format!("field-{number}"), text(bytes)))) })
}

fn cases(ciphertext: &Value) -> Vec<(&'static str, Action)> {
    let get = |path| Action::Api("GET", path, Value::Null);
    let post = |path, body| Action::Api("POST", path, body);
    let paths = Vec::from_iter((0..100).map(|number| format!("kv/data/team-{number}/a")));
    vec![
        ("encrypt 1,000 texts of 256 bytes", post("transit/encrypt/aes", batch(json!({ "plaintext": text(256) })))),
        ("decrypt 1,000 texts", post("transit/decrypt/aes", batch(json!({ "ciphertext": ciphertext })))),
        ("encrypt 512 KiB", post("transit/encrypt/aes", json!({ "plaintext": text(512 << 10) }))),
        ("1,000 HMACs", post("transit/hmac/aes", batch(json!({ "input": text(256) })))),
        ("sign with Ed25519", post("transit/sign/ed", json!({ "input": text(256) }))),
        ("create a data key", post("transit/datakey/plaintext/aes", json!({}))),
        ("hash 512 KiB", post("sys/tools/hash", json!({ "input": text(512 << 10) }))),
        ("write a secret of 256 KiB", post("kv/data/large", secret(1, 192 << 10))),
        ("read a secret of 256 KiB", get("kv/data/large")),
        ("write a secret of 1,000 fields", post("kv/data/wide", secret(MANY, 32))),
        ("read a secret of 1,000 fields", get("kv/data/wide")),
        ("read the metadata of a secret", get("kv/metadata/wide")),
        ("create a token", post("auth/token/create", json!({ "policies": ["small"], "ttl": "1h" }))),
        ("look up a token", get("auth/token/lookup-self")),
        ("write a policy of 1 rule", post("sys/policies/acl/small", policy(1))),
        ("write a policy of 1,000 rules", post("sys/policies/acl/large", policy(MANY))),
        ("capabilities on 100 paths", post("sys/capabilities-self", json!({ "paths": paths }))),
        ("read an entity", get("identity/entity/name/entity-0")),
        ("list 1,000 entities", get("identity/entity/id?list=true")),
        ("read a group of 500 entities", get("identity/group/name/all")),
        ("list 1,000 certificates", get("pki/certs?list=true")),
        ("rebuild a CRL of 1,000 certificates", get("pki/crl/rotate")),
        ("issue an SSH certificate", post("ssh/issue/user", json!({ "key_type": "ed25519", "valid_principals": "a" }))),
        ("read a TOTP code", get("totp/code/key")),
        ("list the mounts", get("sys/mounts")),
        ("read the description of the API", get("sys/internal/specs/openapi")),
        ("command: status", Action::Command("status")),
        ("command: kv put", Action::Command("kv put kv/small a=b")),
        ("command: kv get", Action::Command("kv get kv/small")),
        ("command: kv get of 1,000 fields", Action::Command("kv get kv/wide")),
        ("command: kv list of 1,000 names", Action::Command("kv list kv/listed")),
        ("page: a secret", Action::Page("secrets/kv/small")),
        ("page: a secret of 1,000 fields", Action::Page("secrets/kv/wide")),
        ("page: a folder of 1,000 names", Action::Page("secrets/kv/listed/")),
        ("page: 1,000 entities", Action::Page("entities/")),
        ("page: an authority with 1,000 certificates", Action::Page("secrets/pki/")),
        ("page: tokens", Action::Page("tokens/")),
    ]
}

/// Stores the data that the cases read. Returns a ciphertext.
fn prepare(stage: &BenchContext, cluster: &dyn Cluster) -> anyhow::Result<Value> {
    let root = operator(cluster)?;
    let post = |path: &str, body| root.call("POST", path, body);
    create_authority(&root.0, &cluster.root_token().context("no root token")?)?;
    for engine in ["transit", "ssh", "totp"] {
        post(&format!("sys/mounts/{engine}"), json!({ "type": engine }))?;
    }
    post("transit/keys/aes", json!({}))?;
    post("transit/keys/ed", json!({ "type": "ed25519" }))?;
    post("ssh/config/ca", json!({ "key_type": "ed25519" }))?;
    post("ssh/roles/user", json!({ "key_type": "ca", "allow_user_certificates": true, "allowed_users": "*" }))?;
    post("totp/keys/key", json!({ "generate": true, "issuer": "a", "account_name": "b" }))?;
    post("pki/roles/any", json!({ "allow_any_name": true, "key_type": "ec", "key_bits": 256, "ttl": "1h" }))?;
    post("pki/config/crl", json!({ "auto_rebuild": true }))?;
    fill_folder(cluster.target()?, "listed/", 16, u32::try_from(MANY)?, stage.settings.value_bytes)?;
    let issue_and_revoke = |root: &Operator, _| {
        let issued = root.call("POST", "pki/issue/any", json!({ "common_name": "a.example" }))?;
        root.call("POST", "pki/revoke", json!({ "serial_number": issued["data"]["serial_number"] }))
    };
    concurrently(cluster, 0..MANY, issue_and_revoke)?;
    let create_entity = |root: &Operator, number| root.call("POST", "identity/entity", json!({ "name": format!("entity-{number}") }));
    let entities = concurrently(cluster, 0..MANY, create_entity)?;
    // OpenBao rejects a body with a thousand strings.
    let ids = Value::from_iter(entities.iter().take(MANY / 2).map(|entity| entity["data"]["id"].clone()));
    post("identity/group", json!({ "name": "all", "member_entity_ids": ids }))?;
    Ok(post("transit/encrypt/aes", json!({ "plaintext": text(256) }))?["data"]["ciphertext"].take())
}

/// The clients of one cluster, with its root token.
struct Clients<'s> {
    agent: ureq::Agent,
    program: &'s std::path::Path,
    url: String,
    token: String,
}

impl Clients<'_> {
    fn send(&self, request: Request<&str>) -> anyhow::Result<()> {
        let mut response = self.agent.run(request)?;
        anyhow::ensure!(response.status().is_success(), "status {}", response.status());
        io::copy(&mut response.body_mut().as_reader(), &mut io::sink())?;
        Ok(())
    }

    fn sign_in(&self) -> anyhow::Result<String> {
        let request = self.agent.post(format!("{}/ui/sign-in", self.url)).header("sec-fetch-site", "same-origin");
        let response = request.send_form([("with", "token"), ("token", &self.token)])?;
        let cookie = response.headers().get("set-cookie").context("no session")?.to_str()?;
        Ok(cookie.split(';').next().unwrap_or_default().to_owned())
    }

    /// Repeats `action` for `seconds`, and returns its median time in microseconds.
    fn time(&self, action: &Action, seconds: f64) -> anyhow::Result<f64> {
        match action {
            Action::Api(method, path, body) => {
                let body = if body.is_null() { String::new() } else { body.to_string() };
                let request =
                    || Request::builder().method(*method).uri(format!("{}/v1/{path}", self.url)).header("X-Vault-Token", &self.token);
                repeat(seconds, || self.send(request().body(&*body)?))
            }
            Action::Page(path) => {
                let cookie = self.sign_in()?;
                repeat(seconds, || self.send(Request::get(format!("{}/ui/{path}", self.url)).header("cookie", &cookie).body("")?))
            }
            Action::Command(words) => repeat(seconds, || {
                let mut command = Command::new(self.program);
                command.args(words.split(' ')).env("VAULT_ADDR", &self.url).env("VAULT_TOKEN", &self.token).stdout(Stdio::null());
                anyhow::ensure!(command.status()?.success(), "the command has failed");
                Ok(())
            }),
        }
    }
}

fn repeat(seconds: f64, action: impl Fn() -> anyhow::Result<()>) -> anyhow::Result<f64> {
    let (began, mut times) = (Instant::now(), Vec::new());
    while times.len() < REPEATS_MIN || began.elapsed().as_secs_f64() < seconds {
        let started = Instant::now();
        action()?;
        times.push(started.elapsed().as_secs_f64() * 1e6);
    }
    Ok(median(&mut times))
}

/// A case that fails is void, and the others are still measured.
fn measure(stage: &BenchContext, system: System) -> anyhow::Result<Vec<CaseRun>> {
    let cluster = stage.start(system, false)?;
    stage.show_progress(&format!("{}: store the data", system.name()));
    let ciphertext = prepare(stage, cluster.as_ref())?;
    let clients = Clients {
        agent: ureq::Agent::config_builder().max_redirects(0).build().into(),
        program: stage.binary(system)?,
        url: format!("http://{}", cluster.target()?.address()),
        token: cluster.root_token().context("no root token")?,
    };
    let run = |(name, action): (&str, Action)| {
        stage.show_progress(&format!("{}: {name}", system.name()));
        let run = match clients.time(&action, stage.settings.seconds / 10.0) {
            Ok(time) => CaseRun::of_coffer(name, [(TIME, time)]),
            Err(error) => CaseRun { void: Some(format!("{error:#}")), ..CaseRun::of_coffer(name, []) },
        };
        CaseRun { system: system.name().into(), ..run }
    };
    let is_timed = |(_, action): &(&str, Action)| system == System::Coffer || !matches!(action, Action::Page(_));
    Ok(cases(&ciphertext).into_iter().filter(is_timed).map(run).collect())
}
