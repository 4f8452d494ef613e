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

    /// Checks that `body` at `path` is a call, and that it and each of its `replies` are encoded with the same bytes again.
    #[track_caller]
    fn check<R: Serialize + DeserializeOwned>(path: &str, body: &str, replies: &[&str]) {
        let message = PrimaryWriteRequest::of_cluster(String::new(), path, serde_json::from_str(body).unwrap());
        let encoded = PrimaryCall::decode(&mut message.clone()).unwrap().unwrap().encode();
        assert_eq!((&encoded, json!(encoded.data).to_string().as_str()), (&message, body));
        for reply in replies {
            assert_eq!(json!(serde_json::from_str::<R>(reply).unwrap()).to_string(), *reply);
        }
    }

    #[test]
    fn calls_and_replies_keep_their_bytes() {
        check::<EntityId>(
            "sys/internal/identity/admit",
            r#"{"namespace":"Ab3xZ","accessor":"a","is_local":false,"name":"ann","spelling":"Ann","metadata":{"k":"v"},"groups":["g"]}"#,
            &[r#"{"entity_id":"e"}"#],
        );
        check::<PasscodeResult>(
            "sys/internal/mfa/use",
            r#"{"request_id":"r","passcodes":[{"entity":"e","method":"m","period":7}]}"#,
            &[r#"{"used_before":true}"#],
        );
        check::<()>("sys/internal/mounts/report", r#"{"mount":"m","cluster":"c","report":{"k":1}}"#, &["null"]);
        check::<Map<String, Value>>("sys/internal/plugins/lease", r#"{"mount":"m","request":"AA=="}"#, &[r#"{"plugin_reply":"AA=="}"#]);
        check::<CommitResult>(
            "sys/internal/portable/commit",
            r#"{"read":[["a",null],["b","ff"]],"written":[["a","AA=="],["b",null]],"durability":"sync","needs_confirmation":true}"#,
            &[r#"{"committed":false}"#],
        );
        check::<AbsentSites>("sys/internal/portable/absent-sites", "{}", &[r#"{"sites":["eu"]}"#]);
        check::<ReadIndex>(
            "sys/internal/replication/read-index",
            "{}",
            &[
                r#"{"generation":2,"commits_entities":true}"#,
                r#"{"generation":2,"primacy":{"voter":"eu","rank":{"performance":2,"dr":0}},"commits_entities":true}"#,
            ],
        );
        let history = json!(vec![9; 32]);
        check::<()>(
            "sys/internal/replication/confirm",
            &format!(r#"{{"generation":2,"wal":7,"history":{history},"durability":"sync","is_lease_change":true,"primacy":null}}"#),
            &["null"],
        );
    }

    #[test]
    fn a_forwarded_write_is_no_call() {
        let mut write = PrimaryWriteRequest::of_cluster(String::new(), "sys/internal/counters/config", object(json!({ "enabled": true })));
        assert!(PrimaryCall::decode(&mut write).is_none());
        assert_eq!(write.data.len(), 1);
    }
}
