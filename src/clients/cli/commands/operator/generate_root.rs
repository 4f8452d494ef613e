//! `operator generate-root`: creates a root token with a threshold of unseal keys.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use serde_json::{Map, Value, json};

use crate::args::Flag;
use crate::call::ApiCall;
use crate::client::Client;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::output::{table, value::go_text};
use crate::{fields, prompt};

pub const COMMANDS: &[Command] = &[Command {
    name: "operator generate-root",
    summary: "Generate a root token with unseal keys",
    arguments: "[KEY]",
    examples: &[
        "operator generate-root -init",
        "operator generate-root",
        "operator generate-root -decode=ENCODED -otp=OTP",
        "operator generate-root -dr-token -init",
    ],
    flags: &[
        Flag::switch("init", "Begin."),
        Flag::switch("cancel", "Cancel the running generation."),
        Flag::switch("status", "Show the progress."),
        Flag::switch("generate-otp", "Print a one-time password for -init."),
        Flag::text("otp", "The one-time password, with -init or -decode."),
        Flag::text("decode", "The encoded token to decode with -otp."),
        Flag::text("pgp-key", "File with the PGP key to encrypt the token with, instead of -otp."),
        Flag::text("nonce", "Nonce of the running generation. Required with a key from standard input."),
        Flag::switch("dr-token", "Generate a token for operations on a DR secondary."),
        Flag::switch("recovery-token", "Generate a token for recovery mode."),
    ],
    prints: OutputKind::Format,
    run: generate_root,
}];

fn family(run: &Invocation) -> &'static str {
    if run.is("dr-token") {
        "sys/replication/dr/secondary/generate-operation-token"
    } else if run.is("recovery-token") {
        "sys/generate-recovery-token"
    } else {
        "sys/generate-root"
    }
}

fn generate_root(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 1)?;
    if let Some(encoded) = run.text("decode").map(str::to_owned) {
        return decode(run, &encoded);
    }
    let family = family(run);
    let attempt = format!("{family}/attempt");
    if run.is("generate-otp") {
        let length = otp_length(&run.client()?, &attempt)?;
        run.print(&new_otp(length)?);
        return Ok(Ending::Complete);
    }
    if run.is("init") {
        return init(run, &attempt);
    }
    if run.is("cancel") {
        run.run_action(&ApiCall::delete(attempt).with_some("nonce", run.text("nonce")), "Error canceling root token generation")?;
        run.print_message("Success! Root token generation canceled (if it was started)");
        return Ok(Ending::Complete);
    }
    if run.is("status") {
        let status = run.run_call(&ApiCall::get(attempt), "Error getting root generation status")?.unwrap_or_default();
        print_status(run, &status);
        return Ok(Ending::Complete);
    }
    provide(run, family)
}

fn otp_length(client: &Client, attempt: &str) -> Result<usize, Failure> {
    let status =
        client.envelope(&ApiCall::get(attempt)).map_err(|error| error.during("Error getting root generation status"))?.unwrap_or_default();
    Ok(status
        .get("otp_length")
        .and_then(Value::as_u64)
        .and_then(|length| usize::try_from(length).ok())
        .filter(|length| *length > 0 && *length < 4096)
        .unwrap_or(28))
}

/// Generates a random password of letters and digits.
fn new_otp(length: usize) -> Result<String, Failure> {
    const LETTERS: &[u8] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    let mut otp = String::with_capacity(length);
    let mut noise = [0_u8; 64];
    while otp.len() < length {
        getrandom::fill(&mut noise).map_err(|error| Failure::local(format!("Error generating OTP: {error}")))?;
        // Rejection sampling: 248 = 4 * 62. Larger bytes would make the first letters more likely.
        let unbiased = noise.iter().filter(|byte| **byte < 248).map(|byte| char::from(LETTERS[usize::from(*byte) % LETTERS.len()]));
        otp.extend(unbiased.take(length - otp.len()));
    }
    Ok(otp)
}

fn init(run: &mut Invocation, attempt: &str) -> Outcome {
    let client = run.client()?;
    let mut body = Map::new();
    if let Some(file) = run.text("pgp-key") {
        body.insert("pgp_key".into(), super::pgp_key::pgp_key(file)?.into());
    } else if let Some(otp) = run.text("otp") {
        body.insert("otp".into(), otp.into());
    }
    let status = client
        .envelope(&ApiCall::put(attempt, Value::Object(body)))
        .map_err(|error| super::with_access_hint(error.during("Error initializing root generation"), "generate-root"))?
        .unwrap_or_default();
    if !run.is_structured() && status.get("otp").and_then(Value::as_str).is_some_and(|otp| !otp.is_empty()) {
        run.warn("A One-Time-Password has been generated for you and is shown in the OTP field.\nIt is required to decode the token at the end, and cannot be shown again.\n");
    }
    print_status(run, &status);
    Ok(Ending::Complete)
}

