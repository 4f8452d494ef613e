//! OIDC login: redirects the browser to the identity provider, which returns it with a code.
//!
//! A nonce in a cookie binds the login to the browser that started it. So a link or form from an attacker cannot sign the user in to
//! another account.

use maud::html;
use serde_json::{Map, Value};
use uuid::Uuid;

use super::{OIDC, form, go_on};
use crate::browser::{in_path, in_query, url};
use crate::call::{ApiCall, ApiError};
use crate::frame::{leading_to, own_address};
use crate::namespace;
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};
use crate::session::cookie;
use coffer_types::Secret;

/// Endpoint that starts a login, below the mount.
pub const BEGIN: &str = "oidc/auth_url";
/// Fields of that endpoint that this module sets.
pub const OURS: &[&str] = &["redirect_uri", "client_nonce"];

/// Cookie with the nonce and the destination of a login in progress.
const LOGIN: &str = "coffer-login";
/// Maximum time for a login on the server, in seconds.
const LOGIN_SECS_MAX: u32 = 600;
/// Maximum length of the destination, which leaves space for the rest of the cookie.
const TO_BYTES_MAX: usize = 3500;
/// Prefix of the destination of a test login: the address of the page that started it.
const TEST: &str = "test:";
/// Query parameter of a page that has redirected to itself, because browsers omit cookies on requests from another site.
const REDIRECTED_PARAMETER: &str = "coffer-here";

/// Response parameters of the identity provider.
const CALLBACK_PARAMETERS: [&str; 5] = ["state", "code", "id_token", "error", "error_description"];
/// Placeholder for the code if the provider's response is already stored, as in Vault's clients.
const STORED_CODE: &str = "no_code";

/// Returns the auth method whose callback address is `rest`, which is relative to `/ui/vault/`.
pub fn mount_of(rest: &str) -> Option<&str> {
    rest.strip_prefix("auth/")?.strip_suffix("/oidc/callback").filter(|mount| !mount.is_empty())
}

/// Redirects the browser to the identity provider of `mount`.
///
/// # Errors
/// If the API returns an error, or the role does not allow this callback address.
pub async fn begin(ctx: &PageContext<'_>, mount: &str, mut data: Map<String, Value>, to: &str) -> Result<ScreenOutcome, ApiError> {
    let origin = ctx.request.header("origin").ok_or_else(|| ApiError::because("the browser sent no Origin header"))?;
    let nonce = Uuid::new_v4().simple().to_string();
    let callback = in_path(&format!("/ui/vault/auth/{mount}/oidc/callback"));
    let back = format!("{origin}{}", namespace::in_address(&callback, &ctx.namespace));
    data.insert("redirect_uri".to_owned(), back.as_str().into());
    data.insert("client_nonce".to_owned(), nonce.as_str().into());
    let response = ctx.call_with_token(&ApiCall::write(format!("auth/{mount}/{BEGIN}"), Value::Object(data)), None).await?;
    let provider = response["data"]["auth_url"].as_str().unwrap_or_default();
    if provider.is_empty() {
        return Err(ApiError::because(format!("the role does not allow this callback address: add {back} to its allowed_redirect_uris")));
    }
    if !provider.starts_with("https://") && !provider.starts_with("http://") {
        return Err(ApiError::because("the provider has no valid address"));
    }
    let to = Some(in_query(to)).filter(|to| to.len() <= TO_BYTES_MAX).unwrap_or_default();
    let login_cookie = format!("{}; Max-Age={LOGIN_SECS_MAX}", cookie(LOGIN, &format!("{nonce}.{to}"), ctx.request));
    Ok(ScreenOutcome::Raw(leading_to(provider).with("set-cookie", login_cookie)))
}

/// Tests a login at the identity provider of `mount`. The signed-in user stays signed in.
pub async fn test(ctx: &PageContext<'_>, mount: &str, data: Map<String, Value>, back: &str) -> ScreenOutcome {
    match begin(ctx, mount, data, &format!("{TEST}{back}")).await {
        Ok(outcome) => outcome,
        Err(error) => tested(ctx, Err(error), back).await,
    }
}

