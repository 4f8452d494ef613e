//! `backup`: short names of the commands for snapshots, and the list of those that schedules have saved. Not in Vault's client.

use serde_json::{Value, json};

use super::operator::inspect::byte_size;
use super::operator::snapshot::{RESTORE, SAVE, VERIFY};
use super::site::{items, texts};
use crate::call::ApiCall;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::output::{table, value::go_text};

pub const COMMANDS: &[Command] = &[
    Command { name: "backup save", examples: &["backup save set.snap", "backup save -site=us us.snap"], ..SAVE },
    Command { name: "backup verify", examples: &["backup verify set.snap", "backup verify -offline set.snap"], ..VERIFY },
    Command { name: "backup restore", examples: &["backup restore set.snap"], ..RESTORE },
    Command {
        name: "backup list",
        summary: "List the snapshots that schedules have saved. A folder is that of the site's active node",
        arguments: "",
        examples: &["backup list", "backup list -site=us"],
        flags: &[],
        prints: OutputKind::Format,
        run: list,
    },
];

const SCHEDULES: &str = "sys/storage/raft/snapshot-auto";

fn list(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let client = run.client()?;
    let read = |call: ApiCall| match client.data(call).map_err(|error| error.during("Error listing the snapshots")) {
        Err(Failure { status: Some(404), .. }) => Ok(Value::Null),
        result => result,
    };
    let mut snapshots = Vec::new();
    for owner in ["set-config", "config"] {
        for schedule in texts(&read(ApiCall::list(format!("{SCHEDULES}/{owner}")))?["keys"]) {
            let saved = read(ApiCall::get(format!("{SCHEDULES}/saved/{schedule}")))?;
            let files = items(&saved["snapshots"]).iter();
            snapshots.extend(files.map(|file| json!({ "schedule": schedule, "name": file["name"], "bytes": file["bytes"] })));
        }
    }
    if run.is_structured() {
        run.print_structured(&snapshots.into());
    } else if snapshots.is_empty() {
        run.print("No schedule has saved a snapshot here: see docs/tasks/backup.md.");
    } else {
        let row = |file: &Value| vec![go_text(&file["schedule"]), go_text(&file["name"]), byte_size(file["bytes"].as_u64().unwrap_or(0))];
        run.print(&table::with_heading(&["Schedule", "Snapshot", "Size"], snapshots.iter().map(row).collect()));
    }
    Ok(Ending::Complete)
}
