//! Finds the mounts that log in to an external system with the same account.

use std::sync::{Arc, Weak};

use super::{CachedTable, MountTableError};
use crate::base::{NodeContext, WriteError};
use coffer_sdk::root_rotation::{AccountDirectory, RootAccount};
use coffer_sdk::{EngineError, Mount};

pub(super) struct MountAccounts {
    pub context: Arc<NodeContext>,
    pub table: Weak<CachedTable>,
}

impl AccountDirectory for MountAccounts {
    fn other_user(&self, mount: &Mount, path: &str, account: &RootAccount) -> Result<Option<String>, EngineError> {
        let router = self.table.upgrade().ok_or(MountTableError::NotActive)?.router.load_full();
        let namespaces = self.context.namespaces()?;
        let mut txn = self.context.begin().map_err(WriteError::from)?;
        for mounted in router.scheduled().filter(|mounted| namespaces.by_id(&mounted.mount.namespace.id).is_some()) {
            let Some((kind, backend)) = mounted.engine() else { continue };
            let Some(engine) = backend.engine().root_credential() else { continue };
            let other = &mounted.mount;
            let users = account.users(engine, &mut txn.storage(&other.id, other.scope, kind.local))?;
            let Some(user) = users.iter().find(|user| other.id != mount.id || *user != path) else { continue };
            if let Some(mount_path) = other.path.strip_prefix(&mount.namespace.path) {
                return Ok(Some(format!("{mount_path}{user}")));
            }
            tracing::warn!(mount = mount.path, other = other.path, "two mounts use the same account, so it is not rotated");
            return Ok(Some("a mount of another namespace, which the server's log names,".to_owned()));
        }
        Ok(None)
    }
}
