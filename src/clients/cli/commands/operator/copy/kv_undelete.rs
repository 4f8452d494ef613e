//! `-undelete`: reads a deleted KV version by undeleting it in the cluster for the time of the read.
//!
//! Invariant: while a version is undeleted, the custom metadata of the target's secret has its number. So the next run deletes it again,
//! however this one ends, and on whichever machine it runs. The mark is removed when the settings of the secret are written.

use serde_json::json;

use super::kv_history::{History, State};
use super::scope::Scope;
use super::server::{CopyError, Step};

/// Key of the mark in the custom metadata.
const MARK: &str = "coffer_undeleted_version";

/// Mount and name of a secret.
type SecretName<'a> = (&'a str, &'a str);

/// Runs `read` while the deleted version `number` is undeleted.
pub(super) fn while_undeleted<T>(scope: &Scope<'_>, secret: SecretName<'_>, number: u64, read: impl FnOnce() -> Step<T>) -> Step<T> {
    let (mount, name) = secret;
    // Has no effect, but fails if the token couldn't delete the version again.
    change_state(scope, secret, "delete", number)?;
    scope.target.write(&format!("{mount}metadata/{name}"), json!({ "custom_metadata": { MARK: number.to_string() } }))?;
    // A request without a response may have undeleted the version too.
    let result = change_state(scope, secret, "undelete", number).and_then(|()| read());
    let text = format!("version {number} of {}{mount}{name} may be undeleted in the cluster until the next run", scope.namespace);
    change_state(scope, secret, "delete", number).map_err(|_| CopyError::Unavailable(text))?;
    result
}

/// Deletes the version that an earlier run has left undeleted, if there is one, and corrects its state in `source`.
pub(super) fn recover(scope: &Scope<'_>, secret: SecretName<'_>, source: &mut History, target: &History) -> Step {
    let mark = target.settings.get("custom_metadata").and_then(|custom| custom[MARK].as_str()?.parse::<u64>().ok());
    // The value is written to the target only after the version is deleted again.
    let Some(number) = mark.filter(|number| *number > target.current) else { return Ok(()) };
    let Some(version) = source.versions.get_mut(&number).filter(|version| version.state == State::Live) else { return Ok(()) };
    version.state = State::Deleted;
    let update = format!("delete version {number} in the cluster, where an interrupted run has left it undeleted");
    scope.change(&[secret.0, secret.1].concat(), Some(&update), || change_state(scope, secret, "delete", number))
}

fn change_state(scope: &Scope<'_>, (mount, name): SecretName<'_>, endpoint: &str, number: u64) -> Step {
    scope.source.write(&format!("{mount}{endpoint}/{name}"), json!({ "versions": [number] })).map(drop)
}
