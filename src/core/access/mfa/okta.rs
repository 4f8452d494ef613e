//! Okta as a second factor, through its Factors API: a push notification of Okta Verify, or the passcode of an authenticator app.

use std::time::Duration;

use serde_json::{Value, json};

use super::providers::{Challenge, Verdict, encoded};
use super::rows::OktaAccount;
use coffer_sdk::external::ExternalError;
use coffer_sdk::external::okta::OktaClient;

/// Interval between requests for the status of a push notification.
const POLL_INTERVAL: Duration = Duration::from_millis(if cfg!(test) { 5 } else { 1000 });
/// Error code for a wrong passcode, which has the same status as a missing permission of the API token.
const WRONG_PASSCODE: &str = "E0000068";

/// Verifies a passcode, or sends a push notification and waits for the user. The caller limits the time.
pub(super) async fn verify(account: &OktaAccount, challenge: &Challenge<'_>) -> Result<Verdict, ExternalError> {
    let api_token = std::str::from_utf8(account.api_token.expose()).map_err(|_| ExternalError::new("api_token is not text"))?;
    let client = OktaClient { connector: challenge.connector, org_name: &account.org_name, base_url: &account.base_url, api_token };
    // The name is quoted as in JSON, so that it cannot extend the filter.
    let filter = format!("profile.{} eq {}", if account.primary_email { "email" } else { "login" }, json!(challenge.username));
    let users = client.get(&format!("users?filter={}", encoded(&filter))).await?.body;
    let user = match items(&users) {
        [user] => id_of(user)?,
        [] => return Ok(Verdict::refused("the user is unknown in Okta")),
        _ => return Ok(Verdict::refused("more than one user in Okta has this name")),
    };
    let factors = client.get(&format!("users/{user}/factors")).await?.body;
    let kind = if challenge.passcode.is_some() { "token:software:totp" } else { "push" };
    let mut paths = Vec::new();
    for factor in items(&factors).iter().filter(|factor| factor["factorType"] == kind && factor["status"] == "ACTIVE") {
        paths.push(format!("users/{user}/factors/{}/verify", id_of(factor)?));
    }
    match (paths.first(), challenge.passcode) {
        (None, _) => Ok(Verdict::Refused(format!("the user has no active factor of the type {kind} in Okta"))),
        (Some(path), None) => push(client, path).await,
        (Some(_), Some(passcode)) => verify_passcode(client, &paths, passcode).await,
    }
}

/// Tries each of the user's authenticator apps.
async fn verify_passcode(client: OktaClient<'_>, paths: &[String], passcode: &str) -> Result<Verdict, ExternalError> {
    for path in paths {
        let response = client.post(path, &json!({ "passCode": passcode })).await?;
        if response.body["errorCode"] != WRONG_PASSCODE && response.into_success()?.body["factorResult"] == "SUCCESS" {
            return Ok(Verdict::Approved);
        }
    }
    Ok(Verdict::refused("Okta rejected the passcode"))
}

async fn push(client: OktaClient<'_>, path: &str) -> Result<Verdict, ExternalError> {
    let mut status = client.post(path, &json!({})).await?.into_success()?.body;
    let poll = status["_links"]["poll"]["href"].as_str().and_then(|link| client.path_of(link)).map(str::to_owned);
    loop {
        match status["factorResult"].as_str() {
            Some("SUCCESS") => return Ok(Verdict::Approved),
            Some("WAITING") => {}
            Some("TIMEOUT") => return Ok(Verdict::refused("push verification timed out")),
            _ => return Ok(Verdict::refused("push verification explicitly rejected")),
        }
        let poll = poll.as_deref().ok_or_else(|| ExternalError::new("Okta returned no status link on its own server"))?;
        tokio::time::sleep(POLL_INTERVAL).await;
        status = client.get(poll).await?.body;
    }
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Returns the id of a user or a factor, as part of a path.
fn id_of(object: &Value) -> Result<String, ExternalError> {
    object["id"].as_str().map(encoded).ok_or_else(|| ExternalError::new("Okta returned a user or a factor without an id"))
}
