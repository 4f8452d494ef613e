//! IAM users and roles that a role of type `iam` is bound to.
//!
//! A login proves the unique id of a principal, and its ARN without the path of an IAM role. Only IAM knows the path.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::Aws;
use super::api::{AwsApi, LookupError};
use super::arn::Arn;
use coffer_sdk::{Call, EngineError, Field, FieldData, FieldType, Operation, Storage};
use coffer_types::object;
use coffer_types::text::glob;

/// Maximum number of ARNs that one request resolves, each with a call of IAM.
const RESOLVED_MAX: usize = 200;

const ARNS: &str = "bound_iam_principal_arn";
pub(super) const RESOLVE: &str = "resolve_aws_unique_ids";

pub(super) const FIELDS: &[Field] = &[
    Field::new(
        ARNS,
        FieldType::List,
        "ARNs of IAM users and roles that can log in. A * at the end matches any text. Required for type iam, unless an instance is inferred.",
    ),
    Field::new(
        RESOLVE,
        FieldType::Flag,
        "Binds the role to the unique ids of these principals, so that a new one of the same name cannot log in. Default: true, except for type iam without credentials in config/client.",
    ),
];

/// Names of the principal of a login. Tokens store them under the keys of Vault.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct PrincipalNames {
    pub(super) canonical_arn: String,
    #[serde(rename = "client_user_id")]
    pub(super) unique_id: String,
    /// ARN of an IAM role with its path, if the login looked it up.
    pub(super) full_arn: Option<String>,
}

/// Stored principals of a role. With the defaults, ARNs are compared with the canonical ARN, and AWS is never called.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct BoundPrincipals {
    #[serde(rename = "principals")]
    pub(super) arns: Vec<String>,
    /// Whether `unique_ids` replace the ARNs without a wildcard.
    pub(super) resolves_ids: bool,
    pub(super) unique_ids: Vec<String>,
    /// Whether ARNs of IAM roles are compared with their paths.
    pub(super) matches_paths: bool,
}

/// Reports whether the path of an IAM role decides if it matches `bound`.
pub(super) fn depends_on_path(bound: &str) -> bool {
    let Some(rest) = Arn::parse(bound).and_then(|arn| arn.resource.strip_prefix("role/")) else { return false };
    rest.contains('/') || rest.ends_with('*') && !rest.starts_with('*')
}

impl BoundPrincipals {
    /// Updates the fields that `data` contains. [`Self::resolve`] completes the update.
    ///
    /// # Errors
    /// If a field is invalid.
    pub(super) fn update(&mut self, data: &FieldData) -> Result<(), EngineError> {
        self.arns = data.texts(ARNS)?.unwrap_or(std::mem::take(&mut self.arns));
        if let Some(arn) = self.arns.iter().find(|arn| Arn::parse_bound(arn).is_none()) {
            return Err(EngineError::Invalid(format!(
                "{arn:?} is not the ARN of an IAM user or role, such as arn:aws:iam::123456789012:role/NAME; a * is allowed at the end"
            )));
        }
        match data.flag(RESOLVE)? {
            Some(false) if self.resolves_ids => {
                Err(EngineError::invalid("changing resolve_aws_unique_ids from true to false is not allowed"))
            }
            _ => Ok(()),
        }
    }

    /// Decides how the ARNs of a request are compared, and looks up their unique ids. Other requests leave both as they are.
    ///
    /// # Errors
    /// If a principal does not exist, or the lookup fails.
    pub(super) async fn resolve(
        &mut self,
        aws: &Aws,
        call: &Call<'_>,
        storage: &mut Storage<'_>,
        can_resolve: bool,
    ) -> Result<(), EngineError> {
        let default = if call.operation == Operation::Create { can_resolve } else { self.resolves_ids };
        let resolves_ids = call.data().flag(RESOLVE)?.unwrap_or(default);
        if call.data().get(ARNS).is_none() && resolves_ids == self.resolves_ids {
            return Ok(());
        }
        let is_role_with_path = |arn: &String| Arn::parse(arn).is_some_and(|arn| arn.resource.starts_with("role/") && arn.has_path());
        self.matches_paths |= can_resolve || self.arns.iter().any(is_role_with_path);
        self.resolves_ids = resolves_ids;
        let exact: Vec<&String> = self.arns.iter().filter(|arn| resolves_ids && !arn.ends_with('*')).collect();
        if exact.len() > RESOLVED_MAX {
            return Err(EngineError::Invalid(format!("a role can resolve at most {RESOLVED_MAX} ARNs: use a * or several roles")));
        }
        self.unique_ids.clear();
        for arn in exact {
            let api = AwsApi::load(aws, storage, Arn::parse(arn).map_or("", |arn| arn.account), call.now)?;
            let entity = api.entity(arn).await.map_err(|error| match error {
                LookupError::Aws(error) => error.into(),
                error => EngineError::Invalid(format!("unable to resolve ARN {arn:?} to internal ID: {error}")),
            })?;
            self.unique_ids.push(entity.unique_id);
        }
        Ok(())
    }

    /// Returns the ARNs that are not replaced by unique ids.
    fn compared(&self) -> impl Iterator<Item = &String> {
        self.arns.iter().filter(|arn| !self.resolves_ids || arn.ends_with('*'))
    }

    /// Reports whether the principal is one of these.
    pub(super) fn contains(&self, principal: &PrincipalNames) -> bool {
        self.unique_ids.contains(&principal.unique_id)
            || self.compared().any(|bound| match self.matches_paths && depends_on_path(bound) {
                true => principal.full_arn.as_ref().is_some_and(|arn| glob(bound, arn)),
                false => glob(bound, &principal.canonical_arn),
            })
    }

    /// Reports whether the principal is an IAM role that could match once its path is known.
    pub(super) fn needs_full_arn(&self, principal: &PrincipalNames) -> bool {
        let Some(role) = Arn::parse(&principal.canonical_arn).filter(|arn| arn.resource.starts_with("role/")) else { return false };
        let could_match = |bound: &String| depends_on_path(bound) && Arn::parse(bound).is_some_and(|arn| arn.account == role.account);
        self.matches_paths && principal.full_arn.is_none() && !self.contains(principal) && self.compared().any(could_match)
    }

    /// Returns the fields for a response.
    pub(super) fn show(&self) -> Map<String, Value> {
        object(json!({ ARNS: self.arns, "bound_iam_principal_id": self.unique_ids, RESOLVE: self.resolves_ids }))
    }
}
