//! An application behind a proxy: it logs in, renews its token, reads and writes its own secrets, and uses credentials of a broker.
//!
//! It never repeats a request. Only its own pace and the proxy carry it over a failure.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};

use super::evidence::{Evidence, Property, RequestKind};
use super::set::{TrialSet, proxy_address};
use crate::client::http::{Connection, Reply, Request};
use crate::client::outcome::{Outcome, usual_refusal};
use crate::core::{Kind, Op, Value};
use crate::work::kv;
use crate::work::register::versioned;
use crate::world::node::Node;

pub const LEASE_TTL: Duration = Duration::from_secs(40);
const MOUNT: &str = "apps";
const KEYS: u64 = 10;
const PADDING_BYTES: usize = 1000;
/// Longer than a proxy waits for a failover.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(100);
/// Rounds, of which each has one write and one read, from one renewal, credential and login to the next.
const ROUNDS_PER_RENEWAL: u64 = 10;
const ROUNDS_PER_CREDENTIAL: u64 = 15;
const ROUNDS_PER_LOGIN: u64 = 40;
/// Every so many logins, an application also gets a token that outlasts the trial.
const LOGINS_PER_LASTING_TOKEN: u64 = 4;
const POLICY: &str = r#"
path "apps/*" { capabilities = ["create", "read", "update"] }
path "broker/creds/app" { capabilities = ["read"] }
"#;

/// The bodies of two logins.
pub struct Logins {
    /// For a token that expires unless it is renewed.
    session: Json,
    lasting: Json,
}

/// Creates the mounts, the roles and the broker of the applications.
pub fn install(set: &TrialSet, evidence: &Arc<Evidence>) -> Result<Logins, String> {
    let primary = set.world().first();
    kv::mount(primary, MOUNT, 0)?;
    let url = evidence.serve_broker(set.world())?;
    primary.must("sys/mounts/broker", &json!({ "type": "rabbitmq" }))?;
    primary.must("broker/config/connection", &json!({ "connection_uri": url, "username": "coffer", "password": "password" }))?;
    primary.must("broker/config/lease", &json!({ "ttl": LEASE_TTL.as_secs() }))?;
    primary.must("broker/roles/app", &json!({ "tags": "management" }))?;
    primary.must("sys/policies/acl/app", &json!({ "policy": POLICY }))?;
    primary.must("sys/auth/approle", &json!({ "type": "approle" }))?;
    let create_role = |name: &str, ttl: &str| {
        let role = json!({ "role_id": name, "token_policies": "app", "token_ttl": ttl, "token_scope": "portable" });
        primary.must(&format!("auth/approle/role/{name}"), &role)?;
        let secret_id = primary.must(&format!("auth/approle/role/{name}/secret-id"), &json!({}))?["data"]["secret_id"].take();
        Ok::<_, String>(json!({ "role_id": name, "secret_id": secret_id }))
    };
    Ok(Logins { session: create_role("session", "2m")?, lasting: create_role("lasting", "48h")? })
}

pub struct Application<'a> {
    number: usize,
    logins: &'a Logins,
    evidence: &'a Evidence,
    connection: Connection,
    /// The process in the history. It changes after a write whose outcome is unknown.
    process: u64,
    rounds: u64,
    token: String,
    valid_tokens: Vec<String>,
    revoked_tokens: Vec<String>,
}

impl<'a> Application<'a> {
    pub fn new(number: usize, logins: &'a Logins, evidence: &'a Evidence) -> Self {
        Self {
            number,
            logins,
            evidence,
            connection: Connection::new(proxy_address(number)),
            process: evidence.next_process(),
            rounds: 0,
            token: String::new(),
            valid_tokens: Vec::new(),
            revoked_tokens: Vec::new(),
        }
    }

    pub fn work(&mut self, is_stopped: &AtomicBool) {
        self.connection = Connection::new(proxy_address(self.number));
        while !is_stopped.load(Ordering::Relaxed) {
            if self.rounds.is_multiple_of(ROUNDS_PER_LOGIN * LOGINS_PER_LASTING_TOKEN) {
                self.add_lasting_token();
            }
            if self.token.is_empty() || self.rounds.is_multiple_of(ROUNDS_PER_LOGIN) {
                self.token = self.log_in(&self.logins.session).unwrap_or_default();
            } else if self.rounds.is_multiple_of(ROUNDS_PER_RENEWAL) {
                self.call(RequestKind::Renewal, Request::new("PUT", "auth/token/renew-self").with_token(&self.token));
            }
            if self.rounds.is_multiple_of(ROUNDS_PER_CREDENTIAL) {
                self.lease_credential();
            }
            let key = self.key(self.rounds % KEYS);
            self.write(&key);
            self.read(&key);
            self.rounds += 1;
            sleep(PAUSE);
        }
    }

