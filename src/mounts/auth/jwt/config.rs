//! `config`: the provider or keys that verify tokens, and this server's credentials at the provider.
//!
//! A write replaces the whole configuration, and fails if the provider cannot be reached.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::provider_config::ProviderConfig;
use crate::provider::TokenVerifier;
use coffer_crypto::jws::{self, VerificationKey};
use coffer_sdk::external::{Connector, ExternalError};
use coffer_sdk::{Call, EngineError, Field, FieldData, FieldType, Reply, Storage};

/// Row of the configuration.
pub(super) const ROW: &str = "config";

/// Maximum number of key sets.
const PAIRS_MAX: usize = 20;

const CODE: &str = "code";
const ID_TOKEN: &str = "id_token";
const FORM_POST: &str = "form_post";

pub(super) const FIELDS: &[Field] = &[
    Field::new(
        "oidc_discovery_url",
        FieldType::Text,
        "Issuer URL of an OpenID Connect provider, which publishes its configuration and keys. Exactly one of oidc_discovery_url, jwks_url, jwks_pairs and jwt_validation_pubkeys is required.",
    ),
    Field::new("oidc_discovery_ca_pem", FieldType::Text, "PEM certificates of the provider's authority. Default: those of the system."),
    Field::new("oidc_client_id", FieldType::Text, "Client id of this server at the provider. Required for logins with a browser."),
    Field::new(
        "oidc_client_secret",
        FieldType::Text,
        "Client secret of this server at the provider. Required with oidc_client_id. Never returned.",
    ),
    Field::new(
        "oidc_response_mode",
        FieldType::Text,
        "How the provider returns its response through the browser: query or form_post. Default: query.",
    ),
    Field::new(
        "oidc_response_types",
        FieldType::List,
        "Response types to request from the provider: code, id_token or both. Default: code.",
    ),
    Field::new("jwks_url", FieldType::Text, "URL of a JSON Web Key Set."),
    Field::new("jwks_ca_pem", FieldType::Text, "PEM certificates of the authority of jwks_url's server. Default: those of the system."),
    Field::new("jwks_pairs", FieldType::Json, "Several JSON Web Key Sets: a list of objects with jwks_url and jwks_ca_pem."),
    Field::new("jwt_validation_pubkeys", FieldType::List, "PEM public keys that tokens are signed with."),
    Field::new(
        "jwt_supported_algs",
        FieldType::List,
        "Accepted signature algorithms. Default: all asymmetric algorithms that the signing key supports.",
    ),
    Field::new(
        "bound_issuer",
        FieldType::Text,
        "Expected iss of tokens. Default: the issuer of the OpenID Connect provider, else not checked.",
    ),
    Field::new("default_role", FieldType::Text, "Name of the role for logins that don't name one."),
    Field::new(
        "provider_config",
        FieldType::Json,
        "An object with provider: azure, or ibmisam or secureauth, whose groups claim is one string.",
    ),
    Field::refused(
        "unsupported_critical_cert_extensions",
        FieldType::List,
        "Not supported: unknown critical extensions are always rejected.",
    ),
    Field::new(
        "namespace_in_state",
        FieldType::Flag,
        "Whether the parameter namespace of redirect_uri is passed in the state instead, so that one registered URL serves all namespaces.",
    )
    .with_default("true"),
];

/// JSON Web Key Set of `jwks_pairs`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct JwksPair {
    pub(super) jwks_url: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    jwks_ca_pem: Option<String>,
}

/// Stored configuration.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Config {
    pub(super) oidc_discovery_url: String,
    pub(super) oidc_discovery_ca_pem: String,
    pub(super) oidc_client_id: String,
    pub(super) oidc_client_secret: String,
    oidc_response_mode: String,
    oidc_response_types: Vec<String>,
    pub(super) jwks_url: String,
    pub(super) jwks_ca_pem: String,
    pub(super) jwks_pairs: Vec<JwksPair>,
    pub(super) jwt_validation_pubkeys: Vec<String>,
    jwt_supported_algs: Vec<String>,
    pub(super) bound_issuer: String,
    pub(super) default_role: String,
    pub(super) namespace_in_state: bool,
    pub(super) provider_config: ProviderConfig,
}

