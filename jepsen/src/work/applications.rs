//! Applications at all sites of a protected set. Each logs in, renews its token, has secrets of its own, and leases credentials of a
//! broker. They share further secrets, tokens that any of them revokes, and secret IDs with few uses. None repeats a request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Once, OnceLock, PoisonError};
use std::time::Duration;

use serde_json::{Value as Json, json};

use super::actor::{Actor, linearizable};
use super::context::WorkloadContext;
use super::register::versioned;
use super::{Workload, decided, kv};
use crate::check::{Verdict, applications as check};
use crate::client::http::{Reply, Request};
use crate::client::outcome::{Outcome, usual_refusal};
use crate::core::{BrokerRequest, History, Kind, Op, Process, Value};
use crate::world::replicate::until;
use crate::world::{World, broker};

/// The default number of applications.
pub const COUNT: usize = 9;
const NAME: &str = "applications";
const MOUNT: &str = "apps";
/// Number of keys of each application, and of shared keys.
const KEYS: u64 = 5;
const PADDING_BYTES: usize = 1000;
const LEASE_TTL_SECONDS: u64 = 20;
/// Time after the last fault in which the broker's users must be deleted.
const DELETION_TIMEOUT: Duration = Duration::from_secs(120);
const SECRET_ID_USES: u64 = 5;
/// Applications use the latest shared tokens, so that they meet.
const SHARED_TOKENS_IN_USE: usize = 4;
/// Steps from one renewal, credential and login to the next.
const STEPS_PER_RENEWAL: u64 = 10;
const STEPS_PER_CREDENTIAL: u64 = 15;
const STEPS_PER_LOGIN: u64 = 40;
const POLICY: &str = r#"
path "apps/*" { capabilities = ["create", "read", "update"] }
path "broker/creds/app" { capabilities = ["read"] }
"#;

/// A token, with the number that stands for it in the history.
#[derive(Clone)]
struct Token {
    number: u64,
    secret: String,
}

/// A secret ID with few uses.
#[derive(Clone)]
struct SecretId {
    number: u64,
    login: Json,
    attempts_left: u64,
}

#[derive(Default)]
struct State {
    /// By application.
    sessions: BTreeMap<usize, Token>,
    shared_tokens: Vec<Token>,
    secret_id: Option<SecretId>,
}

/// The workload.
pub struct Applications {
    count: usize,
    /// The bodies of two logins: for a token that expires unless it is renewed, and for one that outlasts the run.
    logins: OnceLock<[Json; 2]>,
    next_number: AtomicU64,
    state: Mutex<State>,
    broker_users: Arc<Mutex<BTreeSet<String>>>,
    deletions_awaited: Once,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Workload for Applications {
    fn name(&self) -> &'static str {
        NAME
    }

    fn needs_protection(&self) -> bool {
        true
    }

    fn set_up(&self, ctx: &WorkloadContext) -> Result<(), String> {
        let primary = ctx.world.first();
        kv::mount(primary, MOUNT, 0)?;
        let url = self.serve_broker(ctx)?;
        primary.must("sys/mounts/broker", &json!({ "type": "rabbitmq" }))?;
        primary.must("broker/config/connection", &json!({ "connection_uri": url, "username": "coffer", "password": "password" }))?;
        primary.must("broker/config/lease", &json!({ "ttl": LEASE_TTL_SECONDS }))?;
        primary.must("broker/roles/app", &json!({ "tags": "management" }))?;
        primary.must("sys/policies/acl/app", &json!({ "policy": POLICY }))?;
        primary.must("sys/auth/approle", &json!({ "type": "approle" }))?;
        let create_role = |name: &str, ttl: &str, uses: u64| {
            let role = json!({ "role_id": name, "token_policies": "app", "token_ttl": ttl, "token_scope": "portable", "secret_id_num_uses": uses });
            primary.must(&format!("auth/approle/role/{name}"), &role)?;
            let secret_id = primary.must(&format!("auth/approle/role/{name}/secret-id"), &json!({}))?["data"]["secret_id"].take();
            Ok::<_, String>(json!({ "role_id": name, "secret_id": secret_id }))
        };
        create_role("limited", "2m", SECRET_ID_USES)?;
        let logins = [create_role("session", "2m", 0)?, create_role("lasting", "48h", 0)?];
        self.logins.set(logins).map_err(|_| "the applications were set up twice".to_owned())
    }

