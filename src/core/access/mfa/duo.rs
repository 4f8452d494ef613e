//! Duo as a second factor, through its Auth API (<https://duo.com/docs/authapi>).

use std::collections::BTreeMap;

use http::{HeaderValue, Method, header};
use serde_json::Value;

use super::providers::{APPROVAL_MAX, Challenge, Verdict, encoded, text};
use super::rows::DuoAccount;
use crate::base::NodeContext;
use coffer_crypto::hash::Hash;
use coffer_sdk::base64;
use coffer_sdk::external::json_api::secret_header;
use coffer_sdk::external::{Connector, ExternalError, ExternalRequest, TlsTrust, call};

/// Fields of a request. The signature needs them in order.
type Parameters<'a> = BTreeMap<&'static str, &'a str>;

/// Verifies a passcode, or sends a push notification and waits for the user.
pub(super) async fn verify(ctx: &NodeContext, account: &DuoAccount, challenge: &Challenge<'_>) -> Result<Verdict, ExternalError> {
    let address = challenge.address.map(|address| address.to_canonical().to_string());
    let mut parameters = Parameters::from([("username", challenge.username)]);
    parameters.extend(address.as_deref().map(|address| ("ipaddr", address)));
    // Duo's policy may decide without a factor.
    let mut response = post(ctx, challenge.connector, account, "/auth/v2/preauth", &parameters, ExternalRequest::default()).await?;
    if response["result"] == "auth" {
        match challenge.passcode {
            Some(passcode) => parameters.extend([("factor", "passcode"), ("passcode", passcode)]),
            None => {
                parameters.extend([("factor", "push"), ("device", "auto")]);
                parameters.extend(Some(("pushinfo", account.push_info.as_str())).filter(|(_, info)| !info.is_empty()));
            }
        }
        // Duo responds when the user has decided. The caller's deadline expires before this timeout.
        let waiting = ExternalRequest { patience: 2 * APPROVAL_MAX, ..ExternalRequest::default() };
        response = post(ctx, challenge.connector, account, "/auth/v2/auth", &parameters, waiting).await?;
    }
    match response["result"].as_str() {
        Some("allow") => Ok(Verdict::Approved),
        Some("deny") => Ok(Verdict::Refused(format!("duo authentication failed: {}", text(&response["status_msg"])))),
        // Duo's link for the enrollment is omitted: a stolen password must not be enough to enroll a phone.
        Some("enroll") => Ok(Verdict::refused("duo authentication failed: the user is not enrolled in Duo")),
        _ => Err(ExternalError::new("Duo returned an unknown result")),
    }
}

/// Sends a signed request with the limits of `limits`, and returns the member `response`.
async fn post(
    ctx: &NodeContext,
    connector: &dyn Connector,
    account: &DuoAccount,
    path: &str,
    parameters: &Parameters<'_>,
    limits: ExternalRequest,
) -> Result<Value, ExternalError> {
    let (date, form) = (ctx.now().http_date(), form(parameters));
    let headers = vec![
        secret_header(header::AUTHORIZATION, "integration_key", &authorization(account, &date, path, &form))?,
        (header::DATE, HeaderValue::from_str(&date).map_err(ExternalError::new)?),
        (header::CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded")),
    ];
    let url = format!("https://{}{path}", account.api_hostname);
    let request = ExternalRequest { method: Method::POST, url, headers, body: form.into(), ..limits };
    let response = call(connector, request, &TlsTrust::default()).await?;
    let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    if response.status != 200 || body["stat"] != "OK" {
        return Err(ExternalError(format!("Duo returned status {}: {}", response.status, text(&body["message"]))));
    }
    Ok(body["response"].clone())
}

fn form(parameters: &Parameters<'_>) -> String {
    parameters.iter().map(|(name, value)| format!("{name}={}", encoded(value))).collect::<Vec<_>>().join("&")
}

/// Returns the header `Authorization` of a POST request: its HMAC is the password.
fn authorization(account: &DuoAccount, date: &str, path: &str, form: &str) -> String {
    let signed = [date, "POST", &account.api_hostname.to_lowercase(), path, form].join("\n");
    let signature = hex::encode(Hash::Sha2_512.hmac(&account.secret_key, signed.as_bytes()));
    format!("Basic {}", base64::encode(format!("{}:{signature}", account.integration_key).as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example that Duo's own clients are tested with.
    #[test]
    fn the_signature_is_that_of_duos_example() {
        let account = DuoAccount {
            api_hostname: "api-XXXXXXXX.duosecurity.com".to_owned(),
            integration_key: "DIWJ8X6AEYOR5OMC6TQ1".to_owned(),
            secret_key: b"Zh5eGmUq9zpfQnyUIu5OL9iWoMMv5ZNmk3zLJ4Ep".to_vec().into(),
            push_info: String::new(),
            use_passcode: false,
        };
        let form = form(&Parameters::from([("username", "root"), ("realname", "First Last")]));
        assert_eq!(
            authorization(&account, "Tue, 21 Aug 2012 17:29:18 -0000", "/accounts/v1/account/list", &form),
            "Basic RElXSjhYNkFFWU9SNU9NQzZUUTE6MWJmZmI4OTI0MzQ4ZjdkYjdkYTllN2Q3ZDc0OWRlZDkzYWFmZDAyZDhlOTA0OTYwZGE3Yjk2YzU3NTEwMjIwMTg1YTY0\
             YTI4MjdlZThmMjRhYzVkMzA4MDJhOWVlOTdlNTlkZTQ0YjMwNGIxODI0MmYwZDU5NmQxNWE4MTIyYWY="
        );
    }
}
