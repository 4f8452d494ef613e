//! ACME (RFC 8555): servers get certificates automatically, by proving control of a name.
//!
//! Requests have no token: they are signed with the key of an account. Accounts, orders and authorizations are local to each cluster, like
//! certificates, so a secondary issues certificates while its primary is unreachable.

pub(super) mod account;
mod authorization;
mod checks;
pub(super) mod config;
mod directory;
pub(super) mod eab;
mod identifier;
mod jws;
pub(super) mod migrate;
mod nonces;
mod order;
mod problem;
mod revoke;
pub(super) mod tidy;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Serialize;

use self::account::Account;
use self::checks::ChallengeValidator;
use self::directory::Directory;
use self::nonces::Nonces;
use self::problem::{ACCOUNT_DOES_NOT_EXIST, AcmeError, BAD_NONCE, MALFORMED, Problem, UNAUTHORIZED, refused};
use super::{Pki, fetch};
use coffer_crypto::jws::{Jwk, Jws};
use coffer_sdk::{Call, EngineError, ExternalTask, Mount, Reply, Storage};
use coffer_types::Timestamp;

/// Prefix of all rows that ACME clients create.
pub(super) const ROWS: &str = "acme/";

const JSON: &str = "application/json";

/// State of ACME that is kept in memory only.
pub(super) struct Acme {
    nonces: Nonces,
    checks: ChallengeValidator,
}

/// The signer of a request.
enum RequestSigner {
    /// A key, which may have no account.
    Key(Jwk),
    Account(String, Account),
}

/// A verified request of an account.
pub(super) struct AccountRequest<'a> {
    engine: &'a Pki,
    call: &'a Call<'a>,
    directory: &'a Directory,
    account_id: &'a str,
    account: Account,
    /// The payload; empty for reads (POST-as-GET).
    payload: &'a [u8],
}

/// Returns a response body without Vault's JSON envelope.
fn json(content_type: &'static str, document: &impl Serialize) -> Result<Reply, EngineError> {
    let bytes = serde_json::to_vec(document).map_err(|error| EngineError::Internal(error.to_string()))?;
    Ok(fetch::raw(content_type, bytes))
}

fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text).ok()
}

impl Acme {
    pub(super) fn new(mount: &Mount) -> Self {
        Self { nonces: Nonces::new(mount.entropy.as_ref()), checks: ChallengeValidator::new(mount.connector.clone()) }
    }

    /// Validates a challenge.
    pub(super) async fn run_validation(&self, intent: &ExternalTask, now: Timestamp, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        self.checks.run_validation(intent, now, storage).await
    }
}

/// Adds the headers of all responses: a nonce for the next request, and a link to the directory.
fn complete(engine: &Pki, call: &Call<'_>, storage: &mut Storage<'_>, answer: Result<Reply, AcmeError>) -> Result<Reply, EngineError> {
    let reply = match answer {
        Ok(reply) => reply,
        Err(AcmeError::Problem(problem)) => problem.reply()?,
        Err(AcmeError::Engine(error)) => return Err(error),
    };
    let mount = super::urls::cluster_path(storage)?;
    let index = format!("<{}/{}directory>;rel=\"index\"", mount.trim_end_matches('/'), directory::path(call));
    Ok(reply.with_header("replay-nonce", engine.acme.nonces.next()).with_header("link", index))
}

/// `GET acme/directory` and `acme/new-nonce`, in all directories.
pub(super) fn read(engine: &Pki, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let answer = Directory::open(engine, call, storage).and_then(|directory| match call.captures.get("request") {
        "directory" => Ok(directory::read(&directory)?),
        // RFC 8555, 7.2.
        "new-nonce" => Ok(fetch::raw(JSON, "").with_status(if call.request.headers_only { 200 } else { 204 })),
        _ => Err(EngineError::Unsupported.into()),
    });
    complete(engine, call, storage, answer)
}

