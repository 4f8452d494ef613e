//! `seal "transit"`.

use std::sync::Arc;

use super::settings::Settings;
use super::{Config, ConfigError};
use crate::server::connector::Network;
use coffer_core::node::seal::{Transit, Unsealer};
use coffer_sdk::external::TlsTrust;

pub(super) const KEYS: &[&str] = &[
    "address",
    "token",
    "key_name",
    "mount_path",
    "namespace",
    "tls_ca_cert",
    "tls_client_cert",
    "tls_client_key",
    "tls_server_name",
    "tls_skip_verify",
    "disable_renewal",
];

pub(super) fn unsealer(settings: &Settings<'_>, config: &Config) -> Result<Arc<dyn Unsealer>, ConfigError> {
    Ok(Arc::new(transit(settings, config)?))
}

pub(super) fn transit(settings: &Settings<'_>, config: &Config) -> Result<Transit, ConfigError> {
    let own_first = |name: &str, variable: &str| settings.own_first(name, &[variable]);
    let env_first = |name: &str, variable: &str| settings.env_first(name, &[variable]);
    let address = settings.needed(own_first("address", "VAULT_ADDR"), "address", "VAULT_ADDR")?;
    let address = settings.url("address", &address)?;
    if is_of_this_cluster(config, &address) {
        let text = format!("seal \"transit\" at {address} is this cluster itself, which could never unseal: use another cluster");
        return Err(settings.wrong(text));
    }
    let token = settings.needed(own_first("token", "VAULT_TOKEN"), "token", "VAULT_TOKEN")?;
    let token = settings.text_of("token", &token)?;
    let pem =
        |name: &str, variable: &str| own_first(name, variable).map(|file| settings.text_of(name, &format!("file://{file}"))).transpose();
    let client_certificate = match (pem("tls_client_cert", "VAULT_CLIENT_CERT")?, pem("tls_client_key", "VAULT_CLIENT_KEY")?) {
        (Some(cert), Some(key)) => Some((cert.expose().clone(), key)),
        (None, None) => None,
        _ => return Err(settings.wrong("tls_client_cert and tls_client_key must be set together")),
    };
    let trust = TlsTrust {
        authorities: pem("tls_ca_cert", "VAULT_CACERT")?.map(|pem| pem.expose().clone()).unwrap_or_default(),
        client_certificate,
        name: own_first("tls_server_name", "VAULT_TLS_SERVER_NAME").unwrap_or_default(),
        insecure_skip_verify: settings.flag(own_first("tls_skip_verify", "VAULT_SKIP_VERIFY"), "tls_skip_verify")?,
        ..TlsTrust::default()
    };
    let (name, mount) = ("VAULT_TRANSIT_SEAL_KEY_NAME", "VAULT_TRANSIT_SEAL_MOUNT_PATH");
    let transit = Transit {
        address,
        token,
        key_name: settings.needed(env_first("key_name", name), "key_name", name)?,
        mount_path: settings.needed(env_first("mount_path", mount), "mount_path", mount)?.trim_matches('/').to_owned(),
        namespace: env_first("namespace", "VAULT_NAMESPACE"),
        trust,
        renews_token: !settings.flag(env_first("disable_renewal", "VAULT_TRANSIT_SEAL_DISABLE_RENEWAL"), "disable_renewal")?,
        connector: Arc::new(Network::default()),
    };
    let url = format!("{}/v1/{}/{}", transit.address, transit.mount_path, transit.key_name);
    url.parse::<http::Uri>().map_err(|_| settings.wrong(format!("address, mount_path and key_name form an invalid URL: {url}")))?;
    Ok(transit)
}

/// Reports whether `address` belongs to this cluster, according to the configuration.
fn is_of_this_cluster(config: &Config, address: &str) -> bool {
    let joins = config.storage.iter().flat_map(|storage| &storage.retry_join).map(|target| target.leader_api_addr.as_str());
    joins.chain(config.api_addr.as_deref()).any(|own| own.trim_end_matches('/') == address)
}
