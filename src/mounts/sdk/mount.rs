//! Engine kinds and mounts.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::database_plugin::DatabasePlugins;
use super::external::Connector;
use super::managed_key::{ManagedKey, ManagedKeys};
use super::migrate::{MigrateFn, MigrateLeaseFn};
use super::mount_identity::MountIdentity;
use super::root_rotation::AccountDirectory;
use super::task_page::TaskPage;
use super::undo::HistoryRows;
use super::{Backend, EngineError, FieldData, PasswordGenerator, Storage};
use coffer_crypto::Entropy;
use coffer_types::Secret;
use coffer_types::{MountId, Namespace, Scope, Ttl};

/// Class of an engine: the mount table that it belongs to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum MountClass {
    /// Secrets engines: `sys/mounts`.
    Secret,
    /// Auth methods: `sys/auth`, at paths that start with `auth/`.
    Auth,
}

/// Login rules of an auth method, for the user lockout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoginRules {
    /// Path placeholder or request field with the user's name.
    pub alias: &'static str,
    /// Error text of a failed login, the same for all causes.
    pub refusal: &'static str,
}

/// Engine kind, as in `vault secrets enable NAME`.
pub struct EngineKind {
    /// Name of the kind.
    pub name: &'static str,
    /// Former name, which old scripts still use. Mounts that are created with it keep it.
    pub former_name: Option<&'static str>,
    /// Mount table of the kind.
    pub class: MountClass,
    /// Storage prefixes whose rows stay in the cluster, even if the mount is shared.
    pub local: &'static [&'static str],
    /// Whether users can mount the kind; `cubbyhole` cannot be mounted.
    pub mountable: bool,
    /// Whether handlers have no effect but their writes to the storage. Then a write needs no quorum round besides its log entry,
    /// and may run on uncommitted rows. So the engine may cache rows only by equal revisions, and must not store or order revisions.
    pub is_self_contained: bool,
    /// Whether each of the `local` rows belongs to one lease, and is portable with it. Other engines with local rows have local leases.
    pub has_lease_rows: bool,
    /// Whether secrets expire by themselves, so that a move of the mount ends their leases without revoking them.
    pub secrets_survive_move: bool,
    /// Returns the API path below the mount for a row of the engine's storage. A query names an object that has no path.
    pub api_path: fn(&Mount, &str) -> String,
    /// Merges the values of a row that two primaries have written concurrently: this cluster's, and one that is handed over. `None` if they
    /// conflict.
    pub merge: fn(row: &str, ours: &[u8], theirs: &[u8]) -> Option<Secret<Vec<u8>>>,
    /// Merges the uses of a credential that a login at a secondary has spent with those of other sites. `None` if they conflict.
    pub merge_uses: fn(row: &str, crate::uses::ChangedRow<'_>) -> Option<Secret<Vec<u8>>>,
    /// Reports whether a row, such as a credential, stays deleted if one of two primaries has deleted it, whatever the other has written.
    pub deletion_wins: fn(row: &str) -> bool,
    /// Updates derived rows, in the transaction that writes a row which another cluster has handed over.
    pub after_hand_over: fn(row: &str, &mut crate::Storage<'_>, coffer_types::Timestamp),
    /// All rows of the kind, each with its undo, or with the reason why it has no history.
    pub history: HistoryRows,
    /// Rules of a restore, by prefix; the first match applies. Other `local` rows are kept, and all others replaced.
    pub on_restore: &'static [(&'static str, crate::OnRestore)],
    /// Login rules for the user lockout; `None` if the engine has no logins with guessable secrets.
    pub login: Option<LoginRules>,
    /// Returns the role of a login with these fields, for quotas that apply to one role.
    pub login_role: Option<fn(&FieldData, &mut Storage<'_>) -> Result<Option<String>, EngineError>>,
    /// Response field with an accessor. Response wrapping returns its value together with the wrapping token.
    pub accessor_field: Option<&'static str>,
    /// Interval of [`super::Engine::periodic`]; `None` if the engine has no periodic function.
    pub interval: Option<Duration>,
    /// Returns the storage prefix with one row for each secret, for the metric that counts secrets; `None` if the engine stores none.
    pub secrets: Option<fn(&Mount) -> &'static str>,
    /// Names of the plugins that the engine contains, in `sys/plugins/catalog`.
    pub plugins: fn() -> Vec<&'static str>,
    /// Returns the managed keys that a mount's rows refer to.
    pub managed_keys: fn(&mut Storage<'_>) -> Result<Vec<ManagedKey>, EngineError>,
    /// Page of the kind in the web interface; `None` for a generic page.
    pub page: Option<&'static TaskPage>,
    /// Translates a mount of Vault or OpenBao; `None` if its rows are not carried.
    pub migrate: Option<MigrateFn>,
    /// Translates leases of such a mount; `None` if the engine can't revoke what Vault or OpenBao issued.
    pub migrate_lease: Option<MigrateLeaseFn>,
    /// Makes an engine for a mount. Reads nothing: state is in storage.
    pub open: fn(Mount) -> Arc<dyn Backend>,
}

impl EngineKind {
    /// Creates a kind that users can mount, with defaults for the rest: `EngineKind { local: &["cache/"], ..EngineKind::new(…) }`.
    pub const fn new(name: &'static str, class: MountClass, open: fn(Mount) -> Arc<dyn Backend>) -> Self {
        let api_path = |_: &Mount, row: &str| row.to_owned();
        Self {
            name,
            former_name: None,
            class,
            local: &[],
            mountable: true,
            is_self_contained: false,
            has_lease_rows: false,
            secrets_survive_move: false,
            api_path,
            merge: |_, _, _| None,
            merge_uses: |_, _| None,
            deletion_wins: |_| false,
            after_hand_over: |_, _, _| {},
            history: &[],
            on_restore: &[],
            login: None,
            login_role: None,
            accessor_field: None,
            interval: None,
            secrets: None,
            plugins: Vec::new,
            managed_keys: |_| Ok(Vec::new()),
            page: None,
            migrate: None,
            migrate_lease: None,
            open,
        }
    }

    /// Returns the rule of a restore for a row of the engine's storage.
    pub fn restore_rule(&self, row: &str) -> crate::OnRestore {
        match self.on_restore.iter().find(|(prefix, _)| row.starts_with(prefix)) {
            Some((_, rule)) => *rule,
            None if self.local.iter().any(|prefix| row.starts_with(prefix)) => crate::OnRestore::Kept,
            None => crate::OnRestore::Replaced,
        }
    }

    /// Reports whether `name` is the name or the former name of this kind.
    pub fn is_called(&self, name: &str) -> bool {
        self.name == name || self.former_name == Some(name)
    }
}

impl fmt::Debug for EngineKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Kind({})", self.name)
    }
}

