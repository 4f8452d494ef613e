//! Replaces a portable token that its site no longer accepts, because it has been cut off for too long. A login there yields a local token,
//! which is replaced in turn once a site has a primary again.

use std::time::Duration;

use serde_json::Value;
use tokio::time::sleep;

use super::ask;
use crate::{blocking, describe};
use coffer_cli::{ApiCall, CallError, Client};
use coffer_types::site_headers::{FALLBACK_REASON, STALENESS_SETTING};

const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// Reports whether a login with these `warnings` has returned a local token instead of a portable one.
pub(super) fn is_fallback(warnings: Option<&Value>) -> bool {
    warnings.and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str).any(|warning| warning.contains(FALLBACK_REASON))
}

/// Waits until a login would yield a better token than that of `client`. Returns the reason.
pub(super) async fn until_login_is_better(client: &Client, is_fallback: bool) -> &'static str {
    loop {
        sleep(POLL_INTERVAL).await;
        let client = client.clone();
        let site = blocking(move || client.at_preferred_site()).await;
        match ask(&site.clone().with_token(None).in_namespace(""), ApiCall::get("sys/ready/portable").unwrapped()).await {
            Ok(_) if is_fallback => return "a site can store a portable token again",
            Ok(probe) if probe.as_ref().is_none_or(|probe| probe.get("replication_set").is_none_or(Value::is_null)) => break,
            Err(error) if error.is_rejection() => break,
            Err(error) if !is_fallback && is_cut_off(&error) && refuses_token(&site).await => {
                return "the site is cut off, and no longer accepts the portable token";
            }
            Ok(_) | Err(_) => {}
        }
    }
    // The server has no portable tokens.
    std::future::pending().await
}

fn is_cut_off(error: &CallError) -> bool {
    let CallError::Refused { body, .. } = error else { return false };
    serde_json::from_slice::<Value>(body).is_ok_and(|probe| probe["serves_reads"] == true)
}

async fn refuses_token(site: &Client) -> bool {
    ask(site, ApiCall::get("auth/token/lookup-self").unwrapped()).await.is_err_and(|error| describe(&error).contains(STALENESS_SETTING))
}
