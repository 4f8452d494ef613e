//! `sys/rotate`, `sys/rotate/config` and `sys/key-status`: key rotation.

use std::sync::Arc;

use serde_json::json;

use crate::base::SystemHandler::SyncHandler;
use crate::base::{NodeContext, SystemApi, SystemEndpoint};
use crate::node::seal::rotate::rotate;
use crate::node::seal::{KeyStatus, RotateConfig};
use coffer_barrier::Txn;
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::{Access, Call, CommitFailpoint, EngineError, Field, FieldType, Fields, Reply, WriteScope};
use coffer_types::Ttl;

/// `sys/rotate` and `sys/key-status`.
pub struct KeyringApi(pub Arc<NodeContext>);

type Endpoint = SystemEndpoint<KeyringApi>;

const CONFIG: Fields = Fields::Typed(&[&[
    Field::new("enabled", FieldType::Flag, "Whether the encryption key is rotated automatically. Default: unchanged, initially true."),
    Field::new("interval", FieldType::Duration, "Maximum age of the encryption key; 0 for no limit. Default: unchanged, initially 0."),
    Field::new("max_operations", FieldType::Integer, "Maximum number of encryptions with one key. Default: unchanged."),
]]);

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("rotate", &[Update], ROTATE, SyncHandler(rotate_key))
        .access(Access::Sudo)
        .writes(WriteScope::Dynamic)
        .failpoint(CommitFailpoint::KeyringWrite)
        .id("rotate-encryption-key"),
    Endpoint::new("rotate/keyring", &[Update], ROTATE, SyncHandler(rotate_key))
        .access(Access::Sudo)
        .writes(WriteScope::Dynamic)
        .failpoint(CommitFailpoint::KeyringWrite)
        .id("rotate-rotate-keyring"),
    Endpoint::new("rotate/config", &[Read], "Returns the configuration of automatic key rotation.", SyncHandler(read_config))
        .id("read-encryption-key-config"),
    Endpoint::new("rotate/config", &[Update], "Configures automatic key rotation.", SyncHandler(change_config))
        .fields(CONFIG)
        .writes(WriteScope::Dynamic)
        .id("configure-encryption-key-config"),
    Endpoint::new("key-status", &[Read], "Returns the term and age of the current encryption key.", SyncHandler(status))
        .id("status-encryption-key"),
];

const ROTATE: &str = "Rotates the encryption key: new data is encrypted with a new key.";

impl SystemApi for KeyringApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

fn rotate_key(api: &KeyringApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    rotate(&api.0, txn, call.now)?;
    Ok(Reply::empty())
}

fn read_config(_: &KeyringApi, _: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let config = RotateConfig::read(txn)?;
    let interval = if config.interval == 0 { json!(0) } else { json!(Ttl(config.interval).go_string()) };
    Ok(Reply::json(json!({ "max_operations": config.max_operations, "enabled": config.enabled, "interval": interval })))
}

fn change_config(_: &KeyringApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let mut config = RotateConfig::read(txn)?;
    let data = call.data();
    config.enabled = data.flag("enabled")?.unwrap_or(config.enabled);
    config.max_operations = data.integer("max_operations")?.unwrap_or(config.max_operations);
    config.interval = data.ttl("interval")?.map_or(config.interval, |interval| interval.0);
    config.check()?;
    config.write(txn);
    Ok(Reply::empty())
}

fn status(api: &KeyringApi, _: &Call<'_>, _: &mut Txn) -> Result<Reply, EngineError> {
    let key = KeyStatus::of(&api.0).map_err(|error| EngineError::Internal(error.to_string()))?;
    let mut status = json!({ "term": key.term.0, "install_time": key.installed.rfc3339(), "encryptions": key.encryptions });
    if key.root_key_epoch > 0 {
        status["root_key_epoch"] = key.root_key_epoch.into();
    }
    Ok(Reply::json(status))
}
