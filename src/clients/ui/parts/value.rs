//! Values of API responses. Secrets are masked and can be copied without being shown.

use maud::{Html, html};
use qrcode::{Color, QrCode};
use serde_json::Value;

use super::{copy_button, duration, moment, pem};
use coffer_types::{Timestamp, Ttl};

/// Response fields that contain credentials.
const SECRET: &[&str] = &[
    "token",
    "client_token",
    "wrapping_token",
    "secret_id",
    "private_key",
    "plaintext",
    "password",
    "random_bytes",
    "root_token",
    "key",
    "backup",
    "encoded_token",
    "otp",
    "barcode",
    "secret_key",
    "client_secret",
    "private_key_data",
    "security_token",
    "unlock_key",
];

/// Start of the URL of a TOTP key.
const OTP_URL: &str = "otpauth://";

/// Width of the white margin of a QR code, in modules (ISO/IEC 18004).
const QR_MARGIN: usize = 4;

/// Reports whether the value of a field is masked. Below `keys`, exported keys are text, and keys that stay in the engine are represented
/// by their creation times.
fn is_secret(inside: &str, name: &str, value: &Value) -> bool {
    let gives_access =
        SECRET.contains(&name) || inside == "keys" && value.as_str().is_some_and(|text| Timestamp::parse_rfc3339(text).is_none());
    gives_access && value.as_str().is_some_and(|text| !text.is_empty())
}

/// Reports whether a response contains credentials.
pub fn has_secret(content: &Value) -> bool {
    fn inside(above: &str, name: &str, content: &Value) -> bool {
        match content {
            Value::Array(items) => items.iter().any(|item| inside(above, name, item)),
            Value::Object(members) => members.iter().any(|(key, member)| inside(name, key, member)),
            _ => is_secret(above, name, content),
        }
    }
    inside("", "", content)
}

/// Renders a masked text, which can be revealed, and copied without that. Works without scripts.
pub fn masked(name: &str, text: &str) -> Html {
    html! {
        span.masked data-value {
            details {
                summary aria-label=(format!("Show {name}")) { span.dots aria-hidden="true" { "••••••••••••" } }
                // HTML ignores a line break at the start of a `pre`.
                pre data-text { "\n" (text) }
            }
            (copy_button(&format!("Copy {name}")))
        }
    }
}

/// Renders the value of the field `name`.
pub fn value(name: &str, content: &Value) -> Html {
    inside("", name, content)
}

/// Renders the value of the field `name` for use elsewhere, such as a ciphertext: short texts get a copy button too.
pub fn copyable(name: &str, content: &Value) -> Html {
    let is_plain =
        |text: &&str| !text.is_empty() && !text.contains('\n') && !text.starts_with(OTP_URL) && Timestamp::parse_rfc3339(text).is_none();
    match content.as_str().filter(is_plain) {
        Some(text) if !is_secret("", name, content) => {
            html! { div.copied data-value { span.text data-text { (text) } (copy_button(&format!("Copy {name}"))) } }
        }
        _ => value(name, content),
    }
}

fn is_duration(name: &str) -> bool {
    ["ttl", "duration", "period", "delete_version_after"].iter().any(|end| name.ends_with(end))
}

fn inside(above: &str, name: &str, content: &Value) -> Html {
    match content {
        Value::Null => html! { span.faint { "–" } },
        Value::Bool(flag) => html! { (if *flag { "yes" } else { "no" }) },
        Value::Number(number) => match number.as_u64().filter(|seconds| *seconds > 0 && is_duration(name)) {
            Some(seconds) => html! { (duration(seconds)) },
            None => html! { (number) },
        },
        Value::String(text)
            if is_duration(name)
                && text.ends_with("m0s")
                && let Ok(ttl @ Ttl(1..)) = Ttl::parse(text) =>
        {
            html! { (duration(ttl.0)) }
        }
        // TOTP key for an authenticator app, which scans a QR code.
        Value::String(text) if text.starts_with(OTP_URL) => html! {
            (masked(name, text))
            @if let Some(code) = qr(text) { details.more { summary { "Show as QR code" } (code) } }
        },
        Value::String(text) if is_secret(above, name, content) => html! {
            (masked(name, text))
            @if name == "private_key" && text.starts_with("-----BEGIN") { div.actions { (pem::download_button("Download private key", "private-key", text)) } }
        },
        Value::String(text) if text.is_empty() => html! { span.faint { "–" } },
        Value::String(text) if Timestamp::parse_rfc3339(text).is_some() => moment(text),
        Value::String(text) if text.contains('\n') => pem::certificates(name, text).unwrap_or_else(|| {
            html! { div.copied data-value { pre.text data-text tabindex="0" { "\n" (text) } (copy_button(&format!("Copy {name}"))) } }
        }),
        Value::String(text) => html! { span.text { (text) } },
        Value::Array(items) if items.is_empty() => html! { span.faint { "none" } },
        Value::Array(items) => html! { ul.values { @for item in items { li { (inside(above, name, item)) } } } },
        Value::Object(members) if members.is_empty() => html! { span.faint { "none" } },
        Value::Object(members) => html! {
            dl.facts.inner { @for (key, member) in members { div { dt { (key) } dd { (inside(name, key, member)) } } } }
        },
    }
}

/// Renders `text` as a QR code, black on white in any theme. Returns `None` if the text is too long.
fn qr(text: &str) -> Option<Html> {
    let code = QrCode::new(text).ok()?;
    let (width, colors) = (code.width(), code.to_colors());
    let dark = colors.iter().enumerate().filter(|(_, color)| **color == Color::Dark);
    let path: String = dark.map(|(at, _)| format!("M{} {}h1v1h-1z", at % width + QR_MARGIN, at / width + QR_MARGIN)).collect();
    let side = width + 2 * QR_MARGIN;
    Some(html! {
        svg viewBox=(format!("0 0 {side} {side}")) width="240" height="240" role="img" aria-label="QR code" shape-rendering="crispEdges" {
            rect width=(side) height=(side) fill="white" {}
            path d=(path) fill="black" {}
        }
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn totp_keys_have_a_qr_code() {
        let content = value("url", &json!("otpauth://totp/a?secret=B")).into_string();
        assert!(content.contains("<svg") && content.contains("masked"), "{content}");
    }

    #[test]
    fn results_can_be_copied_and_credentials_stay_masked() {
        for (name, text, is_masked) in [("ciphertext", "vault:v1:a", false), ("password", "a", true), ("url", "otpauth://totp/a", true)] {
            let content = copyable(name, &json!(text)).into_string();
            assert_eq!((content.matches("data-copy").count(), content.contains("masked")), (1, is_masked), "{content}");
        }
    }

    #[test]
    fn durations_keep_their_unit() {
        for (seconds, expected) in [(0, "0"), (90, "90 s"), (3600, "1 h"), (5400, "90 min"), (86_400, "1 day"), (2_764_800, "32 days")] {
            assert_eq!(value("max_ttl", &json!(seconds)).into_string(), expected);
        }
    }

    #[test]
    fn credentials_are_masked() {
        for (name, content, expected) in [
            ("token", json!("hvs.a"), true),
            ("token", json!(""), false),
            ("token_type", json!("service"), false),
            ("keys", json!({ "1": "c2VjcmV0" }), true),
            ("keys", json!({ "1": "2026-02-11T08:14:03.511Z" }), false),
            ("data", json!([{ "secret_id": "x" }]), true),
        ] {
            assert_eq!(value(name, &content).into_string().contains("masked"), expected, "{name} {content}");
        }
    }
}
