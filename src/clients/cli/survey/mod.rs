//! The state of a set for the commands that operate all its nodes: the report of a server, or else probes of the confirmed nodes.

mod node;
mod probes;

use coffer_health::{Report, SiteState};
use serde_json::Value;

use crate::call::ApiCall;
use crate::call_error::CallError;
use crate::client::Client;
use crate::failure::Failure;
use crate::invocation::members_of;

pub use node::{NODE_FLAG, NodeClient, NodeStatus, confirmed_nodes, probe_all};
pub use probes::{node_of, set_of};

/// Reads the report of the set. Returns `None` if the server runs a release without reports.
pub fn read_report(client: &Client) -> Result<Option<Report>, CallError> {
    let envelope = match client.envelope(&ApiCall::get("sys/health/report").unwrapped()) {
        Err(error) if matches!(error.status(), Some(404 | 405)) => return Ok(None),
        envelope => envelope?.unwrap_or_default(),
    };
    let invalid = |error| CallError::Local(Failure::remote(format!("the health report is invalid: {error}")));
    serde_json::from_value(Value::Object(members_of(&envelope))).map(Some).map_err(invalid)
}

/// Reports whether a site that responds has not listed its nodes, as those of earlier releases do.
pub fn lacks_nodes(report: &Report) -> bool {
    report.set.sites.iter().any(|site| site.nodes.is_empty() && site.state != SiteState::Unreachable)
}
