//! Request handling for pages: session, screen or error page, and security headers.

mod layout;
mod namespace_menu;

use maud::{DOCTYPE, Html, html};
use serde_json::Value;

use self::layout::{LIGHT, load_frame_data, render_page, render_status};
use super::browser::{Request, Response, in_query, url};
use super::call::{ApiCall, ApiError};
use super::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome};
use super::parts::{self, StatusStyle};
use super::screens::replication::REMEMBERED;
use super::session::{Session, cookie};
use super::{Node, Ui, UiResponse, assets, namespace, screens};
use coffer_types::limits::BODY_BYTES_FREE;

/// Content security policy: allows only resources of this server, no inline scripts or styles, and no frames.
const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; \
                      base-uri 'none'; frame-ancestors 'none'";

/// Cookie with a message to show after the next page load.
const MESSAGE_COOKIE: &str = "coffer-said";
/// Cookie with `light` or `dark`, if the user has chosen a theme.
const THEME: &str = "coffer-theme";
const EXPIRED: &str = "Your session has expired. Sign in again to continue.";

/// Error text of the API while no node is active.
const NO_ACTIVE: &str = "active cluster node not found";

/// Error text of the API for a namespace that an operator has locked.
const LOCKED: &str = "locked by an administrator";

/// Handles one request.
pub async fn handle(ui: &Ui, node: &dyn Node, request: &Request) -> UiResponse {
    let plain = |status, text: &'static str| UiResponse::Page(secured(Response::new(status, "text/plain; charset=utf-8", text)));
    let Some(path) = request.path() else { return plain(400, "The address is not UTF-8.\n") };
    if let Some(asset) = assets::find(&path) {
        return UiResponse::Page(asset);
    }
    if path == REMEMBERED {
        return UiResponse::Page(secured(Response::new(200, "application/json", ui.history.encode())));
    }
    match request.method.as_str() {
        "GET" | "HEAD" => {}
        "POST" if request.is_from_own_page() || screens::takes_from_elsewhere(&path) => {}
        "POST" => return plain(403, "The request was rejected: the form was sent by another site.\n"),
        _ => return plain(405, "Only GET and POST are supported.\n"),
    }
    let (named_namespace, within) = namespace::take(request);
    let (original, request) = (request, &within);
    let seal_request = Request { method: "GET".to_owned(), uri: "/v1/sys/seal-status".to_owned(), ..Request::default() };
    let seal: Value = serde_json::from_slice(&node.call(seal_request).await.body).unwrap_or_default();
    let session = Session::of(node, request, seal["cluster_id"].as_str().unwrap_or_default());
    // Browsers omit the session cookie when they follow a link from another site, and send it when our own page leads to the same address.
    if session.is_none() && request.method == "GET" && request.is_from_elsewhere() && seal["sealed"] == false {
        return UiResponse::Page(secured(leading_to(&original.uri)));
    }
    if session.is_none() && request.body.len() > BODY_BYTES_FREE {
        return plain(413, "The request is too large for a user who is not signed in.\n");
    }
    let is_sent = request.method == "POST";
    let form = if is_sent { request.form() } else { Default::default() };
    let query = request.query();
    let namespace = screens::namespace_of(&path, &query, &form).or(named_namespace);
    let namespace = namespace.or_else(|| Some(session.as_ref()?.namespace.clone())).unwrap_or_default();
    let (controlled, health) = Default::default();
    let mut ctx = PageContext { ui, node, request, namespace, path, query, form, session, seal, controlled, health };
    // This response never redirects: the open page may have unsaved input.
    if ctx.path == LIGHT {
        if ctx.seal["sealed"] != false {
            return plain(503, "The server is sealed.\n");
        }
        return UiResponse::Page(secured(html_page(200, render_status(&ctx).await, &ctx.namespace)));
    }
    let renewed = renew(&mut ctx).await;
    let outcome = match screens::show(&ctx).await {
        // The node was upgraded since the page was loaded. After a redirect, the script loads the page again.
        Ok(ScreenOutcome::Screen(_)) if ctx.query.get("part").is_some_and(|version| version != *assets::VERSION) => screens::go("/ui/"),
        Ok(outcome) => outcome,
        Err(stop) => stopped(&ctx, stop).await,
    };
    let outcome = screens::approvals::offer(&ctx, outcome);
    let around = load_frame_data(&ctx, &outcome).await;
    // Some screens need no token, and would hide that the session has expired.
    let is_over = ctx.session.is_some()
        && matches!(outcome, ScreenOutcome::Screen(_))
        && around.rights.is_unknown()
        && !around.replication.is_filling();
    let outcome = if is_over && ctx.is_over().await { sign_in_again(&ctx) } else { outcome };
    let mut response = match outcome {
        ScreenOutcome::OfApi(call) => return UiResponse::OfApi(ctx.request_of(&call)),
        ScreenOutcome::Raw(response) => response,
        ScreenOutcome::Part(part) => html_page(200, part, &ctx.namespace),
        ScreenOutcome::Redirect { to, message, cookies } => {
            // Scripts cannot read the address of a redirect.
            let status = if request.header("x-coffer-script").is_some() { 204 } else { 303 };
            let go = Response::new(status, "text/plain", "").with("location", namespace::in_address(&to, &ctx.namespace));
            let message =
                (!message.is_empty()).then(|| cookie(MESSAGE_COOKIE, &in_query(&message.chars().take(1000).collect::<String>()), request));
            cookies.into_iter().chain(message).fold(go, |go, cookie| go.with("set-cookie", cookie))
        }
        ScreenOutcome::Screen(screen) => {
            let (status, cookies) = (screen.status, screen.cookies.clone());
            let page = html_page(status, render_page(&ctx, screen, &around), &ctx.namespace);
            // The message is for the next page that the user opens.
            let message = request.cookie(MESSAGE_COOKIE).filter(|_| !ctx.is_refresh());
            let read = message.map(|_| format!("{}; Max-Age=0", cookie(MESSAGE_COOKIE, "", request)));
            cookies.into_iter().chain(read).fold(page, |page, cookie| page.with("set-cookie", cookie))
        }
    };
    if let Some(cookie) = renewed {
        // Insert first, so that a session cookie of the screen takes precedence.
        response.headers.insert(0, ("set-cookie".to_owned(), cookie.into_bytes()));
    }
    UiResponse::Page(secured(response))
}

