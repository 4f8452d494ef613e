//! Secrets of both versions: names, metadata, and the data of all versions.

use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use serde_json::Value;

use super::sample::Sample;
use super::secret_text::{different_names, parse};
use super::servers::{ReadResult, Servers};
use super::values::different_fields;
use crate::call::ApiCall;
use crate::call_error::CallError;
use crate::client::Client;
use crate::commands::operator::parallel::in_parallel;
use crate::failure::Failure;

/// Compares the names of all secrets of the mount `path`, and the data of all or of a sample.
pub(super) fn compare_mount(servers: &Servers, path: &str, is_version_2: bool) -> Result<(), Failure> {
    let root = [path, if is_version_2 { "metadata/" } else { "" }].concat();
    let compare = |name: &str| {
        if is_version_2 {
            return compare_versions(servers, path, name);
        }
        let path = [path, name].concat();
        compare_data(servers, &path, &ApiCall::get(&path), false)
    };
    let Some(size) = servers.sample_size else { return servers.walk(&root, |_| true, |name| compare(&name)) };
    let sample = Mutex::new(Sample::new(size));
    let offer = |name| {
        sample.lock().offer(name);
        Ok(())
    };
    servers.walk(&root, |_| true, offer)?;
    let sample = sample.lock();
    servers.findings.unsampled.fetch_add(sample.left_out(), Ordering::Relaxed);
    in_parallel(sample.names(), compare)
}

fn compare_versions(servers: &Servers, mount: &str, name: &str) -> Result<(), Failure> {
    let metadata = format!("{mount}metadata/{name}");
    let call = ApiCall::get(&metadata);
    let (old, new) = (servers.read(&servers.old, &call)?, servers.read(&servers.new, &call)?);
    compare_reads(servers, &metadata, &old, &new, different_fields);
    let Ok(Some(metadata)) = old else { return Ok(()) };
    let versions = metadata.get("versions").and_then(Value::as_object);
    for (number, version) in versions.into_iter().flatten() {
        if version.get("destroyed") == Some(&Value::Bool(true)) {
            continue;
        }
        let path = format!("{mount}data/{name}");
        compare_data(servers, &format!("{path}?version={number}"), &ApiCall::get(path).with("version", number), true)?;
    }
    Ok(())
}

fn compare_data(servers: &Servers, path: &str, call: &ApiCall, is_version_2: bool) -> Result<(), Failure> {
    let (old, new) = (read_exactly(servers, &servers.old, call)?, read_exactly(servers, &servers.new, call)?);
    compare_reads(servers, path, &old, &new, |old, new| match is_version_2 {
        true => different_names(&old["data"], &new["data"], true).iter().map(|name| format!("data.{name}")).collect(),
        false => different_names(old, new, false),
    });
    Ok(())
}

/// A listed secret must be readable: equal errors don't show that it is equal.
fn compare_reads(servers: &Servers, path: &str, old: &ReadResult, new: &ReadResult, different: impl Fn(&Value, &Value) -> Vec<String>) {
    match (old, new) {
        (Err(_), Err(reason)) => servers.differ(path, format!("not compared: both servers reject the request: {reason}")),
        _ => servers.compare_results(path, old, new, different),
    }
}

/// Reads a secret with the digits of its numbers. A deleted version has no data.
fn read_exactly(servers: &Servers, client: &Client, call: &ApiCall) -> Result<ReadResult, Failure> {
    let invalid = || CallError::Unreachable(format!("{}: the response is not a JSON object", client.url(call)));
    servers.read_with(|| match client.send(call) {
        Ok(response) => parse(&response.body).map(Some).ok_or_else(invalid),
        Err(CallError::Refused { status: 404, .. }) => Ok(None),
        Err(error) => Err(error),
    })
}
