//! `operator rekey`: creates new unseal keys with a threshold of the current ones.

use serde_json::{Map, Value, json};

use crate::args::Flag;
use crate::call::ApiCall;
use crate::command::{Command, OutputKind};
use crate::failure::{Failure, Outcome};
use crate::invocation::{Invocation, members_of};
use crate::output::{table, value::go_text};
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
        Flag::switch("replace-root-key", "With -init and -verify: replace the root key of all sites too."),
        Flag::switch("backup", "Store the encrypted shares on the server."),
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
    if run.is("replace-root-key") && !run.is("init") {
        return Err(Failure::local("-replace-root-key requires -init"));
    }
    let family = if is_recovery { "sys/rekey-recovery-key" } else { "sys/rekey" };
    let backup = if is_recovery { "sys/rekey/recovery-key-backup" } else { "sys/rekey/backup" };
    let part = if run.is("verify") { "verify" } else { "init" };
    if run.is("backup-delete") {
        run.run_action(&ApiCall::delete(backup), "Error deleting rekey stored keys")?;
        run.print_message("Success! Delete stored keys (if they existed)");
        Ok(0)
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
        Ok(0)
    } else if run.is("status") {
        let status = run.run_call(&ApiCall::get(format!("{family}/{part}")), "Error reading rekey status")?.unwrap_or_default();
        print_status(run, &status);
        Ok(0)
    } else {
        provide(run, family, part)
    }
}

const UNVERIFIED: &str = "The new keys are shown once: if they get lost, so is the data. With -verify, the present keys stay valid \
    until enough of the new ones were given back.";

fn init(run: &mut Invocation, family: &str) -> Outcome {
    let keys = super::pgp_key::pgp_keys(run, "pgp-keys")?;
    let verifies = if run.is_structured() { run.is("verify") } else { confirm::switch(run, "verify", UNVERIFIED)? };
    let mut body = json!({
        "secret_shares": run.parsed.number("key-shares").unwrap_or(5),
        "secret_threshold": run.parsed.number("key-threshold").unwrap_or(3),
        "pgp_keys": keys,
        "backup": run.is("backup"),
        "require_verification": verifies,
    });
    let path = format!("{family}/init");
    let replaces_root_key = run.is("replace-root-key");
    if replaces_root_key {
        body["replace_root_key"] = true.into();
    }
    let call = ApiCall::put(&path, body);
    let status =
        run.run_call(&call, "Error initializing rekey").map_err(|error| super::with_access_hint(error, "rekey"))?.unwrap_or_default();
    if replaces_root_key && !status.contains_key("replaces_root_key") {
        let cancel = ApiCall::delete(path).with_some("nonce", status.get("nonce").and_then(Value::as_str));
        run.run_action(&cancel, "Error canceling rekey")?;
        return Err(Failure::remote("This server can't replace its root key: upgrade it first"));
    }
    if !run.is_structured() && run.parsed.list("pgp-keys").is_empty() {
        run.warn("WARNING! Without -pgp-keys, the user who provides the last current share receives all new shares in plain text.\n");
    }
    print_status(run, &status);
    Ok(0)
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
    let response = client
        .envelope(&ApiCall::put(path, json!({ "key": key, "nonce": nonce })))
        .map_err(|error| error.during("Error posting unseal key"))?
        .unwrap_or_default();
    if !response.get("complete").and_then(Value::as_bool).unwrap_or(false) {
        let status = client.envelope(&ApiCall::get(format!("{family}/{part}"))).ok().flatten().unwrap_or(response);
        print_status(run, &status);
        return Ok(0);
    }
    run.warn_of(&response);
    if part == "verify" {
        if run.is_structured() {
            run.print_structured(&Value::Object(response));
        } else {
            run.print("Success! Rekey verification complete. The new keys are active.");
        }
        return Ok(0);
    }
    if run.is_structured() {
        run.print_structured(&Value::Object(response));
    } else {
        run.print(&finished(&response, &status));
    }
    Ok(0)
}

fn finished(response: &Map<String, Value>, status: &Map<String, Value>) -> String {
    let text = |from: &Map<String, Value>, name: &str| from.get(name).filter(|value| !value.is_null()).map(go_text).unwrap_or_default();
    let keys = response.get("keys_base64").and_then(Value::as_array).cloned().unwrap_or_default();
    let prints = response.get("pgp_fingerprints").and_then(Value::as_array).cloned().unwrap_or_default();
    let mut lines: Vec<String> = keys
        .iter()
        .enumerate()
        .map(|(at, key)| match prints.get(at) {
            Some(print) => format!("Key {} fingerprint: {}; value: {}", at + 1, go_text(print), go_text(key)),
            None => format!("Key {}: {}", at + 1, go_text(key)),
        })
        .collect();
    lines.push(String::new());
    lines.push(format!("Operation nonce: {}", text(response, "nonce")));
    lines.push(String::new());
    if keys.is_empty() {
        lines.push("The key of the auto-unseal was replaced. The recovery keys are unchanged.".to_owned());
        return lines.join("\n").trim_start().to_owned();
    }
    let needs_check = response.get("verification_required").and_then(Value::as_bool).unwrap_or(false);
    if needs_check {
        lines.push(format!(
            "The new keys are not active yet: verify them with \"operator rekey -verify\".\nVerification nonce: {}",
            text(response, "verification_nonce")
        ));
    } else {
        lines.push(format!(
            "Vault unseal keys rekeyed to {} key shares and a key threshold of {}. The old shares no longer unseal.",
            keys.len(),
            text(status, "t")
        ));
    }
    lines.join("\n")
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
