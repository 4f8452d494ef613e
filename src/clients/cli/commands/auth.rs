//! `auth`: auth methods.

use serde_json::{Map, Value};

use super::jobs::call_with_job;
use super::mount_flags as flags;
use super::mounts::{entries, move_mount, print_detailed, print_entries, text};
use crate::args::Flag;
use crate::call::ApiCall;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::output::table;
use crate::route::{clean_path, mount_path};

pub const COMMANDS: &[Command] = &[
    Command {
        name: "auth enable",
        summary: "Enable an auth method",
        arguments: "TYPE",
        examples: &["auth enable userpass", "auth enable -path=ci approle"],
        flags: &[
            flags::PATH,
            flags::DESCRIPTION,
            flags::DEFAULT_TTL,
            flags::MAX_TTL,
            flags::AUDIT_REQUEST,
            flags::AUDIT_RESPONSE,
            flags::LISTING,
            flags::PASSTHROUGH,
            flags::ALLOWED,
            flags::PLUGIN_NAME,
            flags::PLUGIN_VERSION,
            flags::OPTIONS,
            flags::LOCAL,
            flags::SEAL_WRAP,
            flags::ENTROPY,
            flags::TOKEN_TYPE,
            flags::VERSION,
            flags::IDENTITY_TOKEN_KEY,
            flags::OVERRIDE_PIN,
            flags::TRIM_SLASHES,
            flags::DELETION_PROTECTION,
        ],
        prints: OutputKind::Text,
        run: enable,
    },
    Command {
        name: "auth disable",
        summary: "Disable an auth method and revoke its tokens",
        arguments: "PATH",
        examples: &["auth disable ci/"],
        flags: &[],
        prints: OutputKind::Text,
        run: disable,
    },
    Command {
        name: "auth tune",
        summary: "Change the settings of an auth method",
        arguments: "PATH",
        examples: &["auth tune -default-lease-ttl=72h userpass/"],
        flags: &[
            flags::DESCRIPTION,
            flags::DEFAULT_TTL,
            flags::MAX_TTL,
            flags::AUDIT_REQUEST,
            flags::AUDIT_RESPONSE,
            flags::LISTING,
            flags::PASSTHROUGH,
            flags::ALLOWED,
            flags::OPTIONS,
            flags::PLUGIN_VERSION,
            flags::TOKEN_TYPE,
            flags::VERSION,
            flags::IDENTITY_TOKEN_KEY,
            flags::OVERRIDE_PIN,
            flags::TRIM_SLASHES,
            flags::DELETION_PROTECTION,
            Flag::number("user-lockout-threshold", "Failed logins until a user is locked out."),
            Flag::time("user-lockout-duration", "How long a user is locked out."),
            Flag::time("user-lockout-counter-reset-duration", "Time after which failed logins no longer count."),
            Flag::switch("user-lockout-disable", "Disable user lockout."),
        ],
        prints: OutputKind::Text,
        run: tune,
    },
    Command {
        name: "auth move",
        summary: "Move an auth method to another path",
        arguments: "SOURCE TARGET",
        examples: &["auth move ci/ build/", "auth move auth/ci team/auth/ci"],
        flags: &[],
        prints: OutputKind::Text,
        run: move_method,
    },
    Command {
        name: "auth list",
        summary: "List the auth methods",
        arguments: "",
        examples: &["auth list", "auth list -detailed"],
        flags: &[],
        prints: OutputKind::Format,
        run: list,
    },
    Command {
        name: "auth help",
        summary: "Show how to log in with an auth method",
        arguments: "TYPE|PATH",
        examples: &["auth help userpass"],
        flags: &[],
        prints: OutputKind::Text,
        run: help,
    },
];

fn enable(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let kind = run.arg(0).trim().to_owned();
    let kind = if kind == "plugin" { run.text("plugin-name").unwrap_or_default().to_owned() } else { kind };
    let path = mount_path(run.text("path").unwrap_or(&kind));
    let body = flags::enable_body(run, &kind);
    run.run_action(&ApiCall::post(format!("sys/auth/{}", clean_path(&path)), body), &format!("Error enabling {kind} auth"))?;
    run.print_message(&format!("Success! Enabled {kind} auth method at: {path}"));
    Ok(Ending::Complete)
}

fn disable(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let path = mount_path(run.arg(0));
    let call = ApiCall::delete(format!("sys/auth/{}", clean_path(&path)));
    call_with_job(run, &call, &format!("auth/{path}"), &format!("Error disabling auth method at {path}"))?;
    run.print_message(&format!("Success! Disabled the auth method (if it existed) at: {path}"));
    Ok(Ending::Complete)
}

