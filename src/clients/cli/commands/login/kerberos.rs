//! `-method=kerberos`: a user with a keytab. Requests a ticket from the key distribution center that `krb5.conf` names.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Map, Value, json};

use super::Attempt;
use crate::call::ApiCall;
use crate::failure::Failure;
use coffer_kerberos::KeytabLogin;
use coffer_types::{Secret, parse_lenient_bool};

pub(super) fn log_in(attempt: &Attempt<'_>) -> Result<Map<String, Value>, Failure> {
    let token = token(attempt).map_err(|reason| Failure::local(format!("Error authenticating: {reason}")))?;
    let client = attempt.client.clone().with_header("Authorization", format!("Negotiate {}", BASE64_STANDARD.encode(token.expose())));
    let attempt = Attempt { client: &client, mount: attempt.mount.clone(), data: Map::new(), ..*attempt };
    attempt.authenticate(&ApiCall::put(format!("auth/{}/login", attempt.mount), json!({})))
}

fn token(attempt: &Attempt<'_>) -> Result<Secret<Vec<u8>>, String> {
    let required = |name: &str| attempt.text(name).filter(|value| !value.is_empty()).ok_or_else(|| format!("{name:?} is required"));
    let read = |name: &str| required(name).and_then(|path| std::fs::read(path).map_err(|error| format!("{name}: {path}: {error}")));
    let flag = |name: &str| match attempt.text(name).unwrap_or_default() {
        "" => Ok(false),
        text => parse_lenient_bool(text).ok_or_else(|| format!("{name} must be \"true\" or \"false\"")),
    };
    // FAST is never negotiated.
    flag("disable_fast_negotiation")?;
    let (username, service, realm) = (required("username")?, required("service")?, required("realm")?);
    let (keytab, config) = (Secret::new(read("keytab_path")?), read("krb5conf_path")?);
    let (config, remove_instance_name) = (String::from_utf8_lossy(&config), flag("remove_instance_name")?);
    let login = KeytabLogin { username, service, realm, keytab: &keytab, config: &config, remove_instance_name };
    login.spnego_token().map_err(|error| error.to_string())
}
