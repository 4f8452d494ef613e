//! `config`: address and credentials of the cluster's API. A node in that cluster needs no configuration.

use serde::{Deserialize, Serialize};
use serde_json::json;
use url::Url;

use coffer_sdk::external::kubernetes::KubernetesApi;
use coffer_sdk::external::{ExternalError, ExternalRequest, TlsTrust};
use coffer_sdk::{Call, EngineError, Host, Reply, Storage};

const ROW: &str = "config";

/// Stored configuration. Empty fields come from the node's own pod.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Config {
    host: String,
    ca_cert: String,
    jwt: String,
    avoids_pod: bool,
}

impl Config {
    pub(super) fn load(storage: &mut Storage<'_>) -> Result<Self, EngineError> {
        Ok(storage.get_json(ROW)?.unwrap_or_default())
    }

    /// Prepares a request, with the certificates to trust.
    ///
    /// # Errors
    /// If a field is empty and the node runs in no pod.
    pub(super) fn call(&self, host: Host, path: &str) -> Result<(ExternalRequest, TlsTrust), ExternalError> {
        KubernetesApi { address: &self.host, ca_cert: &self.ca_cert, jwt: &self.jwt, avoids_pod: self.avoids_pod }.request(host, path)
    }
}

/// `POST config`. Omitted fields keep their values. Does not connect: the cluster may not exist yet.
pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let stored = Config::load(storage)?;
    let text = |field: &str, stored: String| call.data().text(field).map(|sent| sent.unwrap_or(stored));
    let config = Config {
        host: text("kubernetes_host", stored.host)?,
        ca_cert: text("kubernetes_ca_cert", stored.ca_cert)?,
        jwt: text("service_account_jwt", stored.jwt)?.trim().to_owned(),
        avoids_pod: call.data().flag("disable_local_ca_jwt")?.unwrap_or(stored.avoids_pod),
    };
    if !config.host.is_empty() && !Url::parse(&config.host).is_ok_and(|url| ["http", "https"].contains(&url.scheme())) {
        return Err(EngineError::invalid("kubernetes_host must be a URL, as in https://192.168.99.100:8443"));
    }
    if config.avoids_pod && [&config.host, &config.jwt].iter().any(|text| text.is_empty()) {
        let text = "with disable_local_ca_jwt, kubernetes_host and service_account_jwt must be given";
        return Err(EngineError::invalid(text));
    }
    storage.put_json(ROW, &config);
    Ok(Reply::empty())
}

/// `GET config`, without the token.
pub(super) fn read(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let Some(config) = storage.get_json::<Config>(ROW)? else { return Ok(Reply::not_found()) };
    Ok(Reply::json(json!({
        "disable_local_ca_jwt": config.avoids_pod,
        "kubernetes_ca_cert": config.ca_cert,
        "kubernetes_host": config.host,
    })))
}

/// `DELETE config`.
pub(super) fn delete(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    storage.delete(ROW);
    Ok(Reply::empty())
}

/// `GET check`: succeeds if this node runs in a pod, which has the address of the API in its environment. `is_set` looks a variable up.
pub(super) fn check(is_set: impl Fn(&str) -> bool) -> Result<Reply, EngineError> {
    let missing: Vec<_> = ["KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT_HTTPS"].into_iter().filter(|name| !is_set(name)).collect();
    if missing.is_empty() {
        Ok(Reply::empty())
    } else {
        Err(EngineError::invalid(format!("missing environment variables: {}", missing.join(", "))))
    }
}

#[cfg(test)]
mod tests {
    use super::check;

    #[test]
    fn the_check_names_the_variables_that_are_missing() {
        check(|_| true).unwrap();
        let error = check(|name| name.ends_with("HOST")).unwrap_err();
        assert_eq!(error.to_string(), "missing environment variables: KUBERNETES_SERVICE_PORT_HTTPS");
    }
}
