//! Leases: short-lived tokens expire in time, neither early nor late.
//!
//! A token represents a credential in an external system, and a lookup of the token is a request to that system. A successful lookup means
//! *not revoked*, a rejected one *revoked*, at some time between the last successful lookup and the rejection. Renewals extend the
//! lifetime, and revocations end it.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use serde_json::json;

use crate::check::{Verdict, lease as check};
use crate::client::http::Request;
use crate::client::outcome::{Outcome, usual_refusal};
use crate::core::{History, Kind, Value};

use super::actor::{Actor, issued_token};
use super::{Workload, decided};

/// Lifetimes in seconds.
const TTLS: &[i64] = &[2, 4, 8];
/// Time after the expiration until which a token is checked, for a failover and the revocation itself.
const LATE: Duration = Duration::from_secs(12);

struct Token {
    name: String,
    secret: String,
    /// Latest expiration in nanoseconds of the history, as far as known.
    end: u64,
    /// Time of the last successful lookup.
    seen: u64,
}

/// The workload.
#[derive(Default)]
pub struct Leases {
    alive: Mutex<Vec<Token>>,
}

impl Workload for Leases {
    fn name(&self) -> &'static str {
        "lease"
    }

    fn step(&self, actor: &mut Actor<'_>) {
        let (token, is_many) = {
            let mut alive = self.alive.lock().unwrap_or_else(PoisonError::into_inner);
            let is_many = alive.len() > 24;
            let at = if alive.is_empty() { None } else { Some(actor.rng.index(alive.len())) };
            (at.map(|at| alive.swap_remove(at)), is_many)
        };
        let dice = actor.rng.below(20);
        match token {
            Some(token) if is_many || dice < 14 => {
                if let Some(token) = self.look(actor, token) {
                    self.keep(token);
                }
            }
            Some(token) if dice < 16 => self.renew(actor, token),
            Some(token) if dice < 17 => self.revoke(actor, token),
            token => {
                self.alive.lock().unwrap_or_else(PoisonError::into_inner).extend(token);
                self.create(actor);
            }
        }
    }

    fn finish(&self, actor: &mut Actor<'_>) {
        // Until the last token has been revoked, or is late.
        for _ in 0..400 {
            let token = self.alive.lock().unwrap_or_else(PoisonError::into_inner).pop();
            let Some(token) = token else { return };
            let is_late = token.end + u64::try_from(LATE.as_nanos()).unwrap_or(u64::MAX) < actor.now();
            let asked_at = actor.now();
            match self.look(actor, token) {
                // A token that is still valid at that time is late.
                Some(token) if is_late && token.seen >= asked_at => {}
                Some(token) => self.keep(token),
                None => {}
            }
            if !is_late {
                std::thread::sleep(Duration::from_millis(50));
            }
        }
    }

    fn check(&self, history: &History) -> Verdict {
        // The active node's clock decides about expirations, so its error is tolerated.
        let jumps = history.ops.iter().filter(|op| op.f == "clock").filter_map(|op| op.value.as_int());
        let off = Duration::from_secs(jumps.map(i64::unsigned_abs).max().unwrap_or(0));
        let options = check::Options { early: Duration::from_millis(1100) + off, late: LATE + off, orphan: Duration::from_secs(60) + off };
        decided(self.name(), check::check(history, options))
    }
}

fn named<T: Into<Value>>(entries: impl IntoIterator<Item = (&'static str, T)>) -> Value {
    Value::map(entries)
}

impl Leases {
    fn keep(&self, token: Token) {
        // At the front, so that the oldest token is checked next.
        self.alive.lock().unwrap_or_else(PoisonError::into_inner).insert(0, token);
    }

    fn create(&self, actor: &mut Actor<'_>) {
        let name = format!("l{}-{}", actor.slot, actor.steps);
        let ttl = actor.rng.pick(TTLS).copied().unwrap_or(4);
        let begun = actor.begin("lease", named([("lease", name.as_str())]));
        let seen = actor.now();
        let body = json!({"ttl": format!("{ttl}s"), "policies": ["default"]});
        let outcome = Outcome::of(actor.ask(Request::new("POST", "auth/token/create").with_body(body)), true, usual_refusal);
        let secret = outcome.reply().and_then(|reply| issued_token(reply).ok());
        if secret.is_some() {
            actor.note("backend-create", named([("credential", name.as_str())]));
        }
        actor.end(&begun, &outcome, |reply| {
            issued_token(reply)?;
            Ok(named([("lease", Value::from(name.as_str())), ("credential", name.as_str().into()), ("ttl", (ttl * 1000).into())]))
        });
        if let Some(secret) = secret {
            let end = actor.now() + u64::try_from(ttl).unwrap_or(0) * 1_000_000_000;
            self.keep(Token { name, secret, end, seen });
        }
    }

    /// Looks a token up. Returns it, unless it was rejected. A rejection proves that it was revoked between the last successful lookup and
    /// the response. That may be a long time, because requests wait while nodes are down.
    fn look(&self, actor: &mut Actor<'_>, mut token: Token) -> Option<Token> {
        let asked_at = actor.now();
        match actor.ask_current(Request::new("GET", "auth/token/lookup-self").with_token(&token.secret)) {
            Ok(reply) if reply.status == 403 => {
                let fact = actor.fact("backend-revoke", named([("credential", token.name.as_str())]));
                actor.tell(fact.with("since", token.seen));
                None
            }
            reply => {
                if reply.is_ok_and(|reply| reply.status == 200) {
                    token.seen = asked_at;
                }
                Some(token)
            }
        }
    }

    fn renew(&self, actor: &mut Actor<'_>, mut token: Token) {
        let begun = actor.begin("renew", named([("lease", token.name.as_str())]));
        let request = Request::new("POST", "auth/token/renew-self").with_token(&token.secret).with_body(json!({"increment": "8s"}));
        let outcome = Outcome::of(actor.ask_current(request), true, usual_refusal);
        let mut ttl = 0;
        let kind = actor.end(&begun, &outcome, |reply| {
            ttl = reply.body["auth"]["lease_duration"].as_i64().ok_or_else(|| format!("no duration in {}", reply.body))?;
            Ok(named([("lease", Value::from(token.name.as_str())), ("ttl", (ttl * 1000).into())]))
        });
        if kind != Kind::Fail {
            token.end = token.end.max(actor.now() + u64::try_from(ttl.max(8)).unwrap_or(0) * 1_000_000_000);
        }
        self.keep(token);
    }

    fn revoke(&self, actor: &mut Actor<'_>, token: Token) {
        let begun = actor.begin("revoke", named([("lease", token.name.as_str())]));
        let request = Request::new("POST", "auth/token/revoke").with_body(json!({ "token": token.secret }));
        let outcome = Outcome::of(actor.ask(request), true, usual_refusal);
        actor.end(&begun, &outcome, |_| Ok(named([("lease", token.name.as_str())])));
        self.keep(token);
    }
}