fn lockout_of(run: &Invocation) -> Map<String, Value> {
    let mut lockout = Map::new();
    if let Some(threshold) = run.parsed.number("user-lockout-threshold") {
        lockout.insert("lockout_threshold".into(), threshold.to_string().into());
    }
    for (flag, field) in
        [("user-lockout-duration", "lockout_duration"), ("user-lockout-counter-reset-duration", "lockout_counter_reset_duration")]
    {
        if let Some(ttl) = run.parsed.time(flag) {
            lockout.insert(field.into(), format!("{}s", ttl.0).into());
        }
    }
    if run.parsed.has("user-lockout-disable") {
        lockout.insert("lockout_disable".into(), run.is("user-lockout-disable").into());
    }
    lockout
}

fn tune(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let path = mount_path(run.arg(0));
    let mut body = flags::tune_body(run);
    let lockout = lockout_of(run);
    if !lockout.is_empty() {
        body.insert("user_lockout_config".into(), Value::Object(lockout));
    }
    let call = ApiCall::post(format!("sys/mounts/auth/{}/tune", clean_path(&path)), Value::Object(body));
    run.run_action(&call, &format!("Error tuning auth method {path}"))?;
    run.print_message(&format!("Success! Tuned the auth method at: {path}"));
    Ok(Ending::Complete)
}

fn move_method(run: &mut Invocation) -> Outcome {
    run.expect_args(2, 2)?;
    let (source, target) = (mount_path(run.arg(0)), mount_path(run.arg(1)));
    move_mount(run, "auth method", &source, &target, &below_auth(&source), &below_auth(&target))
}

/// Returns the path in the table of all mounts. Users may omit the `auth/`, unless a namespace precedes it.
fn below_auth(path: &str) -> String {
    if path.starts_with("auth/") || path.trim_end_matches('/').contains("/auth/") { path.to_owned() } else { format!("auth/{path}") }
}

fn list(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let entries = entries(run, "sys/auth", "Error listing enabled authentications")?;
    if run.is_structured() {
        print_entries(run, &entries);
    } else if run.is("detailed") {
        let token_type = |entry: &Map<String, Value>| {
            entry.get("config").and_then(Value::as_object).map(|config| text(config, "token_type")).unwrap_or_default()
        };
        print_detailed(run, &entries, "Token Type", &token_type);
    } else {
        let rows = entries
            .iter()
            .map(|(path, entry)| {
                vec![path.clone(), text(entry, "type"), text(entry, "accessor"), text(entry, "description"), text(entry, "plugin_version")]
            })
            .collect();
        run.print(&table::with_heading(&["Path", "Type", "Accessor", "Description", "Version"], rows));
    }
    Ok(Ending::Complete)
}

/// Login command of each auth method.
const LOGINS: &[(&str, &str)] = &[
    ("token", "login TOKEN, or login and type it"),
    ("userpass", "login -method=userpass username=NAME [password=PASSWORD]"),
    ("ldap", "login -method=ldap username=NAME [password=PASSWORD]"),
    ("okta", "login -method=okta username=NAME [password=PASSWORD]"),
    ("radius", "login -method=radius username=NAME [password=PASSWORD]"),
    ("github", "login -method=github [token=TOKEN]"),
    ("cert", "login -method=cert -client-cert=FILE -client-key=FILE [name=ROLE]"),
    ("jwt", "login -method=jwt role=ROLE jwt=JWT"),
    ("oidc", "login -method=oidc [role=ROLE] [skip_browser=true] [port=PORT]"),
    ("kubernetes", "login -method=kubernetes role=ROLE [jwt=JWT]"),
    ("approle", "write auth/approle/login role_id=ID secret_id=ID"),
];

fn help(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let argument = run.arg(0).trim().to_owned();
    let by_type = |kind: &str| LOGINS.iter().find(|login| login.0 == kind);
    let mut login = by_type(argument.trim_end_matches('/'));
    if login.is_none() {
        let path = mount_path(&argument);
        let entries = entries(run, "sys/auth", "Error listing auth methods")?;
        let entry = entries.iter().find(|(mounted, _)| *mounted == path);
        let kind = entry
            .map(|(_, entry)| text(entry, "type"))
            .ok_or_else(|| Failure::local(format!("No auth method available on the server at {path:?}")))?;
        login = by_type(&kind);
    }
    let (kind, line) = login.ok_or_else(|| {
        Failure::local(format!("No help for the auth method {argument}: see `{} path-help auth/{argument}`", run.program))
    })?;
    run.print(&format!("Usage: {} {line}\n\n  Logs in with the {kind} auth method. Prompts for a missing password or token.", run.program));
    Ok(Ending::Complete)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_namespace_may_precede_the_path_of_a_method() {
        for (path, expected) in [("ci/", "auth/ci/"), ("auth/ci/", "auth/ci/"), ("b/auth/ci/", "b/auth/ci/"), ("b/auth/", "auth/b/auth/")] {
            assert_eq!(below_auth(path), expected);
        }
    }
}