impl Config {
    fn new(data: &FieldData, before: Option<&Self>) -> Result<Self, EngineError> {
        let text = |name: &str| data.text(name).map(Option::unwrap_or_default);
        let texts = |name: &str| data.texts(name).map(Option::unwrap_or_default);
        Ok(Self {
            oidc_discovery_url: text("oidc_discovery_url")?,
            oidc_discovery_ca_pem: text("oidc_discovery_ca_pem")?,
            oidc_client_id: text("oidc_client_id")?,
            // `@file` on the command line includes the line end.
            oidc_client_secret: text("oidc_client_secret")?.trim().to_owned(),
            oidc_response_mode: text("oidc_response_mode")?,
            oidc_response_types: texts("oidc_response_types")?,
            jwks_url: text("jwks_url")?,
            jwks_ca_pem: text("jwks_ca_pem")?,
            jwks_pairs: pairs(data.get("jwks_pairs"))?,
            jwt_validation_pubkeys: texts("jwt_validation_pubkeys")?,
            jwt_supported_algs: texts("jwt_supported_algs")?,
            bound_issuer: text("bound_issuer")?,
            default_role: text("default_role")?.to_lowercase(),
            provider_config: ProviderConfig::parse(data)?,
            namespace_in_state: data.flag("namespace_in_state")?.unwrap_or(before.is_none_or(|before| before.namespace_in_state)),
        })
    }

    /// Returns the configuration of a request, without calling the provider.
    ///
    /// # Errors
    /// If a field is invalid.
    pub(super) fn from_request(data: &FieldData, before: Option<&Self>) -> Result<Self, EngineError> {
        let config = Self::new(data, before)?;
        config.check().map_err(EngineError::Invalid)?;
        Ok(config)
    }

    /// Creates the verifier, without calling the provider.
    pub(super) fn provider(&self, connector: Arc<dyn Connector>) -> TokenVerifier {
        if !self.oidc_discovery_url.is_empty() {
            TokenVerifier::called(&self.oidc_discovery_url, &self.oidc_discovery_ca_pem, connector)
        } else if !self.jwks_url.is_empty() {
            TokenVerifier::of_sets([(self.jwks_url.as_str(), self.jwks_ca_pem.as_str())], connector)
        } else if !self.jwks_pairs.is_empty() {
            TokenVerifier::of_sets(
                self.jwks_pairs.iter().map(|pair| (pair.jwks_url.as_str(), pair.jwks_ca_pem.as_deref().unwrap_or_default())),
                connector,
            )
        } else {
            TokenVerifier::of_keys(self.jwt_validation_pubkeys.iter().filter_map(|pem| VerificationKey::from_pem(pem)).collect(), connector)
        }
    }

    /// Reports whether logins with a browser are configured.
    pub(super) fn has_client(&self) -> bool {
        !self.oidc_client_id.is_empty()
    }

    /// Reports whether a response type is requested from the provider.
    fn asks_for(&self, kind: &str) -> bool {
        if self.oidc_response_types.is_empty() { kind == CODE } else { self.oidc_response_types.iter().any(|requested| requested == kind) }
    }

    /// Reports whether the provider returns a code, which is exchanged for a token.
    pub(super) fn asks_for_code(&self) -> bool {
        self.asks_for(CODE)
    }

    /// Returns the request parameter `response_type`.
    pub(super) fn response_type(&self) -> String {
        [CODE, ID_TOKEN].into_iter().filter(|kind| self.asks_for(kind)).collect::<Vec<_>>().join(" ")
    }

    /// Reports whether the browser posts the provider's response as a form.
    pub(super) fn is_posted(&self) -> bool {
        self.oidc_response_mode == FORM_POST
    }

    /// Algorithms that tokens may be signed with. None: each that the signing key supports.
    pub(super) fn algorithms(&self) -> &[String] {
        &self.jwt_supported_algs
    }