    /// Reads each secret, and looks up each lasting token, at `node`.
    pub fn verify(&mut self, node: &Node) {
        self.connection = Connection::new(node.address);
        self.token = self.log_in(&self.logins.session).unwrap_or_default();
        for number in 0..KEYS {
            self.read(&self.key(number));
        }
        for (tokens, expected) in [(&self.valid_tokens, 200), (&self.revoked_tokens, 403)] {
            for token in tokens {
                let lookup = Request::new("GET", "auth/token/lookup-self").with_token(token);
                let status = self.connection.call(&lookup, REQUEST_TIMEOUT).map(|reply| reply.status);
                let violation = (status != Ok(expected)).then(|| format!("{}: {status:?} instead of {expected}", node.name));
                self.evidence.observe(Property::Tokens, violation);
            }
        }
    }

    fn key(&self, number: u64) -> String {
        format!("{}/{number}", self.number)
    }

    fn call(&mut self, kind: RequestKind, request: Request) -> Outcome {
        let began = Instant::now();
        let outcome = match self.connection.call(&request, REQUEST_TIMEOUT) {
            Ok(reply) if kv::is_absent(&reply) && kind == RequestKind::Read => Outcome::Ok(reply),
            response => Outcome::of(response, kind != RequestKind::Read, usual_refusal),
        };
        self.evidence.count(kind, began.elapsed(), &outcome);
        outcome
    }

    fn log_in(&mut self, login: &Json) -> Option<String> {
        let request = Request::new("PUT", "auth/approle/login").with_body(login.clone());
        let Outcome::Ok(reply) = self.call(RequestKind::Login, request) else { return None };
        reply.body["auth"]["client_token"].as_str().map(str::to_owned)
    }

    /// Revokes every other one.
    fn add_lasting_token(&mut self) {
        let Some(token) = self.log_in(&self.logins.lasting) else { return };
        if self.valid_tokens.len() <= self.revoked_tokens.len() {
            self.valid_tokens.push(token);
        } else if let Outcome::Ok(_) = self.call(RequestKind::Revocation, Request::new("PUT", "auth/token/revoke-self").with_token(&token))
        {
            self.revoked_tokens.push(token);
        }
    }

    fn lease_credential(&mut self) {
        let requested = Instant::now();
        let request = Request::new("GET", "broker/creds/app").with_token(&self.token);
        if let Outcome::Ok(reply) = self.call(RequestKind::Credential, request) {
            let duration = Duration::from_secs(reply.body["lease_duration"].as_u64().unwrap_or(0));
            self.evidence.add_lease(reply.body["data"]["username"].as_str().unwrap_or_default(), requested + duration);
        }
    }

    fn write(&mut self, key: &str) {
        let value = self.rounds.cast_signed();
        let invocation = self.evidence.record(Op::invoke(self.process, "write", versioned(key, Value::Nil, value)));
        let body = json!({ "data": { "v": value, "padding": "x".repeat(PADDING_BYTES) } });
        let request = Request::new("PUT", format!("{MOUNT}/data/{key}")).with_body(body).with_token(&self.token);
        let outcome = self.call(RequestKind::Write, request);
        self.complete(&invocation, outcome, |reply| Ok(versioned(key, kv::written(reply)?, value)));
    }

    fn read(&mut self, key: &str) {
        let invocation = self.evidence.record(Op::invoke(self.process, "read", versioned(key, Value::Nil, Value::Nil)));
        let outcome = self.call(RequestKind::Read, kv::read(MOUNT, key).with_token(&self.token));
        self.complete(&invocation, outcome, |reply| {
            let (version, value) = if kv::is_absent(reply) { (0, Value::Nil) } else { kv::seen(reply)? };
            Ok(versioned(key, version, value))
        });
    }

    fn complete(&mut self, invocation: &Op, outcome: Outcome, result: impl FnOnce(&Reply) -> Result<Value, String>) {
        let without_result = |kind, reason| invocation.complete(kind, invocation.value.clone()).because(reason);
        let completion = match outcome {
            Outcome::Ok(reply) => match result(&reply) {
                Ok(value) => invocation.complete(Kind::Ok, value),
                Err(reason) => {
                    self.evidence.observe(Property::Responses, Some(reason.clone()));
                    without_result(Kind::Info, reason)
                }
            },
            Outcome::Fail(reason, _) => without_result(Kind::Fail, reason),
            Outcome::Info(reason, _) => without_result(Kind::Info, reason),
        };
        if self.evidence.record(completion).kind == Kind::Info {
            self.process = self.evidence.next_process();
        }
    }
}
