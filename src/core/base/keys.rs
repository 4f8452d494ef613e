//! Row keys of the core: the scope and path of every system row, in one place.
//!
//! Rows marked *raw* are not encrypted by the barrier's keyring: the node needs them to open it.

use super::portable_id::{is_portable, scope_of};
use coffer_plugin::PluginType;
use coffer_sdk::MountClass;
use coffer_state_machine::{COPIED, UNCOPIED_VOTER, WalLog};
use coffer_types::{KeyPrefix, Month, NamespaceId, RowKey, Scope, SetId};

/// Path prefix of the core's own rows. Rows of a mount start with the id of the mount.
pub const OWN: &str = "sys/";
/// Path prefix of the core's rows in namespaces other than root, followed by the id of the namespace.
const NAMESPACES: &str = "sys/ns/";

/// Returns the row `rest` of a namespace: below `sys/` for root, and below `sys/ns/ID/` for others.
pub(super) fn row_in(scope: Scope, namespace: &NamespaceId, rest: &[&str]) -> RowKey {
    match (namespace.is_root(), rest) {
        (true, [first]) => RowKey::of_parts(scope, &[OWN, first]),
        (true, [first, second]) => RowKey::of_parts(scope, &[OWN, first, second]),
        (true, _) => RowKey::of_parts(scope, &[&[OWN], rest].concat()),
        (false, _) => RowKey::of_parts(scope, &[&[NAMESPACES, namespace.as_str(), "/"], rest].concat()),
    }
}
/// Returns all rows of a namespace that begin with `rest`: see [`row_in`].
pub(super) fn rows_in(scope: Scope, namespace: &NamespaceId, rest: &str) -> KeyPrefix {
    let path = if namespace.is_root() { [OWN, rest].concat() } else { [NAMESPACES, namespace.as_str(), "/", rest].concat() };
    KeyPrefix::new(scope, path)
}
/// Splits the path of a row into its namespace and the rest, as `row_in` has joined them. Rows of mounts belong to no namespace here.
pub fn split_namespace(path: &str) -> Option<(NamespaceId, &str)> {
    let rest = path.strip_prefix(OWN)?;
    match rest.strip_prefix("ns/").and_then(|rest| rest.split_once('/')) {
        Some((namespace, rest)) => Some((NamespaceId::new(namespace), rest)),
        None => Some((NamespaceId::ROOT, rest)),
    }
}
/// Settings of the namespace at `path` (complete, without the final slash).
pub fn namespace(path: &str) -> RowKey {
    RowKey::shared(format!("{}{path}", namespaces().path))
}
/// All namespaces.
pub fn namespaces() -> KeyPrefix {
    KeyPrefix::new(Scope::Shared, "sys/namespace/")
}
/// Path of the deleted namespace `id`, until its mounts and rows are cleaned up.
pub fn namespace_tombstone(id: &NamespaceId) -> RowKey {
    RowKey::shared(format!("{}{id}", namespace_tombstones().path))
}
/// All tombstones of namespaces.
pub fn namespace_tombstones() -> KeyPrefix {
    KeyPrefix::new(Scope::Shared, "sys/namespace-doomed/")
}
/// All rows of the core in one namespace other than root.
pub fn of_namespace(scope: Scope, id: &NamespaceId) -> KeyPrefix {
    rows_in(scope, id, "")
}
/// All rows of the core in namespaces other than root.
pub fn in_namespaces(scope: Scope) -> KeyPrefix {
    KeyPrefix::new(scope, NAMESPACES)
}
/// *Raw*, plain JSON: number of key shares, and the unseal threshold. Not secret, and needed while sealed.
pub fn seal_config() -> RowKey {
    RowKey::shared("sys/seal-config")
}
/// *Raw*: the root key, encrypted by the unseal key.
pub fn root_key() -> RowKey {
    RowKey::shared("sys/root-key")
}
/// *Raw*: the keyring, encrypted by the root key.
pub fn keyring() -> RowKey {
    RowKey::shared("sys/keyring")
}
/// *Raw*: the root key, encrypted by the previous root key, for unsealed standbys while the cluster becomes a secondary. Removed soon
/// after.
pub fn root_key_handover() -> RowKey {
    RowKey::node("sys/root-key-handover")
}
/// *Raw*: the data keys that this cluster had before it followed another primary, encrypted by the root key.
pub fn former_keys() -> RowKey {
    RowKey::node("sys/former-keys")
}
/// *Raw*, plain JSON, and not secret: type of the auto-unseal service, the auto-unseal key encrypted by that service, and the root key
/// encrypted by the auto-unseal key. Absent without auto-unseal.
pub fn auto_seal() -> RowKey {
    RowKey::node("sys/auto-seal")
}
/// The auto-unseal key, for unsealed nodes: joining nodes derive their proof from it.
pub fn auto_unseal_key() -> RowKey {
    RowKey::node("sys/auto-unseal-key")
}
/// This cluster's id and name.
pub fn cluster_identity() -> RowKey {
    RowKey::node("sys/cluster/identity")
}
/// *Raw*, plain JSON, and not secret: id and name of this cluster after a restore from another cluster, until the node has a key to encrypt
/// them.
pub fn cluster_identity_plaintext() -> RowKey {
    RowKey::node("sys/cluster/identity-kept")
}
/// This cluster's certificate authority, private key included.
pub fn cluster_ca() -> RowKey {
    RowKey::node("sys/cluster/ca")
}
/// Key that encrypts the challenges of joining nodes. They derive it from the unseal key, so it is shared like the unseal key.
pub fn join_key() -> RowKey {
    RowKey::shared("sys/join-key")
}
/// Exists while this cluster is held after a move from another server.
pub fn hold() -> RowKey {
    RowKey::shared("sys/hold")
}
/// Autopilot's settings.
pub fn autopilot() -> RowKey {
    RowKey::node("sys/autopilot")
}
/// The settings of the automated snapshots called `name`.
pub fn auto_snapshot(name: &str) -> RowKey {
    RowKey::node(format!("{}{name}", auto_snapshots().path))
}
/// The settings of all automated snapshots.
pub fn auto_snapshots() -> KeyPrefix {
    KeyPrefix::new(Scope::Node, "sys/snapshot-auto/config/")
}
/// The settings of the automated snapshots called `name` that follow the primary.
pub fn set_snapshot(name: &str) -> RowKey {
    RowKey::shared(format!("{}{name}", set_snapshots().path))
}
/// The settings of all automated snapshots that follow the primary.
pub fn set_snapshots() -> KeyPrefix {
    KeyPrefix::new(Scope::Shared, "sys/snapshot-auto/set-config/")
}
/// This cluster's credentials for the bucket of [`set_snapshot`].
pub fn auto_snapshot_credentials(name: &str) -> RowKey {
    RowKey::node(format!("sys/snapshot-auto/credentials/{name}"))
}
/// The latest drill of this cluster.
pub fn drill() -> RowKey {
    RowKey::node("sys/replication/drill")
}
/// Status of the automated snapshots called `name`.
pub fn auto_snapshot_status(name: &str) -> RowKey {
    RowKey::node(format!("sys/snapshot-auto/status/{name}"))
}
/// Settings of the automatic key rotation.
pub fn rotate_config() -> RowKey {
    RowKey::shared("sys/rotate-config")
}
/// Details of this cluster's role in the replication that `log` serves.
pub fn replication_role(log: WalLog) -> RowKey {
    RowKey::node(format!("{}role", replication(log)))
}
/// The private key that activation tokens for this cluster are encrypted to.
pub fn activation_key(log: WalLog) -> RowKey {
    RowKey::node(format!("{}activation-key", replication(log)))
}
/// The invitation for nodes of `site`.
pub fn invitation(site: &str) -> RowKey {
    RowKey::node(format!("{}{site}", invitations().path))
}
/// All invitations that this cluster has issued.
pub fn invitations() -> KeyPrefix {
    KeyPrefix::new(Scope::Node, "sys/sites/invitation/")
}
/// The authority that renews the API certificate of this cluster's node at `host`, private key included.
pub fn api_authority(host: &str) -> RowKey {
    RowKey::node(format!("{}{host}", api_authorities().path))
}
/// The authorities of all hosts.
pub fn api_authorities() -> KeyPrefix {
    KeyPrefix::new(Scope::Node, "sys/sites/authority/")
}
/// The notes with which the operator has voided the authorities of stolen sites.
pub fn site_removals() -> RowKey {
    RowKey::shared("sys/replication/removals")
}
/// On a primary: details of the secondary called `id`.
pub fn secondary(log: WalLog, id: &str) -> RowKey {
    RowKey::node(format!("{}{id}", secondaries(log).path))
}
/// All of a primary's secondaries.
pub fn secondaries(log: WalLog) -> KeyPrefix {
    KeyPrefix::new(Scope::Node, format!("{}secondary/", replication(log)))
}
/// On a performance primary: the paths filter of the secondary called `id`, whether it exists or not.
pub fn paths_filter(id: &str) -> RowKey {
    RowKey::node(format!("{}{id}", paths_filters().path))
}
/// The paths filters of all secondaries.
pub fn paths_filters() -> KeyPrefix {
    KeyPrefix::new(Scope::Node, "sys/replication/performance/filter/")
}
/// The id and certificate with which this cluster calls other members while it follows no primary.
pub fn member_credentials(log: WalLog) -> RowKey {
    RowKey::node(format!("{}credentials", replication(log)))
}
/// The certificate that replaces this member's exposed one, until its primary admits it.
pub fn next_member_credentials() -> RowKey {
    RowKey::node("sys/replication/performance/next-credentials")
}
/// The rows that exist while the set recovers from the theft of a site. A restore keeps them.
pub fn exposure() -> KeyPrefix {
    KeyPrefix::new(Scope::Shared, "sys/replication/exposure/")
}
/// The stolen sites that have the current root key, and the certificates that they may have.
pub fn exposed_keys() -> RowKey {
    RowKey::shared(format!("{}keys", exposure().path))
}
/// Exists until all portable tokens are revoked. No site accepts or issues one before that.
pub fn exposed_tokens() -> RowKey {
    RowKey::shared(format!("{}tokens", exposure().path))
}
/// On a performance primary: the fingerprint of the certificate that the revoked secondary `id` had.
pub fn revoked_member(id: &str) -> RowKey {
    RowKey::node(format!("{}{id}", revoked_members().path))
}
/// All revoked secondaries.
pub fn revoked_members() -> KeyPrefix {
    KeyPrefix::new(Scope::Node, "sys/replication/performance/revoked/")
}
/// The members and filters of all replication sets. Rows of other sets are left by a restore, or from before replication was disabled.
pub fn set_directories(log: WalLog) -> KeyPrefix {
    match log {
        WalLog::Performance => KeyPrefix::new(Scope::Shared, "sys/replication/set/"),
        WalLog::Dr => KeyPrefix::new(Scope::Local, "sys/replication/dr/set/"),
    }
}
/// The members of a replication set, by id.
pub fn set_members(log: WalLog, set: &SetId) -> KeyPrefix {
    let directories = set_directories(log);
    KeyPrefix::new(directories.scope, format!("{}{set}/member/", directories.path))
}
/// The paths filters of a replication set, by the id of a member.
pub fn set_filters(set: &SetId) -> KeyPrefix {
    KeyPrefix::new(Scope::Shared, format!("{}{set}/filter/", set_directories(WalLog::Performance).path))
}
/// The paths filter of the member `id`.
pub fn set_filter(set: &SetId, id: &str) -> RowKey {
    RowKey::shared(format!("{}{id}", set_filters(set).path))
}
/// Start of the paths of all rows that describe replication.
pub const REPLICATION: &str = "sys/replication/";
/// The settings of `sys/replication/config`: shared, and on the primary also in the scope `Node`, which a restore doesn't reset.
pub fn replication_config(scope: Scope) -> RowKey {
    RowKey::new(scope, "sys/replication/config")
}
/// This cluster's vote, log and state in the failover group.
pub fn failover_voter() -> RowKey {
    RowKey::node(UNCOPIED_VOTER)
}
/// Stored by 0.3.0, and until the upgrade is finished: the [`failover_voter`], as a row that DR secondaries copy.
pub fn copied_failover_voter() -> RowKey {
    RowKey::node("sys/replication/failover/voter")
}
/// Exists from a manual promotion until the failover group has recorded it.
pub fn manual_promotion() -> RowKey {
    RowKey::node("sys/replication/failover/manual-promotion")
}
/// Exists while the active node of a primary has no lease of the failover group. Standbys run no voter.
pub fn lease_lost() -> RowKey {
    RowKey::node("sys/replication/failover/lease-lost")
}
/// The failover group that this primary has left because it has lost records, and its rank then.
pub fn rollback() -> RowKey {
    RowKey::node("sys/replication/failover/rollback")
}
/// The members of a replication set whose acknowledgements confirm a write.
pub fn in_sync_list(log: WalLog, set: &SetId) -> RowKey {
    let directories = set_directories(log);
    RowKey::new(directories.scope, format!("{}{set}/in-sync", directories.path))
}
/// The timelines of `log`: the records after which a primary has restarted.
pub fn timelines(log: WalLog) -> RowKey {
    RowKey::node(format!("{}timelines", replication(log)))
}
/// On a current or former primary: a record up to which secondaries have confirmed `log`.
pub fn high_watermark(log: WalLog) -> RowKey {
    RowKey::node(format!("{}high-watermark", replication(log)))
}
/// Time of this cluster's last sync with its primary, in milliseconds.
pub fn fresh_at() -> RowKey {
    RowKey::node("sys/replication/performance/fresh-at")
}
/// Expiry of the last batch token that may promote a DR secondary, in milliseconds.
pub fn dr_token_expiry() -> RowKey {
    RowKey::new(Scope::Local, "sys/replication/dr/token-expiry")
}
/// Exists if an operator has disabled the shared mount or deleted the namespace `id` in a replication set. Without it, other clusters keep
/// their local rows there: a filter, a failover or a restore may only hide it.
pub fn deletion(id: &str) -> RowKey {
    RowKey::shared(format!("sys/replication/deleted/{id}"))
}
/// On a filtered secondary: a slot in the ring that names the rows of its last entries.
pub fn journal_slot(slot: u64) -> RowKey {
    RowKey::node(format!("{}{slot}", journal().path))
}
/// All slots of [`journal_slot`].
pub fn journal() -> KeyPrefix {
    KeyPrefix::new(Scope::Node, "sys/replication/performance/journal/")
}
fn replication(log: WalLog) -> &'static str {
    match log {
        WalLog::Performance => "sys/replication/performance/",
        WalLog::Dr => "sys/replication/dr/",
    }
}
/// On a DR secondary: the copy of the primary's row `key`, one of the scope `Node`.
pub fn copied(key: &RowKey) -> RowKey {
    RowKey::of_parts(Scope::Node, &[COPIED, &key.path])
}
/// On a DR secondary: hash of the token that authorizes its operations.
pub fn dr_operation_token() -> RowKey {
    RowKey::node("sys/replication/dr/operation-token")
}
/// A promotion in the replication set, called by its generation in fixed width.
pub fn promotion(generation: &str) -> RowKey {
    RowKey::shared(format!("sys/replication/promotion/{generation}"))
}
/// All promotions in the replication set.
pub fn promotions() -> KeyPrefix {
    KeyPrefix::new(Scope::Shared, "sys/replication/promotion/")
}
/// Diverged row: a record that this cluster wrote to the shared row `row` and that its new primary lacks. `path` is the API path. A line
/// feed ends each part: paths contain none, and it sorts before the slash, so that the rows of a path are adjacent.
pub fn diverged_row(path: &str, row: &str, history: &str) -> RowKey {
    RowKey::node(format!("sys/diverged/{path}\n{row}\n{history}"))
}
/// All diverged rows.
pub fn diverged() -> KeyPrefix {
    KeyPrefix::new(Scope::Node, "sys/diverged/")
}
/// Splits a key of [`diverged_row`] into API path and row.
pub fn diverged_from(name: &str) -> Option<(&str, &str)> {
    let mut parts = name.strip_prefix("sys/diverged/")?.split('\n');
    Some((parts.next()?, parts.next()?))
}
/// A history that this cluster abandoned to follow another primary, named by the start of its last hash.
pub fn abandoned_history(history: &str) -> RowKey {
    RowKey::node(format!("sys/left-history/{history}"))
}
/// All abandoned histories.
pub fn abandoned_histories() -> KeyPrefix {
    KeyPrefix::new(Scope::Node, "sys/left-history/")
}
/// Result of the exchange of an activation token, for the client that exchanged it. `token` is the stored form.
pub fn activation(token: &str) -> RowKey {
    RowKey::local(format!("sys/replication/activation/{token}"))
}
/// A mount at `path` (without the final slash; auth methods without `auth/`).
pub fn mount(scope: Scope, namespace: &NamespaceId, class: MountClass, path: &str) -> RowKey {
    RowKey::new(scope, format!("{}{path}", mounts(scope, namespace, class).path))
}
/// All mounts of a class in a namespace and a scope. Mounts of all namespaces are adjacent, because a node reads them together.
pub fn mounts(scope: Scope, namespace: &NamespaceId, class: MountClass) -> KeyPrefix {
    let class = match class {
        MountClass::Secret => "secret",
        MountClass::Auth => "auth",
    };
    let path = if namespace.is_root() { format!("sys/mount/{class}/") } else { format!("sys/mount/ns/{namespace}/{class}/") };
    KeyPrefix::new(scope, path)
}
/// The mounts of all namespaces other than root in a scope.
pub fn mounts_in_namespaces(scope: Scope) -> KeyPrefix {
    KeyPrefix::new(scope, "sys/mount/ns/")
}
/// The mounts of all namespaces in a scope.
pub fn all_mounts(scope: Scope) -> KeyPrefix {
    KeyPrefix::new(scope, "sys/mount/")
}
/// Splits the path of a mount's row into namespace, class and path.
pub fn split_mount(path: &str) -> Option<(NamespaceId, MountClass, &str)> {
    let rest = path.strip_prefix("sys/mount/")?;
    let (namespace, rest) = match rest.strip_prefix("ns/") {
        Some(rest) => rest.split_once('/').map(|(id, rest)| (NamespaceId::new(id), rest))?,
        None => (NamespaceId::ROOT, rest),
    };
    let (class, path) = rest.split_once('/')?;
    Some((namespace, if class == "auth" { MountClass::Auth } else { MountClass::Secret }, path))
}
/// The catalog entry of an external plugin. `version` may be empty.
pub fn plugin(kind: PluginType, name: &str, version: &str) -> RowKey {
    RowKey::shared(plugin_versions(kind, name).path + if version.is_empty() { "unversioned" } else { version })
}
/// All catalog entries of one plugin.
pub fn plugin_versions(kind: PluginType, name: &str) -> KeyPrefix {
    KeyPrefix::new(Scope::Shared, format!("{}{}/{name}/", plugins().path, kind.name()))
}
/// The catalog of external plugins.
pub fn plugins() -> KeyPrefix {
    KeyPrefix::new(Scope::Shared, "sys/plugin/catalog/")
}
/// The pinned version of a plugin.
pub fn plugin_pin(kind: PluginType, name: &str) -> RowKey {
    RowKey::shared(format!("{}{}/{name}", plugin_pins().path, kind.name()))
}
/// All pinned versions.
pub fn plugin_pins() -> KeyPrefix {
    KeyPrefix::new(Scope::Shared, "sys/plugin/pin/")
}
/// The audit device at `path` (without the final slash).
pub fn audit_device(scope: Scope, path: &str) -> RowKey {
    RowKey::new(scope, format!("sys/audit/{path}"))
}
/// All audit devices in a scope.
pub fn audit_devices(scope: Scope) -> KeyPrefix {
    KeyPrefix::new(scope, "sys/audit/")
}
/// Exists while every audit device fails, so that standbys know that requests are rejected. Has no content.
pub fn audit_blocked() -> RowKey {
    RowKey::node("sys/audit/blocked")
}
/// The ACL policy called `name`.
pub fn policy(namespace: &NamespaceId, name: &str) -> RowKey {
    row_in(Scope::Shared, namespace, &["policy/acl/", name])
}
/// All ACL policies of a namespace.
pub fn policies(namespace: &NamespaceId) -> KeyPrefix {
    rows_in(Scope::Shared, namespace, "policy/acl/")
}
/// Splits the path of a [`policy`] into namespace and name.
pub fn split_policy(path: &str) -> Option<(NamespaceId, &str)> {
    let (namespace, rest) = split_namespace(path)?;
    Some((namespace, rest.strip_prefix("policy/acl/")?))
}
/// Exists if policies of groups apply in all namespaces, and not only from the token's namespace downwards.
pub fn group_policy_application() -> RowKey {
    RowKey::shared("sys/config/group-policy-application")
}
/// The password policy called `name`.
pub fn password_policy(namespace: &NamespaceId, name: &str) -> RowKey {
    row_in(Scope::Shared, namespace, &["policy/password/", name])
}
/// All password policies of a namespace.
pub fn password_policies(namespace: &NamespaceId) -> KeyPrefix {
    rows_in(Scope::Shared, namespace, "policy/password/")
}
/// The entry of a managed key.
pub fn managed_key(namespace: &NamespaceId, name: &str) -> RowKey {
    row_in(Scope::Shared, namespace, &["managed-key/", name])
}
/// All managed keys of a namespace.
pub fn managed_keys(namespace: &NamespaceId) -> KeyPrefix {
    rows_in(Scope::Shared, namespace, "managed-key/")
}
/// Result of the last login to this cluster's device for a managed key.
pub fn managed_key_login(namespace: &NamespaceId, name: &str) -> RowKey {
    row_in(Scope::Local, namespace, &["managed-key-login/", name])
}
/// Settings of a namespace's control groups.
pub fn control_group_config(namespace: &NamespaceId) -> RowKey {
    row_in(Scope::Shared, namespace, &["config/control-group"])
}
/// A request that waits for approvals, by the accessor of its wrapping token.
pub fn deferred_request(accessor: &str) -> RowKey {
    row_in(Scope::Local, &NamespaceId::in_suffix(accessor), &["control-group/request/", accessor])
}
/// All deferred requests of a namespace.
pub fn deferred_requests(namespace: &NamespaceId) -> KeyPrefix {
    rows_in(Scope::Local, namespace, "control-group/request/")
}
/// Token, headers and fields of a deferred request.
pub fn deferred_payload(accessor: &str) -> RowKey {
    row_in(Scope::Local, &NamespaceId::in_suffix(accessor), &["control-group/payload/", accessor])
}
/// Expiry times of a client's deferred requests in a namespace, by accessor.
pub fn deferred_by_client(namespace: &NamespaceId, client_id: &str) -> RowKey {
    row_in(Scope::Local, namespace, &["control-group/client/", client_id])
}
/// The key that tokens are hashed with.
pub fn token_salt() -> RowKey {
    RowKey::local("sys/token/salt")
}
/// The key that batch tokens are encrypted with.
pub fn batch_token_key() -> RowKey {
    RowKey::local("sys/token/batch-key")
}
/// The epoch of the root key in which the token keys of `scope` were generated; absent for the first epoch.
pub fn token_keys_epoch(scope: Scope) -> RowKey {
    RowKey::new(scope, "sys/token/keys-epoch")
}
/// The epoch of the root key from which token keys may be. Without the row, they are replaced with each root key.
pub fn token_keys_floor() -> RowKey {
    RowKey::shared("sys/token/keys-floor")
}
/// The key with which all sites of a set decrypt batch tokens.
pub fn shared_batch_token_key() -> RowKey {
    RowKey::shared("sys/token/shared-key")
}
/// Exists while a revoked site has [`shared_batch_token_key`], because this cluster could not replace it at once.
pub fn shared_key_exposed() -> RowKey {
    RowKey::node("sys/replication/shared-key-exposed")
}
/// Exists from `secondary/disable` until this cluster has deleted the portable tokens and leases of its former set.
pub fn left_set() -> RowKey {
    RowKey::node("sys/replication/left-set")
}
/// *Raw*, and a plain number: time in milliseconds at which this cluster restored the portable leases of another one.
pub fn foreign_restore() -> RowKey {
    RowKey::node("sys/cluster/foreign-restore")
}
/// *Raw*, and a plain number: time in milliseconds of a restore that has left this cluster held.
pub fn restore_hold() -> RowKey {
    RowKey::node("sys/cluster/restore-hold")
}
/// *Raw*, and a plain number: time in milliseconds since which scheduled rotations wait, because the data are another cluster's.
pub fn rotation_hold() -> RowKey {
    RowKey::node("sys/cluster/rotation-hold")
}
/// *Raw*, and a plain number: time in milliseconds of the restore of another cluster's leases, while their expiry is held.
pub fn expiry_hold() -> RowKey {
    RowKey::node("sys/cluster/expiry-hold")
}
/// *Raw*, and a plain number: time in milliseconds at which another cluster has saved the snapshot that this one comes from.
pub fn restored_origin() -> RowKey {
    RowKey::node("sys/cluster/restored-origin")
}
/// After a move from Vault: the key that signed the tokens of its clients.
pub fn former_token_key() -> RowKey {
    RowKey::local("sys/token/former-key")
}
/// A revocation that each site applies to its local tokens and leases. `id` is a hash of its target.
pub fn shared_revocation(id: &str) -> RowKey {
    RowKey::shared(shared_revocations().path + id)
}
/// All rows of [`shared_revocation`].
pub fn shared_revocations() -> KeyPrefix {
    KeyPrefix::new(Scope::Shared, "sys/token/revocation/")
}
/// The service token whose HMAC is `hash`.
pub fn token(hash: &str) -> RowKey {
    RowKey::of_parts(scope_of(hash), &["sys/token/id/", hash])
}
/// Reports whether `row` is that of a service token.
pub fn is_token(row: &RowKey) -> bool {
    row.path.starts_with("sys/token/id/")
}
/// All service tokens.
pub fn tokens(scope: Scope) -> KeyPrefix {
    KeyPrefix::new(scope, "sys/token/id/")
}
/// The token of `accessor`, whose suffix names the namespace.
pub fn token_accessor(accessor: &str) -> RowKey {
    row_in(scope_of(accessor), &NamespaceId::in_suffix(accessor), &["token/accessor/", accessor])
}
/// All token accessors of a namespace.
pub fn token_accessors(scope: Scope, namespace: &NamespaceId) -> KeyPrefix {
    rows_in(scope, namespace, "token/accessor/")
}
/// Index: the token `parent` created the token `child`.
pub fn token_child(parent: &str, child: &str) -> RowKey {
    RowKey::new(scope_of(parent), format!("sys/token/parent/{parent}/{child}"))
}
/// All children of the token `parent`.
pub fn token_children(parent: &str) -> KeyPrefix {
    KeyPrefix::new(scope_of(parent), format!("sys/token/parent/{parent}/"))
}
/// Fixed id of the cubbyhole mount, so that the core finds the cubbyhole of a token.
pub const CUBBYHOLE_ID: &str = "cubbyhole";
/// Entry `name` in the cubbyhole of the token `hash`.
pub fn cubbyhole(hash: &str, name: &str) -> RowKey {
    RowKey::new(scope_of(hash), format!("{CUBBYHOLE_ID}/{hash}/{name}"))
}
/// All entries in the cubbyhole of the token `hash`.
pub fn cubbyholes(hash: &str) -> KeyPrefix {
    KeyPrefix::new(scope_of(hash), format!("{CUBBYHOLE_ID}/{hash}/"))
}
/// The token role called `name`.
pub fn token_role(namespace: &NamespaceId, name: &str) -> RowKey {
    row_in(Scope::Shared, namespace, &["token/role/", name])
}
/// All token roles of a namespace.
pub fn token_roles(namespace: &NamespaceId) -> KeyPrefix {
    rows_in(Scope::Shared, namespace, "token/role/")
}
/// The lease called `id` (which contains slashes).
pub fn lease(id: &str) -> RowKey {
    RowKey::new(scope_of(id), format!("{LEASES}{id}"))
}
/// Returns the id in the path of a [`lease`].
pub fn split_lease(path: &str) -> Option<&str> {
    path.strip_prefix(LEASES)
}
const LEASES: &str = "sys/lease/id/";
/// All leases whose id starts with `id`.
pub fn leases(scope: Scope, id: &str) -> KeyPrefix {
    KeyPrefix::new(scope, format!("{LEASES}{id}"))
}
/// *Raw*, and a plain number: leases in `folder` when the state machine started to count them. See [`coffer_state_machine::lease_count`].
pub fn leases_before(folder: &str) -> RowKey {
    RowKey::local([LEASES_BEFORE, folder].concat())
}
/// Reports whether `row` is one of [`leases_before`].
pub fn is_initial_lease_count(row: &RowKey) -> bool {
    row.path.starts_with(LEASES_BEFORE)
}
const LEASES_BEFORE: &str = "sys/lease/count-before/";
/// Index for lease count quotas: the login `hash` has the role `role`, which starts with the mount path.
pub fn lease_of_role(role: &str, hash: &str) -> RowKey {
    RowKey::new(scope_of(hash), format!("sys/lease/role/{role}/{hash}"))
}
/// All rows about quotas.
pub fn quotas() -> KeyPrefix {
    KeyPrefix::new(Scope::Shared, "sys/quota/")
}
/// Settings of all rate limits.
pub fn quota_config() -> RowKey {
    RowKey::shared("sys/quota/config")
}
/// Written with every change of a quota, so that concurrent changes conflict and no two quotas have the same path.
pub fn quota_epoch() -> RowKey {
    RowKey::shared("sys/quota/epoch")
}
/// The rate limit called `name`.
pub fn rate_limit(name: &str) -> RowKey {
    RowKey::shared(format!("sys/quota/rate-limit/{name}"))
}
/// All rate limits.
pub fn rate_limits() -> KeyPrefix {
    KeyPrefix::new(Scope::Shared, "sys/quota/rate-limit/")
}
/// The lease count quota called `name`.
pub fn lease_count_quota(name: &str) -> RowKey {
    RowKey::shared(format!("sys/quota/lease-count/{name}"))
}
/// All lease count quotas.
pub fn lease_count_quotas() -> KeyPrefix {
    KeyPrefix::new(Scope::Shared, "sys/quota/lease-count/")
}
/// A task for an external system, stored with the writes of its request.
pub fn external_task(id: &str) -> RowKey {
    let scope = scope_of(id);
    RowKey::new(scope, format!("{}{id}", external_tasks(scope).path))
}
/// All external tasks of a scope.
pub fn external_tasks(scope: Scope) -> KeyPrefix {
    KeyPrefix::new(scope, "sys/intent/")
}
/// The salt of the token of the idempotent login `id`.
pub fn login_salt(id: &str) -> RowKey {
    RowKey::new(scope_of(id), format!("sys/lease/login/{id}"))
}
/// Expiration queue: `due_ms` in fixed width, then the item (`lease/<id>` or `token/<hash>`).
pub fn expiration(due_ms: u64, what: &str) -> RowKey {
    let scope = match what.split_once('/') {
        Some(("token" | "lease" | "intent" | "login", id)) => scope_of(id),
        _ => Scope::Local,
    };
    RowKey::new(scope, format!("{EXPIRATIONS}{due_ms:016x}/{what}"))
}
/// The entries of the local leases that are due at `due_ms`. Their names are the ids.
pub fn lease_expirations_at(due_ms: u64) -> KeyPrefix {
    KeyPrefix::new(Scope::Local, &*expiration(due_ms, "lease/").path)
}
/// The expiration queue, earliest first.
pub fn expirations(scope: Scope) -> KeyPrefix {
    KeyPrefix::new(scope, EXPIRATIONS)
}
/// Splits the path of an [`expiration`] into its time and its item.
pub fn split_expiration(path: &str) -> Option<(u64, &str)> {
    let (due_ms, what) = path.strip_prefix(EXPIRATIONS)?.split_once('/')?;
    Some((u64::from_str_radix(due_ms, 16).ok()?, what))
}
const EXPIRATIONS: &str = "sys/lease/due/";
/// Marks the lease `id` as irrevocable: its revocation failed and is not retried.
pub fn irrevocable_lease(id: &str) -> RowKey {
    RowKey::new(scope_of(id), format!("sys/lease/irrevocable/{id}"))
}
/// All irrevocable leases.
pub fn irrevocable_leases(scope: Scope) -> KeyPrefix {
    KeyPrefix::new(scope, "sys/lease/irrevocable/")
}
/// Index: the lease `id` is revoked with the token `hash`.
pub fn token_lease(hash: &str, id: &str) -> RowKey {
    let index = token_leases(scope_of(id), hash);
    RowKey::new(index.scope, index.path + id)
}
/// All leases of `scope` that are revoked with the token `hash`.
pub fn token_leases(scope: Scope, hash: &str) -> KeyPrefix {
    let index = if scope == Scope::Local && is_portable(hash) { local_leases_of_portable_tokens() } else { leases_by_token(scope) };
    KeyPrefix::new(scope, index.path + hash + "/")
}
/// A folder for each token with leases of `scope`, except those of [`local_leases_of_portable_tokens`].
pub fn leases_by_token(scope: Scope) -> KeyPrefix {
    KeyPrefix::new(scope, "sys/lease/token/")
}
/// A folder for each portable token that has local leases in this cluster.
pub fn local_leases_of_portable_tokens() -> KeyPrefix {
    KeyPrefix::new(Scope::Local, "sys/lease/portable-token/")
}
/// Marks a header that is audited by default as removed.
pub fn unaudited_header(name: &str) -> RowKey {
    config(&format!("unaudited-headers/{name}"))
}
/// Client activity: the client `id` (`entity/…` or `token/…`) was active in `month`. `mount` is the id of the auth method.
pub fn active_client(month: Month, mount: &str, id: &str) -> RowKey {
    RowKey::local(format!("{}{mount}/{id}", active_clients_in(month).path))
}
/// All clients that were active in `month`.
pub fn active_clients_in(month: Month) -> KeyPrefix {
    KeyPrefix::new(Scope::Local, format!("sys/activity/{month}/"))
}
/// All active clients, by month.
pub fn active_clients() -> KeyPrefix {
    KeyPrefix::new(Scope::Local, "sys/activity/")
}
/// The private key that signs wrapping JWTs (ES512).
pub fn wrapping_jwt_key() -> RowKey {
    RowKey::shared("sys/wrapping/jwt-key")
}
/// Failed logins with the name `alias` at an auth mount. The user may not exist.
pub fn lockout_by_name(mount: &str, alias: &str) -> RowKey {
    RowKey::local(format!("sys/lockout/seen/{mount}/{alias}"))
}
/// All names with failed logins, existing users or not.
pub fn lockouts_seen() -> KeyPrefix {
    KeyPrefix::new(Scope::Local, "sys/lockout/seen/")
}
/// Failed logins of an existing user.
pub fn lockout_by_user(mount: &str, alias: &str) -> RowKey {
    RowKey::local(format!("sys/lockout/known/{mount}/{alias}"))
}
/// All existing users with failed logins.
pub fn lockouts_known() -> KeyPrefix {
    KeyPrefix::new(Scope::Local, "sys/lockout/known/")
}
/// Written for a name without a user, so that the response takes equally long. Without meaning.
pub fn lockout_decoy(number: u32) -> RowKey {
    RowKey::local(format!("sys/lockout/decoy/{number}"))
}
/// All rows about failed logins.
pub fn lockouts() -> KeyPrefix {
    KeyPrefix::new(Scope::Local, "sys/lockout/")
}
/// Tombstone of a disabled mount, until its rows are deleted page by page.
pub fn mount_tombstone(scope: Scope, id: &str) -> RowKey {
    RowKey::new(scope, format!("sys/doomed/{id}"))
}
/// All tombstones of mounts.
pub fn mount_tombstones(scope: Scope) -> KeyPrefix {
    KeyPrefix::new(scope, "sys/doomed/")
}
/// A mount that has left its path while this cluster had leases there.
pub fn retired_mount(id: &str) -> RowKey {
    RowKey::local(retired_mounts().path + id)
}
/// All retired mounts.
pub fn retired_mounts() -> KeyPrefix {
    KeyPrefix::new(Scope::Local, "sys/retired/mount/")
}
/// Path prefix of the local copies of a retired mount's shared rows, followed by their original paths.
pub const RETIRED_ROWS: &str = "sys/retired/row/";
/// Digest of the epochs of entities when this cluster last submitted the job that revokes their leases.
pub fn swept_epochs() -> RowKey {
    RowKey::local("sys/token/swept-epochs")
}
/// For each mount and namespace that an undo has restored: the `restored_ms` for which this cluster has submitted the revocation of
/// earlier leases.
pub fn swept_restores() -> KeyPrefix {
    KeyPrefix::new(Scope::Local, "sys/token/swept-restore/")
}
/// The job `id`.
pub fn job(id: &str) -> RowKey {
    let [common, undos] = jobs();
    RowKey::local(if id.starts_with(UNDO_JOB_ID) { undos.path } else { common.path } + id)
}
/// Begins the id of each undo job.
pub const UNDO_JOB_ID: &str = "undo-";
/// All jobs. Undos have a folder of their own.
pub fn jobs() -> [KeyPrefix; 2] {
    ["sys/job/", "sys/undo-job/"].map(|folder| KeyPrefix::new(Scope::Local, folder))
}
/// The input of the job `id`, which is deleted when the job stops.
pub fn job_input(id: &str) -> RowKey {
    RowKey::local(format!("sys/job-input/{id}"))
}
/// One page of the result of the job `id`.
pub fn job_result(id: &str, page: u64) -> RowKey {
    RowKey::local(format!("{}{page}", job_results(id).path))
}
/// All pages of the result of the job `id`, which expire with it.
pub fn job_results(id: &str) -> KeyPrefix {
    KeyPrefix::new(Scope::Local, format!("sys/job-result/{id}/"))
}
/// Written with every change of a namespace's mount table in a scope, so that concurrent changes conflict and their checks of paths stay valid.
pub fn mount_epoch(scope: Scope, namespace: &NamespaceId) -> RowKey {
    row_in(scope, namespace, &["mount-epoch"])
}
/// Settings of `sys/config/…`, each one row.
pub fn config(name: &str) -> RowKey {
    RowKey::shared(format!("sys/config/{name}"))
}
/// All settings of `sys/config/…` whose name starts with `name`.
pub fn configs(name: &str) -> KeyPrefix {
    KeyPrefix::new(Scope::Shared, format!("sys/config/{name}"))
}
/// Status of a finished move of a mount.
pub fn remount(scope: Scope, namespace: &NamespaceId, id: &str) -> RowKey {
    row_in(scope, namespace, &["remount/", id])
}
