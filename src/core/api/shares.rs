//! `sys/generate-root`, `sys/rekey` and `sys/rekey-recovery-key`: operations that need a threshold of key shares. Responses are bare JSON,
//! without an envelope.
//!
//! Key shares prove who may receive the result, not who may start or cancel an operation. There is one operation at a time, so
//! unauthenticated clients could block operators indefinitely (CVE-2026-5807 of Vault). By default, a token is required; operators who have
//! lost all tokens can set `enable_unauthenticated_access` in the configuration.

use std::sync::Arc;

use arc_swap::ArcSwap;
use serde::de::DeserializeOwned;
use serde::{Deserialize as _, Serialize};
use serde_json::{Value, json};

use super::UnauthenticatedAccess;
use crate::access::token::TokenStore;
use crate::base::SystemHandler::AsyncHandler;
use crate::base::{SystemApi, SystemEndpoint, SystemHandler};
use crate::node::seal::{RekeyRequest, RekeyTarget, Seal, SealError};
use crate::set::Replication;
use coffer_barrier::Txn;
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::{Access, Body, Call, EngineError, Field, FieldType, Fields, HandlerFuture, Operation, Reply, WriteScope};

type Endpoint = SystemEndpoint<KeyShareApi>;

const BEGIN_ROOT: Fields = Fields::Open(&[&[
    Field::new("otp", FieldType::Text, "One-time password that encodes the token. Default: generated and returned in the response."),
    Field::new("pgp_key", FieldType::Text, "PGP key in base64 that encrypts the token, instead of a one-time password."),
]]);
const BEGIN_REKEY: Fields = Fields::Open(&[&[
    Field::new("secret_shares", FieldType::Integer, "Number of new key shares. Required."),
    Field::new("secret_threshold", FieldType::Integer, "Number of new key shares that are required to unseal. Required."),
    Field::new(
        "require_verification",
        FieldType::Flag,
        "Whether the new key shares become valid only after a threshold of them was entered with rekey/verify.",
    )
    .with_default("false"),
    Field::new(
        "replace_root_key",
        FieldType::Flag,
        "True replaces the root key and the keys of batch tokens, or fails; false keeps both. Default: with verification, the root key is \
         replaced if all nodes respond. Always true after a site was reported as compromised.",
    ),
    Field::refused("stored_shares", FieldType::Integer, "Not supported: shares are returned, not stored.").with_default("1"),
    Field::new("nonce", FieldType::Text, "Without effect, as in Vault: the server generates the nonce."),
    Field::new("pgp_keys", FieldType::List, "PGP keys in base64 that encrypt the new key shares, one for each share."),
    Field::new("backup", FieldType::Flag, "Whether to store the encrypted key shares, which requires pgp_keys: see rekey/backup.")
        .with_default("false"),
]]);
const NONCE: Field = Field::new("nonce", FieldType::Text, "Nonce of the operation, which its status contains.");
const KEY: Field = Field::new("key", FieldType::Text, "Key share. Required.");
const SHARE: Fields = Fields::Open(&[&[KEY, NONCE]]);
const REKEY_SHARE: Fields = Fields::Open(&[&[
    KEY,
    NONCE,
    Field::new("require_verification", FieldType::Flag, "If this key share is the last required one: as in rekey/init.")
        .with_default("false"),
]]);
const CANCEL: Fields = Fields::Open(&[&[NONCE]]);

const fn endpoint(
    pattern: &'static str,
    operations: &'static [Operation],
    help: &'static str,
    handler: SystemHandler<KeyShareApi>,
) -> Endpoint {
    Endpoint::new(pattern, operations, help, handler).fields(Fields::Any).writes(WriteScope::Nothing)
}

/// Runs `work` once. A conflict would run the request again, which could accept a key share twice or return a result twice, so the request
/// may write nothing.
pub(super) fn once<'a>(txn: &Txn, work: impl Future<Output = Result<Reply, EngineError>> + Send + 'a) -> HandlerFuture<'a> {
    if txn.is_read_only() {
        return Box::pin(work);
    }
    Box::pin(std::future::ready(Err(EngineError::invalid("a token with a limited number of uses cannot be used for this"))))
}

