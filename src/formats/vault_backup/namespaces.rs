//! Namespaces of OpenBao. Each has the same rows as the root namespace, below a prefix of its own.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

use super::{BackupError, UnsealedBackup};

/// Prefix of the rows in namespaces other than root, followed by the UUID of the namespace.
pub(super) const NAMESPACES: &str = "namespaces/";
/// Children of a namespace.
const CHILDREN: &str = "core/namespaces/";
/// Exists in a namespace with unseal keys of its own.
const OWN_KEYRING: &str = "core/keyring";

/// Namespace of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Namespace {
    /// Suffix of tokens and ids in the namespace. Empty for the root namespace.
    pub id: String,
    /// Path from the root on, with the final slash. Empty for the root namespace.
    pub path: String,
    /// Custom metadata.
    pub custom_metadata: Option<BTreeMap<String, String>>,
    /// Key that unlocks the API of the namespace. Empty if it is not locked.
    pub unlock_key: String,
    /// Whether the namespace was being deleted.
    pub tainted: bool,
    /// Whether the namespace has unseal keys of its own, so that its rows cannot be decrypted.
    #[serde(skip)]
    pub has_own_seal: bool,
    /// Prefix of the namespace's rows.
    #[serde(skip)]
    pub rows: String,
}

impl Namespace {
    /// The root namespace.
    pub const ROOT: Self = Self {
        id: String::new(),
        path: String::new(),
        custom_metadata: None,
        unlock_key: String::new(),
        tainted: false,
        has_own_seal: false,
        rows: String::new(),
    };

    /// Reports whether this is the root namespace.
    pub fn is_root(&self) -> bool {
        self.path.is_empty()
    }

    /// Returns the key of a row, or a prefix of rows, in this namespace.
    pub fn row(&self, name: &str) -> String {
        [self.rows.as_str(), name].concat()
    }

    /// Returns the complete path of `path`.
    pub fn complete(&self, path: &str) -> String {
        [self.path.as_str(), path].concat()
    }
}

/// Returns the prefix of a row in a namespace other than root.
pub(super) fn prefix_of(row: &str) -> Option<&str> {
    let uuid = row.strip_prefix(NAMESPACES)?.find('/')?;
    Some(&row[..=NAMESPACES.len() + uuid])
}

impl UnsealedBackup {
    /// Returns all namespaces, parents before their children: the root namespace is the first. Namespaces below one with a seal of its own are
    /// missing.
    ///
    /// # Errors
    /// If a row is damaged.
    pub fn namespaces(&self) -> Result<Vec<Namespace>, BackupError> {
        let (mut namespaces, mut prefixes) = (Vec::new(), BTreeSet::new());
        let mut unread = vec![Namespace::ROOT];
        while let Some(parent) = unread.pop() {
            let folder = parent.row(CHILDREN);
            for row in self.scan(&folder).take(if parent.has_own_seal { 0 } else { usize::MAX }) {
                let row = row?;
                let (key, uuid) = (row.key.clone(), row.key[folder.len()..].to_owned());
                let child = Namespace { rows: format!("{NAMESPACES}{uuid}/"), ..row.json()? };
                let is_below = child.path.strip_prefix(&parent.path).is_some_and(|name| name.len() > 1 && name.ends_with('/'));
                let is_id = !child.id.is_empty() && child.id.bytes().all(|byte| byte.is_ascii_alphanumeric());
                if !is_below || !is_id || uuid.contains('/') || !prefixes.insert(child.rows.clone()) {
                    return Err(BackupError::row(&key, "the namespace has an invalid path or id"));
                }
                unread.push(Namespace { has_own_seal: self.rows().get(&child.row(OWN_KEYRING))?.is_some(), ..child });
            }
            namespaces.push(parent);
        }
        namespaces.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(namespaces)
    }
}