fn html_page(status: u16, page: Html, namespace: &str) -> Response {
    Response::new(status, "text/html; charset=utf-8", namespace::in_page(page.into_string(), namespace))
}

fn secured(response: Response) -> Response {
    response
        .with("cache-control", "no-store")
        .with("strict-transport-security", "max-age=31536000; includeSubDomains")
        .with("content-security-policy", POLICY)
        .with("referrer-policy", "same-origin")
        .with("x-content-type-options", "nosniff")
        .with("cross-origin-opener-policy", "same-origin")
        .with("cross-origin-resource-policy", "same-origin")
}

/// Returns a page that leads to `url` by itself, like a link. After a form, browsers would treat a redirect as part of the submission, and
/// [`POLICY`] allows submissions to this server only.
pub fn leading_to(url: &str) -> Response {
    let page = html! {
        (DOCTYPE)
        html lang="en" { head { meta charset="utf-8"; title { "Coffer" } meta http-equiv="refresh" content=(format!("0;url={url}")); } body { a href=(url) { "Continue" } } }
    };
    html_page(200, page, "")
}

/// Renews the token of an active user. Returns the new session cookie if the renewal succeeded.
async fn renew(ctx: &mut PageContext<'_>) -> Option<String> {
    let due = ctx.session.as_ref()?.renew_at.filter(|at| *at <= ctx.node.now() && !ctx.is_refresh())?;
    let response = ctx.call_api(&ApiCall::write("auth/token/renew-self", Value::Null)).await;
    let session = ctx.session.as_mut()?;
    session.renew_at = response.ok().and_then(|response| {
        let ttl = response["auth"]["lease_duration"].as_u64()?;
        // Near its maximum TTL, a token gets shorter renewals: then stop renewing.
        Session::renewal(ctx.node.now(), ttl, response["auth"]["renewable"] == true).filter(|next| next.0 > due.0 + 10_000)
    });
    let session = ctx.session.clone()?;
    session.cookie(ctx.node, ctx.request, ctx.cluster_id())
}

