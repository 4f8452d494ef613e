//! `roles/:name`: type and rights of the credentials.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use coffer_sdk::toolkit::{FromRequest, StoredObject};
use coffer_sdk::{Call, EngineError, FieldData, Storage};
use coffer_types::fields_of;

/// Longest path of a user, in characters.
const USER_PATH_MAX: usize = 512;

/// Type of the credentials.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum CredentialType {
    /// Keys of a dynamic user.
    #[default]
    IamUser,
    /// A session of an AWS role.
    AssumedRole,
    /// A session with a part of the configured user's rights.
    FederationToken,
    /// A session of the configured user itself.
    SessionToken,
}

/// Stored role.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Role {
    pub(super) credential_type: CredentialType,
    pub(super) role_arns: Vec<String>,
    pub(super) policy_arns: Vec<String>,
    /// JSON without blanks. Empty: none.
    pub(super) policy_document: String,
    pub(super) iam_groups: Vec<String>,
    pub(super) iam_tags: BTreeMap<String, String>,
    pub(super) session_tags: BTreeMap<String, String>,
    pub(super) external_id: String,
    pub(super) user_path: String,
    pub(super) permissions_boundary_arn: String,
    pub(super) mfa_serial_number: String,
    /// In seconds. Zero: an hour.
    pub(super) default_sts_ttl: u64,
    /// In seconds. Zero: the mount's.
    pub(super) max_sts_ttl: u64,
}

fn credential_type(data: &FieldData) -> Result<Option<CredentialType>, EngineError> {
    let Some(given) = data.text("credential_type")?.filter(|name| !name.is_empty()) else { return Ok(None) };
    let failure = |_| {
        let available = "iam_user, assumed_role, federation_token or session_token";
        EngineError::invalid(format!("unrecognized credential_type: {given:?}, not one of {available}"))
    };
    serde_json::from_value(Value::String(given.clone())).map(Some).map_err(failure)
}

/// Removes blanks from JSON: AWS counts them towards its limit.
fn compact(document: &str) -> Result<String, EngineError> {
    if document.trim().is_empty() {
        return Ok(String::new());
    }
    match serde_json::from_str::<Value>(document) {
        Ok(policy @ Value::Object(_)) => Ok(policy.to_string()),
        Ok(_) => Err(EngineError::invalid("policy_document must be a JSON object")),
        Err(error) => Err(EngineError::invalid(format!("cannot parse policy document: line {}, column {}", error.line(), error.column()))),
    }
}

impl StoredObject for Role {
    const PREFIX: &'static str = "role/";

    fn to_response_data(&self) -> Map<String, Value> {
        let mut data = fields_of(self);
        // Vault's documentation has a list, its responses a text. Clients accept either.
        data.insert("credential_types".to_owned(), json!([self.credential_type]));
        data
    }
}

impl FromRequest for Role {
    /// Omitted fields keep their values.
    fn from_request(existing: Option<Self>, call: &Call<'_>, _: &mut Storage<'_>) -> Result<Self, EngineError> {
        let data = call.data();
        if ["policy", "arn"].iter().any(|field| data.get(field).is_some_and(|value| value != "")) {
            let text = "policy and arn are fields of old versions: give credential_type with policy_document, policy_arns or role_arns";
            return Err(EngineError::invalid(text));
        }
        let missing = || EngineError::invalid("did not supply credential_type");
        let credential_type = credential_type(data)?.or(existing.as_ref().map(|role| role.credential_type)).ok_or_else(missing)?;
        let mut role = existing.unwrap_or_default();
        role.credential_type = credential_type;
        for (field, list) in
            [("role_arns", &mut role.role_arns), ("policy_arns", &mut role.policy_arns), ("iam_groups", &mut role.iam_groups)]
        {
            *list = data.texts(field)?.unwrap_or(std::mem::take(list));
        }
        for (field, tags) in [("iam_tags", &mut role.iam_tags), ("session_tags", &mut role.session_tags)] {
            *tags = data.text_map(field)?.unwrap_or(std::mem::take(tags));
        }
        for (field, text) in [
            ("external_id", &mut role.external_id),
            ("user_path", &mut role.user_path),
            ("permissions_boundary_arn", &mut role.permissions_boundary_arn),
            ("mfa_serial_number", &mut role.mfa_serial_number),
        ] {
            *text = data.text(field)?.unwrap_or(std::mem::take(text));
        }
        if let Some(document) = data.text("policy_document")? {
            role.policy_document = compact(&document)?;
        }
        for (field, ttl) in [("default_sts_ttl", &mut role.default_sts_ttl), ("max_sts_ttl", &mut role.max_sts_ttl)] {
            *ttl = data.ttl(field)?.map_or(*ttl, |given| given.0);
        }
        role.check().map_err(EngineError::Invalid)?;
        Ok(role)
    }
}

impl Role {
    /// Checks the combination of fields. Fields without effect are rejected.
    fn check(&self) -> Result<(), String> {
        use CredentialType::{AssumedRole, FederationToken, IamUser, SessionToken};
        let is = |types: &[CredentialType]| types.contains(&self.credential_type);
        for (field, is_given, types) in [
            ("role_arns", !self.role_arns.is_empty(), &[AssumedRole][..]),
            ("external_id", !self.external_id.is_empty(), &[AssumedRole]),
            ("session_tags", !self.session_tags.is_empty(), &[AssumedRole]),
            ("policy_arns", !self.policy_arns.is_empty(), &[IamUser, AssumedRole, FederationToken]),
            ("policy_document", !self.policy_document.is_empty(), &[IamUser, AssumedRole, FederationToken]),
            ("iam_groups", !self.iam_groups.is_empty(), &[IamUser, AssumedRole, FederationToken]),
            ("iam_tags", !self.iam_tags.is_empty(), &[IamUser]),
            ("user_path", !self.user_path.is_empty(), &[IamUser]),
            ("permissions_boundary_arn", !self.permissions_boundary_arn.is_empty(), &[IamUser]),
            ("mfa_serial_number", !self.mfa_serial_number.is_empty(), &[SessionToken, IamUser]),
            ("default_sts_ttl", self.default_sts_ttl > 0, &[AssumedRole, FederationToken, SessionToken]),
            ("max_sts_ttl", self.max_sts_ttl > 0, &[AssumedRole, FederationToken, SessionToken]),
        ] {
            if is_given && !is(types) {
                return Err(format!("cannot supply {field} when credential_type is {}", self.type_name()));
            }
        }
        let path = &self.user_path;
        let is_path =
            path.starts_with('/') && path.ends_with('/') && path.len() <= USER_PATH_MAX && path.chars().all(|c| c.is_ascii_graphic());
        if !path.is_empty() && !is_path {
            return Err("user_path must begin and end with a slash, as in /vault/".to_owned());
        }
        if is(&[FederationToken]) && self.policy_arns.is_empty() && self.policy_document.is_empty() && self.iam_groups.is_empty() {
            return Err(
                "must specify at least one of policy_arns, policy_document or iam_groups with federation_token credential_type".to_owned()
            );
        }
        if self.max_sts_ttl > 0 && self.default_sts_ttl > self.max_sts_ttl {
            return Err("\"default_sts_ttl\" value must be less than or equal to \"max_sts_ttl\" value".to_owned());
        }
        Ok(())
    }

    fn type_name(&self) -> String {
        json!(self.credential_type).as_str().unwrap_or_default().to_owned()
    }
}
