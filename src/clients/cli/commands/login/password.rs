//! `-method=userpass`, `ldap`, `radius` and `okta`: username and password.

use serde_json::{Map, Value};

use super::Attempt;
use crate::call::ApiCall;
use crate::config::environment;
use crate::failure::Failure;
use crate::{prompt, route};

pub(super) fn log_in(attempt: &Attempt<'_>) -> Result<Map<String, Value>, Failure> {
    let mut data = attempt.data.clone();
    let fallback = || if attempt.method == "userpass" { None } else { std::env::var("USER").ok() };
    let user = data.remove("username").and_then(|value| value.as_str().map(str::to_owned)).or_else(fallback);
    let user = user.ok_or_else(|| Failure::local("Error authenticating: 'username' must be specified"))?;
    if !data.contains_key("password") {
        let password = match environment("LDAP_PASSWORD").filter(|_| attempt.method == "ldap") {
            Some(password) => password,
            None => prompt::secret("Password (will be hidden): ", attempt.run.may_ask())?.expose().clone(),
        };
        data.insert("password".into(), password.into());
    }
    let mount = data.remove("mount").and_then(|value| value.as_str().map(route::clean_path)).unwrap_or_else(|| attempt.mount.clone());
    attempt.authenticate(&ApiCall::put(format!("auth/{mount}/login/{user}"), Value::Object(data)))
}
