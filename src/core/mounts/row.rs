//! A mount: the stored row, and the opened engine.
//!
//! Not here: the mount table (`mounts`), the representation in the API (`api::mount_view`).

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::MountedPlugin;
use crate::access::Origin;
use crate::access::oidc::rows::DEFAULT;
use coffer_sdk::{Backend, EngineKind, Mount, MountClass};
use coffer_types::{NamespaceId, RowKey, Scope, Ttl};

/// Row of the mount table: configuration of a mount.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MountEntry {
    /// Identity of the mount, and the first part of all its row keys.
    pub uuid: String,
    /// Accessor, such as `kv_2a7c9b10`.
    pub accessor: String,
    /// Engine type.
    #[serde(rename = "type")]
    pub kind: String,
    /// Description for operators.
    #[serde(default)]
    pub description: String,
    /// Options such as `version=2`; absent if none were set.
    #[serde(default)]
    pub options: Option<BTreeMap<String, String>>,
    /// Stored and returned without effect: all values are encrypted equally.
    #[serde(default)]
    pub seal_wrap: bool,
    /// Stored and returned without effect.
    #[serde(default)]
    pub external_entropy_access: bool,
    /// Settings that `tune` changes.
    #[serde(default)]
    pub config: MountConfig,
    /// Present if the type names an external plugin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plugin: Option<ExternalPlugin>,
}

/// Settings of a mount of an external plugin.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ExternalPlugin {
    /// Version in the catalog, unless another one is pinned. May be empty.
    pub version: String,
    /// Id of the mount for the plugin.
    pub backend_uuid: String,
    /// Id of the last global reload.
    pub reload_id: String,
}

/// Settings that `tune` changes. Absent lists were never set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MountConfig {
    /// Default TTL in seconds; zero for the system's.
    pub default_lease_ttl: u64,
    /// Maximum TTL in seconds; zero for the system's.
    pub max_lease_ttl: u64,
    /// Only external plugins have caches that it disables.
    pub force_no_cache: bool,
    /// Empty, `unauth` or `hidden`.
    pub listing_visibility: String,
    /// `default-service`, `default-batch`, `service` or `batch`; empty for secrets engines.
    pub token_type: String,
    /// Lists of names, such as `audit_non_hmac_request_keys` and `passthrough_request_headers`, and [`Self::FLAGS`].
    pub lists: BTreeMap<String, Vec<String>>,
    /// Lockout settings as configured, such as `lockout_threshold`, in Vault's units.
    pub user_lockout: BTreeMap<String, String>,
    /// Time of the last undo of its deletion. Earlier tokens and leases stay revoked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restored_ms: Option<u64>,
}

impl MountConfig {
    /// The list with the names of settings that are true.
    pub const FLAGS: &str = "flags";
    /// Flag: a write to a path that ends in a slash is one to the path without it.
    pub const TRIM_SLASHES: &str = "trim_request_trailing_slashes";
    /// Flag: the mount can't be disabled, and its namespace can't be deleted.
    pub const DELETION_PROTECTION: &str = "deletion_protection";
    /// The list with the name of the key that signs the mount's identity tokens.
    pub const IDENTITY_TOKEN_KEY: &str = "identity_token_key";

    /// Returns the name of a key at `identity/oidc/key`.
    pub fn identity_token_key(&self) -> &str {
        self.list(Self::IDENTITY_TOKEN_KEY).first().map_or(DEFAULT, String::as_str)
    }

    /// Sets that name; empty for the default key.
    pub fn set_identity_token_key(&mut self, name: &str) {
        self.lists.remove(Self::IDENTITY_TOKEN_KEY);
        self.lists.extend((!name.is_empty()).then(|| (Self::IDENTITY_TOKEN_KEY.to_owned(), vec![name.to_owned()])));
    }

    /// Reports whether a flag is set.
    pub fn has_flag(&self, name: &str) -> bool {
        self.list(Self::FLAGS).iter().any(|flag| flag == name)
    }

    /// Reports whether [`Self::DELETION_PROTECTION`] is set.
    pub fn is_protected(&self) -> bool {
        self.has_flag(Self::DELETION_PROTECTION)
    }

