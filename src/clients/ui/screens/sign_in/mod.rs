//! Sign-in with a token or any auth method. The fields come from the login endpoint's schema.
//!
//! Not here: the methods (`methods`), second factors (`second_factor`), OIDC logins (`provider`).

mod methods;
mod provider;
mod second_factor;

use maud::html;
use percent_encoding::percent_decode_str;
use serde_json::Value;

pub use self::provider::{come_back, mount_of, test};
use super::go;
use crate::action_form::fill;
use crate::browser::{in_query, url};
use crate::call::{ApiCall, ApiError};
use crate::frame::own_address;
use crate::input::{self, Input, InputKind};
use crate::namespace;
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};
use crate::screens::replication::ReplicationStatus;
use crate::session::{Session, cookie};
use coffer_types::Secret;

/// Cookie with the last used auth method.
const METHOD: &str = "coffer-method";
/// Auth method whose users sign in at an identity provider.
const OIDC: &str = "oidc";

/// Redirects to the sign-in screen, and back afterwards.
///
/// # Errors
/// Never.
pub async fn ask(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    if ReplicationStatus::read(ctx).await.is_filling() || is_dr_secondary(ctx).await {
        return Ok(go("/ui/replication"));
    }
    let to = if ctx.is_sent() || ctx.path.is_empty() { "" } else { &ctx.request.uri };
    Ok(go(&url("/ui/sign-in", &[("to", to)])))
}

/// Shows the form, or signs the user in.
///
/// # Errors
/// If the API is unavailable.
pub async fn show(ctx: &PageContext<'_>, rest: &str) -> Result<ScreenOutcome, ScreenError> {
    if is_dr_secondary(ctx).await {
        return Ok(go("/ui/replication"));
    }
    if rest == "code" {
        return Ok(second_factor::show(ctx).await);
    }
    let last = ctx.request.cookie(METHOD).map(|name| percent_decode_str(name).decode_utf8_lossy());
    let method_name = ctx.form.get("with").or_else(|| ctx.query.get("with")).or(last.as_deref());
    let to = ctx.form.get("to").unwrap_or_else(|| ctx.query.text("to"));
    if !ctx.is_sent() {
        return Ok(form(ctx, method_name, to, None).await.into());
    }
    let methods = methods::all(ctx).await;
    let Some(method) = methods.iter().find(|method| method_name.is_none_or(|name| name == method.name)) else {
        let error = ApiError::because("this namespace doesn't list the method: choose another one");
        return Ok(form(ctx, None, to, Some(error)).await.into());
    };
    Ok(match log_in(ctx, method, to).await {
        Ok(shown) => shown.with_cookie(format!("{}; Max-Age=31536000", cookie(METHOD, &in_query(&method.name), ctx.request))),
        Err(error) => form(ctx, method_name, to, Some(error)).await.into(),
    })
}

/// Renders the fields of the method `method_name`, with the error of the last attempt.
async fn form(ctx: &PageContext<'_>, method_name: Option<&str>, to: &str, error: Option<ApiError>) -> Screen {
    let methods = methods::all(ctx).await;
    let method = methods.iter().find(|method| Some(method.name.as_str()) == method_name).unwrap_or(&methods[0]);
    let replication = ReplicationStatus::read(ctx).await;
    let body = html! {
        section.card.form.sign-in {
            @if let Some(error) = &error { (failed(error)) }
            form method="get" action="/ui/sign-in" {
                @if !to.is_empty() { input type="hidden" name="to" value=(to); }
                div.field {
                    label for="with" { "Method" }
                    div.joined {
                        // Keep the focus here after the user has chosen a method.
                        select id="with" name="with" data-submit autofocus[ctx.query.has("with") && !ctx.is_sent()] {
                            @for one in &methods { option value=(one.name) selected[one.name == method.name] { (one.label) } }
                        }
                        button.button type="submit" data-without-script { "Choose" }
                    }
                }
            }
            form method="post" action="/ui/sign-in" data-leaves data-focus {
                input type="hidden" name="with" value=(method.name);
                input type="hidden" name="to" value=(to);
                (input::show_all(&method.inputs, ctx.is_sent().then_some(&ctx.form)))
                (input::show(&namespace_input(ctx), None))
                @if method.kind != "token" {
                    details.more { summary { "More options" } (input::show(&mount_path(ctx, method), None)) }
                }
                div.actions { button.button.main type="submit" { "Sign in" @if method.kind == OIDC { " with the provider" } } }
            }
            @if replication.is_secondary() { p.help { "This cluster is a secondary: sign in with the same password as on the primary." } }
        }
    };
    let mut screen = Screen::new(NavSection::External, title(ctx), body);
    if error.is_some() {
        screen.status = 403;
    }
    screen
}