/// Shows the result of a test login, and revokes the token.
async fn tested(ctx: &PageContext<'_>, result: Result<Value, ApiError>, back: &str) -> ScreenOutcome {
    let auth = result.as_ref().map(|response| response["auth"].clone()).unwrap_or_default();
    let token = Secret::new(auth["client_token"].as_str().unwrap_or_default().to_owned());
    if !token.expose().is_empty() {
        // Ignore errors: the token then expires.
        let _ = ctx.call_with_token(&ApiCall::write("auth/token/revoke-self", Value::Null), Some(&token)).await;
    }
    let fact = |label, name: &str| (label, parts::value(name, &auth[name]));
    let body = html! {
        @match &result {
            Err(error) => (parts::notice(StatusStyle::Bad, html! { "The login failed: " (error.text()) })),
            Ok(_) if token.expose().is_empty() => (parts::notice(StatusStyle::Good, html! { "The provider accepted the login. It also needs a second factor." })),
            Ok(_) => {
                (parts::notice(StatusStyle::Good, html! { "The login works. Its token is revoked." }))
                section.card { (parts::facts(&[fact("Policies", "policies"), fact("Metadata", "metadata"), fact("Lifetime of tokens", "lease_duration")])) }
            }
        }
        div.actions { (parts::main_button(&own_address(back), "Back")) }
    };
    Screen::new(NavSection::Access, "Test login", body).into()
}

/// Completes the login after the provider's redirect. `rest` is the path below `/ui/vault/`.
///
/// # Errors
/// If the page does not exist.
pub async fn come_back(ctx: &PageContext<'_>, rest: &str) -> Result<ScreenOutcome, ScreenError> {
    let mount = mount_of(rest).ok_or(ScreenError::NotFound)?;
    if ctx.is_sent() {
        return Ok(keep(ctx, mount).await);
    }
    let Some((nonce, to)) = ctx.request.cookie(LOGIN).and_then(|login_cookie| login_cookie.split_once('.')) else {
        if !ctx.query.has(REDIRECTED_PARAMETER) {
            let mark = if ctx.request.uri.contains('?') { '&' } else { '?' };
            let here = format!("{}{mark}{REDIRECTED_PARAMETER}", ctx.request.uri);
            return Ok(ScreenOutcome::Raw(leading_to(&namespace::in_address(&here, &ctx.namespace))));
        }
        let error = ApiError::because("no login in progress in this browser, or it is older than ten minutes: sign in again");
        return Ok(form(ctx, Some(OIDC), "", Some(error)).await.into());
    };
    let to = percent_encoding::percent_decode_str(to).decode_utf8_lossy();
    let call = ApiCall::read(format!("auth/{mount}/oidc/callback")).with("client_nonce", nonce);
    let call = CALLBACK_PARAMETERS.into_iter().fold(call, |call, name| call.with(name, ctx.query.text(name)));
    let response = ctx.call_with_token(&call, None).await;
    let forget = format!("{}; Max-Age=0", cookie(LOGIN, "", ctx.request));
    if let Some(back) = to.strip_prefix(TEST) {
        return Ok(tested(ctx, response, back).await.with_cookie(forget));
    }
    let shown = match response {
        Ok(response) => go_on(ctx, &response, &to).await,
        Err(error) => Err(error),
    };
    let shown = match shown {
        Ok(shown) => shown,
        Err(error) => form(ctx, Some(OIDC), &to, Some(error)).await.into(),
    };
    Ok(shown.with_cookie(forget))
}

/// Stores the response of a provider that uses `form_post`. Browsers omit our cookies from forms of another site, so the login is still
/// unknown: the response is stored, and the browser redirected to the page that completes the login.
async fn keep(ctx: &PageContext<'_>, mount: &str) -> ScreenOutcome {
    let message = CALLBACK_PARAMETERS.into_iter().filter_map(|name| Some((name.to_owned(), Value::from(ctx.form.get(name)?))));
    let call = ApiCall::write(format!("auth/{mount}/oidc/callback"), Value::Object(message.collect()));
    match ctx.call_with_token(&call, None).await {
        Ok(_) => {
            let here = url(&format!("/ui/{}", ctx.path), &[("state", ctx.form.text("state")), ("code", STORED_CODE)]);
            ScreenOutcome::Raw(leading_to(&namespace::in_address(&here, &ctx.namespace)))
        }
        Err(error) => form(ctx, Some(OIDC), "", Some(error)).await.into(),
    }
}
