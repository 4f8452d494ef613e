//! Roles: conditions for a login, and settings of the issued tokens.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::roles::{ROLE, name, row};
use crate::token_fields::TokenFields;
use crate::validity::Leeways;
use coffer_sdk::{BarrierError, Call, EngineError, Field, FieldData, FieldError, FieldType, Reply, Storage};

const GLOB: &str = "glob";
const CLIENT: &str = "client";
const DEVICE: &str = "device";

pub(super) const FIELDS: &[Field] = &[
    Field::new("role_type", FieldType::Text, "Type of the login: oidc with a browser, jwt with an existing token.").with_default("oidc"),
    Field::new("user_claim", FieldType::Text, "Claim that contains the unique name of the user. Required."),
    Field::new("user_claim_json_pointer", FieldType::Flag, "Interprets user_claim as a JSON pointer. Default: false."),
    Field::new("groups_claim", FieldType::Text, "Claim that contains the user's groups. Empty: no groups."),
    Field::new("bound_audiences", FieldType::List, "Accepted audiences, of which the token must have one. Required for role_type jwt if tokens have an audience."),
    Field::new("bound_subject", FieldType::Text, "Expected sub of tokens. Empty: not checked."),
    Field::new(
        "bound_claims",
        FieldType::Json,
        "Claims that tokens must have: an object of names with a value, or with a list of accepted values.",
    ).cleared_as(FieldType::Map),
    Field::new("bound_claims_type", FieldType::Text, "How values of bound_claims are compared: string, or glob, where * matches any text.").with_default("string"),
    Field::new("claim_mappings", FieldType::Json, "Claims to copy to the token's metadata: an object of claims with names of metadata.").cleared_as(FieldType::Map),
    Field::new(
        "callback_mode",
        FieldType::Text,
        "How a login with role_type oidc completes. client: the browser returns to the client. device: the user can use any device, and the client polls the provider.",
    )
    .with_default(CLIENT),
    Field::new("oidc_scopes", FieldType::List, "Scopes to request from the provider, in addition to openid."),
    Field::new(
        "allowed_redirect_uris",
        FieldType::List,
        "URLs that the provider can redirect browsers to. A loopback URL matches with any port. Required for role_type oidc, unless callback_mode is device.",
    ),
    Field::new("expiration_leeway", FieldType::Duration, "How long a token without exp is valid after iat or nbf. 0: 150 seconds. -1: no time."),
    Field::new(
        "not_before_leeway",
        FieldType::Duration,
        "How long a token without nbf and iat is valid before exp. 0: 150 seconds. -1: no time.",
    ),
    Field::new("clock_skew_leeway", FieldType::Duration, "Accepted difference between clocks. 0: 60 seconds. -1: none."),
    Field::new("max_age", FieldType::Duration, "Maximum time since the user's login at the provider, after which the provider asks for credentials again. 0: unlimited."),
    Field::new(
        "verbose_oidc_logging",
        FieldType::Flag,
        "Logs the names of the claims that the provider returns, at level debug. Default: false.",
    ),
];

/// Stored role.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Role {
    is_jwt: bool,
    pub(super) user_claim: String,
    pub(super) user_claim_json_pointer: bool,
    pub(super) groups_claim: String,
    pub(super) bound_audiences: Option<Vec<String>>,
    pub(super) bound_subject: String,
    pub(super) bound_claims: Option<Map<String, Value>>,
    bound_claims_type: String,
    pub(super) claim_mappings: Option<BTreeMap<String, String>>,
    /// `callback_mode=device`: users can log in to the provider on another device (RFC 8628).
    pub(super) is_for_devices: bool,
    pub(super) oidc_scopes: Option<Vec<String>>,
    pub(super) allowed_redirect_uris: Option<Vec<String>>,
    pub(super) leeways: Leeways,
    pub(super) max_age: u64,
    pub(super) verbose_oidc_logging: bool,
    pub(super) token: TokenFields,
}

