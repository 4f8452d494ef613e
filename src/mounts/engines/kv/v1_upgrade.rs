//! Upgrade from version 1 to version 2. Secrets keep their rows, as the first versions of their keys, until these versions are destroyed.
//! So an upgrade writes one row, however large the mount is.
//!
//! Version 1 handles requests only while that row does not exist. A concurrent request conflicts with the upgrade, and is retried with
//! version 2.

use super::{PLAIN, plain_name};
use coffer_sdk::{EngineError, Page, Storage};
use coffer_types::Timestamp;

/// Row with the time of the upgrade, in milliseconds since 1970.
pub(super) const SINCE: &str = "version-2-since";

/// Upgrades the mount in this transaction.
pub(super) fn upgrade(storage: &mut Storage<'_>, now: Timestamp) {
    storage.put_json(SINCE, &now.0);
}

/// Rejects requests of version 1 after the upgrade.
pub(super) fn check_not_upgraded(storage: &mut Storage<'_>) -> Result<(), EngineError> {
    if storage.exists(SINCE)? {
        return Err(EngineError::Unavailable("this mount was upgraded to version 2 just now, try again".to_owned()));
    }
    Ok(())
}

/// Returns the time of the upgrade, if version 1 has left a secret at `path`.
pub(super) fn v1_upgrade_time(storage: &mut Storage<'_>, path: &str) -> Result<Option<Timestamp>, EngineError> {
    // No rows are added there after an upgrade, so a new key needs no precondition on one. Most mounts have none.
    let is_empty = storage.list(PLAIN, &Page { after: None, limit: 1 })?.is_empty();
    if is_empty || !storage.exists(&plain_name(path))? {
        return Ok(None);
    }
    Ok(Some(Timestamp(storage.get_json(SINCE)?.unwrap_or_default())))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::KIND;
    use coffer_sdk::Operation::{Read, Update};
    use coffer_sdk::harness::Harness;

    #[tokio::test]
    async fn a_concurrent_version_1_request_fails_after_the_upgrade() {
        let mut kv = Harness::new(&KIND, &[]);
        kv.call(Update, "x", json!({ "k": "old" })).await.unwrap();
        let (late, _) = kv.run(Update, "x", json!({ "k": "late" })).await.unwrap();
        let version_1 = kv.engine.clone();
        kv.upgrade(&KIND, &[("version", "2")]);
        assert!(!kv.commit(late));
        assert_eq!(kv.data(Read, "data/x", Value::Null).await["data"], json!({ "k": "old" }));
        kv.engine = version_1;
        for operation in [Read, Update] {
            assert!(kv.call(operation, "x", json!({ "k": "late" })).await.unwrap_err().to_string().contains("try again"));
        }
    }
}
