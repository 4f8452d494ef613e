//! Login and renewal. A user gets the policies of the configuration, and those of the user or of all unregistered users.

use tracing::warn;

use super::config::Config;
use super::packet::{PASSWORD_BYTES_MAX, VALUE_BYTES_MAX, Verdict};
use super::{LOGIN, Radius, folded};
use crate::login_name::check_login_name;
use crate::mapping::{PolicyMapping, USERS};
use crate::named;
use crate::token_fields::check_policies_unchanged;
use coffer_sdk::{Body, Call, EngineError, Grant, RenewalRequest, Reply, Storage};

/// Name of the username in requests, and in a token's metadata.
const USERNAME: &str = "username";

pub(super) async fn login(radius: &Radius, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let config = Config::required(storage)?;
    // The server receives the name as it was typed.
    let typed = match call.captures.get(USERNAME) {
        "" => call.data().required_text(USERNAME)?,
        in_path => in_path.to_owned(),
    };
    let username = folded(&typed);
    check_login_name(&username)?;
    let password = call.data().required_text("password")?;
    if typed.len() > VALUE_BYTES_MAX || password.len() > PASSWORD_BYTES_MAX {
        let text = format!("RADIUS allows {VALUE_BYTES_MAX} bytes for the username and {PASSWORD_BYTES_MAX} for the password");
        return Err(EngineError::Invalid(text));
    }
    if !config.token.is_address_allowed(call.request.connection.remote.map(|remote| remote.ip())) {
        return Err(EngineError::Denied);
    }
    let verdict = config.authenticate(&typed, &password, radius.connector.as_ref(), call.mount.entropy.as_ref()).await;
    let verdict = verdict.map_err(|error| {
        warn!(mount = call.mount.path, %error, "failed to query the RADIUS server");
        EngineError::Unavailable("the RADIUS server cannot be reached; see the server's log".to_owned())
    })?;
    let verdict = verdict.map_err(|reason| {
        warn!(mount = call.mount.path, %reason, "ignored the response of the RADIUS server");
        EngineError::Unavailable(format!("the RADIUS server has responded {reason}"))
    })?;
    match verdict {
        Verdict::Accepted => {}
        Verdict::Rejected => {
            return Err(EngineError::BadLogin {
                is_known: PolicyMapping::load(storage, USERS, &username)?.is_some(),
                refusal: LOGIN.refusal,
            });
        }
        Verdict::Challenged => {
            let text =
                "the RADIUS server requires another answer (Access-Challenge), which is not supported: append a code to the password";
            return Err(EngineError::invalid(text));
        }
    }
    let policies = user_policies(&config, storage, &username)?;
    let grant = Grant {
        display_name: named(call.mount, &username),
        metadata: [(USERNAME.to_owned(), username.clone()), ("policies".to_owned(), policies.join(","))].into(),
        alias: username,
        ..earned(&config, policies)
    };
    Ok(Body::Login(Box::new(grant)).into())
}

fn user_policies(config: &Config, storage: &mut Storage<'_>, username: &str) -> Result<Vec<String>, EngineError> {
    let registered = PolicyMapping::load(storage, USERS, username)?.map(|user| user.policies);
    Ok(registered.unwrap_or_else(|| config.unregistered_user_policies.clone()))
}

/// Computes the grant of a user with these policies.
fn earned(config: &Config, policies: Vec<String>) -> Grant {
    let mut grant = config.token.grant();
    grant.policies.extend(policies);
    grant.policies.sort_unstable();
    grant.policies.dedup();
    grant
}

/// Checks that the user would get the same policies now. The server is not called, because no password is stored.
pub(super) fn renew(holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<Grant, EngineError> {
    let config = Config::required(storage)?;
    let grant = earned(&config, user_policies(&config, storage, holder.meta.get(USERNAME).map_or("", String::as_str))?);
    check_policies_unchanged(&grant.policies, holder)?;
    Ok(Grant { is_unchecked: true, ..grant })
}