/// Signed requests.
pub(super) async fn write(engine: &Pki, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let answer = answer(engine, call, storage).await;
    complete(engine, call, storage, answer)
}

async fn answer(engine: &Pki, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, AcmeError> {
    let directory = Directory::open(engine, call, storage)?;
    let content_type = call.header("content-type").and_then(|text| text.split(';').next()).unwrap_or_default();
    if !content_type.trim().eq_ignore_ascii_case("application/jose+json") {
        return Err(Problem::new(MALFORMED, "the content type of a request must be application/jose+json").into());
    }
    let path: Vec<&str> = call.captures.get("request").split('/').collect();
    let request = jws::read_request(&call.data().0)?;
    let by = signer(engine, call, storage, &directory, &request)?;
    let (account_id, account) = match (&path[..], by) {
        (["revoke-cert"], by) => return revoke::revoke(call, storage, &request, &by),
        (["new-account"], RequestSigner::Key(key)) => return account::create(call, storage, &directory, &request, key),
        (["new-account"], RequestSigner::Account(..)) => {
            return Err(refused(MALFORMED, "a new account is signed for with its key, as jwk"));
        }
        (_, RequestSigner::Key(_)) => return Err(refused(MALFORMED, "this request is signed for an account, whose URL is kid")),
        (_, RequestSigner::Account(id, account)) => (id, account),
    };
    let ctx = AccountRequest { engine, call, directory: &directory, account_id: &account_id, account, payload: &request.payload };
    match path[..] {
        ["account", id] => account::update(&ctx, storage, id),
        ["account", _, "orders"] | ["orders"] => order::list(&ctx, storage),
        ["key-change"] => account::change_key(&ctx, storage),
        ["new-order"] => order::create(&ctx, storage),
        ["order", id] => order::read(&ctx, storage, id),
        ["order", id, "finalize"] => order::finalize(&ctx, storage, id).await,
        ["order", id, "cert"] => order::certificate(&ctx, storage, id),
        ["authorization", id] => authorization::read(&ctx, storage, id),
        ["challenge", id, name] => authorization::challenge(&ctx, storage, id, name),
        _ => Err(EngineError::NotFound("unsupported path".to_owned()).into()),
    }
}

/// Verifies signature, URL and nonce of `request`, and returns its signer (RFC 8555, 6.2 to 6.5).
fn signer(
    engine: &Pki,
    call: &Call<'_>,
    storage: &mut Storage<'_>,
    directory: &Directory,
    request: &Jws,
) -> Result<RequestSigner, AcmeError> {
    let (header, url) = (&request.header, directory.url(call.captures.get("request")));
    if header.url() != Some(&url) {
        return Err(refused(UNAUTHORIZED, format!("the request is signed for another URL than {url}")));
    }
    let by = match (&header.jwk, &header.kid) {
        (Some(key), None) => RequestSigner::Key(jws::read_key(key)?),
        (None, Some(kid)) => {
            // The URL of the mount may have changed since the account was created.
            let id = kid.rsplit('/').next().filter(|id| authorization::is_id(id)).unwrap_or_default();
            let unknown = || refused(ACCOUNT_DOES_NOT_EXIST, "there is no such account: make a new one");
            RequestSigner::Account(id.to_owned(), account::load(storage, id)?.ok_or_else(unknown)?)
        }
        _ => return Err(refused(MALFORMED, "a request has either jwk or kid")),
    };
    let (RequestSigner::Key(key) | RequestSigner::Account(_, Account { key, .. })) = &by;
    jws::check_signature(request, key)?;
    let is_fresh = header.nonce().and_then(|nonce| nonce.as_str()).is_some_and(|nonce| engine.acme.nonces.take(nonce, &call.request.id));
    if !is_fresh {
        return Err(refused(BAD_NONCE, "the nonce was used before, or is not of this node: use the one of this answer"));
    }
    if let RequestSigner::Account(_, account) = &by {
        account.check(directory)?;
    }
    Ok(by)
}
