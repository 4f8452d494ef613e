//! `service_registration`: the service registry of this node.
//!
//! Not here: the registration (`registration`).

use std::path::PathBuf;
use std::time::Duration;

use serde_json::Map;

use super::ConfigError;
use crate::server::kubernetes_api::KubernetesApi;
use crate::server::registration::RegistryClient;
use crate::server::registration::consul::Consul;
use crate::server::registration::kubernetes::Kubernetes;
use coffer_config_file::{Stanza, StanzaReader, Warnings};
use coffer_types::{Secret, Ttl, split_credentials};

/// Stanza `service_registration`.
#[derive(Clone, Debug)]
pub enum Registration {
    /// `"consul"`.
    Consul(Box<Consul>),
    /// `"kubernetes"`.
    Kubernetes(Kubernetes),
}

/// Parses the stanza. Returns `None` if it is disabled.
///
/// # Errors
/// The first invalid setting.
pub fn read(warnings: &mut Warnings, file: &str, block: &Stanza) -> Result<Option<Registration>, ConfigError> {
    match block.label.as_str() {
        "consul" => consul(warnings, file, block),
        "kubernetes" => kubernetes(warnings, file, block).map(Some),
        other => {
            let text = format!("service_registration {other:?} is not supported: \"consul\" and \"kubernetes\" are");
            Err(ConfigError::at(file, block.line, text))
        }
    }
}

fn consul(warnings: &mut Warnings, file: &str, block: &Stanza) -> Result<Option<Registration>, ConfigError> {
    let invalid = |text: String| ConfigError::at(file, block.line, text);
    let mut fields = StanzaReader::of(file, block);
    let address = fields.text("address")?;
    let (address, credentials) = split_credentials(address.as_deref().unwrap_or("127.0.0.1:8500").trim_end_matches('/'));
    let (scheme, address) = address.split_once("://").unwrap_or(("http", &address));
    let scheme = fields.text("scheme")?.unwrap_or_else(|| scheme.to_owned());
    if scheme != "http" && scheme != "https" {
        return Err(invalid(format!("Consul's scheme must be http or https, not {scheme:?}: let its agent listen on 127.0.0.1:8500")));
    }
    let mut path = |name: &str| Ok::<_, ConfigError>(fields.text(name)?.map(PathBuf::from));
    let (ca_file, cert_file, key_file) = (path("tls_ca_file")?, path("tls_cert_file")?, path("tls_key_file")?);
    let client_files = match (cert_file, key_file) {
        (Some(cert), Some(key)) => Some((cert, key)),
        (None, None) => None,
        _ => return Err(invalid("tls_cert_file and tls_key_file must be set together".to_owned())),
    };
    let service = fields.text("service")?.unwrap_or_else(|| "vault".to_owned());
    if !service.split('.').all(|label| !label.is_empty() && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')) {
        return Err(invalid(format!("service must be a name of letters, digits and dashes, but is {service:?}")));
    }
    let tags = fields.text("service_tags")?.unwrap_or_default();
    let check_timeout = fields.ttl("check_timeout")?.unwrap_or(Ttl(5));
    if check_timeout.0 == 0 {
        return Err(invalid("check_timeout must be at least one second".to_owned()));
    }
    let consul = Consul {
        agent: RegistryClient {
            url: format!("{scheme}://{address}"),
            ca_file,
            client_files,
            skips_verify: fields.flag("tls_skip_verify")?.unwrap_or(false),
        },
        credentials,
        token: fields.text("token")?.map(Secret::new),
        service,
        tags: tags.split(',').map(str::trim).filter(|tag| !tag.is_empty()).map(str::to_owned).collect(),
        meta: Map::new(),
        address: fields.string_or_empty("service_address")?,
        check_timeout: Duration::from_secs(check_timeout.0),
    };
    if block.fields.iter().any(|field| field.name == "tls_min_version" && field.value == "tls13") {
        return Err(invalid("tls_min_version = \"tls13\" is not supported: set it in Consul's agent".to_owned()));
    }
    let is_off = fields.flag("disable_registration")?.unwrap_or(false);
    fields.finish(warnings);
    // Consul's web page uses this to identify the service.
    let mut meta = Map::from_iter([("external-source".to_owned(), "vault".into())]);
    for inner in &block.blocks {
        match inner.name.as_str() {
            "service_meta" => {
                let mut fields = StanzaReader::of(file, inner);
                for field in &inner.fields {
                    meta.insert(field.name.clone(), fields.text(&field.name)?.unwrap_or_default().into());
                }
            }
            name => warnings.ignore(file, name, inner.line),
        }
    }
    Ok((!is_off).then(|| Registration::Consul(Box::new(Consul { meta, ..consul }))))
}

/// The environment may contain missing values: see [`complete`].
fn kubernetes(warnings: &mut Warnings, file: &str, block: &Stanza) -> Result<Registration, ConfigError> {
    let mut fields = StanzaReader::of(file, block);
    let kubernetes = Kubernetes {
        api: KubernetesApi { server: String::new(), account: PathBuf::new() },
        namespace: fields.text("namespace")?.unwrap_or_default(),
        pod_name: fields.text("pod_name")?.unwrap_or_default(),
    };
    fields.finish(warnings);
    Ok(Registration::Kubernetes(kubernetes))
}

/// Adds values of the environment.
///
/// # Errors
/// If a required value is missing.
pub fn complete(registration: &mut Registration, env: &dyn Fn(&str) -> Option<String>) -> Result<(), ConfigError> {
    match registration {
        Registration::Consul(consul) => {
            if consul.token.is_none() {
                consul.token = env("CONSUL_HTTP_TOKEN").map(Secret::new);
            }
        }
        Registration::Kubernetes(kubernetes) => {
            let named = [
                (&mut kubernetes.namespace, "namespace", "VAULT_K8S_NAMESPACE"),
                (&mut kubernetes.pod_name, "pod_name", "VAULT_K8S_POD_NAME"),
            ];
            for (value, field, variable) in named {
                if let Some(set) = env(variable) {
                    *value = set;
                }
                let is_name = !value.is_empty() && value.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '.');
                if !is_name {
                    let text = format!("service_registration \"kubernetes\" needs a {field}, there or in {variable}; it is {value:?}");
                    return Err(ConfigError::whole(text));
                }
            }
            kubernetes.api = KubernetesApi::of_pod(env).ok_or_else(|| {
                ConfigError::whole(
                    "service_registration \"kubernetes\" works in a pod: KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set",
                )
            })?;
        }
    }
    Ok(())
}