    /// Sets or clears a flag.
    pub fn set_flag(&mut self, name: &str, is_set: bool) {
        let mut flags = self.lists.remove(Self::FLAGS).unwrap_or_default();
        flags.retain(|flag| flag != name);
        flags.extend(is_set.then(|| name.to_owned()));
        if !flags.is_empty() {
            self.lists.insert(Self::FLAGS.to_owned(), flags);
        }
    }

    /// Returns a list of names; empty if it was never set.
    pub fn list(&self, name: &str) -> &[String] {
        self.lists.get(name).map_or(&[], Vec::as_slice)
    }
}

/// A mount with its engine.
pub struct MountedEngine {
    /// Secrets engine or auth method.
    pub class: MountClass,
    /// The mount as its engine sees it: path (with `auth/` and the final slash), scope, resolved TTLs.
    pub mount: Mount,
    /// Stored row.
    pub row: MountEntry,
    /// Request handler.
    pub opened: MountBackend,
    /// The external plugin behind `opened`.
    pub plugin: Option<Arc<MountedPlugin>>,
}

/// Request handler of a mount.
#[derive(Clone)]
pub enum MountBackend {
    /// An engine.
    Engine(&'static EngineKind, Arc<dyn Backend>),
    /// The core's own areas at `sys/`.
    System,
    /// The core's own areas at `auth/token/`.
    Token,
    /// The core's own areas at `identity/`.
    Identity,
}

/// Tombstone of a disabled mount, until its leases are revoked and its rows are deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MountTombstone {
    /// Namespace of the mount.
    #[serde(default, skip_serializing_if = "NamespaceId::is_root")]
    pub namespace: NamespaceId,
    /// Complete path of the mount, with `auth/` and the final slash.
    pub path: String,
    /// Last row of the mount.
    pub row: MountEntry,
}

/// Row of a mount that has left its path while this cluster had leases there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RetiredMount {
    /// Last path and settings.
    pub last: MountTombstone,
    pub namespace_path: String,
    pub is_local: bool,
    /// The complete paths that the mount has left, each with that time in milliseconds.
    pub left_paths: BTreeMap<String, u64>,
}

impl RetiredMount {
    /// Reports whether a lease of this mount must be revoked even if the mount still exists, or exists again.
    pub fn covers(&self, origin: Origin<'_>) -> bool {
        self.left_paths.iter().any(|(path, left_ms)| origin.path.starts_with(path) && origin.issued_ms <= *left_ms)
    }
}

/// A retired mount in the router.
#[derive(Clone, Debug)]
pub(crate) struct RetiredEngine {
    pub row: RetiredMount,
    /// `None` while the mount serves requests at some path.
    pub engine: Option<Arc<MountedEngine>>,
}

impl fmt::Debug for MountedEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Mounted({} {})", self.row.kind, self.mount.path)
    }
}

impl MountedEngine {
    /// Returns the complete path of `below` in lower case, without blanks around names.
    pub(crate) fn lower_case_path(&self, below: &str) -> String {
        let below = below.to_lowercase().split('/').map(str::trim).collect::<Vec<_>>().join("/");
        format!("{}{below}", self.mount.path.to_lowercase())
    }

    /// Reports whether the engine has a periodic function, or a root credential to rotate.
    pub(super) fn is_scheduled(&self) -> bool {
        self.engine().is_some_and(|(kind, backend)| kind.interval.is_some() || backend.engine().root_credential().is_some())
    }

    /// Returns the engine; `None` for built-in mounts.
    pub fn engine(&self) -> Option<(&'static EngineKind, &Arc<dyn Backend>)> {
        match &self.opened {
            MountBackend::Engine(kind, engine) => Some((kind, engine)),
            MountBackend::System | MountBackend::Token | MountBackend::Identity => None,
        }
    }
    /// Reports whether the mount is local, which means not replicated.
    pub fn is_local(&self) -> bool {
        self.mount.scope == Scope::Local
    }

    /// Returns the key of the mount's row.
    pub fn row_key(&self) -> RowKey {
        let path = self.mount.local_path().trim_end_matches('/');
        let path = if self.class == MountClass::Auth { path.strip_prefix("auth/").unwrap_or(path) } else { path };
        crate::base::keys::mount(self.mount.scope, &self.mount.namespace.id, self.class, path)
    }
}

/// TTL limits of the system.
#[derive(Clone, Copy, Debug)]
pub struct SystemTtls {
    /// Default TTL of mounts without their own.
    pub default: Ttl,
    /// Maximum TTL of all mounts.
    pub max: Ttl,
}