    /// Validates the configuration, with Vault's error texts.
    fn check(&self) -> Result<(), String> {
        let sources = [
            !self.jwt_validation_pubkeys.is_empty(),
            !self.jwks_url.is_empty(),
            !self.jwks_pairs.is_empty(),
            !self.oidc_discovery_url.is_empty(),
        ];
        if sources.iter().filter(|is_set| **is_set).count() != 1 {
            let names = "'jwt_validation_pubkeys', 'jwks_url', 'jwks_pairs', 'oidc_discovery_url', or 'provider_config'";
            return Err(format!("exactly one of {names} must be set"));
        }
        if self.oidc_client_id.is_empty() != self.oidc_client_secret.is_empty() {
            return Err("both 'oidc_client_id' and 'oidc_client_secret' must be set for OIDC".to_owned());
        }
        if self.has_client() && self.oidc_discovery_url.is_empty() {
            return Err("'oidc_discovery_url' must be set for OIDC".to_owned());
        }
        if !self.jwks_pairs.is_empty() && !self.jwks_ca_pem.is_empty() {
            return Err("CA PEMs must be provided as part of the 'jwks_pairs' when using multiple JWKS URLs".to_owned());
        }
        if self.jwt_validation_pubkeys.iter().any(|pem| VerificationKey::from_pem(pem).is_none()) {
            return Err("error parsing public key: data does not contain any valid public keys".to_owned());
        }
        if let Some(unknown) = self.jwt_supported_algs.iter().find(|name| !jws::is_algorithm(name)) {
            return Err(format!("invalid jwt_supported_algs: unsupported signing algorithm {unknown:?}"));
        }
        if self.oidc_response_types.iter().any(|kind| ![CODE, ID_TOKEN].contains(&kind.as_str())) {
            return Err(format!("invalid response_types [{}]. 'code' and 'id_token' are allowed", self.oidc_response_types.join(" ")));
        }
        match self.oidc_response_mode.as_str() {
            "" | "query" if self.asks_for(ID_TOKEN) => Err("query response_mode may not be used with an id_token response_type".to_owned()),
            "" | "query" | FORM_POST => Ok(()),
            other => Err(format!("invalid response_mode: {other:?}")),
        }
    }

    /// Returns the fields for a response, without the secret.
    fn show(&self) -> Map<String, Value> {
        let Value::Object(fields) = json!({
            "bound_issuer": self.bound_issuer,
            "default_role": self.default_role,
            "jwks_ca_pem": self.jwks_ca_pem,
            "jwks_pairs": self.jwks_pairs,
            "jwks_url": self.jwks_url,
            "jwt_supported_algs": self.jwt_supported_algs,
            "jwt_validation_pubkeys": self.jwt_validation_pubkeys,
            "namespace_in_state": self.namespace_in_state,
            "oidc_client_id": self.oidc_client_id,
            "oidc_discovery_ca_pem": self.oidc_discovery_ca_pem,
            "oidc_discovery_url": self.oidc_discovery_url,
            "oidc_response_mode": self.oidc_response_mode,
            "oidc_response_types": self.oidc_response_types,
            "provider_config": self.provider_config,
        }) else {
            return Map::new();
        };
        fields
    }
}

/// Parses `jwks_pairs`: objects, or strings that contain an object, as the command line sends them.
fn pairs(given: Option<&Value>) -> Result<Vec<JwksPair>, EngineError> {
    let invalid = || EngineError::Invalid(format!("invalid jwks_pairs: a list of up to {PAIRS_MAX} objects with jwks_url and jwks_ca_pem"));
    let listed = match given {
        None => return Ok(Vec::new()),
        Some(Value::String(text)) => serde_json::from_str(text).map_err(|_| invalid())?,
        Some(other) => other.clone(),
    };
    let listed = if listed.is_object() { vec![listed] } else { listed.as_array().cloned().ok_or_else(invalid)? };
    let pair = |one: Value| match one {
        Value::String(text) => serde_json::from_str(&text),
        other => serde_json::from_value(other),
    };
    let pairs: Vec<JwksPair> = listed.into_iter().map(pair).collect::<Result<_, _>>().map_err(|_| invalid())?;
    if pairs.len() > PAIRS_MAX { Err(invalid()) } else { Ok(pairs) }
}

pub(super) fn read(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let config: Option<Config> = storage.get_json(ROW)?;
    Ok(config.map_or_else(Reply::not_found, |config| Reply::data(config.show())))
}

pub(super) async fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let config = Config::from_request(call.data(), storage.get_json(ROW)?.as_ref())?;
    let of = if config.oidc_discovery_url.is_empty() { "jwks URL" } else { "oidc discovery URL" };
    let unusable = |error: ExternalError| EngineError::Invalid(format!("error checking {of}: {error}"));
    config.provider(call.mount.connector.clone()).check(call.now).await.map_err(unusable)?;
    storage.put_json(ROW, &config);
    Ok(Reply::empty())
}
