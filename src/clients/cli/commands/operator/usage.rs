//! `operator usage`: how many clients used the server.

use serde_json::{Map, Value};

use crate::args::Flag;
use crate::call::ApiCall;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Outcome};
use crate::invocation::{Invocation, members_of};
use crate::output::table;
use crate::output::value::go_text;

pub const COMMANDS: &[Command] = &[Command {
    name: "operator usage",
    summary: "Show the number of clients",
    arguments: "",
    examples: &["operator usage", "operator usage -start-time=2026-01 -end-time=2026-06"],
    flags: &[
        Flag::text("start-time", "Start of the reporting period: a date such as 2026-01-31, or a month such as 2026-01."),
        Flag::text("end-time", "End of the reporting period, in the same forms."),
    ],
    prints: OutputKind::Format,
    run: usage,
}];

const HEADING: [&str; 6] = ["Namespace path", "Entity Clients", "Non-Entity clients", "Secret syncs", "ACME clients", "Active clients"];
/// Fields of the columns after the first.
const COUNTS: [&str; 5] = ["entity_clients", "non_entity_clients", "secret_syncs", "acme_clients", "clients"];

fn usage(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let (start, end) = (run.text("start-time").map(as_time), run.text("end-time").map(as_time));
    let call =
        ApiCall::get("sys/internal/counters/activity").with_some("start_time", start.as_deref()).with_some("end_time", end.as_deref());
    let report =
        members_of(&run.client()?.find(&call).map_err(|error| error.during("Error retrieving client counts"))?.unwrap_or_default());
    if run.is_structured() {
        run.print_structured(&Value::Object(report));
    } else if report.is_empty() {
        run.print("No data is available: the server doesn't count clients, or no client was active in this period.");
    } else {
        let time = |name: &str| report.get(name).map(go_text).unwrap_or_default();
        run.print(&format!("Period start: {}\nPeriod end: {}\n", time("start_time"), time("end_time")));
        run.print(&table::with_heading(&HEADING, rows(&report)));
    }
    Ok(Ending::Complete)
}

/// The server expects full timestamps.
fn as_time(text: &str) -> String {
    match text.len() {
        7 => format!("{text}-01T00:00:00Z"),
        10 => format!("{text}T00:00:00Z"),
        _ => text.to_owned(),
    }
}

/// Returns a row for each namespace, sorted by path, and the total.
fn rows(report: &Map<String, Value>) -> Vec<Vec<String>> {
    let row = |label: &str, counts: &Value| {
        let counts = COUNTS.map(|name| counts.get(name).map_or_else(|| "0".to_owned(), go_text));
        std::iter::once(if label.is_empty() { "[root]" } else { label }.to_owned()).chain(counts).collect()
    };
    let namespaces = report.get("by_namespace").and_then(Value::as_array).into_iter().flatten();
    let mut namespaces: Vec<_> = namespaces.map(|entry| (entry["namespace_path"].as_str().unwrap_or_default(), &entry["counts"])).collect();
    namespaces.sort_by_key(|(path, _)| *path);
    namespaces.push(("Total", report.get("total").unwrap_or(&Value::Null)));
    namespaces.into_iter().map(|(label, counts)| row(label, counts)).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn clients_are_listed_by_namespace() {
        let counts = |entities: u64| json!({"entity_clients": entities, "non_entity_clients": 2, "clients": entities + 2});
        let entry = |path: &str, entities| json!({"namespace_path": path, "counts": counts(entities)});
        let report = json!({"by_namespace": [entry("b/", 4), entry("", 1), entry("a/", 2)], "total": counts(7)});
        let rows: Vec<_> = rows(report.as_object().unwrap()).iter().map(|row| row.join(" ")).collect();
        assert_eq!(rows, ["[root] 1 2 0 0 3", "a/ 2 2 0 0 4", "b/ 4 2 0 0 6", "Total 7 2 0 0 9"]);
        assert_eq!(as_time("2026-01"), "2026-01-01T00:00:00Z");
    }
}