const fn generate_root(access: Access) -> [Endpoint; 7] {
    const STATUS: &str = "Returns the progress of generating a root token.";
    const BEGIN: &str = "Starts generating a root token, which requires a threshold of key shares.";
    const CANCEL_HELP: &str = "Cancels generating a root token.";
    [
        endpoint("generate-root", &[Read], STATUS, AsyncHandler(|api, _, txn| once(txn, api.root_status()))).access(access),
        endpoint("generate-root", &[Update], BEGIN, AsyncHandler(|api, call, txn| once(txn, api.root_begin(call))))
            .fields(BEGIN_ROOT)
            .access(access),
        endpoint("generate-root", &[Delete], CANCEL_HELP, AsyncHandler(|api, _, txn| once(txn, api.root_cancel())))
            .fields(CANCEL)
            .access(access),
        endpoint("generate-root/attempt", &[Read], STATUS, AsyncHandler(|api, _, txn| once(txn, api.root_status())))
            .access(access)
            .last_resort()
            .id("root-token-generation-read-progress"),
        endpoint("generate-root/attempt", &[Update], BEGIN, AsyncHandler(|api, call, txn| once(txn, api.root_begin(call))))
            .fields(BEGIN_ROOT)
            .access(access)
            .last_resort()
            .id("root-token-generation-initialize"),
        endpoint("generate-root/attempt", &[Delete], CANCEL_HELP, AsyncHandler(|api, _, txn| once(txn, api.root_cancel())))
            .fields(CANCEL)
            .access(access)
            .last_resort()
            .id("root-token-generation-cancel"),
        endpoint(
            "generate-root/update",
            &[Update],
            "Enters one key share. The last required one returns the encoded root token.",
            AsyncHandler(|api, call, txn| once(txn, api.root_share(call))),
        )
        .fields(SHARE)
        .access(access)
        .last_resort()
        .id("root-token-generation-update"),
    ]
}

const fn recovery(pattern: &'static str, operations: &'static [Operation], handler: SystemHandler<KeyShareApi>) -> Endpoint {
    endpoint(pattern, operations, "Rekeys the recovery shares of auto-unseal: see the same path of rekey.", handler)
}

