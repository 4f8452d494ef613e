//! `policy`: reads, writes, lists, deletes and formats policies.

use serde_json::{Value, json};

use crate::call::ApiCall;
use crate::command::{Command, OutputKind};
use crate::condition_flags::{IF_ABSENT, IF_MATCH};
use crate::failure::{Ending, Failure, Outcome};
use crate::input::{read_file, read_text};
use crate::invocation::{Invocation, keys_of, members_of};
use crate::named_file;
use crate::output::screen;
use crate::time_flags::AT;
use coffer_types::hcl::{HclItem, HclValue};
use coffer_types::{CAPABILITIES, hcl, text};

pub const COMMANDS: &[Command] = &[
    Command {
        name: "policy list",
        summary: "List the policies",
        arguments: "",
        examples: &["policy list"],
        flags: &[AT],
        prints: OutputKind::Format,
        run: list,
    },
    Command {
        name: "policy read",
        summary: "Print a policy",
        arguments: "NAME",
        examples: &["policy read dev"],
        flags: &[AT],
        prints: OutputKind::Format,
        run: read,
    },
    Command {
        name: "policy write",
        summary: "Create or replace a policy",
        arguments: "NAME FILE|-",
        examples: &["policy write dev dev.hcl", "cat dev.hcl | coffer policy write dev -"],
        flags: &[IF_MATCH, IF_ABSENT],
        prints: OutputKind::Text,
        run: write,
    },
    Command {
        name: "policy delete",
        summary: "Delete a policy",
        arguments: "NAME",
        examples: &["policy delete dev"],
        flags: &[],
        prints: OutputKind::Text,
        run: delete,
    },
    Command {
        name: "policy fmt",
        summary: "Format a policy file in place",
        arguments: "FILE",
        examples: &["policy fmt dev.hcl"],
        flags: &[],
        prints: OutputKind::Text,
        run: fmt,
    },
];

fn name_of(run: &Invocation) -> String {
    run.arg(0).trim().to_lowercase()
}

fn list(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let response = run.run_call(&ApiCall::list("sys/policies/acl"), "Error listing policies")?.unwrap_or_default();
    let names = keys_of(&response).unwrap_or_default();
    if run.is_structured() {
        run.print_structured(&names.into());
    } else {
        names.iter().for_each(|name| run.print(&screen::cell(name)));
    }
    Ok(Ending::Complete)
}

fn read(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let name = name_of(run);
    let response = run.client()?.find(&ApiCall::get(format!("sys/policies/acl/{name}")));
    let envelope = response.map_err(|error| error.during(&format!("Error reading policy named {name}")))?;
    let rules = envelope.as_ref().map(members_of).and_then(|members| members.get("policy").and_then(Value::as_str).map(str::to_owned));
    let rules = rules.ok_or_else(|| Failure::remote(format!("No policy named: {name}")))?;
    if run.is_structured() {
        run.print_structured(&json!({ "policy": rules }));
    } else {
        run.print(rules.trim());
    }
    Ok(Ending::Complete)
}

fn write(run: &mut Invocation) -> Outcome {
    run.expect_args(2, 2)?;
    let name = name_of(run);
    if name != run.arg(0).trim() {
        run.warn(&format!("Policy name was converted from {:?} to {name:?}", run.arg(0).trim()));
    }
    let rules = match run.arg(1).trim() {
        "-" => read_text(&mut std::io::stdin()).map_err(|error| Failure::local(format!("Error reading policy: {error}")))?,
        path => read_file(path).map_err(|error| Failure::remote(format!("Error opening policy file: {error}")))?,
    };
    if text::trim(&rules).is_empty() {
        let from = if run.arg(1).trim() == "-" { "standard input" } else { run.arg(1).trim() };
        return Err(Failure::local(format!("Error reading policy: {from} is empty")));
    }
    let body = json!({ "policy": text::normalize_newlines(&rules) });
    let call = run.conditional(ApiCall::put(format!("sys/policies/acl/{name}"), body))?;
    run.run_action(&call, "Error uploading policy")?;
    run.print_message(&format!("Success! Uploaded policy: {name}"));
    Ok(Ending::Complete)
}

fn delete(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let name = name_of(run);
    run.run_action(&ApiCall::delete(format!("sys/policies/acl/{name}")), &format!("Error deleting {name}"))?;
    run.print_message(&format!("Success! Deleted policy: {name}"));
    Ok(Ending::Complete)
}

