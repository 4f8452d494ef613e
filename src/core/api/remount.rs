//! `sys/remount`: moves a mount to another path. Its rows are unchanged, because their keys contain the mount's id, not its path.
//!
//! The move is one log entry, so it is complete when the client receives the response. The status that clients poll reports that.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::deletion_protection;
use super::mounts::{MountsApi, is_reserved};
use crate::base::SystemHandler::{AsyncHandler, SyncHandler};
use crate::base::{SystemApi, SystemEndpoint, keys};
use crate::jobs::JobKind;
use crate::mounts::MountPath;
use crate::sync::SecretsSync;
use coffer_barrier::Txn;
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::{Access, Call, EngineError, Field, FieldType, Fields, MountClass, Reply, WriteScope};
use coffer_types::Scope;

/// `sys/remount`.
pub struct RemountApi(pub MountsApi, pub(crate) Arc<SecretsSync>);

type Endpoint = SystemEndpoint<RemountApi>;

const REMOUNT: Fields = Fields::Typed(&[&[
    Field::new("from", FieldType::Text, "Current path of the mount; auth/PATH for an auth method. Required."),
    Field::new("to", FieldType::Text, "New path of the mount; auth/PATH for an auth method. Required."),
]]);

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        "remount",
        &[Update],
        "Moves a mount to another path and revokes its leases. Certificates of PKI stay valid.",
        AsyncHandler(|api, call, txn| Box::pin(api.move_mount(call, txn))),
    )
    .fields(REMOUNT)
    .access(Access::Sudo)
    .writes(WriteScope::Dynamic)
    .id("remount"),
    Endpoint::new("remount/status/:migration_id", &[Read], "Returns the status of a move.", SyncHandler(status)).id("remount-status"),
];

/// Completed move.
#[derive(Serialize, Deserialize)]
struct CompletedRemount {
    source_mount: String,
    target_mount: String,
}

impl SystemApi for RemountApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

fn status(_: &RemountApi, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    let id = call.captures.get("migration_id");
    for scope in [Scope::Local, Scope::Shared] {
        if let Some(CompletedRemount { source_mount, target_mount }) = txn.get_json(&keys::remount(scope, &call.mount.namespace.id, id))? {
            let info = json!({ "source_mount": source_mount, "target_mount": target_mount, "status": "success" });
            return Ok(Reply::json(json!({ "migration_id": id, "migration_info": info })));
        }
    }
    Ok(Reply::not_found())
}

impl RemountApi {
    async fn move_mount(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let data = call.data();
        let (from, to) = match (data.required_text("from"), data.required_text("to")) {
            (Ok(from), Ok(to)) => (from, to),
            _ => return Err(EngineError::invalid("both 'from' and 'to' path must be specified as a string")),
        };
        for (name, path) in [("from", &from), ("to", &to)] {
            if path.trim_end() != path {
                return Err(EngineError::invalid(format!("'{name}' path cannot contain trailing whitespace")));
            }
        }
        let namespaces = self.0.mounts.namespaces()?;
        let base = call.mount.namespace.path.as_str();
        // Both paths may begin with namespaces below that of the request.
        let (complete_from, complete_to) = ([base, from.trim_matches('/')].concat(), [base, to.trim_matches('/')].concat());
        let from = MountPath::parse(&namespaces, &complete_from);
        let to = MountPath::parse(&namespaces, &complete_to);
        let (full_from, full_to) = (from.full(), to.full());
        if from.class == MountClass::Secret && is_reserved(from.path) || (from.class, from.path) == (MountClass::Auth, "token") {
            return Err(EngineError::invalid(format!("cannot remount \"{full_from}\"")));
        }
        if to.class == MountClass::Secret && is_reserved(to.path) && to.path != "auth" {
            return Err(EngineError::invalid(format!("cannot remount to destination \"{full_to}\"")));
        }
        match (from.class, to.class) {
            (MountClass::Auth, MountClass::Secret) => {
                return Err(EngineError::invalid(format!("cannot remount auth mount to non-auth mount \"{full_to}\"")));
            }
            (MountClass::Secret, MountClass::Auth) => {
                return Err(EngineError::invalid(format!("cannot remount non-auth mount \"{full_from}\"")));
            }
            _ => {}
        }
        if coffer_types::ApiPath::parse(to.path).is_err() || to.path.is_empty() {
            return Err(EngineError::invalid("'to' path is not a mount path"));
        }
        let Some((scope, row)) = from.find_row(txn)? else {
            return Err(EngineError::invalid(format!("no matching mount at \"{full_from}\"")));
        };
        if let Some(child) = namespaces.at(&format!("{complete_to}/")) {
            return Err(EngineError::invalid(format!("existing namespace at {}", call.mount.namespace.relative(&child.namespace.path))));
        }
        if self.0.router()?.check_free(&to.namespace.id, &full_to).is_err() || to.find_row(txn)?.is_some() {
            return Err(EngineError::invalid(format!("path already in use at \"{full_to}\"")));
        }
        if self.0.leases.is_revoked_with_mount(txn, call.caller, &row.uuid)? {
            return Err(EngineError::invalid(format!(
                "moving \"{full_from}\" revokes its tokens, including that of this request: log in with another auth method"
            )));
        }
        if from.namespace.id != to.namespace.id && self.1.has_associations(&row.uuid)? {
            return Err(EngineError::invalid(format!(
                "\"{full_from}\" can't move to another namespace: remove its associations in sys/sync first"
            )));
        }
        deletion_protection::check_location(to.namespace, scope, &row)?;
        let job = JobKind::MoveMount { mount_id: row.uuid.clone(), to_namespace: to.namespace.id.clone(), to: to.complete() };
        self.0.revoke_leases(call, &from, scope, job).await?;
        from.move_to(txn, &to, scope, &row)?;
        let id = uuid::Uuid::new_v4().to_string();
        let shown = |path: &str| call.mount.namespace.relative(path).to_owned();
        let completed = CompletedRemount { source_mount: shown(&from.complete()), target_mount: shown(&to.complete()) };
        txn.put_json(keys::remount(scope, &call.mount.namespace.id, &id), &completed);
        Ok(Reply::json(json!({ "migration_id": id }))
            .warn("Mount move has been queued. Progress will be reported in Vault's server log, tagged with the returned migration_id"))
    }
}
