//! `operator rekey`: creates new unseal keys with a threshold of the current ones.
//!
//! The new keys replace the current ones only after they were written: unless their holders verify them, the command that prints them does.

use serde_json::{Map, Value, json};

use crate::args::Flag;
use crate::call::ApiCall;
use crate::client::Client;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::fields::{self, items, number, texts};
use crate::invocation::{Invocation, members_of};
use crate::output::{stdout::Stdout, table, value::go_text};
use crate::{confirm, prompt};

pub const COMMANDS: &[Command] = &[Command {
    name: "operator rekey",
    summary: "Generate new unseal keys or recovery keys",
    arguments: "[KEY]",
    examples: &[
        "operator rekey -init -key-shares=5 -key-threshold=3",
        "operator rekey",
        "operator rekey -status",
        "operator rekey -target=recovery -init",
        "operator rekey -init -verify -replace-root-key",
    ],
    flags: &[
        Flag::switch("init", "Begin."),
        Flag::switch("cancel", "Cancel the running rekey."),
        Flag::switch("status", "Show the progress."),
        Flag::switch("verify", "Provide a new key for the verification, or apply -cancel and -status to the verification."),
        Flag::number("key-shares", "Number of key shares. Default: 5.").or("n"),
        Flag::number("key-threshold", "Number of shares that unseal. Default: 3.").or("t"),
        Flag::text("nonce", "Nonce of the running rekey."),
        Flag::text("target", "barrier (unseal keys) or recovery (recovery keys of an auto-unseal). Default: barrier."),
        Flag::list("pgp-keys", "Files with the PGP keys to encrypt the shares with."),
        Flag::switch(
            "replace-root-key",
            "With -init and -verify: fail unless the root key is replaced, and end all batch tokens. -replace-root-key=false keeps that key.",
        ),
        Flag::switch("backup", "Store the encrypted shares on the server. Default with -pgp-keys, unless -verify is set."),
        Flag::switch("backup-retrieve", "Print the stored shares."),
        Flag::switch("backup-delete", "Delete the stored shares."),
    ],
    prints: OutputKind::Format,
    run: rekey,
}];

fn rekey(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 1)?;
    let is_recovery = match run.text("target").unwrap_or("barrier").trim() {
        "barrier" => false,
        "recovery" | "hsm" => true,
        other => return Err(Failure::local(format!("Unknown target: {other}"))),
    };
    if run.parsed.has("replace-root-key") && !run.is("init") {
        return Err(Failure::local("-replace-root-key requires -init"));
    }
    let family = if is_recovery { "sys/rekey-recovery-key" } else { "sys/rekey" };
    let backup = if is_recovery { "sys/rekey/recovery-key-backup" } else { "sys/rekey/backup" };
    let part = if run.is("verify") { "verify" } else { "init" };
    if run.is("backup-delete") {
        run.run_action(&ApiCall::delete(backup), "Error deleting rekey stored keys")?;
        run.print_message("Success! Delete stored keys (if they existed)");
        Ok(Ending::Complete)
    } else if run.is("backup-retrieve") {
        let response = run.run_call(&ApiCall::get(backup), "Error retrieving rekey stored keys")?.unwrap_or_default();
        let stored = members_of(&response);
        // Scripts read the names that Vault's command line prints.
        let data = json!({ "Keys": stored.get("keys"), "KeysB64": stored.get("keys_base64"), "Nonce": stored.get("nonce") });
        run.show_secret(&Map::from_iter([("data".to_owned(), data)]))
    } else if run.is("init") {
        init(run, family)
    } else if run.is("cancel") {
        let call = ApiCall::delete(format!("{family}/{part}"));
        run.run_action(&call.with_some("nonce", run.text("nonce")), "Error canceling rekey")?;
        run.print_message("Success! Canceled rekeying (if it was started)");
        Ok(Ending::Complete)
    } else if run.is("status") {
        let status = run.run_call(&ApiCall::get(format!("{family}/{part}")), "Error reading rekey status")?.unwrap_or_default();
        print_status(run, &status);
        Ok(Ending::Complete)
    } else {
        provide(run, family, part)
    }
}

const UNVERIFIED: &str = "The new keys are shown once: if they get lost, so is the data. With -verify, the present keys stay valid \
    until enough of the new ones were given back.";

