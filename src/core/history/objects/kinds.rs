//! The kind of each row: which have a history, and why the others don't.

use super::CoreObject::{
    self, Alias, Entity, Final, Group, ManagedKey, MfaMethod, Mount, MountTombstone, Namespace, NamespaceTombstone, OidcClient, OidcKey,
    Plain, Plugin, Quota, SnapshotSchedule,
};
use crate::base::keys;
use crate::mounts::MountTable;
use coffer_sdk::EngineError;
use coffer_sdk::undo::Exception::{Derived, InternalKey, Issued, Replication};
use coffer_sdk::undo::RowKind::{Exempt, Object, Part};
use coffer_sdk::undo::{HistoryRows, Phase, RowKind, find_engine_row, find_row};
use coffer_types::{RowKey, Scope};

/// All shared and local rows of the core, below the prefix of a namespace. The first match applies.
const CORE_ROWS: &[(&str, RowKind<CoreObject>)] = &[
    ("token/role/", Object(Phase::Access, Plain("auth/token/roles/"))),
    ("token/", Exempt(Issued)),
    ("lease/", Exempt(Issued)),
    ("intent/", Exempt(Issued)),
    ("policy/acl/", Object(Phase::Access, Plain("sys/policies/acl/"))),
    ("policy/password/", Object(Phase::Access, Plain("sys/policies/password/"))),
    ("identity/entity/", Object(Phase::Access, Entity)),
    ("identity/alias/", Object(Phase::Membership, Alias)),
    ("identity/group/", Object(Phase::Membership, Group)),
    ("identity/mfa-method/", Object(Phase::Guards, MfaMethod)),
    ("identity/mfa-enforcement/", Object(Phase::Guards, Plain("identity/mfa/login-enforcement/"))),
    ("identity/oidc-config/", Object(Phase::Settings, Plain("identity/oidc/config"))),
    ("identity/oidc-key/", Object(Phase::Settings, OidcKey)),
    ("identity/oidc-scope/", Object(Phase::Settings, Plain("identity/oidc/scope/"))),
    ("identity/oidc-assignment/", Object(Phase::Settings, Plain("identity/oidc/assignment/"))),
    ("identity/oidc-role/", Object(Phase::Accounts, Plain("identity/oidc/role/"))),
    ("identity/oidc-client/", Object(Phase::Accounts, OidcClient)),
    ("identity/oidc-provider/", Object(Phase::Accounts, Plain("identity/oidc/provider/"))),
    ("mount/", Object(Phase::Defaults, Mount)),
    ("doomed/", Object(Phase::Access, MountTombstone)),
    ("namespace/", Object(Phase::Defaults, Namespace)),
    ("namespace-doomed/", Object(Phase::Access, NamespaceTombstone)),
    ("managed-key/", Object(Phase::Settings, ManagedKey)),
    ("plugin/catalog/", Object(Phase::Settings, Plugin)),
    ("plugin/pin/", Object(Phase::Settings, Plain("sys/plugins/pins/"))),
    ("quota/rate-limit/", Object(Phase::Limits, Quota("sys/quotas/rate-limit/"))),
    ("quota/lease-count/", Object(Phase::Limits, Quota("sys/quotas/lease-count/"))),
    ("quota/config", Object(Phase::Settings, Plain("sys/quotas/config"))),
    ("config/history", Object(Phase::Settings, Final("sys/config/history"))),
    ("config/activity", Object(Phase::Settings, Plain("sys/internal/counters/config"))),
    ("config/ui-headers/", Object(Phase::Settings, Plain("sys/config/ui/headers/"))),
    ("config/audited-headers/", Object(Phase::Settings, Plain("sys/config/auditing/request-headers/"))),
    ("config/unaudited-headers/", Object(Phase::Settings, Plain("sys/config/auditing/request-headers/"))),
    ("config/", Object(Phase::Settings, Plain("sys/config/"))),
    ("rotate-config", Object(Phase::Settings, Plain("sys/rotate/config"))),
    ("snapshot-auto/set-config/", Object(Phase::Settings, Plain("sys/storage/raft/snapshot-auto/set-config/"))),
    ("audit/", Object(Phase::Settings, Final("sys/audit/"))),
    ("identity/entity-name/", Part),
    ("identity/merged/", Part),
    ("identity/mfa-key/", Part),
    ("identity/alias-id/", Part),
    ("identity/alias-name/", Part),
    ("identity/group-name/", Part),
    ("identity/group-alias-id/", Part),
    ("identity/group-alias-name/", Part),
    ("identity/member/", Part),
    ("identity/membership/", Part),
    ("identity/pending/", Part),
    ("identity/staged/", Part),
    ("identity/epoch/", Exempt(Issued)),
    ("identity/mfa-used", Exempt(Issued)),
    ("control-group/", Exempt(Issued)),
    ("lockout/", Exempt(Issued)),
    ("identity/oidc-client-id/", Exempt(Derived)),
    ("identity/oidc-rotation/", Exempt(Derived)),
    ("activity/", Exempt(Derived)),
    ("history/", Exempt(Derived)),
    ("job/", Exempt(Derived)),
    ("undo-job/", Exempt(Derived)),
    ("job-input/", Exempt(Derived)),
    ("job-result/", Exempt(Derived)),
    ("managed-key-login/", Exempt(Derived)),
    ("mount-epoch", Exempt(Derived)),
    ("quota/epoch", Exempt(Derived)),
    ("remount/", Exempt(Derived)),
    ("sync/", Exempt(Replication)),
    ("retired/", Exempt(Derived)),
    ("seal-config", Exempt(InternalKey)),
    ("root-key", Exempt(InternalKey)),
    ("keyring", Exempt(InternalKey)),
    ("join-key", Exempt(InternalKey)),
    ("unseal-shares-backup", Exempt(InternalKey)),
    ("recovery-shares-backup", Exempt(InternalKey)),
    ("wrapping/", Exempt(InternalKey)),
    ("replication/", Exempt(Replication)),
    ("hold", Exempt(Replication)),
    ("upgraded/", Exempt(Replication)),
];