/// Redirects to the sign-in screen, and back afterwards.
fn sign_in_again(ctx: &PageContext<'_>) -> ScreenOutcome {
    let to = url("/ui/sign-in", &[("to", if ctx.is_sent() { "" } else { &ctx.request.uri })]);
    let message = if ctx.session.is_some() { EXPIRED } else { "" };
    ScreenOutcome::Redirect { to, message: message.to_owned(), cookies: vec![Session::forget(ctx.request, ctx.cluster_id())] }
}

/// Renders the error page.
async fn stopped(ctx: &PageContext<'_>, stop: ScreenError) -> ScreenOutcome {
    let error = match stop {
        ScreenError::NotFound => ApiError { status: 404, errors: vec!["This page does not exist.".to_owned()], ..ApiError::default() },
        ScreenError::Refused(error) => error,
    };
    if error.status == 403 && ctx.is_over().await {
        return sign_in_again(ctx);
    }
    // Engines can reject a request with status 500, but then a retry doesn't help.
    let is_locked = error.text().contains(LOCKED);
    let is_passing = !is_locked && error.status >= 429 && (error.status != 500 || error.text().contains(NO_ACTIVE));
    let (title, text) = match error.status {
        403 => ("You don't have permission", "No policy of your token allows it."),
        404 => ("Nothing is here", "It may have been deleted or renamed."),
        _ if is_locked => ("This namespace is locked", "Requests are rejected until an operator unlocks it."),
        _ if !is_passing => ("The request failed", "The server returned this error:"),
        _ => ("The cluster is unavailable", "This page retries automatically."),
    };
    // The namespace of the page may not exist.
    let home =
        ctx.session.as_ref().filter(|session| session.namespace != ctx.namespace).map_or("", |session| namespace::name(&session.namespace));
    let body = html! {
        section.card data-retry[is_passing && !ctx.is_sent()] {
            p.lead { (text) }
            (parts::notice(if is_passing { StatusStyle::Busy } else { StatusStyle::Bad }, html! { (error.text()) @if !error.path.is_empty() { " " code { (error.path) } } }))
            div.actions { (parts::button(&url("/ui/", &[(namespace::PARAMETER, home)]), "Go to the start page")) }
        }
    };
    let mut screen = Screen::new(NavSection::External, title, body);
    screen.status = error.status;
    screen.into()
}

/// Changes the theme in this browser, then redirects back.
pub fn change_theme(ctx: &PageContext<'_>) -> ScreenOutcome {
    let theme = ctx.form.text("theme");
    let is_valid = ["light", "dark"].contains(&theme);
    let theme_cookie = cookie(THEME, if is_valid { theme } else { "" }, ctx.request);
    let cookies = vec![format!("{theme_cookie}; Max-Age={}", if is_valid { 31_536_000 } else { 0 })];
    ScreenOutcome::Redirect { to: own_address(ctx.form.text("to")), message: String::new(), cookies }
}

/// Returns `to` if it is an address of the web interface.
pub fn own_address(to: &str) -> String {
    let is_own = to.starts_with("/ui/") && !to.contains(['\\', '\n', '\r']);
    (if is_own { to } else { "/ui/" }).to_owned()
}
