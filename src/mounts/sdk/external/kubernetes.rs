//! Requests to the API of a Kubernetes cluster.

use ::http::{HeaderValue, header};

use super::{ExternalError, ExternalRequest, TlsTrust};
use crate::Host;

/// Address of the API within its cluster.
const OWN_ADDRESS: &str = "https://kubernetes.default.svc";

/// Address and credentials of a cluster. Empty fields come from the node's own pod.
#[derive(Clone, Copy)]
pub struct KubernetesApi<'a> {
    /// The field `kubernetes_host`.
    pub address: &'a str,
    /// The field `kubernetes_ca_cert`.
    pub ca_cert: &'a str,
    /// The field `service_account_jwt`.
    pub jwt: &'a str,
    /// Whether an empty `ca_cert` stands for the authorities of the system.
    pub avoids_pod: bool,
}

impl KubernetesApi<'_> {
    /// Prepares a request, with the certificates to trust.
    ///
    /// # Errors
    /// If a field is empty and the node runs in no pod.
    pub fn request(self, host: Host, path: &str) -> Result<(ExternalRequest, TlsTrust), ExternalError> {
        let unset = |error: ExternalError| {
            ExternalError(format!("{error}; outside of a cluster, config needs kubernetes_ca_cert and service_account_jwt"))
        };
        let authorities =
            if self.ca_cert.is_empty() && !self.avoids_pod { Host::pod_authority().map_err(unset)? } else { self.ca_cert.to_owned() };
        let token = if self.jwt.is_empty() { host.pod_token().map_err(unset)? } else { self.jwt.to_owned() };
        let bearer = HeaderValue::from_str(&format!("Bearer {token}"));
        let mut bearer = bearer.map_err(|_| ExternalError::new("service_account_jwt is no token"))?;
        bearer.set_sensitive(true);
        let json = HeaderValue::from_static("application/json");
        let address = if self.address.is_empty() { OWN_ADDRESS } else { self.address.trim_end_matches('/') };
        let headers = vec![(header::AUTHORIZATION, bearer), (header::CONTENT_TYPE, json.clone()), (header::ACCEPT, json)];
        Ok((
            ExternalRequest { url: format!("{address}{path}"), headers, ..ExternalRequest::default() },
            TlsTrust { authorities, ..TlsTrust::default() },
        ))
    }
}
