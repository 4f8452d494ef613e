//! Finds the mounts that log in to an external system with the same account.

use std::sync::{Arc, Weak};

use super::{CachedTable, MountTableError};
use crate::base::{NodeContext, WriteError};
use coffer_sdk::root_rotation::{AccountDirectory, AccountUser, RootAccount};
use coffer_sdk::{EngineError, Mount};
use coffer_types::NamespaceId;

pub(super) struct MountAccounts {
    pub context: Arc<NodeContext>,
    pub table: Weak<CachedTable>,
}

impl AccountDirectory for MountAccounts {
    fn other_user(
        &self,
        mount: &Mount,
        path: &str,
        account: &RootAccount,
        namespace: &NamespaceId,
    ) -> Result<Option<AccountUser>, EngineError> {
        let router = self.table.upgrade().ok_or(MountTableError::NotActive)?.router.load_full();
        let namespaces = self.context.namespaces()?;
        let namespace = namespaces.by_id(namespace).unwrap_or(&mount.namespace);
        let mut txn = self.context.begin().map_err(WriteError::from)?;
        for mounted in router.scheduled().filter(|mounted| namespaces.by_id(&mounted.mount.namespace.id).is_some()) {
            let Some((kind, backend)) = mounted.engine() else { continue };
            let Some(engine) = backend.engine().root_credential() else { continue };
            let other = &mounted.mount;
            for (config, candidate) in RootAccount::load_all(engine, &mut txn.storage(&other.id, other.scope, kind.local))? {
                if other.id == mount.id && config == path {
                    continue;
                }
                match other.path.strip_prefix(&namespace.path) {
                    Some(mount_path) if account.is_same(&candidate) => {
                        return Ok(Some(AccountUser::Visible(format!("{mount_path}{config}"))));
                    }
                    None if account.may_be_same(&candidate) => {
                        tracing::warn!(mount = mount.path, other = other.path, "two mounts name the same account, so it is not rotated");
                        return Ok(Some(AccountUser::Foreign));
                    }
                    _ => {}
                }
            }
        }
        Ok(None)
    }
}