/// Parses a map: an object, a string that contains an object, or `name=text`.
fn map(data: &FieldData, field: &str) -> Result<Option<Map<String, Value>>, EngineError> {
    match data.get(field) {
        None => Ok(None),
        Some(Value::Object(map)) => Ok(Some(map.clone())),
        Some(Value::String(text)) if text.trim_start().starts_with('{') => {
            let invalid = |_| FieldError::Wrong { field: field.to_owned(), wanted: "a JSON object" };
            Ok(Some(serde_json::from_str(text).map_err(invalid)?))
        }
        Some(_) => Ok(data.text_map(field)?.map(|map| map.into_iter().map(|(name, text)| (name, text.into())).collect())),
    }
}

/// Parses a leeway in seconds. All negative values become -1.
fn leeway(data: &FieldData, field: &str) -> Result<Option<i64>, EngineError> {
    match data.is_negative(field) {
        true => Ok(Some(-1)),
        false => Ok(data.ttl(field)?.map(|ttl| i64::try_from(ttl.0).unwrap_or(i64::MAX))),
    }
}

impl Role {
    /// Loads a role by name.
    pub(super) fn load(storage: &mut Storage<'_>, name: &str) -> Result<Option<Self>, BarrierError> {
        storage.get_json(&row(name))
    }

    /// Reports whether logins present an existing token instead of using a browser.
    pub(super) fn is_jwt(&self) -> bool {
        self.is_jwt
    }

    /// Reports whether values of bound claims are globs.
    pub(super) fn has_globs(&self) -> bool {
        self.bound_claims_type == GLOB
    }

    /// Updates the fields that `data` contains.
    ///
    /// # Errors
    /// If a field is invalid. The texts are Vault's.
    pub(super) fn update(&mut self, data: &FieldData) -> Result<(), EngineError> {
        let text = |name: &str, now: &mut String| data.text(name).map(|given| *now = given.unwrap_or(std::mem::take(now)));
        self.is_jwt = match data.text("role_type")?.as_deref() {
            None | Some("" | "oidc") => false,
            Some("jwt") => true,
            Some(other) => return Err(EngineError::Invalid(format!("invalid 'role_type': {other}"))),
        };
        self.token.update_by_all_names(data)?;
        self.leeways = Leeways {
            expiration: leeway(data, "expiration_leeway")?.unwrap_or(self.leeways.expiration),
            not_before: leeway(data, "not_before_leeway")?.unwrap_or(self.leeways.not_before),
            clock_skew: leeway(data, "clock_skew_leeway")?.unwrap_or(self.leeways.clock_skew),
        };
        self.bound_audiences = data.texts("bound_audiences")?.or(self.bound_audiences.take());
        text("bound_subject", &mut self.bound_subject)?;
        self.bound_claims_type = data.text("bound_claims_type")?.filter(|kind| !kind.is_empty()).unwrap_or("string".to_owned());
        self.bound_claims = map(data, "bound_claims")?.or(self.bound_claims.take());
        if let Some(mappings) = map(data, "claim_mappings")? {
            self.claim_mappings = Some(metadata_names(mappings)?);
        }
        text("user_claim", &mut self.user_claim)?;
        self.user_claim_json_pointer = data.flag("user_claim_json_pointer")?.unwrap_or(self.user_claim_json_pointer);
        text("groups_claim", &mut self.groups_claim)?;
        self.is_for_devices = match data.text("callback_mode")?.as_deref() {
            None | Some("") => self.is_for_devices,
            Some(CLIENT) => false,
            Some(DEVICE) => true,
            Some(other) => return Err(EngineError::Invalid(format!("invalid 'callback_mode': {other}"))),
        };
        self.oidc_scopes = data.texts("oidc_scopes")?.or(self.oidc_scopes.take());
        self.allowed_redirect_uris = data.texts("allowed_redirect_uris")?.or(self.allowed_redirect_uris.take());
        self.max_age = data.ttl("max_age")?.map_or(self.max_age, |age| age.0);
        self.verbose_oidc_logging = data.flag("verbose_oidc_logging")?.unwrap_or(self.verbose_oidc_logging);
        self.check().map_err(EngineError::Invalid)
    }

