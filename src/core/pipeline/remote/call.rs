//! The calls that a secondary sends to its primary on its own behalf, their replies, and the messages in which both travel.
//!
//! A call travels as a forwarded write to a path that no endpoint has, so clients cannot send one.

use bytes::Bytes;
use prost::Message;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::release::{SingleCommit, SingleResult};
use crate::access::identity::Login;
use crate::access::mfa::UsedPasscode;
use crate::base::MissingSites;
use crate::set::{Call, CallError, Delivery, PrimaryWriteRequest, PrimaryWriteResponse};
use coffer_rules::{Delegation, Primacy};
use coffer_sdk::EngineError;
use coffer_types::{Position, object};

/// The form of a call in its message.
pub trait CallBody: Sized {
    fn put(&self, message: &mut PrimaryWriteRequest);
    /// Returns `None` if the body is invalid.
    fn take(message: &mut PrimaryWriteRequest) -> Option<Self>;
}

impl<T: Serialize + DeserializeOwned> CallBody for T {
    fn put(&self, message: &mut PrimaryWriteRequest) {
        message.data = object(json!(self));
    }

    fn take(message: &mut PrimaryWriteRequest) -> Option<Self> {
        serde_json::from_value(Value::Object(std::mem::take(&mut message.data))).ok()
    }
}

impl CallBody for Commits {
    fn put(&self, message: &mut PrimaryWriteRequest) {
        message.payload = self.encode_to_vec().into();
    }

    fn take(message: &mut PrimaryWriteRequest) -> Option<Self> {
        Self::decode(std::mem::take(&mut message.payload)).ok()
    }
}

/// A call of a secondary to its primary.
pub trait PrimaryCall: Call<Reply: Serialize + DeserializeOwned> + CallBody {
    /// Path of the forwarded write that carries the call.
    const PATH: &str;

    fn encode(&self) -> PrimaryWriteRequest {
        let mut message = PrimaryWriteRequest::of_cluster(String::new(), Self::PATH, Map::new());
        self.put(&mut message);
        message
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
            pub fn decode(message: &mut PrimaryWriteRequest) -> Option<Result<Self, EngineError>> {
                let invalid = |path| EngineError::Invalid(format!("invalid call of {path}"));
                match message.path.as_str() {
                    $($path => Some(CallBody::take(message).map(Self::$name).ok_or_else(|| invalid($path))),)*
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
    /// Commits the shared parts of transactions.
    Commits(Commits) -> CommitResults, AtMostOnce, "sys/internal/portable/commits";
    /// Commits one, until the upgrade is finished.
    SingleCommit(SingleCommit) -> SingleResult, AtMostOnce, "sys/internal/portable/commit";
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
pub struct GetReadIndex {
    /// No client waits, so the primary may wait for its periodic probes of the failover group.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_background: bool,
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

/// Transactions that travel together. Each has its own preconditions and its own outcome.
#[derive(Message)]
#[prost(skip_debug)]
pub struct Commits {
    #[prost(message, repeated, tag = "1")]
    pub parts: Vec<SharedWrites>,
    /// The secondary's wall time, from which it has computed all times of expiry.
    #[prost(uint64, optional, tag = "2")]
    pub time_ms: Option<u64>,
    /// The name of a [`Durability`](crate::base::Durability).
    #[prost(string, tag = "3")]
    pub durability: String,
    #[prost(bool, tag = "4")]
    pub needs_confirmation: bool,
}

/// The shared part of a transaction.
#[derive(Clone, Message)]
#[prost(skip_debug)]
pub struct SharedWrites {
    /// With the hash of the ciphertext, if the row exists.
    #[prost(message, repeated, tag = "1")]
    pub read: Vec<SharedRow>,
    /// With the plaintext, unless the row is deleted. In order: a group writes a row once for each member.
    #[prost(message, repeated, tag = "2")]
    pub written: Vec<SharedRow>,
    /// Rows of which only uses are spent, with the plaintext that was read.
    #[prost(message, repeated, tag = "3")]
    pub counted: Vec<SharedRow>,
}

#[derive(Clone, Message)]
#[prost(skip_debug)]
pub struct SharedRow {
    #[prost(string, tag = "1")]
    pub path: String,
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub value: Option<Bytes>,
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
pub struct CommitResults {
    /// In the order of [`Commits::parts`].
    pub outcomes: Vec<CommitOutcome>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CommitOutcome {
    Committed,
    Conflict,
    /// The secondary may not write these rows.
    Forbidden,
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
        check::<SingleCommit>(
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
    fn commits_keep_their_bytes() {
        let rows = |path: &str, value: Option<&'static str>| vec![SharedRow { path: path.to_owned(), value: value.map(Bytes::from) }];
        let part = SharedWrites { read: rows("a", None), written: rows("b", Some("")), counted: rows("c", Some("v")) };
        let commits = Commits { parts: vec![part], time_ms: Some(7), durability: "sync".to_owned(), needs_confirmation: true };
        let expected = b"\x0a\x14\x0a\x03\x0a\x01a\x12\x05\x0a\x01b\x12\x00\x1a\x06\x0a\x01c\x12\x01v\x10\x07\x1a\x04sync\x20\x01";
        assert_eq!(PrimaryCall::encode(&commits).payload, &expected[..]);
        let outcomes = vec![CommitOutcome::Committed, CommitOutcome::Conflict, CommitOutcome::Forbidden];
        assert_eq!(commits.encode_reply(CommitResults { outcomes }), json!({"outcomes": ["committed", "conflict", "forbidden"]}));
    }

    #[test]
    fn only_a_rejection_proves_that_a_commit_has_not_happened() {
        for (status, is_rejection) in [(200, false), (500, false), (400, true), (413, true), (503, true)] {
            let error = Commits::decode_reply(PrimaryWriteResponse { status, ..Default::default() }).err().unwrap();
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