const fn rekey(access: Access) -> [Endpoint; 14] {
    [
        endpoint(
            "rekey/init",
            &[Read],
            "Returns the progress of replacing the key shares.",
            AsyncHandler(|api, _, txn| once(txn, api.rekey_status(RekeyTarget::Barrier))),
        )
        .access(access)
        .id("rekey-attempt-read-progress"),
        endpoint(
            "rekey/init",
            &[Update],
            "Starts replacing the key shares, which requires a threshold of the current ones.",
            AsyncHandler(|api, call, txn| once(txn, api.rekey_begin(call, RekeyTarget::Barrier))),
        )
        .fields(BEGIN_REKEY)
        .access(access)
        .id("rekey-attempt-initialize"),
        endpoint(
            "rekey/init",
            &[Delete],
            "Cancels replacing the key shares.",
            AsyncHandler(|api, call, txn| once(txn, api.rekey_cancel(call, RekeyTarget::Barrier))),
        )
        .fields(CANCEL)
        .access(access)
        .id("rekey-attempt-cancel"),
        endpoint(
            "rekey/update",
            &[Update],
            "Enters one of the current key shares. The last required one returns the new key shares.",
            AsyncHandler(|api, call, txn| once(txn, api.rekey_share(call, RekeyTarget::Barrier))),
        )
        .fields(REKEY_SHARE)
        .access(access)
        .id("rekey-attempt-update"),
        endpoint(
            "rekey/verify",
            &[Read],
            "Returns the progress of verifying the new key shares.",
            AsyncHandler(|api, _, txn| once(txn, api.verify_status())),
        )
        .access(access)
        .id("rekey-verification-read-progress"),
        endpoint(
            "rekey/verify",
            &[Update],
            "Enters one of the new key shares, to verify that operators have received them.",
            AsyncHandler(|api, call, txn| once(txn, api.verify_share(call))),
        )
        .fields(SHARE)
        .access(access)
        .id("rekey-verification-update"),
        endpoint(
            "rekey/verify",
            &[Delete],
            "Restarts the verification of the new key shares.",
            AsyncHandler(|api, call, txn| once(txn, api.verify_restart(call))),
        )
        .fields(CANCEL)
        .access(access)
        .id("rekey-verification-cancel"),
        recovery(
            "rekey-recovery-key/init",
            &[Read],
            AsyncHandler(|api, _, txn| once(txn, api.of_recovery(api.rekey_status(RekeyTarget::Recovery)))),
        )
        .access(access),
        recovery(
            "rekey-recovery-key/init",
            &[Update],
            AsyncHandler(|api, call, txn| once(txn, api.of_recovery(api.rekey_begin(call, RekeyTarget::Recovery)))),
        )
        .fields(BEGIN_REKEY)
        .access(access),
        recovery(
            "rekey-recovery-key/init",
            &[Delete],
            AsyncHandler(|api, call, txn| once(txn, api.of_recovery(api.rekey_cancel(call, RekeyTarget::Recovery)))),
        )
        .fields(CANCEL)
        .access(access),
        recovery(
            "rekey-recovery-key/update",
            &[Update],
            AsyncHandler(|api, call, txn| once(txn, api.of_recovery(api.rekey_share(call, RekeyTarget::Recovery)))),
        )
        .fields(REKEY_SHARE)
        .access(access),
        recovery("rekey-recovery-key/verify", &[Read], AsyncHandler(|api, _, txn| once(txn, api.of_recovery(api.verify_status()))))
            .access(access),
        recovery("rekey-recovery-key/verify", &[Update], AsyncHandler(|api, call, txn| once(txn, api.of_recovery(api.verify_share(call)))))
            .fields(SHARE)
            .access(access),
        recovery(
            "rekey-recovery-key/verify",
            &[Delete],
            AsyncHandler(|api, call, txn| once(txn, api.of_recovery(api.verify_restart(call)))),
        )
        .fields(CANCEL)
        .access(access),
    ]
}

static DR_TOKEN: &[Endpoint] = &[
    dr_token(
        "replication/dr/secondary/generate-operation-token/attempt",
        &[Read],
        AsyncHandler(|api, _, _| Box::pin(api.dr_token(api.root_status()))),
    ),
    dr_token(
        "replication/dr/secondary/generate-operation-token/attempt",
        &[Update],
        AsyncHandler(|api, call, _| Box::pin(api.dr_token(api.root_begin(call)))),
    )
    .fields(BEGIN_ROOT),
    dr_token(
        "replication/dr/secondary/generate-operation-token/attempt",
        &[Delete],
        AsyncHandler(|api, _, _| Box::pin(api.dr_token(api.root_cancel()))),
    )
    .fields(CANCEL),
    dr_token(
        "replication/dr/secondary/generate-operation-token/update",
        &[Update],
        AsyncHandler(|api, call, _| Box::pin(api.dr_token(api.root_share(call)))),
    )
    .fields(SHARE),
];

/// The shares authorize these calls: a DR secondary has no other tokens.
const fn dr_token(pattern: &'static str, operations: &'static [Operation], handler: SystemHandler<KeyShareApi>) -> Endpoint {
    endpoint(pattern, operations, "Generates a DR operation token with key shares: see the same path of generate-root.", handler)
        .access(Access::Unauthenticated)
}

static GENERATE_ROOT: [[Endpoint; 7]; 2] = [generate_root(Access::Policy), generate_root(Access::Unauthenticated)];
static REKEY: [[Endpoint; 14]; 2] = [rekey(Access::Policy), rekey(Access::Unauthenticated)];

/// Operations that currently need no token. Replaced when the configuration is reloaded.
pub type UnauthenticatedAccessSwitch = Arc<ArcSwap<UnauthenticatedAccess>>;