fn fmt(run: &mut Invocation) -> Outcome {
    run.expect_args(1, 1)?;
    let path = run.arg(0).trim().to_owned();
    let source = read_file(&path).map_err(|error| Failure::local(format!("Error reading source file: {error}")))?;
    let text = text::normalize_newlines(&source);
    let checked = hcl::read(&text).map_err(|error| error.to_string()).and_then(|items| check_capabilities(&items));
    checked.map_err(|error| Failure::local(format!("failed to parse policy: {error}")))?;
    let formatted = tidy(&text);
    // The input is no place for the result: it may be the reading end of a pipe.
    if named_file::regular_file_at(path.as_ref()).is_ok_and(|file| file.is_none()) {
        run.print(formatted.trim_end());
        return Ok(Ending::Complete);
    }
    std::fs::write(&path, formatted).map_err(|error| Failure::local(format!("Error writing result: {error}")))?;
    run.print_message(&format!("Success! Formatted policy: {path}"));
    Ok(Ending::Complete)
}

/// Rejects the capabilities that a server would reject.
fn check_capabilities(items: &[HclItem]) -> Result<(), String> {
    for HclItem { keys, node, line } in items.iter().filter(|item| !item.keys[0].ends_with("_parameters")) {
        let values = if let HclValue::List(values) = node { values } else { std::slice::from_ref(node) };
        for value in values {
            match value {
                HclValue::Object(inner) => check_capabilities(inner)?,
                HclValue::Text(name) if keys[0] == "capabilities" && !CAPABILITIES.contains(&name.as_str()) => {
                    return Err(format!("invalid capability {name:?} on line {line}: use {}", CAPABILITIES.join(", ")));
                }
                _ => {}
            }
        }
    }
    Ok(())
}

/// Indents by depth and removes trailing blanks. Works on the text and not on the parsed policy, to keep comments.
fn tidy(text: &str) -> String {
    let mut depth: usize = 0;
    let mut out = String::new();
    let mut was_blank = true;
    for line in text.lines() {
        let line = line.trim();
        if line.is_empty() {
            if !was_blank {
                out.push('\n');
            }
            was_blank = true;
            continue;
        }
        was_blank = false;
        let (opens, closes, leading) = brackets(line);
        out.push_str(&"  ".repeat(depth.saturating_sub(leading)));
        out.push_str(&spaced(line));
        out.push('\n');
        depth = (depth + opens).saturating_sub(closes);
    }
    format!("{}\n", out.trim_end())
}

/// Counts brackets outside of texts and comments: opening, closing, and closing at the beginning of the line.
fn brackets(line: &str) -> (usize, usize, usize) {
    let (mut opens, mut closes, mut leading, mut in_text, mut only_closing) = (0, 0, 0, false, true);
    let mut previous = ' ';
    for c in line.chars() {
        if !in_text && (c == '#' || (c == '/' && previous == '/')) {
            break;
        }
        match c {
            '"' if previous != '\\' => in_text = !in_text,
            '{' | '[' if !in_text => opens += 1,
            '}' | ']' if !in_text => {
                closes += 1;
                leading += usize::from(only_closing);
            }
            _ => {}
        }
        only_closing &= matches!(c, '}' | ']');
        previous = c;
    }
    (opens, closes, leading)
}

/// Formats `a=b` as `a = b` if the name is a plain word.
fn spaced(line: &str) -> String {
    match line.split_once('=') {
        Some((name, value)) if name.trim().chars().all(|c| c.is_alphanumeric() || c == '_' || c == '-') && !name.trim().is_empty() => {
            // Vault aligns the signs of neighbouring lines.
            let gap = if name.ends_with(' ') { "" } else { " " };
            format!("{name}{gap}= {}", value.trim())
        }
        _ => line.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_that_vault_has_formatted_stays_as_it_is() {
        let text = "path \"a\" {\n  min_wrapping_ttl    = \"1s\"\n  required_parameters = [\"a\"]\n}\n";
        assert_eq!(tidy(text), text);
    }

    #[test]
    fn capabilities_are_checked() {
        let check = |text| check_capabilities(&hcl::read(text).unwrap());
        assert!(check(r#"{"path": {"a": {"capabilities": ["DENY"]}}}"#).unwrap_err().contains(r#"invalid capability "DENY""#));
        assert_eq!(check(r#"path "a" { capabilities = ["read"] allowed_parameters = { capabilities = ["x"] } }"#), Ok(()));
    }

    #[test]
    fn formatting_indents_and_keeps_comments() {
        let text = "# why = so\npath   \"secret/*\" {\ncapabilities=[\"read\",\n\"list\"] # {\n\n\n}\n";
        assert_eq!(tidy(text), "# why = so\npath   \"secret/*\" {\n  capabilities = [\"read\",\n    \"list\"] # {\n\n}\n");
    }
}
