//! `impersonated-account/:name`: access tokens of an existing service account, without a key of it.

use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Gcp;
use super::account::{immutable, token_scopes};
use super::client::{account_name, path_of};
use super::config::Config;
use super::credentials::token_reply;
use coffer_sdk::external::rest::required;
use coffer_sdk::toolkit::StoredObject;
use coffer_sdk::{Call, EngineError, Reply, Storage};
use coffer_types::{Timestamp, Ttl};

/// Longest lifetime of a token that needs no organization policy.
const TTL_DEFAULT: Ttl = Ttl(3600);
/// Longest lifetime of a token that Google allows.
const TTL_MAX: Ttl = Ttl(12 * 3600);

/// Stored account. The fields are those of the API.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ImpersonatedAccount {
    pub(super) service_account_project: String,
    pub(super) service_account_email: String,
    pub(super) token_scopes: Vec<String>,
    pub(super) ttl: Ttl,
}

impl StoredObject for ImpersonatedAccount {
    const PREFIX: &'static str = "impersonated-account/";
}

/// Creates or updates an account. Omitted fields keep their values.
pub(super) async fn write(engine: &Gcp, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = ImpersonatedAccount::name(call)?;
    let mut account = ImpersonatedAccount::load(storage, &name)?.unwrap_or_default();
    let email = immutable(call, "service_account_email", &account.service_account_email)?;
    account.token_scopes = token_scopes(call, &account.token_scopes)?;
    account.ttl = call.data().ttl("ttl")?.unwrap_or(account.ttl);
    if account.ttl > TTL_MAX {
        return Err(EngineError::invalid("ttl must be at most 12 hours"));
    }
    if account.service_account_email.is_empty() {
        (account.service_account_project, account.service_account_email) = engine.client(call.now, storage)?.find_account(&email).await?;
    }
    storage.put_json(&ImpersonatedAccount::row(&name), &account);
    Ok(Reply::empty())
}

/// `impersonated-account/:name/token`.
pub(super) async fn token(engine: &Gcp, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = ImpersonatedAccount::name(call)?;
    let missing = || EngineError::invalid(format!("{} does not exist", ImpersonatedAccount::row(&name)));
    let (account, config) = (ImpersonatedAccount::load(storage, &name)?.ok_or_else(missing)?, Config::load(storage)?);
    let or = |ttl: Ttl, default: Ttl| if ttl == Ttl::ZERO { default } else { ttl };
    // The configured TTL is also that of keys, which is often too long for tokens.
    let ttl = or(account.ttl, or(config.ttl, TTL_DEFAULT).min(TTL_DEFAULT)).min(or(config.max_ttl, TTL_MAX));
    let path = format!("v1/{}:generateAccessToken", path_of(&account_name("-", &account.service_account_email)));
    let body = json!({ "scope": account.token_scopes, "lifetime": format!("{}s", ttl.0) });
    let response = engine.client(call.now, storage)?.call(Method::POST, ("iamcredentials", &path), None, &body).await?;
    let expires = response["expireTime"].as_str().and_then(Timestamp::parse_rfc3339);
    Ok(token_reply(required(&response, "accessToken")?, call.now, expires.map_or(ttl, |expires| Ttl(expires.since(call.now).as_secs()))))
}