    fn processes(&self, _: &World) -> usize {
        self.count
    }

    fn step(&self, actor: &mut Actor<'_>) {
        let Some(token) = self.session(actor) else { return };
        if actor.steps.is_multiple_of(STEPS_PER_RENEWAL) {
            call(actor, "renew", &token, true, Request::new("PUT", "auth/token/renew-self"), |_| Ok(Value::Nil));
        }
        if actor.steps % STEPS_PER_CREDENTIAL == 1 {
            call(actor, "credential", &token, false, Request::new("GET", "broker/creds/app"), |reply| {
                Ok(Value::pair(reply.body["data"]["username"].as_str(), reply.body["lease_duration"].as_u64()))
            });
        }
        let key = format!("{}/{}", actor.slot, actor.steps % KEYS);
        self.write(actor, &token, &key);
        // Only a proxy promises that a client sees its own writes after a fault.
        read(actor, &token, &key, !actor.ctx.has_proxies());
        self.share(actor, &token);
    }

    fn finish(&self, actor: &mut Actor<'_>) {
        self.deletions_awaited.call_once(|| {
            // The checker reports the users that remain.
            let _ = until("the broker has no users", DELETION_TIMEOUT, || lock(&self.broker_users).is_empty());
        });
        let Some(token) = self.log_in(actor, 0) else { return };
        for folder in (0..self.count).map(|slot| slot.to_string()).chain(["shared".to_owned()]) {
            (0..KEYS).for_each(|key| read(actor, &token, &format!("{folder}/{key}"), false));
        }
        // Faults may have prevented all of these in a short run.
        self.spend_secret_id(actor);
        self.spend_secret_id(actor);
        revoke(actor, &token);
        let shared_tokens = lock(&self.state).shared_tokens.clone();
        // A rejection takes a round trip, so the nodes share the tokens.
        let own_share = shared_tokens.iter().skip(actor.slot).step_by(actor.ctx.world.nodes().count());
        for token in own_share.chain([&token]) {
            call(actor, "verify", token, false, Request::new("GET", "auth/token/lookup-self"), |_| Ok(Value::Nil));
        }
    }

    fn check(&self, history: &History) -> Verdict {
        decided(NAME, check::check(history))
    }
}

impl Applications {
    /// Creates the workload with this number of applications.
    pub fn new(count: usize) -> Self {
        let (logins, next_number, state, broker_users) = Default::default();
        Self { count, logins, next_number, state, broker_users, deletions_awaited: Once::new() }
    }

    fn number(&self) -> u64 {
        self.next_number.fetch_add(1, Ordering::Relaxed)
    }

