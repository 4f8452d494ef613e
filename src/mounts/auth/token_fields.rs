//! Settings of issued tokens: the `token_*` fields that users and roles of all auth methods have.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::cidr;
use coffer_sdk::{EngineError, Field, FieldData, FieldType, Grant, RenewalRequest, TokenKind, TokenScope};
use coffer_types::{Cidr, Ttl};

/// `token_policies`.
pub(super) const POLICIES: Field = Field::new("token_policies", FieldType::List, "Policies of the issued tokens.");
/// `token_ttl`.
pub(super) const TTL: Field =
    Field::new("token_ttl", FieldType::Duration, "Initial lifetime of the issued tokens. 0: the mount's default.");
/// `token_max_ttl`.
pub(super) const MAX_TTL: Field =
    Field::new("token_max_ttl", FieldType::Duration, "Maximum lifetime of the issued tokens, including renewals. 0: the mount's maximum.");
/// `token_period`.
pub(super) const PERIOD: Field = Field::new(
    "token_period",
    FieldType::Duration,
    "Makes the issued tokens periodic: each renewal extends the token by this time, without a maximum lifetime. 0: not periodic.",
);
/// `token_bound_cidrs`.
pub(super) const BOUND_CIDRS: Field =
    Field::new("token_bound_cidrs", FieldType::List, "CIDR blocks that logins and the issued tokens are limited to. Empty: all addresses.");
/// `token_num_uses`.
pub(super) const NUM_USES: Field =
    Field::new("token_num_uses", FieldType::Integer, "Maximum number of uses of an issued token. 0: unlimited.");
/// All fields.
pub(super) const ALL: &[Field] = &[
    POLICIES,
    TTL,
    MAX_TTL,
    Field::new(
        "token_explicit_max_ttl",
        FieldType::Duration,
        "Maximum lifetime of the issued tokens that also applies to periodic tokens. 0: none.",
    ),
    PERIOD,
    BOUND_CIDRS,
    NUM_USES,
    Field::new("token_no_default_policy", FieldType::Flag, "Omits the policy default from the issued tokens."),
    Field::new("token_type", FieldType::Text, "Type of the issued tokens: service, batch, or default, which is the mount's type."),
    Field::new(
        "token_scope",
        FieldType::Text,
        "Sites that accept the issued tokens: local, or portable, which never falls back to local. Empty: as for the mount.",
    ),
    Field::new("alias_metadata", FieldType::Map, "Custom metadata that each login sets in its entity alias, for templated policies."),
];
/// Deprecated name of [`POLICIES`].
pub(super) const OLD_POLICIES: Field = Field::new("policies", FieldType::List, "Deprecated name of token_policies.");
/// Deprecated names that some methods accept.
pub(super) const OLD: &[Field] = &[
    OLD_POLICIES,
    Field::new("ttl", FieldType::Duration, "Deprecated name of token_ttl."),
    Field::new("max_ttl", FieldType::Duration, "Deprecated name of token_max_ttl."),
    Field::new("bound_cidrs", FieldType::List, "Deprecated name of token_bound_cidrs."),
];
/// Further deprecated names, which only [`TokenFields::update_by_all_names`] accepts.
pub(super) const OLD_COUNTS: &[Field] = &[
    Field::new("period", FieldType::Duration, "Deprecated name of token_period."),
    Field::new("num_uses", FieldType::Integer, "Deprecated name of token_num_uses."),
];

/// Settings of the tokens that a user or role issues.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct TokenFields {
    ttl: u64,
    max_ttl: u64,
    explicit_max_ttl: u64,
    period: u64,
    num_uses: u32,
    no_default_policy: bool,
    policies: Vec<String>,
    /// The policies as they were written, if a name has capitals. Terraform compares a read with what it has written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    spelled_policies: Option<Vec<String>>,
    bound_cidrs: Vec<String>,
    kind: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    scope: Option<TokenScope>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    alias_metadata: BTreeMap<String, String>,
    /// Deprecated names that were used. Responses contain the fields under these names too.
    #[serde(default)]
    by_older_names: BTreeSet<String>,
}