    fn check(&self) -> Result<(), String> {
        if !["string", GLOB].contains(&self.bound_claims_type.as_str()) {
            return Err(format!("invalid 'bound_claims_type': {}", self.bound_claims_type));
        }
        for value in self.bound_claims.iter().flatten().map(|(_, value)| value) {
            let listed = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
            if let Some(invalid) =
                listed.iter().find(|value| self.has_globs() && !value.is_string() || value.is_object() || value.is_array())
            {
                return Err(format!("claim is not a string: {invalid}"));
            }
        }
        if self.user_claim.is_empty() {
            return Err("a user claim must be defined on the role".to_owned());
        }
        if !self.is_jwt && !self.is_for_devices && self.allowed_redirect_uris.iter().flatten().next().is_none() {
            return Err("'allowed_redirect_uris' must be set if 'role_type' is 'oidc' or unspecified.".to_owned());
        }
        let is_bound = self.bound_audiences.iter().flatten().next().is_some()
            || self.token.is_bound()
            || !self.bound_subject.is_empty()
            || self.bound_claims.as_ref().is_some_and(|claims| !claims.is_empty());
        if self.is_jwt && !is_bound {
            return Err("must have at least one bound constraint when creating/updating a role".to_owned());
        }
        Ok(())
    }

    /// Returns the fields for a response.
    fn show(&self) -> Map<String, Value> {
        let mut fields = self.token.to_response_data();
        if let Value::Object(own) = json!({
            "allowed_redirect_uris": self.allowed_redirect_uris,
            "bound_audiences": self.bound_audiences,
            "bound_claims": self.bound_claims,
            "bound_claims_type": self.bound_claims_type,
            "bound_subject": self.bound_subject,
            "callback_mode": if self.is_for_devices { DEVICE } else { CLIENT },
            "claim_mappings": self.claim_mappings,
            "clock_skew_leeway": self.leeways.clock_skew,
            "expiration_leeway": self.leeways.expiration,
            "groups_claim": self.groups_claim,
            "max_age": self.max_age,
            "not_before_leeway": self.leeways.not_before,
            "oidc_scopes": self.oidc_scopes,
            "role_type": if self.is_jwt { "jwt" } else { "oidc" },
            "user_claim": self.user_claim,
            "user_claim_json_pointer": self.user_claim_json_pointer,
            "verbose_oidc_logging": self.verbose_oidc_logging,
        }) {
            fields.extend(own);
        }
        fields
    }
}

/// Validates `claim_mappings`: names of metadata must be unique, and `role` is reserved.
fn metadata_names(given: Map<String, Value>) -> Result<BTreeMap<String, String>, EngineError> {
    let mut names = BTreeMap::new();
    for (claim, name) in given {
        let Value::String(name) = name else { return Err(EngineError::Invalid(format!("claim {claim:?} must be mapped to a string"))) };
        if name == ROLE {
            return Err(EngineError::Invalid(format!("metadata key {name:?} is reserved and may not be a mapping destination")));
        }
        if names.values().any(|taken| *taken == name) {
            return Err(EngineError::Invalid(format!("multiple keys are mapped to metadata key {name:?}")));
        }
        names.insert(claim, name);
    }
    Ok(names)
}

pub(super) fn read(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let role = Role::load(storage, &name(call)?)?;
    Ok(role.map_or_else(Reply::not_found, |role| Reply::data(role.show())))
}

pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = name(call)?;
    let mut role = Role::load(storage, &name)?.unwrap_or_default();
    role.update(call.data())?;
    let grant = role.token.grant();
    let (period, most) = (grant.period, call.mount.max_ttl);
    if period > most {
        return Err(EngineError::Invalid(format!(
            "'period' of \"{period}\" is greater than the backend's maximum lease TTL of \"{most}\""
        )));
    }
    storage.put_json(&row(&name), &role);
    let mut reply = Reply::empty();
    if grant.max_ttl > most {
        let cut =
            "token max ttl is greater than the system or backend mount's maximum TTL value; issued tokens' max TTL value will be truncated";
        reply = reply.warn(cut);
    }
    if role.verbose_oidc_logging {
        reply = reply.warn(
            "verbose_oidc_logging has been enabled for this role. \
             This is not recommended in production since sensitive information may be present in OIDC responses.",
        );
    }
    Ok(reply)
}
