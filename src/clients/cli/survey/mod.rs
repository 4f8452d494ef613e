//! The state of a set for the commands that operate all its nodes: the report of a server, or else probes of the confirmed nodes.

mod node;
mod probes;

use coffer_health::Report;
use serde_json::Value;

use crate::call::ApiCall;
use crate::call_error::CallError;
use crate::client::Client;
use crate::failure::Failure;
use crate::invocation::members_of;

pub use node::{NODE_FLAG, NodeClient, NodeStatus, accepts_connections, at_each, confirmed_nodes, probe_all};
pub use probes::{node_of, set_of};

/// Reads the report of the set.
pub fn read_report(client: &Client) -> Result<Report, CallError> {
    let envelope = client.envelope(&ApiCall::get("sys/health/report").unwrapped())?.unwrap_or_default();
    let invalid = |error| CallError::Local(Failure::remote(format!("the health report is invalid: {error}")));
    serde_json::from_value(Value::Object(members_of(&envelope))).map_err(invalid)
}
