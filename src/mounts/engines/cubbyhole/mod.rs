//! `cubbyhole/`: private secrets of each token, deleted with it. Always local to its cluster.
//!
//! The HMAC of the caller's token is the prefix of its rows, so other tokens cannot access them. The core deletes them when the token
//! expires, and stores wrapped responses there.

use serde_json::{Map, Value};

use coffer_sdk::Handler::SyncHandler;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::undo::{Exception, HistoryRows, RowKind};
use coffer_sdk::{Call, Endpoint, Engine, EngineError, EngineKind, Fields, MountClass, Reply, Storage, WriteScope, open};

/// The kind `cubbyhole`: one mount, created at initialization.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    mountable: false,
    // The path after the HMAC of the token.
    api_path: |_, row| row.split_once('/').map_or(row, |(_, path)| path).to_owned(),
    is_self_contained: true,
    ..EngineKind::new("cubbyhole", MountClass::Secret, |_| open(Cubbyhole, ENDPOINTS))
};

const HISTORY: HistoryRows = &[("", RowKind::Exempt(Exception::Issued))];

struct Cubbyhole;

impl Engine for Cubbyhole {}

static ENDPOINTS: &[Endpoint<Cubbyhole>] = &[
    Endpoint::new("*path", &[Read], "Returns a secret of the caller's token.", SyncHandler(read)).fields(Fields::Any).id("cubbyhole-read"),
    Endpoint::new("*path", &[List], "Lists the secrets of the caller's token.", SyncHandler(list)).fields(Fields::Any),
    Endpoint::new("*path", &[Update], "Writes a secret that only the caller's token can read.", SyncHandler(write))
        .fields(Fields::Any)
        .writes(WriteScope::Local)
        .exists(|_, call, storage| Ok(storage.exists(&name(call, call.path)?)?))
        .id("cubbyhole-write"),
    Endpoint::new("*path", &[Delete], "Deletes a secret of the caller's token.", SyncHandler(delete))
        .fields(Fields::Any)
        .writes(WriteScope::Local)
        .id("cubbyhole-delete"),
];

fn read(_: &Cubbyhole, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let stored = storage.get_json::<Map<String, Value>>(&name(call, call.path)?)?;
    Ok(stored.map_or_else(Reply::not_found, Reply::data))
}

fn list(_: &Cubbyhole, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let folder = if call.path.is_empty() || call.path.ends_with('/') { call.path.to_owned() } else { format!("{}/", call.path) };
    Ok(Reply::keys(storage.list_all(&name(call, &folder)?)?))
}

fn write(_: &Cubbyhole, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    require_path(call)?;
    if call.data().0.is_empty() {
        return Err(EngineError::invalid("missing data fields"));
    }
    storage.put_json(&name(call, call.path)?, &call.data().0);
    Ok(Reply::empty())
}

fn delete(_: &Cubbyhole, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    require_path(call)?;
    storage.delete(&name(call, call.path)?);
    Ok(Reply::empty())
}

fn require_path(call: &Call<'_>) -> Result<(), EngineError> {
    if call.path.is_empty() || call.path.ends_with('/') { Err(EngineError::invalid("missing path")) } else { Ok(()) }
}

fn name(call: &Call<'_>, path: &str) -> Result<String, EngineError> {
    let token = call
        .caller
        .token_key
        .as_deref()
        .ok_or_else(|| EngineError::invalid("cubbyhole operations are only supported by \"service\" type tokens"))?;
    Ok(format!("{token}/{path}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use coffer_sdk::harness::Harness;

    #[tokio::test]
    async fn each_token_sees_its_own_secrets_only() {
        let mut harness = Harness::new(&KIND, &[]);
        assert!(harness.call(Read, "a", Value::Null).await.is_err(), "without a stored token there is no cubbyhole");
        harness.caller.token_key = Some("one".to_owned());
        harness.call(Update, "a/b", json!({"k": "v"})).await.unwrap();
        assert_eq!(harness.data(Read, "a/b", Value::Null).await, json!({"k": "v"}));
        assert_eq!(harness.data(List, "a", Value::Null).await, json!({"keys": ["b"]}));
        assert!(harness.call(Update, "", json!({"k": "v"})).await.is_err());
        assert!(harness.call(Update, "a", json!({})).await.is_err());
        harness.caller.token_key = Some("two".to_owned());
        assert!(matches!(harness.call(Read, "a/b", Value::Null).await.unwrap().body, coffer_sdk::Body::Missing(None)));
    }
}