    /// Starts the management API of the broker, which records the changes of its users. Returns its URL.
    fn serve_broker(&self, ctx: &WorkloadContext) -> Result<String, String> {
        let (recorder, users) = (ctx.recorder.clone(), self.broker_users.clone());
        let record = move |f: &str, user: &str| {
            recorder.record(Op::new(Kind::Info, Process::Nemesis, f, user).with("workload", NAME)).expect("the disk takes the history");
        };
        let handler = Arc::new(move |request: &BrokerRequest<'_>| {
            let mut users = lock(&users);
            match (request.method, request.path.strip_prefix("/api/users/")) {
                ("PUT", Some(user)) if users.insert(user.to_owned()) => record("user-created", user),
                ("DELETE", Some(user)) if users.remove(user) => record("user-deleted", user),
                _ => {}
            }
            200
        });
        broker::serve(&ctx.world, handler, Arc::default())
    }

    fn session(&self, actor: &mut Actor<'_>) -> Option<Token> {
        let current = lock(&self.state).sessions.get(&actor.slot).cloned();
        if current.is_some() && !actor.steps.is_multiple_of(STEPS_PER_LOGIN) {
            return current;
        }
        let token = self.log_in(actor, 0)?;
        lock(&self.state).sessions.insert(actor.slot, token.clone());
        Some(token)
    }

    fn log_in(&self, actor: &mut Actor<'_>, role: usize) -> Option<Token> {
        let (number, login) = (self.number(), self.logins.get()?[role].clone());
        let begun = actor.begin_with("login", Value::Nil, [("promised", true.into())]);
        let outcome = Outcome::of(actor.ask_bare(&login_request(login)), true, usual_refusal);
        actor.end(&begun, &outcome, |reply| Ok(Value::pair(number, reply.body["auth"]["lease_duration"].as_u64())));
        let Outcome::Ok(reply) = outcome else { return None };
        Some(Token { number, secret: reply.body["auth"]["client_token"].as_str()?.to_owned() })
    }

    /// Takes one step with something that applications at other sites use too.
    fn share(&self, actor: &mut Actor<'_>, session: &Token) {
        let key = format!("shared/{}", actor.rng.below(KEYS));
        let latest = Vec::from_iter(lock(&self.state).shared_tokens.iter().rev().take(SHARED_TOKENS_IN_USE).cloned());
        match (actor.rng.below(20), actor.rng.pick(&latest)) {
            (0, _) | (_, None) => {
                let token = self.log_in(actor, 1);
                lock(&self.state).shared_tokens.extend(token);
            }
            (1, Some(token)) => revoke(actor, token),
            (2..10, Some(token)) => self.write(actor, token, &key),
            (10..16, _) => read(actor, session, &key, true),
            _ => self.spend_secret_id(actor),
        }
    }

    fn spend_secret_id(&self, actor: &mut Actor<'_>) {
        let current = lock(&self.state).secret_id.as_mut().filter(|secret_id| secret_id.attempts_left > 0).map(|secret_id| {
            secret_id.attempts_left -= 1;
            secret_id.clone()
        });
        let Some(SecretId { number, login, .. }) = current else { return self.create_secret_id(actor) };
        let begun = actor.begin("spend", Value::pair(number, SECRET_ID_USES));
        let outcome = Outcome::of(actor.ask_bare(&login_request(login)), true, usual_refusal);
        actor.end(&begun, &outcome, |_| Ok(begun.value.clone()));
    }

    fn create_secret_id(&self, actor: &mut Actor<'_>) {
        let Ok(reply) = actor.ask(Request::new("PUT", "auth/approle/role/limited/secret-id")) else { return };
        if let Some(secret_id) = reply.body["data"]["secret_id"].as_str() {
            let login = json!({ "role_id": "limited", "secret_id": secret_id });
            lock(&self.state).secret_id = Some(SecretId { number: self.number(), login, attempts_left: SECRET_ID_USES + 2 });
        }
    }

    fn write(&self, actor: &mut Actor<'_>, token: &Token, key: &str) {
        let value = self.number();
        let begun = actor.begin_with("write", versioned(key, Value::Nil, value), [("token", token.number.into())]);
        let body = json!({ "data": { "v": value, "padding": "x".repeat(PADDING_BYTES) } });
        let request = Request::new("PUT", format!("{MOUNT}/data/{key}")).with_body(body).with_token(&token.secret);
        let outcome = Outcome::of(actor.ask_bare(&request), true, usual_refusal);
        actor.end(&begun, &outcome, |reply| Ok(versioned(key, kv::written(reply)?, value)));
    }
}

fn login_request(login: Json) -> Request {
    Request::new("PUT", "auth/approle/login").with_body(login)
}

fn revoke(actor: &mut Actor<'_>, token: &Token) {
    call(actor, "revoke", token, false, Request::new("PUT", "auth/token/revoke-self"), |_| Ok(Value::Nil));
}

fn read(actor: &mut Actor<'_>, token: &Token, key: &str, is_linearizable: bool) {
    let more = [("token", token.number.into()), ("promised", (!is_linearizable).into())];
    let begun = actor.begin_with("read", versioned(key, Value::Nil, Value::Nil), more);
    let request = kv::read(MOUNT, key).with_token(&token.secret);
    let outcome = match actor.ask_bare(&if is_linearizable { linearizable(request) } else { request }) {
        Ok(reply) if kv::is_absent(&reply) => Outcome::Ok(reply),
        response => Outcome::of(response, false, usual_refusal),
    };
    actor.end(&begun, &outcome, |reply| {
        let (version, value) = if kv::is_absent(reply) { (0, Value::Nil) } else { kv::seen(reply)? };
        Ok(versioned(key, version, value))
    });
}

fn call(actor: &mut Actor<'_>, f: &str, token: &Token, is_promised: bool, request: Request, value: fn(&Reply) -> Result<Value, String>) {
    let begun = actor.begin_with(f, Value::Nil, [("token", token.number.into()), ("promised", is_promised.into())]);
    let outcome = Outcome::of(actor.ask_bare(&request.with_token(&token.secret)), true, usual_refusal);
    actor.end(&begun, &outcome, value);
}
