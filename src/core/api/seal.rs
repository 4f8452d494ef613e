//! `sys/seal`, `sys/decode-token` and `sys/rekey/backup`. Not here: node-local endpoints such as `sys/unseal` (`http::node_local`).

use std::sync::Arc;

use serde_json::json;

use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint, SystemHandler};
use crate::node::seal::{RekeyTarget, Seal, ShareBackup, decode_token};
use coffer_barrier::Txn;
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::{Access, Call, EngineError, Field, FieldType, Fields, Reply, WriteScope};

/// `sys/seal` and `sys/decode-token`.
pub struct SealApi(pub Arc<Seal>);

type Endpoint = SystemEndpoint<SealApi>;

const DECODE: Fields = Fields::Typed(&[&[
    Field::new("encoded_token", FieldType::Text, "Encoded token, which generate-root returned. Required."),
    Field::new("otp", FieldType::Text, "One-time password that the generate-root operation started with. Required."),
]]);

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("seal", &[Update], "Seals the active node.", SyncHandler(seal))
        .fields(Fields::Any)
        .access(Access::Sudo)
        .writes(WriteScope::Nothing)
        .id("seal"),
    read_backup("rekey/backup", SyncHandler(|_, _, txn| backup(txn, RekeyTarget::Barrier))).id("rekey-read-backup-key"),
    delete_backup("rekey/backup", SyncHandler(|_, _, txn| delete(txn, RekeyTarget::Barrier))).id("rekey-delete-backup-key"),
    read_backup("rekey/recovery-key-backup", SyncHandler(|_, _, txn| backup(txn, RekeyTarget::Recovery)))
        .id("rekey-read-backup-recovery-key"),
    delete_backup("rekey/recovery-key-backup", SyncHandler(|_, _, txn| delete(txn, RekeyTarget::Recovery)))
        .id("rekey-delete-backup-recovery-key"),
    Endpoint::new("decode-token", &[Update], "Decodes a root token that generate-root returned.", SyncHandler(decode))
        .fields(DECODE)
        .access(Access::Unauthenticated)
        .writes(WriteScope::Nothing)
        .id("decode-root-token"),
];

const fn read_backup(pattern: &'static str, handler: SystemHandler<SealApi>) -> Endpoint {
    const HELP: &str = "Returns the PGP-encrypted key shares of the last rekey with backup.";
    Endpoint::new(pattern, &[Read], HELP, handler).fields(Fields::Any).access(Access::Sudo).writes(WriteScope::Nothing)
}

const fn delete_backup(pattern: &'static str, handler: SystemHandler<SealApi>) -> Endpoint {
    const HELP: &str = "Deletes the PGP-encrypted key shares of the last rekey with backup.";
    Endpoint::new(pattern, &[Delete], HELP, handler).fields(Fields::Any).access(Access::Sudo).writes(WriteScope::Shared)
}

impl SystemApi for SealApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

fn seal(api: &SealApi, _: &Call<'_>, _: &mut Txn) -> Result<Reply, EngineError> {
    api.0.seal();
    Ok(Reply::empty())
}

fn backup(txn: &mut Txn, target: RekeyTarget) -> Result<Reply, EngineError> {
    let row = txn.get(&ShareBackup::row_key(target))?.ok_or_else(|| EngineError::invalid("no backed-up keys found"))?;
    let damaged = || EngineError::Internal("the stored backup of key shares is damaged".to_owned());
    let stored: ShareBackup = serde_json::from_slice(row.expose()).map_err(|_| damaged())?;
    Ok(Reply::json(json!({ "nonce": stored.nonce, "keys": stored.keys, "keys_base64": stored.keys_base64().ok_or_else(damaged)? })))
}

fn delete(txn: &mut Txn, target: RekeyTarget) -> Result<Reply, EngineError> {
    txn.delete(ShareBackup::row_key(target));
    Ok(Reply::empty())
}

fn decode(_: &SealApi, call: &Call<'_>, _: &mut Txn) -> Result<Reply, EngineError> {
    let text = |field| Ok::<_, EngineError>(call.data().text(field)?.unwrap_or_default());
    let token = decode_token(&text("encoded_token")?, &text("otp")?).map_err(EngineError::Invalid)?;
    Ok(Reply::json(json!({ "token": token.expose() })))
}
