//! `agent generate-config`: creates a configuration for an agent that passes secrets to a process in environment variables.
//!
//! Not here: the agent (`coffer_agent`).

use std::collections::BTreeSet;
use std::fs;

use serde_json::{Value, json};

use super::kv::secret_path::SecretPath;
use crate::args::Flag;
use crate::call::ApiCall;
use crate::client::Client;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::{Invocation, keys_of, members_of};
use crate::route::clean_path;
use crate::token_file;

const TYPE: &str = "env-template";

pub const COMMANDS: &[Command] = &[Command {
    name: "agent generate-config",
    summary: "Create a configuration for an agent that passes secrets to a process in environment variables",
    arguments: "[FILE]",
    examples: &["agent generate-config -type=env-template -exec='./my-app arg1' -path=secret/app -path='secret/team/*' agent.hcl"],
    flags: &[
        Flag::text("type", "Type of the configuration: env-template. Required."),
        Flag::list("path", "Path of a KV secret. /* at the end selects all secrets below. Repeatable."),
        Flag::text("exec", "Command to run, with arguments. Default: env, which prints the variables."),
    ],
    prints: OutputKind::Text,
    run: generate,
}];

/// An environment variable with its template.
#[derive(Debug, PartialEq, Eq)]
struct Variable {
    name: String,
    template: String,
}

fn generate(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 1)?;
    if run.text("type") != Some(TYPE) {
        return Err(Failure::local(format!("-type is required. The only type is {TYPE}")));
    }
    let client = run.client()?;
    let mut variables = Vec::new();
    for path in run.parsed.list("path") {
        let path = clean_path(path);
        match path.strip_suffix("/*") {
            Some(folder) => {
                let before = variables.len();
                all_below(&client, &SecretPath::at(&client, folder)?, &mut variables)?;
                if variables.len() == before {
                    return Err(Failure::remote(format!("No secrets found below {folder}")));
                }
            }
            None => {
                let secret = secret_at(&client, &path)?;
                let new_variables = variables_of(&client, &secret)?;
                variables.extend(new_variables.ok_or_else(|| Failure::remote(format!("No value found at {}", secret.value())))?);
            }
        }
    }
    let mut names = BTreeSet::new();
    if let Some(Variable { name, .. }) = variables.iter().find(|variable| !names.insert(&variable.name)) {
        return Err(Failure::local(format!("Several secrets would set the variable {name}. Name only one of them with -path")));
    }
    let token_file = token_file::path()?;
    let text = configuration(client.address(), &token_file.to_string_lossy(), &variables, run.text("exec").unwrap_or_default());
    let file = run.parsed.args.first().map_or("agent.hcl", String::as_str).to_owned();
    run.reserve_output(file.as_ref());
    fs::write(&file, text).map_err(|error| Failure::local(format!("cannot write {file}: {error}")))?;
    run.print_message(&format!("Success! Wrote the configuration to: {file}"));
    run.warn("The agent logs in with your own token through the method token_file. Use another method in production");
    Ok(Ending::Complete)
}

/// Returns the secret at a path of the command line or of the API, which has `data/` after a versioned mount.
fn secret_at(client: &Client, path: &str) -> Result<SecretPath, Failure> {
    let secret = SecretPath::at(client, path)?;
    let path = secret.path.strip_prefix("data/").filter(|_| secret.is_v2).unwrap_or(&secret.path).to_owned();
    Ok(SecretPath { path, ..secret })
}

/// Adds the variables of all secrets below `folder`.
fn all_below(client: &Client, folder: &SecretPath, variables: &mut Vec<Variable>) -> Result<(), Failure> {
    let path = if folder.is_v2 { folder.below("metadata") } else { folder.value() };
    let listing = client.find(&ApiCall::list(&path)).map_err(|error| error.during(&format!("Error listing {path}")))?;
    for name in listing.as_ref().and_then(keys_of).unwrap_or_default() {
        let path = if folder.path.is_empty() { name.clone() } else { format!("{}/{name}", folder.path) };
        let inner = SecretPath { path: path.trim_end_matches('/').to_owned(), ..folder.clone() };
        if name.ends_with('/') {
            all_below(client, &inner, variables)?;
        } else {
            // Lists contain deleted secrets.
            variables.extend(variables_of(client, &inner)?.unwrap_or_default());
        }
    }
    Ok(())
}

