//! `sys/policies/password`: password policy API.

use std::sync::Arc;

use serde_json::json;

use super::policies::decoded;
use crate::access::password_policy::{PasswordPolicy, PasswordPolicyStore, StoredPasswordPolicy};
use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint, keys};
use crate::mounts;
use coffer_barrier::Txn;
use coffer_crypto::Entropy;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{Call, EngineError, Field, FieldType, Fields, ReadScope, Reply};

/// `sys/policies/password`.
pub struct PasswordPoliciesApi(pub Arc<PasswordPolicyStore>);

type Endpoint = SystemEndpoint<PasswordPoliciesApi>;

const POLICY: Fields = Fields::Typed(&[&[
    Field::refused("entropy_source", FieldType::Text, "Not supported: random bytes come from the operating system.")
        .with_default("platform"),
    Field::new("policy", FieldType::Text, "Length and rules of passwords, in HCL or JSON. Required; also in base64."),
]]);

/// Number of passwords that are generated as a test before a policy is stored.
const TRIALS: usize = 10;

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("policies/password", &[List], "Lists the password policies.", SyncHandler(|_, call, txn| list(call, txn)))
        .reads(ReadScope::Transaction)
        .id("policies-list-password-policies"),
    Endpoint::new("policies/password/*name/generate", &[Read], "Generates a password that satisfies a policy.", SyncHandler(generate))
        .reads(ReadScope::Transaction)
        .present_only()
        .id("policies-generate-password-from-password-policy"),
    Endpoint::new("policies/password/*name", &[Read], "Returns a password policy.", SyncHandler(|_, call, txn| read(call, txn)))
        .reads(ReadScope::Transaction)
        .id("policies-read-password-policy"),
    Endpoint::new(
        "policies/password/*name",
        &[Update],
        "Creates or updates a password policy.",
        SyncHandler(|_, call, txn| write(call, txn)),
    )
    .fields(POLICY)
    .id("policies-write-password-policy"),
    Endpoint::new("policies/password/*name", &[Delete], "Deletes a password policy.", SyncHandler(|_, call, txn| delete(call, txn)))
        .id("policies-delete-password-policy"),
];

impl SystemApi for PasswordPoliciesApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

fn name<'c>(call: &Call<'c>) -> Result<&'c str, EngineError> {
    let name = call.captures.get("name").trim_end_matches('/');
    if name.is_empty() { Err(EngineError::Unsupported) } else { Ok(name) }
}

fn unknown() -> EngineError {
    EngineError::NotFound("policy does not exist".to_owned())
}

fn list(call: &Call<'_>, txn: &Txn) -> Result<Reply, EngineError> {
    let rows = keys::password_policies(&call.mount.namespace.id);
    let names = mounts::all_paths(txn, &rows)?;
    Ok(Reply::keys(names.iter().map(|key| key.path[rows.path.len()..].to_owned()).collect()))
}

fn read(call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let stored: Option<StoredPasswordPolicy> = txn.get_json(&keys::password_policy(&call.mount.namespace.id, name(call)?))?;
    stored.map(|stored| Reply::json(json!({ "policy": stored.text }))).ok_or_else(unknown)
}

fn write(call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let name = name(call)?;
    let text = call.data().text("policy")?.filter(|text| !text.is_empty()).ok_or_else(|| EngineError::invalid("missing policy"))?;
    let text = decoded(&text).unwrap_or(text);
    let policy = PasswordPolicy::parse(&text).map_err(|error| EngineError::invalid(format!("invalid password policy: {error}")))?;
    check(&policy, call.mount.entropy.as_ref())?;
    txn.put_json(keys::password_policy(&call.mount.namespace.id, name), &StoredPasswordPolicy { text });
    Ok(Reply::empty())
}

fn check(policy: &PasswordPolicy, entropy: &dyn Entropy) -> Result<(), EngineError> {
    if (0..TRIALS).all(|_| policy.generate(entropy).is_some()) {
        return Ok(());
    }
    Err(EngineError::invalid(
        "unable to generate password from provided policy: too few passwords satisfy its rules, so require fewer characters or a greater length",
    ))
}

fn delete(call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    txn.delete(keys::password_policy(&call.mount.namespace.id, name(call)?));
    Ok(Reply::empty())
}

fn generate(_: &PasswordPoliciesApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let name = name(call)?;
    if !txn.exists(&keys::password_policy(&call.mount.namespace.id, name))? {
        return Err(unknown());
    }
    Ok(Reply::json(json!({ "password": call.mount.passwords.generate(name)?.expose() })))
}
