//! `operator unseal -all`: unseals every confirmed node, with one prompt for each key.

use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::output::table;
use crate::prompt;
use crate::survey::{NodeClient, NodeStatus, confirmed_nodes, probe_all};

/// A node that joins its cluster is unsealed only after it has received the data.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(super) fn run(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    if run.is("reset") || run.is("migrate") {
        return Err(Failure::local("-reset and -migrate work on one node, and can't be used with -all"));
    }
    let client = run.client()?;
    let nodes = confirmed_nodes(run, &client, run.text("site"))?;
    let statuses = probe_all(&nodes);
    let threshold = statuses.iter().flatten().filter(|status| status.is_sealed()).filter_map(NodeStatus::threshold).max();
    let keys = prompt::unseal_keys(threshold.unwrap_or(0), run.may_ask())?;
    let mut errors = Vec::new();
    for (node, status) in nodes.iter().zip(statuses) {
        errors.push(match status {
            Err(error) => Some(error),
            Ok(status) if !status.is_sealed() => None,
            Ok(status) => match status.threshold() {
                None => Some("it is sealed, and waits for its auto-unseal service. After `operator seal`, restart it".to_owned()),
                Some(0) => Some("it is not initialized, and has not reached a cluster to join".to_owned()),
                Some(_) => node.unseal(&keys).map_err(|failure| failure.text).and_then(|()| wait_until_unsealed(node)).err(),
            },
        });
    }
    let results = || nodes.iter().map(NodeClient::url).zip(&errors);
    if run.is_structured() {
        run.print_structured(&results().map(|(url, error)| json!({ "node": url, "unsealed": error.is_none(), "error": error })).collect());
    } else {
        let rows = results().map(|(url, error)| vec![url.to_owned(), error.is_none().to_string()]).collect();
        run.print(&table::with_heading(&["Node", "Unsealed"], rows));
    }
    let failures: Vec<String> = results().filter_map(|(url, error)| Some(format!("{url}: {}", error.as_ref()?))).collect();
    if failures.is_empty() { Ok(Ending::Complete) } else { Err(Failure::remote(failures.join("\n"))) }
}

fn wait_until_unsealed(node: &NodeClient) -> Result<(), String> {
    let deadline = Instant::now() + JOIN_TIMEOUT;
    loop {
        let status = node.probe()?;
        if !status.is_sealed() {
            return Ok(());
        }
        if status.seal["progress"] != 0 {
            return Err("it is still sealed: a key was given twice".to_owned());
        }
        if Instant::now() >= deadline {
            return Err("it has accepted the keys, but is still sealed: see its log".to_owned());
        }
        sleep(POLL_INTERVAL);
    }
}
