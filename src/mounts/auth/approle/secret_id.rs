//! Storage of secret IDs. The accessor is part of the row's path and follows from the secret ID: see [`super::hashes`].

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::hashes::Hashes;
use super::role::Role;
use coffer_crypto::mac::MacKey;
use coffer_sdk::uses::CountedCredential;
use coffer_sdk::{BarrierError, Page, Storage};
use coffer_types::Timestamp;

/// Prefix of rows that are local to the cluster.
pub(super) const LOCAL: &str = "local/";
/// Maximum length of an ID in bytes.
pub(super) const BYTES_MAX: usize = 4096;

/// Stored secret ID.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SecretId {
    pub(super) hash: String,
    /// Whether Vault or OpenBao made the hash, with the key of the role.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_former: bool,
    /// Remaining logins. 0: unlimited.
    pub(super) num_uses: u32,
    /// Lifetime in seconds at creation. 0: unlimited.
    pub(super) ttl: u64,
    pub(super) created_ms: u64,
    pub(super) updated_ms: u64,
    pub(super) expires_ms: Option<u64>,
    pub(super) metadata: BTreeMap<String, String>,
    pub(super) cidr_list: Vec<String>,
    pub(super) token_bound_cidrs: Vec<String>,
}

impl SecretId {
    /// Returns the properties for a response.
    pub(super) fn show(&self, accessor: &str) -> Map<String, Value> {
        let time = |ms: Option<u64>| ms.map_or_else(|| "0001-01-01T00:00:00Z".to_owned(), |ms| Timestamp(ms).rfc3339());
        let fields = [
            ("secret_id_accessor", json!(accessor)),
            ("secret_id_num_uses", json!(self.num_uses)),
            ("secret_id_ttl", json!(self.ttl)),
            ("creation_time", json!(time(Some(self.created_ms)))),
            ("expiration_time", json!(time(self.expires_ms))),
            ("last_updated_time", json!(time(Some(self.updated_ms)))),
            ("metadata", json!(self.metadata)),
            ("cidr_list", json!(self.cidr_list)),
            ("token_bound_cidrs", json!(self.token_bound_cidrs)),
        ];
        fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }
}

impl CountedCredential for SecretId {
    fn uses_mut(&mut self) -> &mut u32 {
        &mut self.num_uses
    }

    fn equals_except_uses(&self, other: &Self) -> bool {
        *self == Self { num_uses: self.num_uses, updated_ms: self.updated_ms, ..other.clone() }
    }
}

/// Returns the folder with the secret IDs of a stored role.
pub(super) fn folder_of_role(stored: &[u8]) -> Option<String> {
    serde_json::from_slice(stored).ok().map(|role| SecretIds::of(&role).folder())
}

/// Secret IDs of one role.
pub(super) struct SecretIds {
    /// [`LOCAL`], or empty for replicated rows.
    root: &'static str,
    role_uid: String,
    /// Key of the hashes that Vault or OpenBao made.
    former_key: Option<MacKey>,
}

impl SecretIds {
    /// Accesses the secret IDs of the role with this uid. `root` is [`LOCAL`], or empty for replicated rows.
    pub(super) fn new(root: &'static str, role_uid: &str) -> Self {
        Self { root, role_uid: role_uid.to_owned(), former_key: None }
    }

    /// Accesses the secret IDs of `role`.
    pub(super) fn of(role: &Role) -> Self {
        let former_key = (!role.former_key.is_empty()).then(|| MacKey::new(role.former_key.as_bytes()));
        Self { former_key, ..Self::new(if role.local_secret_ids { LOCAL } else { "" }, &role.uid) }
    }

    fn folder(&self) -> String {
        format!("{}secret-id/{}/", self.root, self.role_uid)
    }

    fn row(&self, accessor: &str) -> String {
        self.folder() + accessor
    }

    fn former_folder(&self) -> String {
        format!("{}former/{}/", self.root, self.role_uid)
    }

    fn due_row(&self, at_ms: u64, accessor: &str) -> String {
        format!("{}due/{at_ms:016x}.{}.{accessor}", self.root, self.role_uid)
    }