/// Returns one variable for each key of a secret. Returns `None` if the secret is missing.
fn variables_of(client: &Client, secret: &SecretPath) -> Result<Option<Vec<Variable>>, Failure> {
    let path = secret.value();
    let response = client.find(&ApiCall::get(&path)).map_err(|error| error.during(&format!("Error reading {path}")))?;
    let members = response.map(|envelope| members_of(&envelope));
    let members = if secret.is_v2 { members.and_then(|members| members.get("data")?.as_object().cloned()) } else { members };
    Ok(members.map(|members| members.keys().map(|member| variable(&path, secret.is_v2, member)).collect()))
}

fn variable(path: &str, is_v2: bool, member: &str) -> Variable {
    let secret = path.rsplit('/').next().unwrap_or_default();
    let data = if is_v2 { ".Data.data" } else { ".Data" };
    let is_word = !member.is_empty()
        && member.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
        && !member.starts_with(|c: char| c.is_ascii_digit());
    let value = if is_word { format!("{data}.{member}") } else { format!("index {data} {}", quoted(member)) };
    Variable {
        name: format!("{}_{}", as_name(secret), as_name(member)),
        template: format!("{{{{ with secret {} }}}}{{{{ {value} }}}}{{{{ end }}}}", quoted(path)),
    }
}

/// Converts text to a variable name: other characters become one underscore.
fn as_name(text: &str) -> String {
    let is_between = |c: char| !(c.is_ascii_alphanumeric() || c == '_');
    text.split(is_between).filter(|word| !word.is_empty()).collect::<Vec<_>>().join("_").to_ascii_uppercase()
}

/// Quotes text for both HCL and templates.
fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}

fn configuration(address: &str, token_file: &str, variables: &[Variable], exec: &str) -> String {
    let exec: Vec<&str> = if exec.trim().is_empty() { vec!["env"] } else { exec.split_whitespace().collect() };
    let templates: String = variables
        .iter()
        .map(|Variable { name, template }| {
            format!("env_template \"{name}\" {{\n  contents             = {}\n  error_on_missing_key = true\n}}\n\n", quoted(template))
        })
        .collect();
    format!(
        "vault {{\n  address = {address}\n}}\n\n\
         auto_auth {{\n  method \"token_file\" {{\n    config = {{\n      token_file_path = {token_file}\n    }}\n  }}\n}}\n\n\
         template_config {{\n  static_secret_render_interval = \"5m\"\n  exit_on_retry_failure         = true\n}}\n\n\
         {templates}\
         exec {{\n  command                   = {exec}\n  restart_on_secret_changes = \"always\"\n  restart_stop_signal       = \"SIGTERM\"\n}}\n",
        address = quoted(address),
        token_file = quoted(token_file),
        exec = json!(exec),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variable_names_contain_secret_and_key() {
        for (path, is_v2, member, name, template) in [
            ("secret/data/foo", true, "user", "FOO_USER", r#"{{ with secret "secret/data/foo" }}{{ .Data.data.user }}{{ end }}"#),
            ("kv/a/my--app", false, "v", "MY_APP_V", r#"{{ with secret "kv/a/my--app" }}{{ .Data.v }}{{ end }}"#),
            ("kv/a", false, "", "A_", r#"{{ with secret "kv/a" }}{{ index .Data "" }}{{ end }}"#),
            ("kv/a", false, "pass-word", "A_PASS_WORD", r#"{{ with secret "kv/a" }}{{ index .Data "pass-word" }}{{ end }}"#),
        ] {
            assert_eq!(variable(path, is_v2, member), Variable { name: name.to_owned(), template: template.to_owned() });
        }
    }
}