/// A DR secondary has no logins. Its status has the way to a promotion.
async fn is_dr_secondary(ctx: &PageContext<'_>) -> bool {
    ctx.node.is_secondary() && ReplicationStatus::of_type(ctx, true).await.is_secondary()
}

fn title(ctx: &PageContext<'_>) -> String {
    format!("Sign in to {}", if ctx.cluster().is_empty() { "Coffer" } else { ctx.cluster() })
}

fn failed(error: &ApiError) -> maud::Html {
    parts::notice(StatusStyle::Bad, html! { "Authentication failed: " (error.text()) })
}

fn namespace_input(ctx: &PageContext<'_>) -> Input {
    let name = if ctx.namespace.is_empty() { "" } else { namespace::name(&ctx.namespace) };
    Input::new(namespace::PARAMETER, "Namespace", InputKind::Line).value(name).help("Empty for the root namespace.")
}

fn mount_path(ctx: &PageContext<'_>, method: &methods::Method) -> Input {
    Input::new("mount", "Mount path", InputKind::Line)
        .value(ctx.form.get("mount").or_else(|| ctx.query.get("mount")).unwrap_or(&method.mount))
        .help("Required if the auth method is not mounted at its default path.")
}

async fn log_in(ctx: &PageContext<'_>, method: &methods::Method, to: &str) -> Result<ScreenOutcome, ApiError> {
    let (path, data) = input::read(&method.inputs, &ctx.form).map_err(|errors| ApiError::because(errors.join("; ")))?;
    if method.kind == "token" {
        let token = data.get("token").and_then(Value::as_str).unwrap_or_default().trim().to_owned();
        return enter(ctx, token.into(), false, to).await;
    }
    let mount = ctx.form.get("mount").unwrap_or(&method.mount).trim_matches('/');
    if method.kind == OIDC {
        return provider::begin(ctx, mount, data, to).await;
    }
    let below = fill(method.pattern, &path).ok_or_else(|| ApiError::because("a field is missing"))?;
    let response = ctx.call_with_token(&ApiCall::write(format!("auth/{mount}/{below}"), Value::Object(data)), None).await?;
    go_on(ctx, &response, to).await
}

/// Handles the response to a login: shows the form for a second factor, or redirects to `to`.
async fn go_on(ctx: &PageContext<'_>, response: &Value, to: &str) -> Result<ScreenOutcome, ApiError> {
    let auth = &response["auth"];
    if let Some(screen) = second_factor::ask(ctx, &auth["mfa_requirement"], to, None) {
        return Ok(screen.into());
    }
    enter(ctx, auth["client_token"].as_str().unwrap_or_default().to_owned().into(), true, to).await
}

/// Creates a session for `token`. `is_own`: see [`Session`].
async fn enter(ctx: &PageContext<'_>, token: Secret<String>, is_own: bool, to: &str) -> Result<ScreenOutcome, ApiError> {
    let token_info = ctx
        .call_with_token(&ApiCall::read("auth/token/lookup-self"), Some(&token))
        .await
        .map_err(|error| if !is_own && error.status == 403 { ApiError::because("this token is invalid in this cluster") } else { error })?;
    let token_info = &token_info["data"];
    let token_namespace = token_info["namespace_path"].as_str().unwrap_or_default().to_owned();
    // A token is valid in its own namespace and below.
    let namespace = if ctx.namespace.starts_with(&token_namespace) { &ctx.namespace } else { &token_namespace };
    let to = namespace::in_address(&own_address(to), namespace);
    let session = Session {
        name: token_info["display_name"].as_str().unwrap_or("somebody").to_owned(),
        is_own,
        renew_at: Session::renewal(ctx.node.now(), token_info["ttl"].as_u64().unwrap_or(0), token_info["renewable"] == true),
        namespace: token_namespace.clone(),
        token,
    };
    let session_cookie = session.cookie(ctx.node, ctx.request, ctx.cluster_id());
    let session_cookie =
        session_cookie.ok_or_else(|| ApiError::because("this token is too long for a browser cookie: use it with the command line"))?;
    Ok(ScreenOutcome::Redirect { to, message: String::new(), cookies: vec![session_cookie] })
}

/// Signs out. Revokes a token that the sign-in created.
///
/// # Errors
/// Never.
pub async fn end(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    if ctx.session.as_ref().is_some_and(|session| session.is_own) {
        // Ignore errors: the token may have expired, and the session ends in any case.
        let _ = ctx.call_api(&ApiCall::write("auth/token/revoke-self", Value::Null)).await;
    }
    let cookies = vec![Session::forget(ctx.request, ctx.cluster_id())];
    Ok(ScreenOutcome::Redirect { to: "/ui/sign-in".to_owned(), message: "You are signed out.".to_owned(), cookies })
}