/// Normalizes names of policies: lower case, sorted, unique.
///
/// # Errors
/// If `root` is among them.
pub(super) fn policies(given: &[String]) -> Result<Vec<String>, EngineError> {
    let mut policies: Vec<String> = given.iter().map(|name| name.trim().to_lowercase()).filter(|name| !name.is_empty()).collect();
    policies.sort_unstable();
    policies.dedup();
    if policies.iter().any(|name| name == "root") {
        return Err(EngineError::invalid("auth methods cannot create root tokens"));
    }
    Ok(policies)
}

/// Reports whether a token has the policies that a login would get now.
fn has_policies(holder: &RenewalRequest<'_>, earned: &[String]) -> bool {
    let named = |policies: &[String]| -> BTreeSet<String> {
        policies.iter().map(|name| name.to_lowercase()).filter(|name| name != "default").collect()
    };
    named(holder.policies) == named(earned)
}

/// Checks that a token has the policies that a login would get now, so that a renewal does not extend withdrawn ones.
///
/// # Errors
/// If the policies differ.
pub(super) fn check_policies_unchanged(earned: &[String], holder: &RenewalRequest<'_>) -> Result<(), EngineError> {
    match has_policies(holder, earned) {
        true => Ok(()),
        false => Err(EngineError::invalid("the policies of this token's user have changed: log in again")),
    }
}

const KINDS: [&str; 5] = ["default", "service", "batch", "default-service", "default-batch"];

impl TokenFields {
    /// Updates the fields that `data` contains, also under the deprecated names in [`OLD`].
    ///
    /// # Errors
    /// If a field is invalid. The texts are Vault's.
    pub(super) fn update(&mut self, data: &FieldData) -> Result<(), EngineError> {
        let ttl = |field: &str| -> Result<Option<u64>, EngineError> {
            if data.is_negative(field) {
                return Err(EngineError::invalid(format!("'{field}' cannot be negative")));
            }
            Ok(data.ttl(field)?.map(|ttl| ttl.0))
        };
        if let Some(value) = ttl("token_ttl")?.or(ttl("ttl")?) {
            self.ttl = value;
        }
        if let Some(value) = ttl("token_max_ttl")?.or(ttl("max_ttl")?) {
            self.max_ttl = value;
        }
        if let Some(value) = ttl("token_explicit_max_ttl")? {
            self.explicit_max_ttl = value;
        }
        if let Some(value) = ttl("token_period")? {
            self.period = value;
        }
        if let Some(value) = data.integer("token_num_uses")? {
            self.num_uses = u32::try_from(value).map_err(|_| EngineError::invalid("'token_num_uses' cannot be negative"))?;
        }
        if let Some(value) = data.flag("token_no_default_policy")? {
            self.no_default_policy = value;
        }
        if let Some(metadata) = data.text_map("alias_metadata")? {
            coffer_sdk::entity::check_metadata("alias_metadata", &metadata)?;
            self.alias_metadata = metadata;
        }
        self.update_policies(data)?;
        ["bound_cidrs", "max_ttl", "ttl"].iter().for_each(|name| self.note_name(data, name));
        if let Some(value) = data.texts("token_bound_cidrs")?.or(data.texts("bound_cidrs")?) {
            cidr::check(&value)?;
            self.bound_cidrs = value;
        }
        if let Some(value) = data.text("token_type")? {
            // Some clients send all fields, including empty ones.
            let value = if value.is_empty() { KINDS[0].to_owned() } else { value.replace('_', "-") };
            if !KINDS.contains(&value.as_str()) {
                return Err(EngineError::invalid(format!("invalid 'token_type' value {value:?}")));
            }
            self.kind = value;
        }
        match data.text("token_scope")?.as_deref() {
            None => {}
            Some("") => self.scope = None,
            Some("local") => self.scope = Some(TokenScope::Local),
            Some("portable") => self.scope = Some(TokenScope::Portable),
            Some(other) => return Err(EngineError::invalid(format!("token_scope must be local, portable or empty, not {other:?}"))),
        }
        self.check()
    }

