//! `-method=token`: an existing token, which is only looked up.

use serde_json::{Map, Value, json};

use crate::call::ApiCall;
use crate::client::Client;
use crate::failure::Failure;
use crate::input::read_file;
use crate::invocation::{Invocation, members_of};
use crate::prompt;
use coffer_types::{Secret, text};

/// Returns the token: `TOKEN`, `@file` or `-`, each also after `token=`.
fn token_of(run: &Invocation) -> Result<Secret<String>, Failure> {
    let argument = run.arg(0);
    match text::trim(argument.strip_prefix("token=").unwrap_or(argument)) {
        "" => prompt::secret("Token (will be hidden): ", run.may_ask()),
        "-" => prompt::secret("", true),
        argument => {
            let Some(path) = argument.strip_prefix('@') else { return Ok(Secret::new(argument.to_owned())) };
            let text = read_file(path).map_err(|error| Failure::local(format!("Error reading the token: {error}")))?;
            match text.trim() {
                "" => Err(Failure::local(format!("Error reading the token: {path} is empty"))),
                token => Ok(Secret::new(token.to_owned())),
            }
        }
    }
}

/// Returns a client with the token.
pub(super) fn log_in(run: &Invocation, client: Client) -> Result<(Client, Map<String, Value>), Failure> {
    run.expect_args(0, 1)?;
    let token = token_of(run)?;
    let client = client.with_token(Some(token.clone()));
    let call = ApiCall::get("auth/token/lookup-self").unwrapped();
    if client.explains() {
        client.send(&ApiCall::get("auth/token/lookup-self"))?;
    }
    let response = client.envelope(&call).map_err(|error| error.during("Error authenticating: error looking up token"))?;
    let token_data = members_of(&response.unwrap_or_default());
    let of = |name: &str| token_data.get(name).cloned().unwrap_or(Value::Null);
    let auth = json!({
        "client_token": token.expose(),
        "accessor": of("accessor"),
        "policies": of("policies"),
        "token_policies": of("policies"),
        "identity_policies": of("identity_policies"),
        "metadata": of("meta"),
        "orphan": token_data.get("orphan").cloned().unwrap_or(Value::Bool(false)),
        "entity_id": of("entity_id"),
        "lease_duration": token_data.get("ttl").cloned().unwrap_or_else(|| 0.into()),
        "renewable": token_data.get("renewable").cloned().unwrap_or(Value::Bool(false)),
        "mfa_requirement": null,
    });
    let mut envelope = Map::new();
    envelope.insert("auth".into(), auth);
    Ok((client, envelope))
}
