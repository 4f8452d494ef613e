//! Built-in mounts: `sys/`, `identity/`, `cubbyhole/` and `auth/token/`.
//!
//! Those of the root namespace have rows, like other mounts. Those of other namespaces are created for each request, so that a namespace needs
//! neither rows nor memory for them.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{MountConfig, MountEntry, MountTable, MountedEngine, Router, full_path, identify};
use crate::base::{WriteError, keys};
use coffer_barrier::Txn;
use coffer_crypto::Entropy;
use coffer_sdk::{EngineError, MountClass};
use coffer_types::{Namespace, NamespaceId, Scope};

/// Id prefix of built-in mounts without a row.
const BUILT_IN: &str = "builtin-";

/// Class, path and type of a built-in mount.
type BuiltIn = (MountClass, &'static str, &'static str);

const SYSTEM: BuiltIn = (MountClass::Secret, "sys", "system");
const TOKEN: BuiltIn = (MountClass::Auth, "token", "token");
const IDENTITY: BuiltIn = (MountClass::Secret, "identity", "identity");
const CUBBYHOLE: BuiltIn = (MountClass::Secret, "cubbyhole", "cubbyhole");

/// Built-in mounts of the core itself, which need no engine.
pub(super) const OF_CORE: [BuiltIn; 3] = [SYSTEM, TOKEN, IDENTITY];

impl MountTable {
    /// Creates a built-in mount of the root namespace without a row, as on a secondary that has not received its data.
    pub(super) fn built_in(&self, (class, path, kind): BuiltIn) -> MountedEngine {
        let row = MountEntry { uuid: format!("{BUILT_IN}{kind}"), accessor: format!("{kind}_00000000"), ..default_row(kind) };
        self.open(Scope::Shared, &Arc::default(), class, path, row).expect("the core's own kinds need no engine")
    }

    /// Returns the built-in mount that serves `path` in a namespace other than root, and the rest of the path.
    pub fn built_in_at<'p>(&self, namespace: &Arc<Namespace>, path: &'p str) -> Option<(Arc<MountedEngine>, &'p str)> {
        let below = |(class, name, _): &BuiltIn| {
            let mount = full_path(*class, name);
            path.strip_prefix(mount.as_str()).or_else(|| (path == mount.trim_end_matches('/')).then_some(""))
        };
        let (built_in, rest) = [SYSTEM, TOKEN, IDENTITY, CUBBYHOLE].into_iter().find_map(|built_in| Some((built_in, below(&built_in)?)))?;
        Some((Arc::new(self.built_in_of(namespace, built_in)?), rest))
    }

    /// Returns the built-in mounts of a namespace other than root.
    pub fn built_ins_of(&self, namespace: &Arc<Namespace>) -> impl Iterator<Item = MountedEngine> {
        [SYSTEM, TOKEN, IDENTITY, CUBBYHOLE].into_iter().filter_map(|built_in| self.built_in_of(namespace, built_in))
    }

    fn built_in_of(&self, namespace: &Arc<Namespace>, built_in: BuiltIn) -> Option<MountedEngine> {
        if namespace.is_root() {
            return None;
        }
        let (class, path, kind) = built_in;
        let hash = blake3::hash(format!("{}/{kind}", namespace.id).as_bytes());
        let uuid = uuid::Builder::from_random_bytes(std::array::from_fn(|at| hash.as_bytes()[at])).into_uuid().to_string();
        let row = MountEntry {
            // All tokens store their data in one cubbyhole mount.
            uuid: if built_in == CUBBYHOLE { keys::CUBBYHOLE_ID.to_owned() } else { uuid },
            accessor: format!("ns_{kind}_{}", hex::encode(&hash.as_bytes()[16..20])),
            kind: format!("ns_{kind}"),
            ..default_row(kind)
        };
        let tuned = || serde_json::from_value(self.namespaces().ok()?.at(&namespace.path)?.row.token_mount.clone()?).ok();
        let row = (built_in == TOKEN).then(tuned).flatten().unwrap_or(row);
        self.open(if built_in == CUBBYHOLE { Scope::Local } else { Scope::Shared }, namespace, class, path, row)
    }

    /// Creates missing default mounts, if this cluster may write them: on a secondary, after it has received its data.
    pub(crate) async fn write_defaults(&self) -> Result<(), WriteError> {
        self.context.write(|txn| self.put_defaults(txn)).await
    }

    /// Reports whether the row of a default mount is missing.
    pub(crate) fn lacks_defaults(table: &Router) -> bool {
        let is_built_in = |(_, _, kind): BuiltIn| table.by_id(&format!("{BUILT_IN}{kind}")).is_some();
        table.at(&NamespaceId::ROOT, "cubbyhole/").is_none() || OF_CORE.into_iter().any(is_built_in)
    }

    /// Creates missing default mounts in `txn`, if this cluster may write them.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn put_defaults(&self, txn: &mut Txn) -> Result<(), EngineError> {
        let role = txn.reader().role();
        let entropy = self.context.entropy.as_ref();
        // A primary that returns after an outage becomes active before it may write: the cleanup task creates the mounts then.
        if role.may_write(Scope::Shared) && !self.context.are_writes_paused(Scope::Shared) {
            let is_first = !txn.exists(&keys::mount(Scope::Shared, &NamespaceId::ROOT, SYSTEM.0, SYSTEM.1))?;
            for (class, path, kind) in OF_CORE {
                put_if_missing(txn, entropy, Scope::Shared, class, path, default_row(kind))?;
            }
            if is_first
                && let Some(version) = self.dev_kv
                && self.kind(MountClass::Secret, "kv").is_some()
            {
                let options = Some(BTreeMap::from([("version".to_owned(), version.to_owned())]));
                let row = MountEntry { options, description: "key/value secret storage".to_owned(), ..default_row("kv") };
                put_if_missing(txn, entropy, Scope::Shared, MountClass::Secret, "secret", row)?;
            }
        }
        if role.may_write(Scope::Local) && self.kind(CUBBYHOLE.0, CUBBYHOLE.2).is_some() {
            put_if_missing(txn, entropy, Scope::Local, CUBBYHOLE.0, CUBBYHOLE.1, default_row(CUBBYHOLE.2))?;
        }
        Ok(())
    }
}

/// Creates a row of a type, without an identity.
pub(crate) fn default_row(kind: &str) -> MountEntry {
    let description = match kind {
        "system" => "system endpoints used for control, policy and debugging",
        "token" => "token based credentials",
        "identity" => "identity store",
        "cubbyhole" => "per-token private secret storage",
        _ => "",
    };
    let token_type = if kind == "token" { "default-service" } else { "" };
    MountEntry {
        uuid: String::new(),
        accessor: String::new(),
        kind: kind.to_owned(),
        description: description.to_owned(),
        options: None,
        seal_wrap: false,
        external_entropy_access: false,
        config: MountConfig { token_type: token_type.to_owned(), ..MountConfig::default() },
        plugin: None,
    }
}

fn put_if_missing(
    txn: &mut Txn,
    entropy: &dyn Entropy,
    scope: Scope,
    class: MountClass,
    path: &str,
    mut row: MountEntry,
) -> Result<(), EngineError> {
    let key = keys::mount(scope, &NamespaceId::ROOT, class, path);
    if !txn.exists(&key)? {
        identify(&mut row, class, entropy);
        if row.kind == CUBBYHOLE.2 {
            keys::CUBBYHOLE_ID.clone_into(&mut row.uuid);
        }
        txn.put_json(key, &row);
    }
    Ok(())
}
