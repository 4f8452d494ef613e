//! OIDC provider: other applications send users here to sign in, and get them back with a code or an error.

use maud::html;
use url::Url;

use crate::call::ApiCall;
use crate::frame::leading_to;
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};

/// Query parameters that are passed to the API.
const PARAMETERS: &[&str] = &[
    "response_type",
    "client_id",
    "redirect_uri",
    "scope",
    "state",
    "nonce",
    "max_age",
    "code_challenge",
    "code_challenge_method",
    "request",
    "request_uri",
    "registration",
];

/// Errors that are sent to the program: the API returns them only after it has checked the program's `redirect_uri`. With any other, this page
/// would redirect to wherever a link says.
const REDIRECTED_ERRORS: &[&str] = &["access_denied", "request_not_supported", "request_uri_not_supported", "registration_not_supported"];
/// The program wants people who signed in a moment ago.
const MAX_AGE_VIOLATION: &str = "max_age_violation";

/// Adds query parameters to `address`.
fn with(address: &str, parameters: &[(&str, &str)]) -> Option<String> {
    let mut url = Url::parse(address).ok()?;
    url.query_pairs_mut().extend_pairs(parameters.iter().filter(|(_, value)| !value.is_empty()));
    Some(url.into())
}

/// Returns the path of the namespace and the name of the provider whose sign-in page is `rest`, the path below `/ui/vault/`.
pub fn provider_of(rest: &str) -> Option<(&str, &str)> {
    let (namespace, name) = rest.strip_suffix("/authorize")?.split_once("identity/oidc/provider/")?;
    let is_valid = (namespace.is_empty() || namespace.ends_with('/')) && !name.is_empty() && !name.contains('/');
    is_valid.then_some((namespace, name))
}

/// Authorizes the application for the current user. `rest` is the path below `/ui/vault/`.
///
/// # Errors
/// If the page does not exist, or the API is unavailable.
pub async fn show(ctx: &PageContext<'_>, rest: &str) -> Result<ScreenOutcome, ScreenError> {
    let (_, name) = provider_of(rest).ok_or(ScreenError::NotFound)?;
    let call = ApiCall::read(format!("identity/oidc/provider/{name}/authorize"));
    let call = PARAMETERS.iter().fold(call, |call, name| call.with(name, ctx.query.text(name)));
    let (address, state) = (ctx.query.text("redirect_uri"), ctx.query.text("state"));
    let (back, why) = match ctx.call_api(&call).await {
        Ok(response) => (with(address, &[("code", response["code"].as_str().unwrap_or_default()), ("state", state)]), String::new()),
        Err(api_error) => {
            let text = |name: &str| api_error.body[name].as_str().unwrap_or_default().to_owned();
            let (error, why) = (text("error"), text("error_description"));
            match error.as_str() {
                // Don't report these errors to the application: no policy allows the request, or the API is unavailable.
                "" => return Err(api_error.into()),
                MAX_AGE_VIOLATION => {
                    let to = crate::browser::url("/ui/sign-in", &[("to", &ctx.request.uri)]);
                    return Ok(ScreenOutcome::Redirect {
                        to,
                        message: "The application requires you to sign in again.".to_owned(),
                        cookies: Vec::new(),
                    });
                }
                code if REDIRECTED_ERRORS.contains(&code) => {
                    (with(address, &[("error", &error), ("error_description", &why), ("state", state)]), why)
                }
                _ => (None, why),
            }
        }
    };
    if let Some(back) = back {
        return Ok(ScreenOutcome::Raw(leading_to(&back)));
    }
    let body = html! {
        section.card {
            p.lead { "An application sent you here to sign in, but its request is invalid. Report this error to its operator:" }
            (parts::notice(StatusStyle::Bad, html! { @if why.is_empty() { "redirect_uri is not a valid URL" } @else { (why) } }))
            (parts::facts(&[("Provider", html! { (name) }), ("Client ID", html! { (ctx.query.text("client_id")) }), ("Redirect URI", html! { (address) })]))
            div.actions { (parts::button("/ui/", "Go to the start page")) }
        }
    };
    let mut screen = Screen::new(NavSection::External, "You are not signed in to the application", body);
    screen.status = 400;
    Ok(screen.into())
}
