//! Secrets of both versions: names, metadata, and the data of all versions.

use serde_json::Value;

use super::secret_text::{different_names, parse};
use super::servers::{ReadResult, Servers, read, read_with};
use super::values::different_fields;
use crate::call::ApiCall;
use crate::call_error::CallError;
use crate::client::Client;
use crate::failure::Failure;

/// Compares all secrets of the mount `path`.
pub(super) fn compare_mount(servers: &mut Servers<'_>, path: &str, is_version_2: bool) -> Result<(), Failure> {
    let list = if is_version_2 { "metadata/" } else { "" };
    let mut folders = vec![String::new()];
    while let Some(folder) = folders.pop() {
        for name in servers.list(&[path, list, &folder].concat())? {
            let name = [folder.as_str(), &name].concat();
            if name.ends_with('/') {
                folders.push(name);
            } else if is_version_2 {
                compare_versions(servers, path, &name)?;
            } else {
                let path = [path, &name].concat();
                compare_data(servers, &path, &ApiCall::get(&path), false)?;
            }
        }
    }
    Ok(())
}

fn compare_versions(servers: &mut Servers<'_>, mount: &str, name: &str) -> Result<(), Failure> {
    let metadata = format!("{mount}metadata/{name}");
    let call = ApiCall::get(&metadata);
    let (old, new) = (read(&servers.old, &call)?, read(&servers.new, &call)?);
    servers.compare_results(&metadata, &old, &new, different_fields);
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

fn compare_data(servers: &mut Servers<'_>, path: &str, call: &ApiCall, is_version_2: bool) -> Result<(), Failure> {
    let (old, new) = (read_exactly(&servers.old, call)?, read_exactly(&servers.new, call)?);
    servers.compare_results(path, &old, &new, |old, new| match is_version_2 {
        true => different_names(&old["data"], &new["data"], true).iter().map(|name| format!("data.{name}")).collect(),
        false => different_names(old, new, false),
    });
    Ok(())
}

/// Reads a secret with the digits of its numbers. A deleted version has no data.
fn read_exactly(client: &Client, call: &ApiCall) -> Result<ReadResult, Failure> {
    let invalid = || CallError::Unreachable(format!("{}: the response is not a JSON object", client.url(call)));
    read_with(|| match client.send(call) {
        Ok(response) => parse(&response.body).map(Some).ok_or_else(invalid),
        Err(CallError::Refused { status: 404, .. }) => Ok(None),
        Err(error) => Err(error),
    })
}