    /// Loads a secret ID by accessor, even if it has expired.
    pub(super) fn stored(&self, storage: &mut Storage<'_>, accessor: &str) -> Result<Option<SecretId>, BarrierError> {
        storage.get_json(&self.row(accessor))
    }

    /// Loads a secret ID by accessor, unless it has expired.
    pub(super) fn named(&self, storage: &mut Storage<'_>, accessor: &str, now: Timestamp) -> Result<Option<SecretId>, BarrierError> {
        let result = self.stored(storage, accessor)?;
        Ok(result.filter(|result| result.expires_ms.is_none_or(|expires| now.0 < expires)))
    }

    /// Loads a secret ID by value, after its accessor, unless it has expired.
    pub(super) fn find(
        &self,
        storage: &mut Storage<'_>,
        hashes: &Hashes,
        id: &str,
        now: Timestamp,
    ) -> Result<Option<(String, SecretId)>, BarrierError> {
        if id.len() > BYTES_MAX {
            return Ok(None);
        }
        let accessor = hashes.secret_id(&self.role_uid, id).accessor();
        let result = self.named(storage, &accessor, now)?;
        let result = result.filter(|result| hashes.is_secret_id(&self.role_uid, id, &result.hash));
        match (result, &self.former_key) {
            (Some(result), _) => Ok(Some((accessor, result))),
            (None, Some(key)) => self.find_former(storage, &key.sign_hex(id.as_bytes()), now),
            (None, None) => Ok(None),
        }
    }

    /// Loads a secret ID by the hash that it had in Vault or OpenBao.
    fn find_former(&self, storage: &mut Storage<'_>, hash: &str, now: Timestamp) -> Result<Option<(String, SecretId)>, BarrierError> {
        let Some(accessor) = storage.get_json::<String>(&(self.former_folder() + hash))? else { return Ok(None) };
        Ok(self.named(storage, &accessor, now)?.map(|result| (accessor, result)))
    }

    /// Lists accessors, including those of recently expired secret IDs.
    pub(super) fn list(&self, storage: &mut Storage<'_>, page: &coffer_sdk::Page) -> Result<Vec<String>, BarrierError> {
        storage.list(&self.folder(), page)
    }

    /// Writes a secret ID and its expiration.
    pub(super) fn add(&self, storage: &mut Storage<'_>, accessor: &str, secret_id: &SecretId) {
        if let Some(expires) = secret_id.expires_ms {
            storage.put_json(&self.due_row(expires, accessor), &true);
        }
        if secret_id.is_former {
            storage.put_json(&(self.former_folder() + &secret_id.hash), &accessor);
        }
        storage.put_json(&self.row(accessor), secret_id);
    }

    /// Deletes a secret ID.
    pub(super) fn remove(&self, storage: &mut Storage<'_>, accessor: &str, secret_id: &SecretId) {
        if let Some(expires) = secret_id.expires_ms {
            storage.delete(&self.due_row(expires, accessor));
        }
        if secret_id.is_former {
            storage.delete(&(self.former_folder() + &secret_id.hash));
        }
        storage.delete(&self.row(accessor));
        storage.mark_critical();
    }

    /// Decrements the remaining uses, and deletes the secret ID after the last one.
    pub(super) fn take_use(&self, storage: &mut Storage<'_>, accessor: &str, secret_id: &SecretId, now: Timestamp) {
        match secret_id.num_uses {
            0 => {}
            1 => self.remove(storage, accessor, secret_id),
            left => storage.put_json(&self.row(accessor), &SecretId { num_uses: left - 1, updated_ms: now.0, ..secret_id.clone() }),
        }
    }

    /// Deletes at most `most` secret IDs of a deleted role, and returns how many. Their expiration rows are deleted when they are due.
    pub(super) fn clear(&self, storage: &mut Storage<'_>, most: usize) -> Result<usize, BarrierError> {
        let mut count = 0;
        for folder in [self.folder(), self.former_folder()] {
            let names = storage.list(&folder, &Page { after: None, limit: most - count })?;
            names.iter().for_each(|name| storage.delete(&format!("{folder}{name}")));
            count += names.len();
        }
        Ok(count)
    }
}
