//! The calls that a secondary sends to its primary on its own behalf, their replies, and the messages in which both travel.
//!
//! A call travels as a forwarded write to a path that no endpoint has, so clients cannot send one.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::access::identity::Login;
use crate::access::mfa::UsedPasscode;
use crate::base::{Durability, MissingSites};
use crate::set::{Call, CallError, Delivery, PrimaryWriteRequest, PrimaryWriteResponse};
use coffer_rules::{Delegation, Primacy};
use coffer_sdk::EngineError;
use coffer_types::{Position, object};

/// A call of a secondary to its primary.
pub trait PrimaryCall: Call<Reply: Serialize + DeserializeOwned> + Serialize {
    /// Path of the forwarded write that carries the call.
    const PATH: &str;

    fn encode(&self) -> PrimaryWriteRequest {
        PrimaryWriteRequest::of_cluster(String::new(), Self::PATH, object(json!(self)))
    }

    /// On the primary: returns the data of the response.
    fn encode_reply(&self, reply: Self::Reply) -> Value {
        json!(reply)
    }

    fn decode_reply(response: PrimaryWriteResponse) -> Result<Replied<Self::Reply>, CallError> {
        let PrimaryWriteResponse { status, errors, data, warnings, position, .. } = response;
        if status >= 300 {
            return Err(error_of(status, errors.join("; ")));
        }
        let reply = serde_json::from_value(data.map_or(Value::Null, Value::Object));
        let reply = reply.map_err(|_| CallError::Unknown(format!("invalid reply of the primary to {}", Self::PATH)))?;
        Ok(Replied { reply, position, warnings })
    }
}

/// The result of a call that has succeeded.
pub struct Replied<R> {
    pub reply: R,
    /// Position of the primary's shared log after the call.
    pub position: Position,
    pub warnings: Vec<String>,
}

fn error_of(status: u16, text: String) -> CallError {
    CallError::Rejected(match status {
        400 | 413 => EngineError::Invalid(text),
        403 => EngineError::Denied,
        404 => EngineError::NotFound(text),
        500 => return CallError::Unknown(text),
        _ => EngineError::Unavailable(text),
    })
}

