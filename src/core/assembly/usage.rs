//! Usage metrics that need several parts of the core: tokens, entities, aliases, secrets and mounts, with Vault's labels.

use std::error::Error;
use std::sync::Arc;

use super::Services;
use crate::access::token::{CountByLabel, TokenStore};
use crate::base::{Namespaces, NodeContext, identity_keys, keys, namespace_label, portable};
use crate::mounts::{MountBackend, MountTable, MountedEngine};
use crate::node::usage::{CountLabelled, LabelledCounts, Labels, count};
use coffer_sdk::MountClass;
use coffer_storage::{ReadView, StorageError};
use coffer_types::{KeyPrefix, Namespace, NamespaceId, Scope};

impl Services {
    /// Returns the function that counts what has labels.
    pub(super) fn count_labelled(&self) -> CountLabelled {
        let (context, tokens, mounts) = (self.context.clone(), self.tokens.clone(), self.mounts.clone());
        Arc::new(move || count_all(&context, &tokens, &mounts).map_err(|error| error.to_string()))
    }
}

fn count_all(context: &NodeContext, tokens: &TokenStore, mounts: &MountTable) -> Result<Vec<LabelledCounts>, Box<dyn Error>> {
    let (reader, namespaces, router) = (context.store.reader(), context.namespaces()?, mounts.cached_router());
    let (reader, of_tokens) = (reader.as_ref(), tokens.count_tokens()?);
    let mounts: Vec<&MountedEngine> = router.all().map(Arc::as_ref).collect();
    let mut gauges = vec![
        by_namespace("vault.token.count", |id| portable::SCOPES.map(|scope| keys::token_accessors(scope, id)).into(), &namespaces, reader)?,
        by_namespace("vault.identity.entity.count", |id| vec![identity_keys::entities(id)], &namespaces, reader)?,
        by_label("vault.token.count.by_policy", "policy", of_tokens.by_policy, &namespaces),
        by_label("vault.token.count.by_auth", "auth_method", of_tokens.by_auth, &namespaces),
        by_label("vault.token.count.by_ttl", "creation_ttl", of_tokens.by_ttl, &namespaces),
        secrets(&mounts, reader)?,
        aliases(&mounts, reader)?,
    ];
    gauges.extend(mount_tables(&mounts, reader)?);
    Ok(gauges)
}

fn in_namespace(namespace: &Namespace, others: &[(&'static str, &str)]) -> Labels {
    [("namespace", namespace_label(namespace))].iter().chain(others).map(|(name, value)| (*name, (*value).to_owned())).collect()
}

/// Counts the `rows` of each namespace.
fn by_namespace(
    metric: &'static str,
    rows: fn(&NamespaceId) -> Vec<KeyPrefix>,
    namespaces: &Namespaces,
    reader: &dyn ReadView,
) -> Result<LabelledCounts, StorageError> {
    let mut gauge = LabelledCounts::new(metric);
    for namespace in namespaces.by_id(&NamespaceId::ROOT).into_iter().chain(namespaces.below("").map(|entry| &entry.namespace)) {
        let total = rows(&namespace.id).iter().map(|folder| count(reader, folder)).sum::<Result<_, _>>()?;
        gauge.add(in_namespace(namespace, &[]), total);
    }
    Ok(gauge)
}

/// Leaves out the tokens of deleted namespaces, which are invalid.
fn by_label(metric: &'static str, label: &'static str, counts: CountByLabel, namespaces: &Namespaces) -> LabelledCounts {
    let mut gauge = LabelledCounts::new(metric);
    for ((id, value), tokens) in counts {
        if let Some(namespace) = namespaces.by_id(&id) {
            gauge.add(in_namespace(namespace, &[(label, &value)]), tokens);
        }
    }
    gauge
}

fn secrets(mounts: &[&MountedEngine], reader: &dyn ReadView) -> Result<LabelledCounts, StorageError> {
    let mut gauge = LabelledCounts::new("vault.secret.kv.count");
    for MountedEngine { mount, opened, .. } in mounts {
        let MountBackend::Engine(kind, _) = opened else { continue };
        if let Some(secrets) = kind.secrets {
            let rows = KeyPrefix::new(mount.scope, format!("{}/{}", mount.id.as_str(), secrets(mount)));
            gauge.add(in_namespace(&mount.namespace, &[("mount_point", mount.local_path())]), count(reader, &rows)?);
        }
    }
    Ok(gauge)
}

fn aliases(mounts: &[&MountedEngine], reader: &dyn ReadView) -> Result<LabelledCounts, StorageError> {
    let mut gauge = LabelledCounts::new("vault.identity.entity.alias.count");
    for MountedEngine { mount, row, .. } in mounts.iter().filter(|mounted| mounted.class == MountClass::Auth) {
        for scope in [Scope::Shared, Scope::Local] {
            let aliases = count(reader, &identity_keys::alias_names(scope, &mount.namespace.id, &mount.accessor))?;
            if aliases > 0 {
                gauge.add(in_namespace(&mount.namespace, &[("auth_method", &row.kind), ("mount_point", mount.local_path())]), aliases);
            }
        }
    }
    Ok(gauge)
}

/// Returns the number of mounts, and the size of their rows.
fn mount_tables(mounts: &[&MountedEngine], reader: &dyn ReadView) -> Result<[LabelledCounts; 2], StorageError> {
    let mut entries = LabelledCounts::new("vault.core.mount_table.num_entries");
    let mut bytes = LabelledCounts::new("vault.core.mount_table.size");
    for MountedEngine { class, mount, .. } in mounts {
        let (kind, prefix) = match class {
            MountClass::Secret => ("logical", ""),
            MountClass::Auth => ("auth", "auth/"),
        };
        let path = mount.local_path().strip_prefix(prefix).unwrap_or_default().trim_end_matches('/');
        let size = reader.get(&keys::mount(mount.scope, &mount.namespace.id, *class, path))?.map_or(0, |row| row.value.len());
        let labels = vec![("local", (mount.scope != Scope::Shared).to_string()), ("type", kind.to_owned())];
        entries.add(labels.clone(), 1);
        bytes.add(labels, u32::try_from(size).unwrap_or(u32::MAX));
    }
    Ok([entries, bytes])
}
