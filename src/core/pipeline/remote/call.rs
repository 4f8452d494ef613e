//! The calls that a secondary sends to its primary on its own behalf, and their responses.
//!
//! A call travels as a forwarded write to a path that no endpoint has. So clients cannot send one, and a release without it rejects it.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::access::identity::Login;
use crate::access::mfa::UsedPasscode;
use crate::base::Durability;
use crate::set::{PrimaryWriteRequest, PrimaryWriteResponse};
use coffer_rules::{Delegation, Primacy};
use coffer_types::object;

const ADMIT: &str = "sys/internal/identity/admit";
const USE_PASSCODES: &str = "sys/internal/mfa/use";
const REPORT: &str = "sys/internal/mounts/report";
const LEASE_OPERATION: &str = "sys/internal/plugins/lease";
const COMMIT: &str = "sys/internal/portable/commit";
const ABSENT_SITES: &str = "sys/internal/portable/absent-sites";
const CONFIRM: &str = "sys/internal/replication/confirm";
const READ_INDEX: &str = "sys/internal/replication/read-index";

/// A call of a secondary.
pub enum PrimaryCall {
    /// Creates or updates the entity of a login. Returns an [`EntityId`].
    Admit(Login),
    /// Marks passcodes as used. Returns a [`PasscodeResult`].
    UsePasscodes(PasscodeUse),
    /// Merges the report of a mount.
    Report(ClusterReport),
    /// Runs a plugin's renewal or revocation that writes shared rows. Returns the plugin's reply.
    LeaseOperation(LeaseOperation),
    /// Commits the shared part of a transaction. Returns a [`CommitResult`].
    Commit(SharedWrites),
    /// Returns the [`AbsentSites`].
    AbsentSites,
    /// Returns the primary's position, and a [`ReadIndex`].
    ReadIndex,
    /// Returns a confirmation to the primary. Returns its warnings.
    Confirm(Delegation),
}

/// Passcodes that a login at a secondary uses.
#[derive(Serialize, Deserialize)]
pub struct PasscodeUse {
    /// Id of the login request. A repeated call with the same id succeeds again.
    pub request_id: String,
    pub passcodes: Vec<UsedPasscode>,
}

#[derive(Serialize, Deserialize)]
pub struct ClusterReport {
    pub mount: String,
    /// Id of the reporting cluster.
    pub cluster: String,
    pub report: Map<String, Value>,
}

#[derive(Serialize, Deserialize)]
pub struct LeaseOperation {
    pub mount: String,
    /// The encoded request to the plugin.
    pub request: String,
}

/// The shared part of a transaction.
#[derive(Default, Serialize, Deserialize)]
pub struct SharedWrites {
    /// Paths, with the hash of the ciphertext if the row exists.
    pub read: Vec<(String, Option<String>)>,
    /// Paths, with the plaintext in base64 unless the row is deleted.
    pub written: Vec<(String, Option<String>)>,
    pub durability: Durability,
    pub needs_confirmation: bool,
}

#[derive(Serialize, Deserialize)]
pub struct EntityId {
    pub entity_id: String,
}

#[derive(Serialize, Deserialize)]
pub struct PasscodeResult {
    pub used_before: bool,
}

#[derive(Serialize, Deserialize)]
pub struct CommitResult {
    /// False after a conflict.
    pub committed: bool,
}

/// The secondaries that don't receive the primary's records.
#[derive(Serialize, Deserialize)]
pub struct AbsentSites {
    pub sites: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub struct ReadIndex {
    pub generation: u64,
    /// The claim that the secondary must check, if it has offered to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primacy: Option<Primacy>,
    /// Whether a [`PrimaryCall::Commit`] may contain the entity of a first login.
    #[serde(default)]
    pub commits_entities: bool,
}

impl PrimaryCall {
    pub fn encode(&self) -> PrimaryWriteRequest {
        let (path, data) = match self {
            Self::Admit(login) => (ADMIT, json!(login)),
            Self::UsePasscodes(passcodes) => (USE_PASSCODES, json!(passcodes)),
            Self::Report(report) => (REPORT, json!(report)),
            Self::LeaseOperation(operation) => (LEASE_OPERATION, json!(operation)),
            Self::Commit(writes) => (COMMIT, json!(writes)),
            Self::AbsentSites => (ABSENT_SITES, json!({})),
            Self::ReadIndex => (READ_INDEX, json!({})),
            Self::Confirm(delegation) => (CONFIRM, json!(delegation)),
        };
        PrimaryWriteRequest::of_cluster(String::new(), path, object(data))
    }

    /// Takes the call out of `message`. Returns `None` for a client's write, which stays unchanged.
    pub fn decode(message: &mut PrimaryWriteRequest) -> Option<serde_json::Result<Self>> {
        fn take<T: DeserializeOwned>(data: &mut Map<String, Value>) -> serde_json::Result<T> {
            serde_json::from_value(Value::Object(std::mem::take(data)))
        }
        let data = &mut message.data;
        Some(match message.path.as_str() {
            ADMIT => take(data).map(Self::Admit),
            USE_PASSCODES => take(data).map(Self::UsePasscodes),
            REPORT => take(data).map(Self::Report),
            LEASE_OPERATION => take(data).map(Self::LeaseOperation),
            COMMIT => take(data).map(Self::Commit),
            ABSENT_SITES => Ok(Self::AbsentSites),
            READ_INDEX => Ok(Self::ReadIndex),
            CONFIRM => take(data).map(Self::Confirm),
            _ => return None,
        })
    }
}

/// Returns the result of a call; `None` if the primary has rejected it.
pub fn parse_response<T: DeserializeOwned>(response: &PrimaryWriteResponse) -> Option<T> {
    T::deserialize(response.data.as_ref()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_encoded_as_by_earlier_releases() {
        let commit = json!({ "read": [["a", null]], "written": [["a", "AA=="]], "durability": "sync", "needs_confirmation": true });
        for (path, data) in [
            ("sys/internal/mfa/use", json!({ "request_id": "r", "passcodes": [] })),
            ("sys/internal/mounts/report", json!({ "mount": "m", "cluster": "c", "report": {} })),
            ("sys/internal/plugins/lease", json!({ "mount": "m", "request": "AA==" })),
            ("sys/internal/portable/commit", commit),
            ("sys/internal/portable/absent-sites", json!({})),
            ("sys/internal/replication/read-index", json!({})),
        ] {
            let released = PrimaryWriteRequest::of_cluster(String::new(), path, object(data));
            let call = PrimaryCall::decode(&mut released.clone()).unwrap().unwrap();
            assert_eq!(call.encode(), released);
        }
    }

    #[test]
    fn a_forwarded_write_is_no_call() {
        let mut write = PrimaryWriteRequest::of_cluster(String::new(), "sys/internal/counters/config", object(json!({ "enabled": true })));
        assert!(PrimaryCall::decode(&mut write).is_none());
        assert_eq!(write.data.len(), 1);
    }
}
