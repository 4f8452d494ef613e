//! Root token generation with key shares: `sys/generate-root`. The user who starts it gets a one-time password, which decodes the result.

use maud::html;
use serde_json::{Value, json};

use super::{SERVER, ShareProgress, begin, go};
use crate::call::{ApiCall, ApiError};
use crate::input::{self, Input, InputKind};
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome};
use crate::parts::{self, StatusStyle};
use coffer_types::Secret;

const ATTEMPT: &str = "sys/generate-root/attempt";
const PAGE: &str = "/ui/generate-root";
const TITLE: &str = "A new root token";

fn screen(body: maud::Html) -> ScreenOutcome {
    Screen::new(NavSection::Status, TITLE, body).breadcrumb(SERVER.0, SERVER.1).into()
}

/// Renders the form that decodes the token with the one-time password. `error` is the error of the last attempt.
fn encoded(token: &str, error: Option<&ApiError>) -> ScreenOutcome {
    screen(html! {
        section.card.form data-once {
            p.lead { "The token is encrypted with the password that was shown at the start. Enter that password to decrypt it, or send this text to the person who has it. It is shown only once." }
            @if let Some(error) = error { (parts::notice(StatusStyle::Bad, html! { (error.text()) })) }
            dl.facts { div { dt { "Encoded token" } dd { (parts::masked("Encoded token", token)) } } }
            form method="post" action=(PAGE) {
                input type="hidden" name="encoded" value=(token);
                (input::show(&Input::new("otp", "One-time password", InputKind::Secret).required(), None))
                div.actions { button.button.main type="submit" { "Decode the token" } (parts::button(SERVER.1, "Done")) }
            }
        }
    })
}

/// Any password of the right length decodes to some text, so only a lookup proves it.
async fn decode(ctx: &PageContext<'_>, fields: Value) -> Result<Secret<String>, ApiError> {
    let response = ctx.call_api(&ApiCall::write("sys/decode-token", fields)).await?;
    let root = Secret::new(response["data"]["token"].as_str().unwrap_or_default().to_owned());
    let lookup = ApiCall { namespace: Some(String::new()), ..ApiCall::read("auth/token/lookup-self") };
    match ctx.call_with_token(&lookup, Some(&root)).await {
        Err(error) if (400..500).contains(&error.status) => Err(ApiError::because("The one-time password is wrong. Try again.")),
        looked_up => looked_up.map(|_| root),
    }
}

async fn sent(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ApiError> {
    let (form, once) = (&ctx.form, "This is shown once.");
    if form.has("begin") {
        let response = ctx.call_api(&ApiCall::write(ATTEMPT, Value::Null)).await?;
        let otp = response["otp"].as_str().unwrap_or_default();
        return Ok(screen(html! {
            (parts::notice(StatusStyle::Bad, html! { strong { (once) } " It decrypts the token at the end: store it, and don't share it with the people who submit key shares." }))
            section.card data-once { dl.facts { div { dt { "One-time password" } dd { (parts::masked("One-time password", otp)) } } } }
            div.actions { (parts::stored(PAGE, "Continue to the shares")) }
        }));
    }
    if form.has("cancel") {
        ctx.call_api(&ApiCall { data: coffer_types::object(json!({ "nonce": form.text("nonce") })), ..ApiCall::delete(ATTEMPT) }).await?;
        return Ok(ScreenOutcome::Redirect { to: SERVER.1.to_owned(), message: "No token was created.".to_owned(), cookies: Vec::new() });
    }
    if let Some(token) = form.get("encoded") {
        let sent = json!({ "encoded_token": token, "otp": form.text("otp").trim() });
        return Ok(match decode(ctx, sent).await {
            Err(error) => encoded(token, Some(&error)),
            Ok(root) => screen(html! {
                (parts::notice(StatusStyle::Bad, html! { strong { (once) } " It allows everything and doesn't expire: revoke it when you are done." }))
                section.card data-once { dl.facts { div { dt { "Root token" } dd { (parts::masked("Root token", root.expose())) } } } }
                div.actions { (parts::stored(SERVER.1, "Done")) }
            }),
        });
    }
    let share = json!({ "key": form.text("key").trim(), "nonce": form.text("nonce") });
    let response = ctx.call_api(&ApiCall::write("sys/generate-root/update", share)).await?;
    Ok(if response["complete"] == true { encoded(response["encoded_token"].as_str().unwrap_or_default(), None) } else { go(PAGE) })
}

/// Starts the generation, accepts key shares, and decodes the result.
///
/// # Errors
/// If the API does not return the progress.
pub async fn show(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    let error = if ctx.is_sent() {
        match sent(ctx).await {
            Ok(shown) => return Ok(shown),
            Err(error) => Some(error),
        }
    } else {
        None
    };
    let call = ApiCall::read(ATTEMPT);
    let status = ctx.call_api(&call).await?;
    if status["started"] != true {
        let about = "Creates a root token, for example if all others are lost. This requires as many key shares as unsealing, and is recorded in the audit log.";
        return Ok(begin(ctx, TITLE, about, &[], (error.as_ref(), ApiCall::write(ATTEMPT, Value::Null))));
    }
    let collecting = ShareProgress {
        title: TITLE,
        about: "Someone has requested a root token. Submit your key share only if you know who it is and why.",
        at: PAGE,
        provided: status["progress"].as_u64().unwrap_or(0),
        needed: status["required"].as_u64().unwrap_or(0),
        nonce: status["nonce"].as_str().unwrap_or_default(),
        error: error.as_ref(),
    };
    Ok(collecting.show(call))
}
