//! `auth/token/roles`: token role API.

use crate::access::token::TokenRole;
use crate::base::keys;
use coffer_barrier::Txn;
use coffer_sdk::{Call, EngineError, Field, FieldType, Fields, Reply};

/// Fields of a token role.
pub(super) const ROLE: Fields = Fields::Typed(&[&[
    Field::new("allowed_policies", FieldType::List, "Policies that tokens of the role may have. Default: those of the parent token."),
    Field::new("allowed_policies_glob", FieldType::List, "Patterns of policies that tokens of the role may have, with * as a wildcard."),
    Field::new("disallowed_policies", FieldType::List, "Policies that tokens of the role may not have."),
    Field::new(
        "disallowed_policies_glob",
        FieldType::List,
        "Patterns of policies that tokens of the role may not have, with * as a wildcard.",
    ),
    Field::new("allowed_entity_aliases", FieldType::List, "Entity aliases that requests may use, with * as a wildcard. Default: none."),
    Field::new("orphan", FieldType::Flag, "Whether tokens of the role are orphans: revoking their creator doesn't revoke them.")
        .with_default("false"),
    Field::new("renewable", FieldType::Flag, "Whether tokens of the role can be renewed.").with_default("true"),
    Field::new("path_suffix", FieldType::Text, "Suffix of the path of the tokens, by which they can be revoked together. Default: none."),
    Field::new(
        "token_type",
        FieldType::Text,
        "Type of the tokens: service, batch, or default-service and default-batch, which requests can override.",
    )
    .with_default("default-service"),
    Field::new(
        "token_period",
        FieldType::Duration,
        "Period of periodic tokens, which each renewal extends by this time without a maximum. Default: none.",
    ),
    Field::new("token_explicit_max_ttl", FieldType::Duration, "Maximum lifetime of the tokens, regardless of renewals; 0 for none."),
    Field::new("token_no_default_policy", FieldType::Flag, "Whether the tokens are created without the policy default.")
        .with_default("false"),
    Field::new("token_num_uses", FieldType::Integer, "Number of uses of the tokens; 0 for unlimited."),
    Field::new("token_bound_cidrs", FieldType::List, "CIDRs that may use the tokens. Default: all."),
    Field::new("period", FieldType::Duration, "The older name of token_period."),
    Field::new("explicit_max_ttl", FieldType::Duration, "The older name of token_explicit_max_ttl."),
    Field::new("bound_cidrs", FieldType::List, "The older name of token_bound_cidrs."),
]]);

fn name<'a>(call: &Call<'a>) -> &'a str {
    call.captures.get("role_name")
}

/// Reports whether the role exists.
pub(super) fn exists(call: &Call<'_>, txn: &mut Txn) -> Result<bool, EngineError> {
    Ok(txn.exists(&keys::token_role(&call.mount.namespace.id, name(call)))?)
}

/// Returns a role.
pub(super) fn read(call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let role: Option<TokenRole> = txn.get_json(&keys::token_role(&call.mount.namespace.id, name(call)))?;
    Ok(role.map_or_else(Reply::not_found, |role| Reply::data(role.to_response_data(name(call)))))
}

/// Creates or updates a role.
pub(super) fn write(call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let row = keys::token_role(&call.mount.namespace.id, name(call));
    let existing: Option<TokenRole> = txn.get_json(&row)?;
    txn.put_json(row, &existing.unwrap_or_default().changed(call.data())?);
    Ok(Reply::empty())
}

/// Deletes a role. Its tokens remain valid.
pub(super) fn delete(call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    txn.delete(keys::token_role(&call.mount.namespace.id, name(call)));
    Ok(Reply::empty())
}
