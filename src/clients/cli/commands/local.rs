//! Commands that need no server: `version`, `print token`; also `version-history`.

use crate::call::ApiCall;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::{Invocation, keys_of};
use crate::output::{table, value::go_text};
use crate::token_file;
use coffer_types::API_VERSION;

pub const COMMANDS: &[Command] = &[
    Command {
        name: "version",
        summary: "Print the version of this program",
        arguments: "",
        examples: &["version"],
        flags: &[],
        prints: OutputKind::Text,
        run: version,
    },
    Command {
        name: "version-history",
        summary: "Print the versions a server has run",
        arguments: "",
        examples: &["version-history"],
        flags: &[],
        prints: OutputKind::Format,
        run: version_history,
    },
    Command {
        name: "print token",
        summary: "Print the token of this client",
        arguments: "",
        examples: &["print token"],
        flags: &[],
        prints: OutputKind::Text,
        run: print_token,
    },
];

/// Returns the output of `-version`. Called as `vault`, the program uses the format that scripts parse.
pub fn version_text(program: &str) -> String {
    if program == "vault" {
        format!("Vault v{API_VERSION} (coffer {}), built {}", coffer_types::release(), coffer_types::build_date())
    } else {
        let remark = if coffer_types::is_release() { "" } else { ", not a release" };
        format!("Coffer v{} (commands and API of Vault {API_VERSION}){remark}", coffer_types::release())
    }
}

fn version(run: &mut Invocation) -> Outcome {
    run.print(&version_text(&run.program));
    Ok(Ending::Complete)
}

fn version_history(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let response =
        run.client()?.find(&ApiCall::list("sys/version-history")).map_err(|error| error.during("Error reading version history"))?;
    let envelope = response.ok_or_else(|| Failure::remote("No version history found"))?;
    if run.is_structured() {
        run.print_structured(&crate::output::json::envelope(&envelope));
        return Ok(Ending::Complete);
    }
    let details = envelope.get("data").and_then(|members| members.get("key_info"));
    let of = |name: &str, field: &str| {
        details
            .and_then(|versions| versions.get(name))
            .and_then(|version| version.get(field))
            .filter(|value| !value.is_null())
            .map(go_text)
            .unwrap_or_default()
    };
    let rows = keys_of(&envelope)
        .unwrap_or_default()
        .into_iter()
        .map(|name| vec![name.clone(), of(&name, "timestamp_installed"), of(&name, "build_date")])
        .collect();
    run.print(&table::with_heading(&["Version", "Installation Time", "Build Date"], rows));
    Ok(Ending::Complete)
}

fn print_token(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    match token_file::find()? {
        Some(token) => run.print(token.expose()),
        None => run.print(""),
    }
    Ok(Ending::Complete)
}