fn init(run: &mut Invocation, family: &str) -> Outcome {
    let keys = super::pgp_key::pgp_keys(run, "pgp-keys")?;
    let verifies = if run.is_structured() { run.is("verify") } else { confirm::switch(run, "verify", UNVERIFIED)?.unwrap_or(false) };
    // The command that receives encrypted keys can't verify them.
    let has_backup = if run.parsed.has("backup") { run.is("backup") } else { !keys.is_empty() && !verifies };
    let mut body = json!({
        "secret_shares": run.parsed.number("key-shares").unwrap_or(5),
        "secret_threshold": run.parsed.number("key-threshold").unwrap_or(3),
        "pgp_keys": keys,
        "backup": has_backup,
        "require_verification": verifies,
    });
    let path = format!("{family}/init");
    let replaces_root_key = run.is("replace-root-key");
    if run.parsed.has("replace-root-key") {
        body["replace_root_key"] = replaces_root_key.into();
    }
    let call = ApiCall::put(&path, body);
    let status =
        run.run_call(&call, "Error initializing rekey").map_err(|error| super::with_access_hint(error, "rekey"))?.unwrap_or_default();
    // Vault and OpenBao ignore the field.
    if replaces_root_key && !status.contains_key("replaces_root_key") {
        let cancel = ApiCall::delete(path).with_some("nonce", status.get("nonce").and_then(Value::as_str));
        run.run_action(&cancel, "Error canceling rekey")?;
        return Err(Failure::remote("This server has ignored -replace-root-key, so the rekey is canceled"));
    }
    if !run.is_structured() && run.parsed.list("pgp-keys").is_empty() {
        run.warn("WARNING! Without -pgp-keys, the user who provides the last current share receives all new shares in plain text.\n");
    }
    print_status(run, &status);
    Ok(Ending::Complete)
}

fn provide(run: &mut Invocation, family: &str, part: &str) -> Outcome {
    let client = run.client()?;
    let status = client
        .envelope(&ApiCall::get(format!("{family}/{part}")))
        .map_err(|error| error.during("Error getting rekey status"))?
        .unwrap_or_default();
    if part == "init" && !status.get("started").and_then(Value::as_bool).unwrap_or(false) {
        return Err(Failure::local(format!(
            "No rekey is in progress. Start a rekey process by running \"{} operator rekey -init\".",
            run.program
        )));
    }
    let nonce = run.text("nonce").map_or_else(|| status.get("nonce").map(go_text).unwrap_or_default(), str::to_owned);
    let key = match run.arg(0).trim() {
        "" => {
            if prompt::is_terminal() {
                run.warn(&format!("Rekey operation nonce: {nonce}"));
            }
            prompt::secret("Unseal Key (will be hidden): ", run.may_ask())?.expose().clone()
        }
        "-" => prompt::secret("", true)?.expose().clone(),
        given => given.to_owned(),
    };
    let path = if part == "verify" { format!("{family}/verify") } else { format!("{family}/update") };
    let mut body = json!({ "key": key, "nonce": nonce });
    let verifies_itself = part == "init" && can_verify(&client, family, &status);
    if verifies_itself {
        body["require_verification"] = true.into();
    }
    let mut response =
        client.envelope(&ApiCall::put(path, body)).map_err(|error| error.during("Error posting unseal key"))?.unwrap_or_default();
    if !response.get("complete").and_then(Value::as_bool).unwrap_or(false) {
        let status = client.envelope(&ApiCall::get(format!("{family}/{part}"))).ok().flatten().unwrap_or(response);
        print_status(run, &status);
        return Ok(Ending::Complete);
    }
    run.warn_of(&response);
    if part == "verify" {
        if run.is_structured() {
            run.print_structured(&Value::Object(response));
        } else {
            run.print("Success! Rekey verification complete. The new keys are active.");
        }
        return Ok(Ending::Complete);
    }
    // Servers that ignore the request have put the keys in force.
    let verification_nonce = if verifies_itself { take_verification(&mut response) } else { None };
    let keys = if run.is_structured() { run.structured(&Value::Object(response.clone())) } else { key_lines(&response) };
    run.stdout.expect_one_time_secret();
    run.print(&keys);
    run.stdout.check().map_err(|failure| failure.with_advice(&handle_unwritten(&client, family, &nonce, &keys)))?;
    if let Some(nonce) = verification_nonce {
        let advice = format!(
            "The new keys may not be active yet: keep the current ones too, and finish with \"{} operator rekey -verify\".",
            run.program
        );
        let verified = verify(&client, family, &nonce, &response);
        run.print_warnings(&verified.map_err(|failure| failure.during("Error verifying the new keys").with_advice(&advice))?);
    }
    if !run.is_structured() {
        // The keys have arrived, and their reader may have closed the pipe.
        let stdout = Stdout::default();
        stdout.write(&format!("\n{}\n", conclusion(&response, &status)));
        stdout.check().map_err(|failure| failure.with_advice("The new keys were written: keep them."))?;
    }
    Ok(Ending::Complete)
}

/// Reports whether this command can verify the new keys in the place of their holders.
fn can_verify(client: &Client, family: &str, status: &Map<String, Value>) -> bool {
    // A request without a key changes nothing, and has status 400 only if the token may use the endpoint.
    let is_permitted =
        || client.send(&ApiCall::put(format!("{family}/verify"), json!({})).unwrapped()).is_err_and(|error| error.status() == Some(400));
    !requires_verification(status) && items(status, "pgp_fingerprints").is_empty() && is_permitted()
}

fn requires_verification(response: &Map<String, Value>) -> bool {
    response.get("verification_required") == Some(&Value::Bool(true))
}

