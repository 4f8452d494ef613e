//! Names of users and sessions, which appear in the logs of AWS.

use coffer_sdk::toolkit::username_template::{UsernameContext, generate};
use coffer_sdk::{Call, EngineError};

/// Longest name of a user or of a role's session.
pub(super) const USER_MAX: usize = 64;
/// Longest name of a federated user.
const FEDERATED_MAX: usize = 32;

const USER: &str = "vault-{{ printf `%s-%s` .DisplayName .PolicyName | truncate 36 }}-{{ unix_time }}-{{ random 20 }}";
const FEDERATED: &str = "vault-{{ unix_time }}-{{ random 20 }}";

/// Owner of a name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum NameTarget {
    /// A user of IAM, or a session of a role.
    User,
    /// A federated user of STS.
    Federated,
}

/// Generates a name.
///
/// # Errors
/// If the operator's template fails, or its names are not unique.
pub(super) fn name(template: &str, named: NameTarget, role: &str, call: &Call<'_>) -> Result<String, EngineError> {
    let (usual, max) = if named == NameTarget::User { (USER, USER_MAX) } else { (FEDERATED, FEDERATED_MAX) };
    let template = if template.is_empty() { usual } else { template };
    let kind = Some(if named == NameTarget::User { "IAM" } else { "STS" });
    let naming = UsernameContext { kind, ..UsernameContext::new(call, role) };
    generate(template, max, naming).map_err(EngineError::Invalid)
}

/// Renders a template for both, so that a mistake is reported at the write.
///
/// # Errors
/// The first mistake.
pub(super) fn check(template: &str, call: &Call<'_>) -> Result<(), EngineError> {
    [NameTarget::User, NameTarget::Federated].into_iter().try_for_each(|named| name(template, named, "role", call).map(drop))
}