/// Services of [`KeyShareApi`].
type ShareServices = (Arc<Seal>, Arc<TokenStore>, [Arc<Replication>; 2], UnauthenticatedAccessSwitch);

/// `sys/generate-root` or `sys/rekey`.
pub struct KeyShareApi {
    seal: Arc<Seal>,
    tokens: Arc<TokenStore>,
    /// Performance and DR replication.
    replication: [Arc<Replication>; 2],
    unauthenticated: UnauthenticatedAccessSwitch,
    lines: fn(&UnauthenticatedAccess) -> &'static [Endpoint],
}

impl KeyShareApi {
    /// `sys/generate-root`.
    pub fn generate_root((seal, tokens, replication, unauthenticated): ShareServices) -> Self {
        Self { seal, tokens, replication, unauthenticated, lines: |access| &GENERATE_ROOT[usize::from(access.generate_root)] }
    }

    /// `sys/replication/dr/secondary/generate-operation-token`.
    pub fn dr_operation_token((seal, tokens, replication, unauthenticated): ShareServices) -> Self {
        Self { seal, tokens, replication, unauthenticated, lines: |_| DR_TOKEN }
    }

    /// `sys/rekey`.
    pub fn rekey((seal, tokens, replication, unauthenticated): ShareServices) -> Self {
        Self { seal, tokens, replication, unauthenticated, lines: |access| &REKEY[usize::from(access.rekey)] }
    }
}

impl SystemApi for KeyShareApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        (self.lines)(&self.unauthenticated.load())
    }
}

impl KeyShareApi {
    /// After the last share, replaces the token keys of an earlier root key, and warns of secondaries that still have the previous shares.
    /// Never fails: the reply may have the only copy of the new shares.
    async fn finish_rekey(&self, mut reply: Reply) -> Reply {
        let Body::Bare(data) = &mut reply.body else { return reply };
        if data.get("complete") != Some(&json!(true)) || data.get("verification_required") == Some(&json!(true)) {
            return reply;
        }
        let mut warnings = data.get("warnings").and_then(|warnings| Vec::<String>::deserialize(warnings).ok()).unwrap_or_default();
        if let Err(error) = self.tokens.replace_outdated_keys().await {
            warnings.push(format!("The keys of batch tokens and wrapping tokens are not replaced yet, and the node retries that: {error}"));
        }
        if data.get("keys") != Some(&json!([])) {
            let behind = futures::future::join_all(self.replication.iter().map(|replication| replication.site.secondaries_behind())).await;
            let keys_created = self.seal.status().ok().and_then(|status| status.keys_created).unwrap_or_default();
            warnings.extend(behind.iter().flatten().map(|id| secondary_warning(id, &keys_created)));
        }
        if !warnings.is_empty() {
            data.insert("warnings".to_owned(), json!(warnings));
        }
        reply
    }

    fn check_target(&self, target: RekeyTarget) -> Result<(), EngineError> {
        let (other, path) = if target == RekeyTarget::Barrier { ("recovery", "sys/rekey-recovery-key") } else { ("barrier", "sys/rekey") };
        if self.seal.is_rekeying_other_than(target) {
            return Err(EngineError::Invalid(format!("the rekey in progress has another target: use -target={other}, or {path}")));
        }
        Ok(())
    }