/// Removes a pending verification from `response`, and returns its nonce.
fn take_verification(response: &mut Map<String, Value>) -> Option<String> {
    if !requires_verification(response) {
        return None;
    }
    response.insert("verification_required".to_owned(), false.into());
    response.shift_remove("verification_nonce").as_ref().map(go_text)
}

/// Sends new keys back until they are in force. Returns the last response.
fn verify(client: &Client, family: &str, nonce: &str, issued: &Map<String, Value>) -> Result<Map<String, Value>, Failure> {
    for key in texts(issued, "keys_base64") {
        let call = ApiCall::put(format!("{family}/verify"), json!({ "key": key, "nonce": nonce }));
        let response = client.envelope(&call.unwrapped())?.unwrap_or_default();
        if response.get("complete") == Some(&Value::Bool(true)) {
            return Ok(response);
        }
    }
    Err(Failure::remote("the server has not completed the verification"))
}

/// Cancels a rekey whose new keys were not written, and returns the advice. If they may be in force, the advice has their only copy.
fn handle_unwritten(client: &Client, family: &str, nonce: &str, keys: &str) -> String {
    let attempt = format!("{family}/init");
    let status = client.envelope(&ApiCall::get(&attempt).unwrapped()).ok().flatten().unwrap_or_default();
    if fields::text(&status, "nonce") != nonce || !requires_verification(&status) {
        return format!("The new keys may be active, so they follow here. Store them now. If this text is logged, rekey again.\n\n{keys}");
    }
    match client.send(&ApiCall::delete(attempt).with("nonce", nonce).unwrapped()) {
        Ok(_) => "The rekey is canceled, and the current keys stay valid.".to_owned(),
        Err(_) => "The current keys stay valid. Cancel the rekey with -cancel, and begin again.".to_owned(),
    }
}

fn key_lines(response: &Map<String, Value>) -> String {
    let prints = items(response, "pgp_fingerprints");
    let line = |(at, key)| match prints.get(at) {
        Some(print) => format!("Key {} fingerprint: {}; value: {key}\n", at + 1, go_text(print)),
        None => format!("Key {}: {key}\n", at + 1),
    };
    let keys: String = texts(response, "keys_base64").enumerate().map(line).collect();
    format!("{keys}\nOperation nonce: {}", fields::text(response, "nonce")).trim_start().to_owned()
}

fn conclusion(response: &Map<String, Value>, status: &Map<String, Value>) -> String {
    match items(response, "keys_base64").len() {
        0 => "The key of the auto-unseal was replaced. The recovery keys are unchanged.".to_owned(),
        _ if requires_verification(response) => format!(
            "The new keys are not active yet: verify them with \"operator rekey -verify\".\nVerification nonce: {}",
            fields::text(response, "verification_nonce")
        ),
        shares => format!(
            "Vault unseal keys rekeyed to {shares} key shares and a key threshold of {}. The old shares no longer unseal.",
            number(status, "t")
        ),
    }
}

fn print_status(run: &Invocation, status: &Map<String, Value>) {
    if run.is_structured() {
        let mut status = status.clone();
        status.entry("verification_nonce").or_insert_with(|| "".into());
        return run.print_structured(&Value::Object(status));
    }
    run.print(&table::key_value(rows(status)));
}

fn rows(status: &Map<String, Value>) -> Vec<(String, String)> {
    let text = |name: &str| status.get(name).filter(|value| !value.is_null()).map(go_text).unwrap_or_default();
    let is_on = |name: &str| status.get(name).and_then(Value::as_bool).unwrap_or(false);
    let mut rows = vec![("Nonce", text("nonce")), ("Started", text("started"))];
    if is_on("started") || status.contains_key("progress") && !status.contains_key("required") {
        let required = if status.contains_key("required") { text("required") } else { text("t") };
        rows.push((
            if status.contains_key("required") { "Rekey Progress" } else { "Verification Progress" },
            format!("{}/{required}", text("progress")),
        ));
        rows.push(("New Shares", text("n")));
        rows.push(("New Threshold", text("t")));
        if status.contains_key("verification_required") {
            rows.push(("Verification Required", text("verification_required")));
        }
        if is_on("replaces_root_key") {
            rows.push(("Replaces Root Key", text("replaces_root_key")));
        }
        if !text("verification_nonce").is_empty() {
            rows.push(("Verification Nonce", text("verification_nonce")));
        }
    }
    if status.get("pgp_fingerprints").and_then(Value::as_array).is_some_and(|prints| !prints.is_empty()) {
        rows.push(("PGP Fingerprints", text("pgp_fingerprints")));
        rows.push(("Backup", text("backup")));
    }
    rows.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_has_a_heading() {
        let status = json!({"nonce": "n", "started": true, "progress": 0, "required": 3, "n": 5, "t": 3, "verification_required": false, "pgp_fingerprints": null});
        assert_eq!(
            table::key_value(rows(status.as_object().unwrap())),
            "Key                      Value\n---                      -----\nNonce                    n\nStarted                  true\nRekey Progress           0/3\n\
             New Shares               5\nNew Threshold            3\nVerification Required    false"
        );
    }
}