    /// Updates the fields as [`Self::update`] does, also under the names in [`OLD_COUNTS`].
    ///
    /// # Errors
    /// Those of [`Self::update`].
    pub(super) fn update_by_all_names(&mut self, data: &FieldData) -> Result<(), EngineError> {
        let mut fields = data.clone();
        for older in OLD_COUNTS.iter().map(|field| field.name) {
            self.note_name(data, older);
            if let Some(value) = data.get(older) {
                fields.0.entry(format!("token_{older}")).or_insert_with(|| value.clone());
            }
        }
        self.update(&fields)
    }

    /// Updates the policies only.
    ///
    /// # Errors
    /// If `root` is among them.
    pub(super) fn update_policies(&mut self, data: &FieldData) -> Result<(), EngineError> {
        self.note_name(data, "policies");
        let given = data.texts("token_policies")?.or(data.texts("policies")?);
        if let Some(given) = given {
            self.policies = policies(&given)?;
            self.spelled_policies = given.iter().any(|name| name.contains(char::is_uppercase)).then_some(given);
        }
        Ok(())
    }

    fn note_name(&mut self, data: &FieldData, older: &str) {
        if data.get(older).is_some() {
            self.by_older_names.insert(older.to_owned());
        } else if data.get(&format!("token_{older}")).is_some() {
            self.by_older_names.remove(older);
        }
    }

    fn check(&self) -> Result<(), EngineError> {
        if self.max_ttl > 0 && self.ttl > self.max_ttl {
            return Err(EngineError::invalid("'token_ttl' cannot be greater than 'token_max_ttl'"));
        }
        if self.kind.ends_with("batch") && self.period > 0 {
            return Err(EngineError::invalid("'token_type' cannot be 'batch' or 'default_batch' when set to generate periodic tokens"));
        }
        if self.kind.ends_with("batch") && self.num_uses > 0 {
            return Err(EngineError::invalid(
                "'token_type' cannot be 'batch' or 'default_batch' when set to generate tokens with limited use count",
            ));
        }
        Ok(())
    }

    /// Returns the fields for a response.
    pub(super) fn to_response_data(&self) -> Map<String, Value> {
        let Value::Object(mut fields) = json!({
            "alias_metadata": self.alias_metadata,
            "token_bound_cidrs": self.bound_cidrs,
            "token_explicit_max_ttl": self.explicit_max_ttl,
            "token_max_ttl": self.max_ttl,
            "token_no_default_policy": self.no_default_policy,
            "token_num_uses": self.num_uses,
            "token_period": self.period,
            "token_policies": self.spelled_policies.as_ref().unwrap_or(&self.policies),
            "token_ttl": self.ttl,
            "token_type": if self.kind.is_empty() { KINDS[0] } else { self.kind.as_str() },
        }) else {
            return Map::new();
        };
        fields.extend(self.scope.map(|scope| ("token_scope".to_owned(), json!(scope))));
        for name in &self.by_older_names {
            let value = fields[&format!("token_{name}")].clone();
            fields.insert(name.clone(), value);
        }
        fields
    }

    /// Reports whether a login from `remote` is allowed.
    pub(super) fn is_address_allowed(&self, remote: Option<IpAddr>) -> bool {
        Cidr::is_address_allowed(&self.bound_cidrs, remote)
    }

    /// Reports whether the tokens are limited to CIDR blocks.
    pub(super) fn is_bound(&self) -> bool {
        !self.bound_cidrs.is_empty()
    }

    /// Returns the current grant for the renewal of a token.
    ///
    /// # Errors
    /// See [`check_policies_unchanged`].
    pub(super) fn renewed(&self, holder: &RenewalRequest<'_>) -> Result<Grant, EngineError> {
        check_policies_unchanged(&self.policies, holder)?;
        Ok(self.grant())
    }

    /// Reports whether the issued tokens have all of `policies`.
    pub(super) fn includes(&self, policies: &[String]) -> bool {
        policies.iter().all(|name| self.policies.contains(name) || name == "default" && !self.no_default_policy)
    }

