//! Attribution of clients to namespaces and auth methods.

use std::sync::Arc;

use crate::base::Namespaces;
use crate::mounts::{MountTable, Router};
use coffer_sdk::EngineError;
use coffer_types::{Namespace, NamespaceId};

/// Namespace and auth method of a client.
pub(super) struct Origin {
    pub(super) namespace_id: NamespaceId,
    pub(super) namespace_path: String,
    pub(super) mount_path: String,
    pub(super) mount_type: String,
    pub(super) mount_accessor: String,
}

/// The origins that a request in one namespace may see: its own and those below. Only the root namespace sees deleted ones.
#[derive(Clone)]
pub(super) struct Origins {
    router: Arc<Router>,
    namespaces: Arc<Namespaces>,
    own: Arc<Namespace>,
}

impl Origins {
    pub(super) fn new(mounts: &MountTable, own: &Arc<Namespace>) -> Result<Self, EngineError> {
        let router = mounts.router().map_err(|error| EngineError::Unavailable(error.to_string()))?;
        Ok(Self { router, namespaces: mounts.namespaces()?, own: own.clone() })
    }

    /// Resolves the mount of a stored client.
    pub(super) fn get(&self, mount: &str) -> Option<Origin> {
        let (id, suffix) = mount.split_once('.').map_or((mount, None), |(id, suffix)| (id, Some(NamespaceId::new(suffix))));
        let mounted = self.router.by_id(id);
        // Stored by 0.1.0: rows without a suffix in every namespace.
        let namespace_id = suffix.or_else(|| Some(mounted?.mount.namespace.id.clone())).unwrap_or_default();
        let namespace_path = match self.namespaces.by_id(&namespace_id) {
            Some(namespace) => namespace.path.starts_with(&self.own.path).then(|| namespace.path.clone())?,
            None => self.own.is_root().then(|| format!("deleted namespace \"{namespace_id}\""))?,
        };
        let (mount_path, mount_type, mount_accessor) = match mounted {
            Some(mounted) => (mounted.mount.local_path().to_owned(), mounted.row.kind.clone(), mounted.row.accessor.clone()),
            None if id == "token" => ("auth/token/".to_owned(), id.to_owned(), String::new()),
            None => (format!("deleted mount; id {id:?}"), String::new(), String::new()),
        };
        Some(Origin { namespace_id, namespace_path, mount_path, mount_type, mount_accessor })
    }
}