/// The rows of the scope `Node` that have a history. The others are this cluster's identity, its role and its credentials.
const CLUSTER_ROWS: &[(&str, RowKind<CoreObject>)] = &[
    ("autopilot", Object(Phase::Settings, Plain("sys/storage/raft/autopilot/configuration"))),
    ("snapshot-auto/config/", Object(Phase::Settings, SnapshotSchedule)),
];

fn with_history<F>(row: Option<(RowKind<F>, &str)>) -> Option<(RowKind<F>, &str)> {
    row.filter(|(kind, _)| !matches!(kind, Exempt(_)))
}

/// Returns the kind of a row of the core that has a history, and its name in its folder.
pub(in crate::history) fn core_row_kind(scope: Scope, path: &str) -> Option<(RowKind<CoreObject>, &str)> {
    let rows = if scope == Scope::Node { CLUSTER_ROWS } else { CORE_ROWS };
    with_history(find_row(rows, keys::split_namespace(path)?.1))
}

/// As [`core_row_kind`], for an engine that declares `rows`.
pub(in crate::history) fn engine_row_kind(rows: HistoryRows, path: &str) -> Option<(RowKind, &str)> {
    let (_, name) = path.split_once('/').filter(|_| !path.starts_with(keys::OWN))?;
    with_history(find_engine_row(rows, name))
}

/// Returns the kind of any row; `None` if it has no history.
pub(in crate::history) fn row_kind(mounts: &MountTable, row: &RowKey) -> Result<Option<RowKind<()>>, EngineError> {
    if row.scope == Scope::Node || row.path.starts_with(keys::OWN) {
        return Ok(core_row_kind(row.scope, &row.path).map(|(kind, _)| kind.without_undo()));
    }
    let router = mounts.router()?;
    let engine = row.path.split_once('/').and_then(|(mount_id, _)| router.by_id(mount_id)?.engine());
    Ok(engine.and_then(|(kind, _)| engine_row_kind(kind.history, &row.path)).map(|(kind, _)| kind.without_undo()))
}

/// Fails each test of the core that writes a row which [`CORE_ROWS`] lacks.
#[cfg(test)]
pub(in crate::history) fn assert_declared(row: &RowKey) {
    let name = keys::split_namespace(&row.path).filter(|_| row.scope != Scope::Node);
    assert!(name.is_none_or(|(_, name)| find_row(CORE_ROWS, name).is_some()), "CORE_ROWS lacks {row:?}");
}