/// Declares each call as `Name(message) -> reply, delivery, path`.
macro_rules! primary_calls {
    ($($(#[$doc:meta])* $name:ident($message:ty) -> $reply:ty, $delivery:ident, $path:literal;)*) => {
        $(
            impl Call for $message {
                type Reply = $reply;
                const DELIVERY: Delivery = Delivery::$delivery;
            }

            impl PrimaryCall for $message {
                const PATH: &str = $path;
            }
        )*

        /// A call, as the primary receives it.
        pub enum ReceivedCall {
            $($(#[$doc])* $name($message),)*
        }

        impl ReceivedCall {
            /// Takes the call out of `message`. Returns `None` for a client's write, which stays unchanged.
            pub fn decode(message: &mut PrimaryWriteRequest) -> Option<serde_json::Result<Self>> {
                let mut take_data = || Value::Object(std::mem::take(&mut message.data));
                match message.path.as_str() {
                    $($path => Some(serde_json::from_value(take_data()).map(Self::$name)),)*
                    _ => None,
                }
            }
        }
    };
}

primary_calls! {
    /// Creates or updates the entity of a login.
    Admit(Login) -> EntityId, AtMostOnce, "sys/internal/identity/admit";
    /// Marks passcodes as used.
    UsePasscodes(PasscodeUse) -> PasscodeResult, AtMostOnce, "sys/internal/mfa/use";
    /// Merges the report of a mount.
    Report(ClusterReport) -> (), AtMostOnce, "sys/internal/mounts/report";
    /// Runs a plugin's renewal or revocation that writes shared rows.
    LeaseOperation(LeaseOperation) -> LeaseResult, AtMostOnce, "sys/internal/plugins/lease";
    /// Commits the shared part of a transaction.
    Commit(SharedWrites) -> CommitResult, AtMostOnce, "sys/internal/portable/commit";
    /// Lists the secondaries that lack a record.
    MissingSites(GetMissingSites) -> MissingSites, Idempotent, "sys/internal/portable/absent-sites";
    /// Confirms that the position of the response covers all acknowledged writes.
    ReadIndex(GetReadIndex) -> ReadIndex, Idempotent, "sys/internal/replication/read-index";
    /// Returns a confirmation to the primary.
    Confirm(Delegation) -> (), AtMostOnce, "sys/internal/replication/confirm";
}

#[derive(Serialize, Deserialize)]
pub struct GetMissingSites {
    /// `None` for a record that is not written yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wal: Option<u64>,
}

#[derive(Serialize, Deserialize)]
pub struct GetReadIndex {}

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
    /// Paths, with the plaintext in base64 unless the row is deleted. In order: a group writes a row once for each member.
    pub written: Vec<(String, Option<String>)>,
    /// Paths of which only uses are spent, with the plaintext that was read, in base64. A primary that ignores them reports a conflict.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub counted: Vec<(String, String)>,
    /// The secondary's wall time, from which it has computed all times of expiry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_ms: Option<u64>,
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
pub struct LeaseResult {
    /// The encoded reply of the plugin.
    pub plugin_reply: String,
}

#[derive(Serialize, Deserialize)]
pub struct CommitResult {
    /// False after a conflict.
    pub committed: bool,
}

#[derive(Serialize, Deserialize)]
pub struct ReadIndex {
    pub generation: u64,
    /// The claim that the secondary must check, if it has offered to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primacy: Option<Primacy>,
    /// Whether a commit may contain the entity of a first login.
    #[serde(default)]
    pub commits_entities: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks that `body` at `path` is a call, and that it and each of its `replies` are encoded with the same bytes again.
    #[track_caller]
    fn check<C: PrimaryCall + DeserializeOwned>(path: &str, body: &str, replies: &[&str]) {
        let message = PrimaryWriteRequest::of_cluster(String::new(), path, serde_json::from_str(body).unwrap());
        ReceivedCall::decode(&mut message.clone()).unwrap().unwrap();
        let call: C = serde_json::from_str(body).unwrap();
        let encoded = call.encode();
        assert_eq!((&encoded, json!(encoded.data).to_string().as_str()), (&message, body));
        for reply in replies {
            let response = PrimaryWriteResponse { status: 200, data: serde_json::from_str(reply).unwrap(), ..Default::default() };
            assert_eq!(call.encode_reply(C::decode_reply(response).unwrap().reply).to_string(), *reply);
        }
    }

    #[test]
    fn calls_and_replies_keep_their_bytes() {
        check::<Login>(
            "sys/internal/identity/admit",
            r#"{"namespace":"Ab3xZ","accessor":"a","is_local":false,"name":"ann","spelling":"Ann","metadata":{"k":"v"},"groups":["g"]}"#,
            &[r#"{"entity_id":"e"}"#],
        );
        check::<PasscodeUse>(
            "sys/internal/mfa/use",
            r#"{"request_id":"r","passcodes":[{"entity":"e","method":"m","period":7}]}"#,
            &[r#"{"used_before":true}"#],
        );
        check::<ClusterReport>("sys/internal/mounts/report", r#"{"mount":"m","cluster":"c","report":{"k":1}}"#, &["null"]);
        check::<LeaseOperation>("sys/internal/plugins/lease", r#"{"mount":"m","request":"AA=="}"#, &[r#"{"plugin_reply":"AA=="}"#]);
        check::<SharedWrites>(
            "sys/internal/portable/commit",
            r#"{"read":[["a",null],["b","ff"]],"written":[["a","AA=="],["b",null]],"durability":"sync","needs_confirmation":true}"#,
            &[r#"{"committed":false}"#],
        );
        check::<GetMissingSites>("sys/internal/portable/absent-sites", "{}", &[r#"{"sites":["eu"]}"#]);
        check::<GetMissingSites>("sys/internal/portable/absent-sites", r#"{"wal":7}"#, &[r#"{"sites":[],"unconfirmed":["eu"]}"#]);
        check::<GetReadIndex>(
            "sys/internal/replication/read-index",
            "{}",
            &[
                r#"{"generation":2,"commits_entities":true}"#,
                r#"{"generation":2,"primacy":{"voter":"eu","rank":{"performance":2,"dr":0}},"commits_entities":true}"#,
            ],
        );
        let history = json!(vec![9; 32]);
        check::<Delegation>(
            "sys/internal/replication/confirm",
            &format!(r#"{{"generation":2,"wal":7,"history":{history},"durability":"sync","is_lease_change":true,"primacy":null}}"#),
            &["null"],
        );
    }

    #[test]
    fn only_a_rejection_proves_that_a_commit_has_not_happened() {
        for (status, is_rejection) in [(200, false), (500, false), (400, true), (413, true), (503, true)] {
            let error = SharedWrites::decode_reply(PrimaryWriteResponse { status, ..Default::default() }).err().unwrap();
            assert_eq!(matches!(error, CallError::Rejected(_)), is_rejection, "{status}");
        }
    }

    #[test]
    fn a_forwarded_write_is_no_call() {
        let mut write = PrimaryWriteRequest::of_cluster(String::new(), "sys/internal/counters/config", object(json!({ "enabled": true })));
        assert!(ReceivedCall::decode(&mut write).is_none());
        assert_eq!(write.data.len(), 1);
    }
}
