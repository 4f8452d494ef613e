//! `config/sts/ACCOUNT`: the IAM role that Coffer assumes for lookups in another account.

use serde::{Deserialize, Serialize};

use super::arn::{Arn, is_account};
use coffer_sdk::toolkit::{FromRequest, StoredObject, with_fields};
use coffer_sdk::{Call, EngineError, Field, FieldType, Storage};

pub(super) const FIELDS: &[Field] = &[
    Field::new("sts_role", FieldType::Text, "ARN of the IAM role to assume in the account. Required."),
    Field::new("external_id", FieldType::Text, "External id that the trust policy of the IAM role requires. Default: none."),
];

/// Stored access to an account. The fields are those of the API.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct AccountAccess {
    pub(super) sts_role: String,
    pub(super) external_id: String,
}

impl StoredObject for AccountAccess {
    const PREFIX: &'static str = "config/sts/";

    fn name(call: &Call<'_>) -> Result<String, EngineError> {
        Ok(call.captures.get("account_id").to_owned())
    }
}

impl FromRequest for AccountAccess {
    fn from_request(existing: Option<Self>, call: &Call<'_>, _: &mut Storage<'_>) -> Result<Self, EngineError> {
        let access = with_fields(&existing.unwrap_or_default(), FIELDS, call.data())?;
        if !is_account(&Self::name(call)?) {
            return Err(EngineError::invalid("the id of an account must have 12 digits"));
        }
        match Arn::parse_bound(&access.sts_role) {
            Some(arn) if arn.resource.starts_with("role/") && !arn.resource.ends_with('*') => Ok(access),
            _ => Err(EngineError::invalid("sts_role must be the ARN of an IAM role, such as arn:aws:iam::123456789012:role/NAME")),
        }
    }
}
