//! The fields of a destination of the type `kubernetes`.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::naming::{Alphabet, NamingRule, TEMPLATE};
use crate::sync::settings::{check_address, is_sent, masked};
use coffer_sdk::FieldType::{Flag, Text};
use coffer_sdk::external::kubernetes::KubernetesApi;
use coffer_sdk::toolkit::with_fields;
use coffer_sdk::{EngineError, Field, FieldData};
use coffer_types::pem;

const JWT: &str = "service_account_jwt";
const DEFAULT_TEMPLATE: &str = "{{ .SecretPath }}";
const NAMESPACE_BYTES_MAX: usize = 63;

/// The fields of the API.
pub const KUBERNETES_FIELDS: &[Field] = &[
    Field::new("kubernetes_host", Text, "URL of the API server. HTTPS, except on loopback. Default: the cluster of the server's pod."),
    Field::new("kubernetes_ca_cert", Text, "Trusted certificate authorities, as PEM. Default: those of the system, or of the pod."),
    Field::new(JWT, Text, "Token that may get, create, update and delete Secrets. Required with kubernetes_host. Default: the pod's."),
    Field::new("namespace", Text, "Namespace of Kubernetes that receives the copies. Required."),
    Field::new("overwrite", Flag, "Whether to take over Secrets that this destination has not written.").with_default("false"),
    TEMPLATE.with_default(DEFAULT_TEMPLATE),
];

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KubernetesSettings {
    kubernetes_host: String,
    kubernetes_ca_cert: String,
    service_account_jwt: String,
    pub(super) namespace: String,
    pub(super) overwrite: bool,
    secret_name_template: String,
}

impl KubernetesSettings {
    pub fn updated(&self, data: &FieldData) -> Result<Self, EngineError> {
        let mut new = with_fields(self, KUBERNETES_FIELDS, data)?;
        new.kubernetes_host = new.kubernetes_host.trim().trim_end_matches('/').to_owned();
        new.service_account_jwt = new.service_account_jwt.trim().to_owned();
        let is_label = new.namespace.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
        if !is_label || !(1..=NAMESPACE_BYTES_MAX).contains(&new.namespace.len()) {
            return Err(EngineError::invalid("namespace must name a namespace of Kubernetes, as in default"));
        }
        if !new.kubernetes_host.is_empty() {
            check_address(&new.kubernetes_host)?;
            // The token of the pod goes only to its own cluster.
            if new.service_account_jwt.is_empty() {
                return Err(EngineError::invalid("kubernetes_host needs service_account_jwt"));
            }
        }
        if !new.kubernetes_ca_cert.is_empty() {
            let certificates = pem::certificates(new.kubernetes_ca_cert.as_bytes());
            certificates.map_err(|error| EngineError::Invalid(format!("kubernetes_ca_cert: {error}")))?;
        }
        let has_recipient = (&new.kubernetes_host, &new.kubernetes_ca_cert) == (&self.kubernetes_host, &self.kubernetes_ca_cert);
        if !has_recipient && !new.service_account_jwt.is_empty() && !is_sent(data, JWT) {
            return Err(EngineError::invalid("send the credentials again with a new kubernetes_host or kubernetes_ca_cert"));
        }
        Ok(new)
    }

    pub fn naming(&self) -> NamingRule {
        let template = if self.secret_name_template.is_empty() { DEFAULT_TEMPLATE } else { &self.secret_name_template };
        NamingRule { template: template.to_owned(), is_per_key: false, alphabet: Alphabet::Kubernetes }
    }

    pub(super) fn api(&self) -> KubernetesApi<'_> {
        let address = &self.kubernetes_host;
        KubernetesApi { address, ca_cert: &self.kubernetes_ca_cert, jwt: &self.service_account_jwt, avoids_pod: !address.is_empty() }
    }

    pub fn has_place_of(&self, other: &Self) -> bool {
        (&self.kubernetes_host, &self.namespace) == (&other.kubernetes_host, &other.namespace)
    }

    pub fn credential(&self) -> &str {
        &self.service_account_jwt
    }

    pub fn to_response_data(&self) -> Map<String, Value> {
        let mut fields = masked(self, &[JWT]);
        fields.shift_remove(TEMPLATE.name);
        fields
    }
}
