//! `operator init`: initializes a cluster. Provisioning scripts parse the output, so the lines with keys must not change.

use serde_json::{Map, Value, json};

use super::pgp_key::{pgp_key, pgp_keys};
use crate::args::{Flag, Parsed};
use crate::call::ApiCall;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::output::value::go_text;

pub const COMMANDS: &[Command] = &[Command {
    name: "operator init",
    summary: "Initialize a cluster and print its keys",
    arguments: "",
    examples: &["operator init", "operator init -n 5 -t 3 -format=json", "operator init -status"],
    flags: &[
        Flag::switch("status", "Only check whether the cluster is initialized. Exit code: 0 yes, 2 no, 1 unknown."),
        Flag::number("key-shares", "Number of key shares. Default: 5.").or("n"),
        Flag::number("key-threshold", "Number of shares that unseal. Default: 3.").or("t"),
        Flag::list("pgp-keys", "Files with the PGP keys to encrypt the shares with."),
        Flag::text("root-token-pgp-key", "File with the PGP key to encrypt the root token with."),
        Flag::number("recovery-shares", "With an auto-unseal: number of shares of the recovery key. Default: 5."),
        Flag::number("recovery-threshold", "With an auto-unseal: threshold of the recovery key. Default: 3."),
        Flag::list("recovery-pgp-keys", "Files with the PGP keys to encrypt the recovery shares with."),
        Flag::number("stored-shares", "Ignored."),
    ],
    prints: OutputKind::Format,
    run: init,
}];

pub const KEYS_LOST: &str =
    "The cluster is initialized, but its keys are lost. Store nothing in it: stop its nodes, empty their data folders, and begin again.";

fn init(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    if run.is("status") {
        return status(run);
    }
    let client = run.client()?;
    // A printed call doesn't need the server.
    let is_auto = !client.explains() && has_stored_keys(&client);
    if !client.explains() {
        check_flags_of_seal(&run.parsed, is_auto)?;
    }
    let shares = |flag: &str, default: i64| run.parsed.number(flag).unwrap_or(default);
    let mut body = Map::new();
    if is_auto {
        body.insert("recovery_shares".into(), shares("recovery-shares", 5).into());
        body.insert("recovery_threshold".into(), shares("recovery-threshold", 3).into());
        insert_keys(run, &mut body, "recovery-pgp-keys", "recovery_pgp_keys")?;
    } else {
        body.insert("secret_shares".into(), shares("key-shares", 5).into());
        body.insert("secret_threshold".into(), shares("key-threshold", 3).into());
        insert_keys(run, &mut body, "pgp-keys", "pgp_keys")?;
    }
    if let Some(file) = run.text("root-token-pgp-key") {
        body.insert("root_token_pgp_key".into(), pgp_key(file)?.into());
    }
    let created = client
        .envelope(&ApiCall::put("sys/init", Value::Object(body.clone())))
        .map_err(|error| error.during("Error initializing"))?
        .unwrap_or_default();
    run.stdout.expect_one_time_secret();
    if run.is_structured() {
        run.print_structured(&machine_form(&created, &body));
    } else {
        run.print(&human_form(&created, &body, is_auto, &run.program));
    }
    run.stdout.check().map_err(|failure| failure.with_advice(KEYS_LOST))?;
    Ok(Ending::Complete)
}

/// Rejects flags for the other kind of keys: the server would return more shares than requested, or unencrypted ones.
fn check_flags_of_seal(parsed: &Parsed, is_auto: bool) -> Result<(), Failure> {
    for (unseal, recovery) in
        [("pgp-keys", "recovery-pgp-keys"), ("key-shares", "recovery-shares"), ("key-threshold", "recovery-threshold")]
    {
        let (unused, instead) = if is_auto { (unseal, recovery) } else { (recovery, unseal) };
        if parsed.has(unused) && parsed.number(unused) != Some(0) {
            return Err(Failure::local(format!("-{unused} is not applicable to the seal of this server: use -{instead}")));
        }
    }
    Ok(())
}

fn has_stored_keys(client: &crate::client::Client) -> bool {
    let seal = client.envelope(&ApiCall::get("sys/seal-status")).ok().flatten().unwrap_or_default();
    seal.get("recovery_seal").and_then(Value::as_bool).unwrap_or(false)
}

fn insert_keys(run: &Invocation, body: &mut Map<String, Value>, flag: &str, field: &str) -> Result<(), Failure> {
    let keys = pgp_keys(run, flag)?;
    if !keys.is_empty() {
        body.insert(field.into(), keys.into());
    }
    Ok(())
}

