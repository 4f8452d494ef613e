//! Authorizations: whether a client has proved control of a name, and by which challenge.
//!
//! Rows: `acme/authorization/ACCOUNT/ID`. They are deleted with their order.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::identifier::Identifier;
use super::problem::{AcmeError, MALFORMED, Problem, RATE_LIMITED, refused};
use super::{AccountRequest, JSON, jws};
use coffer_crypto::entropy::random_base62;
use coffer_sdk::{Reply, Storage};
use coffer_types::Timestamp;

pub const ROWS: &str = "acme/authorization/";

/// Length of a token. Decoded from URL-safe base64, it is a whole number of bytes: some clients decode and encode it.
const TOKEN_CHARS: usize = 44;

/// A type of challenge.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Challenge {
    #[serde(rename = "http-01")]
    Http,
    #[serde(rename = "dns-01")]
    Dns,
    #[serde(rename = "tls-alpn-01")]
    TlsAlpn,
}

impl Challenge {
    fn name(self) -> &'static str {
        match self {
            Self::Http => "http-01",
            Self::Dns => "dns-01",
            Self::TlsAlpn => "tls-alpn-01",
        }
    }
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    Pending,
    /// The server is validating this challenge.
    Checking(Challenge),
    Valid {
        by: Challenge,
        at_ms: u64,
    },
    Invalid {
        by: Challenge,
        problem: Problem,
    },
    /// Deactivated by the client.
    Deactivated,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Authorization {
    /// For a wildcard, its domain.
    pub identifier: Identifier,
    is_wildcard: bool,
    /// The token of all challenges.
    pub token: String,
    pub state: State,
    /// Expiration, in seconds since 1970.
    expires: u64,
}

pub fn row(account_id: &str, id: &str) -> String {
    format!("{ROWS}{account_id}/{id}")
}

/// Checks the syntax of an id, which becomes a part of a row name.
pub fn is_id(id: &str) -> bool {
    !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

impl Authorization {
    pub fn new(ctx: &AccountRequest<'_>, identifier: &Identifier, expires: u64) -> Self {
        let below = match identifier {
            Identifier::Dns(name) => name.strip_prefix("*.").map(|domain| Identifier::Dns(domain.to_owned())),
            Identifier::Ip(_) => None,
        };
        let token = random_base62(ctx.call.mount.entropy.as_ref(), TOKEN_CHARS);
        Self {
            is_wildcard: below.is_some(),
            identifier: below.unwrap_or_else(|| identifier.clone()),
            token,
            state: State::Pending,
            expires,
        }
    }

    /// Returns the challenges that can prove control of the name (RFC 8555, 7.1.4 and 8.4; RFC 8738, 7).
    fn challenges(&self) -> &'static [Challenge] {
        match self.identifier {
            _ if self.is_wildcard => &[Challenge::Dns],
            Identifier::Dns(_) => &[Challenge::Http, Challenge::Dns, Challenge::TlsAlpn],
            Identifier::Ip(_) => &[Challenge::Http],
        }
    }

    fn status(&self, now: Timestamp) -> &'static str {
        match self.state {
            State::Valid { .. } => "valid",
            State::Invalid { .. } => "invalid",
            State::Deactivated => "deactivated",
            _ if now.secs() >= self.expires => "expired",
            State::Pending | State::Checking(_) => "pending",
        }
    }

    fn shown_challenge(&self, ctx: &AccountRequest<'_>, id: &str, challenge: Challenge) -> Value {
        let url = ctx.directory.url(&format!("challenge/{id}/{}", challenge.name()));
        let mut output = json!({ "type": challenge, "url": url, "token": self.token, "status": "pending" });
        match &self.state {
            State::Checking(by) if *by == challenge => output["status"] = "processing".into(),
            State::Valid { by, at_ms } if *by == challenge => {
                output["status"] = "valid".into();
                output["validated"] = Timestamp(*at_ms).rfc3339().into();
            }
            State::Invalid { by, problem } if *by == challenge => {
                output["status"] = "invalid".into();
                output["error"] = json!(problem);
            }
            _ => {}
        }
        output
    }

    fn reply(&self, ctx: &AccountRequest<'_>, id: &str) -> Result<Reply, AcmeError> {
        let by = match self.state {
            State::Valid { by, .. } | State::Invalid { by, .. } => Some(by),
            _ => None,
        };
        let challenges = self.challenges().iter().filter(|challenge| by.is_none_or(|by| by == **challenge));
        let challenges: Vec<Value> = challenges.map(|challenge| self.shown_challenge(ctx, id, *challenge)).collect();
        let mut output = json!({
            "identifier": self.identifier,
            "status": self.status(ctx.call.now),
            "expires": Timestamp::from_secs(self.expires).rfc3339(),
            "challenges": challenges,
        });
        if self.is_wildcard {
            output["wildcard"] = true.into();
        }
        Ok(self.with_patience(super::json(JSON, &output)?))
    }

    /// During validation, clients poll after a second.
    fn with_patience(&self, reply: Reply) -> Reply {
        if matches!(self.state, State::Checking(_)) { reply.with_header("retry-after", "1") } else { reply }
    }
}

