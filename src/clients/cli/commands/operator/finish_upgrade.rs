//! `operator finish-upgrade`: ends the way back to the previous release. Not in Vault's client.

use serde_json::json;

use crate::call::ApiCall;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::{confirm, prompt};

pub const COMMANDS: &[Command] = &[Command {
    name: "operator finish-upgrade",
    summary: "Finish an upgrade of all nodes of all sites. Afterwards, the previous release can't start or join",
    arguments: "",
    examples: &["operator finish-upgrade"],
    flags: &[],
    prints: OutputKind::Text,
    run: finish_upgrade,
}];

fn finish_upgrade(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let client = run.client()?.in_namespace("");
    if !client.explains() && run.may_ask() && prompt::is_terminal() {
        run.warn("After this, the previous release can't start with the data of any site, and can't join. That can't be undone.\n");
        if !confirm::ask() {
            return Err(Failure::local("Nothing was changed."));
        }
    }
    let response = client.envelope(&ApiCall::post("sys/upgrade/finish", json!({})).unwrapped());
    run.print_warnings(&response.map_err(|error| error.during("Error finishing the upgrade"))?.unwrap_or_default());
    run.print_message("Success! The upgrade is finished.");
    Ok(Ending::Complete)
}
