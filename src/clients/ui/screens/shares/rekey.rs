//! Rekey: replaces the key shares with `sys/rekey`, or the recovery key shares with `sys/rekey-recovery-key` if the cluster uses
//! auto-unseal.

use maud::html;
use serde_json::{Value, json};

use super::{SERVER, ShareProgress, begin, go};
use crate::call::{ApiCall, ApiError};
use crate::input::{self, Input, InputKind};
use crate::page_context::{NavSection, PageContext, Screen, ScreenError, ScreenOutcome, texts};
use crate::parts::{self, StatusStyle};

/// Shows new key shares once, with a root token if there is one. `next` is the label and the address of the next step.
pub fn keys(response: &Value, next: (&str, &str)) -> Screen {
    let (shares, root) = (texts(&response["keys_base64"]), response["root_token"].as_str());
    let body = html! {
        (parts::notice(StatusStyle::Bad, html! { strong { "These are shown only once." } " Give each share to a different person" @if root.is_some() { ", and store the root token safely" } "." }))
        section.card data-once {
            dl.facts.keys {
                @for (at, share) in shares.iter().enumerate() {
                    @let name = format!("Key share {}", at + 1);
                    div { dt { (name) } dd { (parts::masked(&name, share)) } }
                }
                @if let Some(root) = root { div { dt { "Root token" } dd { (parts::masked("Root token", root)) } } }
            }
        }
        div.actions {
            form method="post" action="/ui/keys" data-download {
                input type="hidden" name="keys" value=(response.to_string());
                button.button type="submit" { "Download keys" }
            }
            (parts::stored(next.0, next.1))
        }
    };
    Screen::new(NavSection::External, "Keep these keys", body)
}

fn inputs(ctx: &PageContext<'_>) -> [Input; 3] {
    let now = |name: &str| ctx.seal[name].to_string();
    [
        Input::new("secret_shares", "Key shares", InputKind::Number).value(now("n")).required(),
        Input::new("secret_threshold", "Key threshold", InputKind::Number)
            .value(now("t"))
            .required()
            .help("Number of key shares required."),
        Input::new("require_verification", "Verify the new shares", InputKind::Flag)
            .value("yes")
            .help("The new shares become valid after enough of them have been submitted. This proves that none was lost."),
    ]
}

/// Handles a submitted form.
async fn sent(ctx: &PageContext<'_>, base: &str, status: &Value) -> Result<ScreenOutcome, ApiError> {
    let is_new = status["verification_nonce"].is_string();
    let here = format!("/ui/{}", ctx.path);
    if ctx.form.has("begin") {
        let (_, data) = input::read(&inputs(ctx), &ctx.form).map_err(|errors| ApiError::because(errors.join("; ")))?;
        ctx.call_api(&ApiCall::write(format!("{base}/init"), Value::Object(data))).await?;
        return Ok(go(&here));
    }
    if ctx.form.has("cancel") {
        ctx.call_api(&ApiCall {
            data: coffer_types::object(json!({ "nonce": ctx.form.text("nonce") })),
            ..ApiCall::delete(format!("{base}/init"))
        })
        .await?;
        return Ok(ScreenOutcome::Redirect {
            to: SERVER.1.to_owned(),
            message: "The key shares are unchanged.".to_owned(),
            cookies: Vec::new(),
        });
    }
    let share = json!({ "key": ctx.form.text("key").trim(), "nonce": ctx.form.text("nonce") });
    let response = ctx.call_api(&ApiCall::write(format!("{base}/{}", if is_new { "verify" } else { "update" }), share)).await?;
    let done = |message: &str| ScreenOutcome::Redirect { to: SERVER.1.to_owned(), message: message.to_owned(), cookies: Vec::new() };
    Ok(match (response["complete"] == true, is_new) {
        (false, _) => go(&here),
        (true, true) => done("The new key shares are valid now. The old ones are invalid."),
        (true, false) if texts(&response["keys_base64"]).is_empty() => done("The auto-unseal key was replaced."),
        (true, false) if response["verification_required"] == true => keys(&response, (&here, "Verify the new shares")).into(),
        (true, false) => keys(&response, (SERVER.1, "Done")).into(),
    })
}

/// Starts a rekey, accepts key shares, and shows the new ones.
///
/// # Errors
/// If the API does not return the progress.
pub async fn show(ctx: &PageContext<'_>) -> Result<ScreenOutcome, ScreenError> {
    let base = format!("sys/{}", ctx.path);
    let call = ApiCall::read(format!("{base}/init"));
    let mut status = ctx.call_api(&call).await?;
    let mut error = None;
    if ctx.is_sent() {
        match sent(ctx, &base, &status).await {
            Ok(shown) => return Ok(shown),
            Err(why) => error = Some(why),
        }
        status = ctx.call_api(&call).await?;
    }
    let number = |status: &Value, name: &str| status[name].as_u64().unwrap_or(0);
    let (title, at) = ("New key shares", format!("/ui/{}", ctx.path));
    if status["started"] != true {
        let about = "Replaces all key shares. The old ones become invalid. This requires as many of the old shares as unsealing.";
        let call = ApiCall::write(format!("{base}/init"), json!({ "secret_shares": ctx.seal["n"], "secret_threshold": ctx.seal["t"] }));
        return Ok(begin(ctx, title, about, &inputs(ctx), (error.as_ref(), call)));
    }
    let verifying = status["verification_nonce"].as_str();
    let back = if verifying.is_some() { ctx.call_api(&ApiCall::read(format!("{base}/verify"))).await? } else { Value::Null };
    let collecting = ShareProgress {
        title,
        about: match verifying {
            Some(_) => {
                "The new shares are created. They become valid after enough of them have been submitted here; until then, the old ones stay valid."
            }
            None => "Submit the current shares. The person who submits the last one sees the new shares.",
        },
        at: &at,
        provided: number(if verifying.is_some() { &back } else { &status }, "progress"),
        needed: if verifying.is_some() { number(&back, "t") } else { number(&status, "required") },
        nonce: verifying.or_else(|| status["nonce"].as_str()).unwrap_or_default(),
        error: error.as_ref(),
    };
    Ok(collecting.show(call))
}