    /// Runs `work` if the cluster has recovery shares.
    async fn of_recovery(&self, work: impl Future<Output = Result<Reply, EngineError>> + Send) -> Result<Reply, EngineError> {
        self.seal.needs_recovery_shares().map_err(engine_error)?;
        work.await
    }
    /// Runs `work` if this cluster is a DR secondary.
    async fn dr_token(&self, work: impl Future<Output = Result<Reply, EngineError>> + Send) -> Result<Reply, EngineError> {
        if !self.seal.is_dr_secondary() {
            return Err(EngineError::invalid("this cluster is no DR secondary: use sys/generate-root for a root token"));
        }
        work.await
    }
    async fn root_status(&self) -> Result<Reply, EngineError> {
        bare(self.seal.generate_root_status())
    }
    async fn root_begin(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        bare(self.seal.generate_root_start(&fields(call)?))
    }
    /// Requires no nonce: Vault's command line sends none, and the status shows it to every client.
    async fn root_cancel(&self) -> Result<Reply, EngineError> {
        done(self.seal.generate_root_cancel())
    }
    async fn root_share(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        bare(self.seal.generate_root_update(&fields(call)?).await)
    }
    async fn rekey_status(&self, target: RekeyTarget) -> Result<Reply, EngineError> {
        bare(self.seal.rekey_status_of(Some(target)))
    }
    async fn rekey_begin(&self, call: &Call<'_>, target: RekeyTarget) -> Result<Reply, EngineError> {
        bare(self.seal.rekey_start(&RekeyRequest { target, ..fields(call)? }).await)
    }
    async fn rekey_cancel(&self, call: &Call<'_>, target: RekeyTarget) -> Result<Reply, EngineError> {
        self.check_target(target)?;
        may_cancel(call, &self.seal.rekey_status().map_err(engine_error)?.nonce)?;
        done(self.seal.rekey_cancel())
    }
    async fn rekey_share(&self, call: &Call<'_>, target: RekeyTarget) -> Result<Reply, EngineError> {
        self.check_target(target)?;
        Ok(self.finish_rekey(bare(self.seal.rekey_update(&fields(call)?).await)?).await)
    }
    async fn verify_status(&self) -> Result<Reply, EngineError> {
        bare(self.seal.rekey_verify_status())
    }
    async fn verify_share(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        Ok(self.finish_rekey(bare(self.seal.rekey_verify(&fields(call)?).await)?).await)
    }
    async fn verify_restart(&self, call: &Call<'_>) -> Result<Reply, EngineError> {
        may_cancel(call, &self.seal.rekey_verify_status().map_err(engine_error)?.nonce)?;
        bare(self.seal.rekey_verify_restart())
    }
}

fn secondary_warning(secondary_id: &str, keys_created: &str) -> String {
    tracing::warn!(secondary = secondary_id, "a secondary has not received the new unseal keys");
    format!(
        "The secondary {secondary_id:?} has not received the new keys: until then, its nodes are unsealed with the previous keys. Keep those until \
         keys_created in its sys/seal-status is {keys_created}."
    )
}

/// Requires the nonce of the operation from clients without a token, so that other clients can't cancel it.
fn may_cancel(call: &Call<'_>, nonce: &str) -> Result<(), EngineError> {
    let may_cancel = !call.caller.policies.is_empty() || nonce.is_empty() || call.data().text("nonce")?.as_deref() == Some(nonce);
    if may_cancel { Ok(()) } else { Err(EngineError::invalid("the nonce of the operation is required to cancel it without a token")) }
}

/// Returns the fields of the body; `null` means absent.
fn fields<T: DeserializeOwned>(call: &Call<'_>) -> Result<T, EngineError> {
    let fields = call.data().0.iter().filter(|(_, value)| !value.is_null()).map(|(name, value)| (name.clone(), value.clone())).collect();
    serde_json::from_value(Value::Object(fields))
        .map_err(|_| EngineError::invalid("failed to parse JSON input: a field has the wrong type"))
}

fn bare<T: Serialize>(result: Result<T, SealError>) -> Result<Reply, EngineError> {
    let value = serde_json::to_value(result.map_err(engine_error)?).map_err(|error| EngineError::Internal(error.to_string()))?;
    Ok(Body::Bare(coffer_types::object(value)).into())
}

fn done(result: Result<(), SealError>) -> Result<Reply, EngineError> {
    result.map(|()| Reply::empty()).map_err(engine_error)
}

pub(super) fn engine_error(error: SealError) -> EngineError {
    match error {
        SealError::Invalid(text) => EngineError::Invalid(text),
        SealError::Sealed | SealError::Standby | SealError::Unavailable(_) => EngineError::Unavailable(error.to_string()),
        SealError::Unknown(_) => EngineError::AsFailure("the outcome is unknown: check the status of the operation".to_owned()),
        SealError::Failed(text) => EngineError::Internal(text),
    }
}