/// Mount of an engine.
#[derive(Clone)]
pub struct Mount {
    /// Id of the mount, and the first part of its row keys.
    pub id: MountId,
    /// Namespace of the mount.
    pub namespace: Arc<Namespace>,
    /// Complete path with the final slash: `secret/`, `auth/userpass/`, or `team/secret/` in the namespace `team`.
    pub path: String,
    /// Accessor, such as `kv_2a7c9b10`.
    pub accessor: String,
    /// `Shared`, or `Local` for `-local` mounts.
    pub scope: Scope,
    /// Options of the mount, such as `version=2`.
    pub options: BTreeMap<String, String>,
    /// Default TTL of leases and tokens, after applying the system's default.
    pub default_ttl: Ttl,
    /// Maximum TTL of leases and tokens, after applying the system's maximum.
    pub max_ttl: Ttl,
    /// Random numbers for keys, passwords and ids.
    pub entropy: Arc<dyn Entropy>,
    /// Connections to external servers.
    pub connector: Arc<dyn Connector>,
    /// Generates passwords from password policies.
    pub passwords: Arc<dyn PasswordGenerator>,
    /// External database plugins; `None` outside a server.
    pub database_plugins: Option<Arc<dyn DatabasePlugins>>,
    /// The accounts that all mounts log in with; `None` outside a server.
    pub accounts: Option<Arc<dyn AccountDirectory>>,
    /// The managed keys that the mount may use.
    pub managed_keys: ManagedKeys,
    /// Cloud credentials for a mount without a stored key.
    pub identity: MountIdentity,
}

impl Mount {
    /// Returns the path within the mount's namespace.
    pub fn local_path(&self) -> &str {
        self.namespace.relative(&self.path)
    }

    /// Returns the TTL of a new lease that requests these values; zero requests the mount's.
    pub fn lease_ttl(&self, ttl: Ttl, max_ttl: Ttl) -> Ttl {
        let given = |ttl: Ttl| Some(ttl).filter(|ttl| *ttl != Ttl::ZERO);
        given(ttl).unwrap_or(self.default_ttl).min(given(max_ttl).unwrap_or(self.max_ttl)).min(self.max_ttl)
    }
}

impl fmt::Debug for Mount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Mount({} {})", self.path, self.id)
    }
}