    /// Replaces the policies unless `policies` is empty, and shortens the maximum lifetime unless `max_ttl` is zero.
    pub(super) fn restrict(&mut self, policies: Vec<String>, max_ttl: Ttl) {
        if !policies.is_empty() {
            self.policies = policies;
        }
        let shorter = |limit: u64| [limit, max_ttl.0].into_iter().filter(|limit| *limit != 0).min().unwrap_or(0);
        self.max_ttl = shorter(self.max_ttl);
        // Only this limit applies to periodic tokens.
        if self.period != 0 {
            self.explicit_max_ttl = shorter(self.explicit_max_ttl);
        }
    }

    /// Returns the grant of a login.
    pub(super) fn grant(&self) -> Grant {
        Grant {
            policies: self.policies.clone(),
            no_default_policy: self.no_default_policy,
            ttl: Ttl(self.ttl),
            max_ttl: Ttl(self.max_ttl),
            explicit_max_ttl: Ttl(self.explicit_max_ttl),
            period: Ttl(self.period),
            num_uses: self.num_uses,
            renewable: true,
            kind: match self.kind.as_str() {
                "service" | "default-service" => Some(TokenKind::Service),
                "batch" | "default-batch" => Some(TokenKind::Batch),
                _ => None,
            },
            bound_cidrs: self.bound_cidrs.clone(),
            scope: self.scope,
            custom_metadata: self.alias_metadata.clone(),
            ..Grant::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn updated(value: Value) -> Result<TokenFields, String> {
        let Value::Object(map) = value else { panic!("tests pass objects") };
        let mut fields = TokenFields::default();
        fields.update(&FieldData(map)).map(|()| fields).map_err(|error| error.to_string())
    }

    #[test]
    fn invalid_fields_are_named() {
        #[track_caller]
        fn check(value: Value, part: &str) {
            assert!(updated(value).unwrap_err().contains(part), "{part}");
        }
        check(json!({"token_ttl": "2h", "token_max_ttl": "1h"}), "cannot be greater");
        check(json!({"token_ttl": -1}), "'token_ttl' cannot be negative");
        check(json!({"token_num_uses": -1}), "'token_num_uses' cannot be negative");
        check(json!({"token_policies": "a,ROOT"}), "cannot create root tokens");
        check(json!({"token_type": "x"}), "invalid 'token_type'");
        check(json!({"token_type": "batch", "token_period": 5}), "periodic");
        check(json!({"token_bound_cidrs": "10.0.0.0/33"}), "CIDR");
        assert_eq!(updated(json!({"token_type": ""})).unwrap().to_response_data()["token_type"], "default");
        let by_older_names = updated(json!({"policies": "b, a,b", "ttl": "1h", "token_max_ttl": "2h"})).unwrap().to_response_data();
        assert_eq!((&by_older_names["token_policies"], &by_older_names["policies"]), (&json!(["a", "b"]), &json!(["a", "b"])));
        assert_eq!((by_older_names.get("ttl"), by_older_names.get("max_ttl")), (Some(&json!(3600)), None));
    }

    #[test]
    fn policies_are_returned_as_written_and_granted_in_lower_case() {
        let fields = updated(json!({"token_policies": "b, A,b"})).unwrap();
        assert_eq!(fields.to_response_data()["token_policies"], json!(["b", "A", "b"]));
        assert_eq!(fields.grant().policies, ["a", "b"]);
    }

    #[test]
    fn logins_are_limited_to_cidr_blocks() {
        let fields = updated(json!({"token_bound_cidrs": ["10.1.0.0/16", "::1"]})).unwrap();
        assert!(fields.is_address_allowed(Some("10.1.2.3".parse().unwrap())));
        assert!(fields.is_address_allowed(Some("::1".parse().unwrap())));
        assert!(!fields.is_address_allowed(Some("10.2.0.1".parse().unwrap())));
        assert!(!fields.is_address_allowed(None));
        let by_old_name = updated(json!({"bound_cidrs": "10.1.0.0/16"})).unwrap();
        assert!(!by_old_name.is_address_allowed(Some("10.2.0.1".parse().unwrap())));
        assert!(TokenFields::default().is_address_allowed(None));
    }
}
