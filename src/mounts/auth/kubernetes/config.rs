//! `config`: access to the Kubernetes API.
//!
//! A server that runs in the cluster needs only the API's address: authority and token are in the files of the server's pod, where Kubernetes
//! replaces them before they expire.

use serde::{Deserialize, Serialize};
use serde_json::json;

use coffer_crypto::jws::VerificationKey;
use coffer_sdk::external::{ExternalError, TlsTrust};
use coffer_sdk::{Call, EngineError, Field, FieldData, FieldType, Host, Reply, Storage};
use coffer_types::Secret;

/// Row of the configuration.
pub(super) const ROW: &str = "config";

pub(super) const FIELDS: &[Field] = &[
    Field::new("kubernetes_host", FieldType::Text, "URL of the Kubernetes API. Required."),
    Field::new("kubernetes_ca_cert", FieldType::Text, "PEM certificates of the API's authority. Default: that of the server's pod, or with disable_local_ca_jwt those of the system."),
    Field::new(
        "token_reviewer_jwt",
        FieldType::Text,
        "Token for calls to the API. The account needs the permission to review tokens. Default: that of the server's pod if the namespace may use it, else that of the login. Never returned.",
    ),
    Field::new(
        "pem_keys",
        FieldType::List,
        "PEM public keys. Tokens must be signed with one of them, in addition to the API's review. Empty: no such check.",
    ),
    Field::new("issuer", FieldType::Text, "Expected iss of tokens if disable_iss_validation is false. Default: kubernetes/serviceaccount."),
    Field::new("disable_iss_validation", FieldType::Flag, "Accepts tokens of any issuer.").with_default("true"),
    Field::new(
        "disable_local_ca_jwt",
        FieldType::Flag,
        "Ignores the authority and token in the files of the server's pod. Without token_reviewer_jwt, each token is then reviewed with itself.",
    )
    .with_default("false"),
    Field::new(
        "use_annotations_as_alias_metadata",
        FieldType::Flag,
        "Adds the service account's annotations vault.hashicorp.com/alias-metadata-KEY to the alias. Needs the permission to read accounts.",
    )
    .with_default("false"),
];

/// Stored configuration.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Config {
    host: String,
    ca_cert: String,
    reviewer: String,
    pem_keys: Vec<String>,
    issuer: String,
    checks_issuer: bool,
    uses_pod: bool,
    #[serde(default)]
    pub(super) uses_annotations: bool,
}

impl Config {
    /// Returns the configuration of a request.
    ///
    /// # Errors
    /// If a field is invalid.
    pub(super) fn new(data: &FieldData) -> Result<Self, EngineError> {
        let text = |name: &str| data.text(name).map(Option::unwrap_or_default);
        let config = Self {
            host: text("kubernetes_host")?,
            ca_cert: text("kubernetes_ca_cert")?,
            reviewer: text("token_reviewer_jwt")?.trim().to_owned(),
            pem_keys: data.texts("pem_keys")?.unwrap_or_default(),
            issuer: text("issuer")?,
            checks_issuer: data.flag("disable_iss_validation")? == Some(false),
            uses_pod: data.flag("disable_local_ca_jwt")? != Some(true),
            uses_annotations: data.flag("use_annotations_as_alias_metadata")? == Some(true),
        };
        if config.host.is_empty() {
            return Err(EngineError::invalid("no host provided"));
        }
        // The API accepts other bearer tokens than JWTs, such as static ones.
        if !config.reviewer.chars().all(|c| c.is_ascii_graphic()) {
            return Err(EngineError::invalid("token_reviewer_jwt must be a bearer token: ASCII without spaces"));
        }
        if config.pem_keys.iter().any(|pem| VerificationKey::from_pem(pem).is_none()) {
            return Err(EngineError::invalid("data does not contain any valid RSA or ECDSA public keys"));
        }
        Ok(config)
    }

    /// Loads the configuration.
    ///
    /// # Errors
    /// If the mount is not configured.
    pub(super) fn load(storage: &mut Storage<'_>) -> Result<Self, EngineError> {
        storage.get_json(ROW)?.ok_or_else(|| EngineError::invalid_as_failure("could not load backend configuration"))
    }

    /// Returns the URL of a path of the API.
    pub(super) fn url(&self, path: &str) -> String {
        let scheme = if self.host.contains("://") { "" } else { "https://" };
        format!("{scheme}{}{path}", self.host.trim_end_matches('/'))
    }

    /// Returns the keys that tokens must be signed with. Empty: not checked.
    pub(super) fn keys(&self) -> Vec<VerificationKey> {
        self.pem_keys.iter().filter_map(|pem| VerificationKey::from_pem(pem)).collect()
    }

    /// Returns the expected `iss` of tokens, if it is checked.
    pub(super) fn issuer(&self) -> Option<&str> {
        let issuer = if self.issuer.is_empty() { "kubernetes/serviceaccount" } else { &self.issuer };
        self.checks_issuer.then_some(issuer)
    }

    /// Returns the trust settings for the API.
    ///
    /// # Errors
    /// If the authority is in a file that cannot be read.
    pub(super) fn trust(&self) -> Result<TlsTrust, ExternalError> {
        let authorities = if self.ca_cert.is_empty() && self.uses_pod { Host::pod_authority()? } else { self.ca_cert.clone() };
        Ok(TlsTrust { authorities, ..TlsTrust::default() })
    }

    /// Returns the token for calls to the API: the configured one, that of this server's pod, or the token under review.
    pub(super) fn reviewer(&self, host: Host, asked_about: &str) -> Secret<String> {
        if !self.reviewer.is_empty() {
            return Secret::new(self.reviewer.clone());
        }
        let own = if self.uses_pod { host.pod_token().ok() } else { None };
        Secret::new(own.unwrap_or_else(|| asked_about.to_owned()))
    }
}

pub(super) fn read(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let Some(config) = storage.get_json::<Config>(ROW)? else { return Ok(Reply::not_found()) };
    Ok(Reply::json(json!({
        "disable_iss_validation": !config.checks_issuer,
        "disable_local_ca_jwt": !config.uses_pod,
        "issuer": config.issuer,
        "kubernetes_ca_cert": config.ca_cert,
        "kubernetes_host": config.host,
        "pem_keys": config.pem_keys,
        "token_reviewer_jwt_set": !config.reviewer.is_empty(),
        "use_annotations_as_alias_metadata": config.uses_annotations,
    })))
}

/// Replaces the configuration, without calling the API, which may not be reachable yet.
pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let config = Config::new(call.data())?;
    config.trust().map_err(|error| EngineError::Invalid(error.0))?;
    storage.put_json(ROW, &config);
    Ok(Reply::empty())
}