fn load(ctx: &AccountRequest<'_>, storage: &mut Storage<'_>, id: &str) -> Result<Authorization, AcmeError> {
    let result = if is_id(id) { storage.get_json(&row(ctx.account_id, id))? } else { None };
    result.ok_or_else(|| refused(MALFORMED, "the account has no such authorization"))
}

/// `POST acme/authorization/ID`: returns or deactivates an authorization.
pub fn read(ctx: &AccountRequest<'_>, storage: &mut Storage<'_>, id: &str) -> Result<Reply, AcmeError> {
    let mut authorization = load(ctx, storage, id)?;
    if !ctx.payload.is_empty() {
        let message: Map<String, Value> = jws::read(ctx.payload)?;
        if message.get("status").and_then(Value::as_str) != Some("deactivated") {
            return Err(refused(MALFORMED, "an authorization can only be deactivated"));
        }
        authorization.state = State::Deactivated;
        storage.put_json(&row(ctx.account_id, id), &authorization);
    }
    authorization.reply(ctx, id)
}

/// `POST acme/challenge/ID/TYPE`: returns a challenge, or starts its validation.
pub fn challenge(ctx: &AccountRequest<'_>, storage: &mut Storage<'_>, id: &str, name: &str) -> Result<Reply, AcmeError> {
    let mut authorization = load(ctx, storage, id)?;
    let challenge = authorization.challenges().iter().copied().find(|challenge| challenge.name() == name);
    let challenge = challenge.ok_or_else(|| refused(MALFORMED, "the authorization has no such challenge"))?;
    let begins = !ctx.payload.is_empty() && authorization.state == State::Pending;
    if begins {
        if authorization.status(ctx.call.now) != "pending" {
            return Err(refused(MALFORMED, "the authorization has expired"));
        }
        if !ctx.engine.acme.checks.has_room() {
            return Err(refused(RATE_LIMITED, "many challenges are being checked: try again in some seconds"));
        }
        authorization.state = State::Checking(challenge);
        storage.put_json(&row(ctx.account_id, id), &authorization);
    }
    let output = authorization.shown_challenge(ctx, id, challenge);
    let up = format!("<{}>;rel=\"up\"", ctx.directory.url(&format!("authorization/{id}")));
    let reply = authorization.with_patience(super::json(JSON, &output)?).with_header("link", up);
    if !begins {
        return Ok(reply);
    }
    let thumbprint = ctx.account.key.thumbprint();
    let intent = [("account", ctx.account_id), ("authorization", id), ("thumbprint", &thumbprint)];
    Ok(reply.with_background_task(intent.map(|(name, text)| (name.to_owned(), text.into())).into_iter().collect()))
}