fn status(run: &mut Invocation) -> Outcome {
    let client = run.client()?;
    let response =
        client.envelope(&ApiCall::get("sys/init")).map_err(|error| Failure { code: 1, ..error.during("Error checking init status") })?;
    let is_initialized = response.and_then(|response| response.get("initialized").and_then(Value::as_bool)).unwrap_or(false);
    if run.is_structured() {
        run.print_structured(&json!({ "Initialized": is_initialized }));
    } else {
        run.print(if is_initialized { "Vault is initialized" } else { "Vault is not initialized" });
    }
    Ok(Ending::Verdict(if is_initialized { 0 } else { 2 }))
}

fn list(created: &Map<String, Value>, name: &str) -> Vec<String> {
    created.get(name).and_then(Value::as_array).map(|keys| keys.iter().map(go_text).collect()).unwrap_or_default()
}

pub fn machine_form(created: &Map<String, Value>, requested: &Map<String, Value>) -> Value {
    let number = |name: &str| requested.get(name).cloned().unwrap_or_else(|| 0.into());
    json!({
        "unseal_keys_b64": list(created, "keys_base64"),
        "unseal_keys_hex": list(created, "keys"),
        "unseal_shares": number("secret_shares"),
        "unseal_threshold": number("secret_threshold"),
        "recovery_keys_b64": list(created, "recovery_keys_base64"),
        "recovery_keys_hex": list(created, "recovery_keys"),
        "recovery_keys_shares": number("recovery_shares"),
        "recovery_keys_threshold": number("recovery_threshold"),
        "root_token": created.get("root_token").cloned().unwrap_or(Value::Null),
    })
}

fn human_form(created: &Map<String, Value>, requested: &Map<String, Value>, is_auto: bool, program: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for (name, label) in [("keys_base64", "Unseal Key"), ("recovery_keys_base64", "Recovery Key")] {
        lines.extend(list(created, name).iter().enumerate().map(|(at, key)| format!("{label} {}: {key}", at + 1)));
    }
    lines.push(String::new());
    lines.push(format!("Initial Root Token: {}", created.get("root_token").map(go_text).unwrap_or_default()));
    lines.push(String::new());
    let number = |name: &str| requested.get(name).and_then(Value::as_i64).unwrap_or(0);
    if is_auto {
        lines.push(format!(
            "Success! Vault is initialized\n\nThe recovery key is split into {} shares, {} of which allow recovery operations.\nStore them securely, in different places.",
            number("recovery_shares"),
            number("recovery_threshold")
        ));
    } else {
        let (shares, threshold) = (number("secret_shares"), number("secret_threshold"));
        lines.push(format!(
            "Vault initialized with {shares} key shares and a key threshold of {threshold}. Hand the shares to different people:\n\
             after each restart or seal, {threshold} of them must be given to every node before it serves requests.\n\n\
             The unseal key is stored nowhere. With fewer than {threshold} shares, all data stays encrypted permanently:\n\
             there is no other way in.\n\n\
             To create new shares, or another number of them, use \"{program} operator rekey\"; it needs {threshold} of the current ones."
        ));
    }
    lines.push(format!("\nTo be able to undo accidents, keep a history: \"{program} write sys/config/history retention=72h\"."));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(value: Value) -> Map<String, Value> {
        value.as_object().unwrap().clone()
    }

    #[test]
    fn flags_for_the_other_kind_of_seal_are_rejected() {
        for (flag, is_auto, is_accepted) in [
            ("-pgp-keys=k.asc", true, false),
            ("-pgp-keys=k.asc", false, true),
            ("-recovery-pgp-keys=k.asc", false, false),
            ("-recovery-pgp-keys=k.asc", true, true),
            ("-key-shares=1", true, false),
            ("-key-shares=0", true, true),
            ("-recovery-threshold=1", false, false),
        ] {
            let parsed = Parsed::read(&[COMMANDS[0].flags], &[flag.to_owned()]).unwrap();
            assert_eq!(check_flags_of_seal(&parsed, is_auto).is_ok(), is_accepted, "{flag} {is_auto}");
        }
    }

    #[test]
    fn keys_and_token_have_the_format_that_scripts_parse() {
        let created = object(json!({"keys": ["aa", "bb"], "keys_base64": ["qg==", "uw=="], "root_token": "hvs.R"}));
        let requested = object(json!({"secret_shares": 2, "secret_threshold": 2}));
        let text = human_form(&created, &requested, false, "coffer");
        assert!(
            text.starts_with("Unseal Key 1: qg==\nUnseal Key 2: uw==\n\nInitial Root Token: hvs.R\n\nVault initialized with 2 key shares"),
            "{text}"
        );
        assert_eq!(
            machine_form(&created, &requested).to_string(),
            r#"{"unseal_keys_b64":["qg==","uw=="],"unseal_keys_hex":["aa","bb"],"unseal_shares":2,"unseal_threshold":2,"recovery_keys_b64":[],"recovery_keys_hex":[],"recovery_keys_shares":0,"recovery_keys_threshold":0,"root_token":"hvs.R"}"#
        );
    }
}
