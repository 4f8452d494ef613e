//! `kv patch`: changes some keys, in one call or by reading and writing.

use serde_json::{Map, Value};

use super::secret_path::SecretPath;
use super::{rewriting_body, show_version, versioned_body};
use crate::call::ApiCall;
use crate::call_error::CallError;
use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::invocation::{Invocation, members_of};

pub fn patch(run: &mut Invocation) -> Outcome {
    let removed = run.parsed.list("remove-data").to_vec();
    run.expect_args(1, usize::MAX)?;
    if run.parsed.args.len() < 2 && removed.is_empty() {
        return Err(Failure::local("Must supply data"));
    }
    let mut changes = run.data_after(1)?;
    for name in removed {
        changes.insert(name, Value::Null);
    }
    let client = run.client()?;
    let secret = SecretPath::find(run, &client)?;
    if !secret.is_v2 {
        return Err(Failure::remote("K/V engine mount must be version 2 for patch support"));
    }
    let cas = run.parsed.number("cas").filter(|cas| *cas > 0);
    let path = secret.value();
    let response = match run.text("method").unwrap_or_default() {
        "rw" => read_and_write(&client, &path, changes, cas)?,
        "patch" => in_one_call(&client, &path, changes, cas).map_err(|error| error.during(&format!("Error writing data to {path}")))?,
        "" => match in_one_call(&client, &path, changes.clone(), cas) {
            Err(error) if matches!(error.status(), Some(403 | 405)) => {
                run.warn("The server or the token does not permit a patch in one call: reading and writing the secret instead.\n");
                read_and_write(&client, &path, changes, cas)?
            }
            other => other.map_err(|error| error.during(&format!("Error writing data to {path}")))?,
        },
        other => return Err(Failure::remote(format!("Unsupported method provided to -method flag: {other}"))),
    };
    show_version(run, response, &path, true)
}

fn in_one_call(
    client: &Client,
    path: &str,
    changes: Map<String, Value>,
    cas: Option<i64>,
) -> Result<Option<Map<String, Value>>, CallError> {
    client.envelope(&ApiCall::patch(path, versioned_body(changes, cas)))
}

fn read_and_write(
    client: &Client,
    path: &str,
    changes: Map<String, Value>,
    cas: Option<i64>,
) -> Result<Option<Map<String, Value>>, Failure> {
    let response =
        client.find(&ApiCall::get(path).unwrapped()).map_err(|error| error.during(&format!("Error doing pre-read at {path}")))?;
    let members = response.as_ref().map(members_of).ok_or_else(|| Failure::remote(format!("No value found at {path}")))?;
    let mut data =
        members.get("data").and_then(Value::as_object).cloned().ok_or_else(|| Failure::remote(format!("No data found at {path}")))?;
    let version = members.get("metadata").and_then(|metadata| metadata.get("version")).and_then(Value::as_i64);
    for (name, value) in changes {
        if value.is_null() {
            data.remove(&name)
        } else {
            data.insert(name, value)
        };
    }
    // Compare-and-set with the version that was read, so that concurrent changes are not lost.
    let call = ApiCall::put(path, rewriting_body(data, version, cas.or(version)));
    client.envelope(&call).map_err(|error| error.during(&format!("Error writing data to {path}")))
}
