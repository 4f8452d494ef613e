//! `sync accept`: creates the login of a source at its destination. Uses only Vault's API.

use aws_lc_rs::digest::{SHA256, digest};
use serde_json::{Map, Value, json};

use super::super::kv::secret_path::SecretPath;
use crate::call::ApiCall;
use crate::call_error::CallError;
use crate::client::Client;
use crate::config::Connection;
use crate::failure::{Ending, Failure, Outcome};
use crate::fields::text;
use crate::invocation::{Invocation, keys_of, members_of};
use crate::tls;

/// A method of its own, because it has no lockout: a source with a replaced secret ID would lock its successor out.
const AUTH_MOUNT: &str = "sync";

pub(super) fn accept(run: &mut Invocation) -> Outcome {
    run.expect_one_arg()?;
    if run.arg(0).contains(['*', '+', '{', '}', '"', '\\']) {
        return Err(Failure::local("The folder can't have the characters * + { } \" or \\, which a policy would interpret"));
    }
    let (client, connection) = (run.client()?, Connection::of_site(&run.parsed, None)?);
    let SecretPath { mount, path, is_v2 } = SecretPath::at(&client, &run.path(0))?;
    if !is_v2 {
        return Err(Failure::remote(format!("{} is not in a KV mount of version 2", run.arg(0))));
    }
    let prefix = if path.is_empty() { path } else { format!("{path}/") };
    let failed = |error: CallError| error.during("Error creating the login");
    let role = create_role(&client, &mount, &prefix).map_err(failed)?;
    let former = client.find(&ApiCall::list(format!("{role}/secret-id"))).map_err(failed)?.as_ref().and_then(keys_of);
    let data = |call: ApiCall| client.envelope(&call.unwrapped()).map(|envelope| members_of(&envelope.unwrap_or_default())).map_err(failed);
    let mut fields = json!({
        "addresses": [client.address()],
        "namespace": connection.namespace.clone().unwrap_or_default(),
        "mount": mount.trim_end_matches('/'),
        "prefix": prefix,
        "auth_mount": AUTH_MOUNT,
        "role_id": text(&data(ApiCall::get(format!("{role}/role-id")))?, "role_id"),
        "tls_server_name": connection.server_name.clone().unwrap_or_default(),
        "ca_cert": own_authorities(&connection)?,
    });
    fields["secret_id"] = text(&data(ApiCall::post(format!("{role}/secret-id"), json!({})))?, "secret_id").into();
    run.print(&format!("{fields:#}\n"));
    for accessor in former.into_iter().flatten() {
        data(ApiCall::post(format!("{role}/secret-id-accessor/destroy"), json!({ "secret_id_accessor": accessor })))?;
    }
    Ok(Ending::Complete)
}

/// Returns the path of a role that may change only the secrets below `prefix`.
fn create_role(client: &Client, mount: &str, prefix: &str) -> Result<String, CallError> {
    let post = |path: String, body: Value| client.envelope(&ApiCall::post(path, body));
    let methods: Map<String, Value> = members_of(&client.envelope(&ApiCall::get("sys/auth"))?.unwrap_or_default());
    if !methods.contains_key(&format!("{AUTH_MOUNT}/")) {
        post(format!("sys/auth/{AUTH_MOUNT}"), json!({ "type": "approle", "description": "sources of secrets sync" }))?;
    }
    post(format!("sys/auth/{AUTH_MOUNT}/tune"), json!({ "user_lockout_config": { "lockout_disable": true } }))?;
    // Names ignore case and have no slashes, so the hash tells similar folders apart.
    let folder = format!("{mount}{prefix}");
    let readable = String::from_iter(folder.chars().take(60).map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' }));
    let name = format!("sync-{readable}{:.8}", hex::encode(digest(&SHA256, folder.as_bytes())));
    let rules = [
        ("data", r#""create", "read", "update""#),
        ("metadata", r#""create", "read", "update", "delete", "list""#),
        ("destroy", r#""update""#),
    ];
    let rule = |(section, capabilities)| format!("path \"{mount}{section}/{prefix}*\" {{ capabilities = [{capabilities}] }}\n");
    post(format!("sys/policies/acl/{name}"), json!({ "policy": String::from_iter(rules.map(rule)) }))?;
    let role = format!("auth/{AUTH_MOUNT}/role/{name}");
    post(role.clone(), json!({ "token_policies": [name], "token_no_default_policy": true, "token_type": "batch", "token_ttl": "20m" }))?;
    Ok(role)
}

/// Returns the authorities that this client was configured with, as PEM. Empty for those of the system.
fn own_authorities(connection: &Connection) -> Result<String, Failure> {
    if [&connection.ca_cert, &connection.ca_cert_text, &connection.ca_path].iter().all(|setting| setting.is_none()) {
        return Ok(String::new());
    }
    Ok(tls::authorities(connection)?.iter().map(|certificate| pem::encode(&pem::Pem::new("CERTIFICATE", certificate.to_vec()))).collect())
}