fn provide(run: &mut Invocation, family: &str) -> Outcome {
    let client = run.client()?;
    let attempt = format!("{family}/attempt");
    let status =
        client.envelope(&ApiCall::get(&attempt)).map_err(|error| error.during("Error getting root generation status"))?.unwrap_or_default();
    if !status.get("started").and_then(Value::as_bool).unwrap_or(false) {
        let dr_token = if run.is("dr-token") { "-dr-token " } else { "" };
        return Err(Failure::local(format!(
            "No root generation is in progress. Start a root generation by running\n\"{} operator generate-root {dr_token}-init\".",
            run.program
        )));
    }
    let nonce = match run.text("nonce") {
        Some(nonce) => nonce.to_owned(),
        None => status.get("nonce").map(go_text).unwrap_or_default(),
    };
    let key = match run.arg(0).trim() {
        "" => {
            if prompt::is_terminal() {
                run.warn(&format!("Operation nonce: {nonce}"));
            }
            prompt::secret("Unseal Key (will be hidden): ", run.may_ask())?.expose().clone()
        }
        "-" => prompt::secret("", true)?.expose().clone(),
        given => given.to_owned(),
    };
    let call = ApiCall::put(format!("{family}/update"), json!({ "key": key, "nonce": nonce }));
    let status = client.envelope(&call).map_err(|error| error.during("Error posting unseal key"))?.unwrap_or_default();
    print_status(run, &status);
    Ok(Ending::Complete)
}

fn print_status(run: &Invocation, status: &Map<String, Value>) {
    if ["otp", "encoded_token", "encoded_root_token"].iter().any(|name| !fields::text(status, name).is_empty()) {
        run.stdout.expect_one_time_secret();
    }
    if run.is_structured() {
        run.print_structured(&Value::Object(status.clone()));
        return;
    }
    run.print(&table::columns(&rows(status)));
}

fn rows(status: &Map<String, Value>) -> Vec<Vec<String>> {
    let text = |name: &str| status.get(name).filter(|value| !value.is_null()).map(go_text).unwrap_or_default();
    let mut rows = vec![
        ("Nonce", text("nonce")),
        ("Started", text("started")),
        ("Progress", format!("{}/{}", text("progress"), text("required"))),
        ("Complete", text("complete")),
    ];
    if !text("pgp_fingerprint").is_empty() {
        rows.push(("PGP Fingerprint", text("pgp_fingerprint")));
    }
    let encoded = if text("encoded_token").is_empty() { text("encoded_root_token") } else { text("encoded_token") };
    if !encoded.is_empty() {
        rows.push(("Encoded Token", encoded));
    }
    if !text("otp").is_empty() {
        rows.push(("OTP", text("otp")));
    }
    rows.push(("OTP Length", text("otp_length")));
    rows.into_iter().map(|(name, value)| vec![name.to_owned(), value]).collect()
}

/// Decodes locally, without a server.
fn decode(run: &Invocation, encoded: &str) -> Outcome {
    let otp = run.text("otp").unwrap_or_default();
    if encoded.is_empty() {
        return Err(Failure::local("Missing encoded value: use -decode=<string> to supply it"));
    }
    if otp.is_empty() {
        return Err(Failure::local("Missing otp: use -otp to supply it"));
    }
    let encoded = if encoded == "-" { prompt::secret("", true)?.expose().clone() } else { encoded.to_owned() };
    let token = open(&encoded, otp).map_err(|reason| Failure::local(format!("Error decoding root token: {reason}")))?;
    if run.is_structured() {
        run.print_structured(&json!({ "token": token }));
    } else {
        run.print(&token);
    }
    Ok(Ending::Complete)
}

/// Decodes a generated token with its one-time password.
pub fn open(encoded: &str, otp: &str) -> Result<String, String> {
    let trimmed = encoded.trim();
    let bytes = STANDARD_NO_PAD.decode(trimmed).or_else(|_| STANDARD.decode(trimmed)).map_err(|error| error.to_string())?;
    if bytes.len() != otp.len() {
        return Err(format!("length of the encoded token and of the OTP differ: {} and {}", bytes.len(), otp.len()));
    }
    String::from_utf8(bytes.iter().zip(otp.bytes()).map(|(a, b)| a ^ b).collect()).map_err(|_| "the OTP does not fit".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_decoded_with_the_one_time_password() {
        let (token, otp) = ("hvs.abcdefghijklmnopqrstuvwx", new_otp(28).unwrap());
        let masked: Vec<u8> = token.bytes().zip(otp.bytes()).map(|(a, b)| a ^ b).collect();
        assert_eq!(open(&STANDARD_NO_PAD.encode(&masked), &otp).as_deref(), Ok(token));
        assert!(open(&STANDARD_NO_PAD.encode(&masked), "short").is_err());
    }

    #[test]
    fn the_status_has_no_heading() {
        let status = json!({"nonce": "n", "started": true, "progress": 0, "required": 3, "complete": false, "otp_length": 28, "otp": ""});
        let text = table::columns(&rows(status.as_object().unwrap()));
        assert_eq!(text, "Nonce         n\nStarted       true\nProgress      0/3\nComplete      false\nOTP Length    28");
    }
}
