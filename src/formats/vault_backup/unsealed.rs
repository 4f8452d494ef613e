//! Decrypted access to the rows of a backup.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use serde::de::DeserializeOwned;
use serde_json::Value;

use super::ledger::{Ledger, RowCounts, RowOutcome};
use super::read_rows::ReadRows;
use super::row_file::{EncryptedRow, RowFile};
use super::seal::UnsealedKeys;
use super::{BackupError, KeyRotation, MigrationReport, SealConfig, compression};
use coffer_crypto::{OsEntropy, shamir};
use coffer_types::Secret;

/// Most damaged rows that can be left out.
const DAMAGED_MAX: usize = 100;

/// Decrypted row.
#[derive(Clone, Debug)]
pub struct Row {
    /// Key of the row.
    pub key: String,
    /// Plaintext.
    pub value: Secret<Vec<u8>>,
}

/// Backup whose rows can be decrypted. Records which rows were read ([`Self::unread`]).
pub struct UnsealedBackup {
    rows: RowFile,
    keys: UnsealedKeys,
    read: ReadRows,
    ledger: Ledger,
    translated: AtomicU64,
    damaged: BTreeMap<String, String>,
    /// Plaintexts instead of those of the backup.
    replaced: BTreeMap<String, Secret<Vec<u8>>>,
}

impl fmt::Debug for UnsealedBackup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UnsealedBackup").field("rows", &self.rows.count()).finish_non_exhaustive()
    }
}

impl UnsealedBackup {
    pub(super) fn new(rows: RowFile, keys: UnsealedKeys) -> Self {
        Self {
            ledger: Ledger::new(rows.count()),
            rows,
            keys,
            read: ReadRows::default(),
            translated: AtomicU64::new(0),
            damaged: BTreeMap::new(),
            replaced: BTreeMap::new(),
        }
    }

    /// Returns the unseal key, or with auto-unseal the recovery key, and the number of its shares. The shares remain valid in a cluster with
    /// this key.
    ///
    /// # Errors
    /// If the server had no recovery key.
    pub fn unseal_key(&self) -> Result<(&Secret<Vec<u8>>, &SealConfig), BackupError> {
        let missing =
            || BackupError::Keys("the old server had no recovery keys: create some there (operator rekey -target=recovery)".to_owned());
        self.keys.unseal_key.as_ref().map(|(key, shares)| (key, shares)).ok_or_else(missing)
    }

    /// Splits [`Self::unseal_key`] into enough new shares to unseal a node. With auto-unseal, the operator has entered none.
    ///
    /// # Errors
    /// If the server had no recovery key.
    pub fn unseal_shares(&self) -> Result<Vec<Secret<Vec<u8>>>, BackupError> {
        let (key, config) = self.unseal_key()?;
        let threshold = u8::try_from(config.secret_threshold).unwrap_or_default();
        shamir::split(&OsEntropy, key.expose(), threshold, threshold).map_err(|error| BackupError::Keys(error.to_string()))
    }

    /// Returns the settings of automatic key rotation.
    pub fn key_rotation(&self) -> KeyRotation {
        self.keys.keyring.rotation
    }

    /// Returns the encrypted rows. Reading them is not recorded.
    pub fn rows(&self) -> &RowFile {
        &self.rows
    }

    /// Decrypts the value of a row.
    ///
    /// # Errors
    /// If the row is damaged.
    pub fn decrypt(&self, row: &EncryptedRow) -> Result<Secret<Vec<u8>>, BackupError> {
        self.ledger.begin_row(row.position);
        if let Some(value) = self.replaced.get(&row.key) {
            return Ok(value.clone());
        }
        self.keys.keyring.decrypt_row(&row.key, &row.value)
    }

    /// Leaves out a damaged row from now on. Rows are read as if it was missing.
    ///
    /// # Errors
    /// If too many rows are damaged, or the row is left out already.
    pub fn leave_out(&mut self, row: String, reason: String) -> Result<(), BackupError> {
        if self.damaged.len() == DAMAGED_MAX {
            return Err(BackupError::damaged(format!("more than {DAMAGED_MAX} rows are damaged")));
        }
        match self.damaged.insert(row.clone(), reason.clone()) {
            None => Ok(()),
            Some(_) => Err(BackupError::Row { row, reason }),
        }
    }

    /// Replaces the plaintext of a row.
    pub fn replace(&mut self, row: &str, value: Vec<u8>) {
        self.replaced.insert(row.to_owned(), Secret::new(value));
    }

    /// Returns the rows that are left out, with the reasons.
    pub fn damaged(&self) -> &BTreeMap<String, String> {
        &self.damaged
    }

    /// Returns the decrypted value of `row`.
    ///
    /// # Errors
    /// If the row is damaged.
    pub fn get(&self, row: &str) -> Result<Option<Secret<Vec<u8>>>, BackupError> {
        self.read.add(row);
        self.translated.fetch_add(1, Ordering::Relaxed);
        self.ledger.end_row();
        if self.damaged.contains_key(row) {
            return Ok(None);
        }
        self.rows.find(row)?.map(|row| self.decrypt(&row)).transpose()
    }

    /// Decrypts and decompresses a JSON value. Errors don't contain the value.
    ///
    /// # Errors
    /// If the row is damaged or has another form.
    pub fn json<T: DeserializeOwned>(&self, row: &str) -> Result<Option<T>, BackupError> {
        self.get(row)?.map(|value| parse_json(row, value)).transpose()
    }

    /// Returns the decrypted rows whose keys begin with `prefix`, in ascending order.
    pub fn scan<'b>(&'b self, prefix: &'b str) -> impl Iterator<Item = Result<Row, BackupError>> + 'b {
        self.read.add_all(prefix);
        self.intact_rows(prefix).map(|row| {
            let row = row?;
            self.translated.fetch_add(1, Ordering::Relaxed);
            Ok(Row { value: self.decrypt(&row)?, key: row.key })
        })
    }

    /// Returns the number of rows that were read for the translation, for its progress.
    pub fn translated(&self) -> u64 {
        self.translated.load(Ordering::Relaxed)
    }

    /// Returns the encrypted rows whose keys begin with `prefix`, without those that are left out.
    pub(super) fn intact_rows<'b>(&'b self, prefix: &'b str) -> impl Iterator<Item = Result<EncryptedRow, BackupError>> + 'b {
        self.rows.scan(prefix).filter(|row| !row.as_ref().is_ok_and(|row| self.damaged.contains_key(&row.key)))
    }

    /// Records that the rows whose keys begin with `prefix` are bookkeeping, except those that are read one by one.
    pub fn skip(&self, prefix: &str) {
        self.read.add_all(prefix);
    }

    /// Returns the number of rows whose keys begin with `prefix`, without decrypting them. The caller names these rows in the
    /// report.
    ///
    /// # Errors
    /// If the backup cannot be read.
    pub fn count(&self, prefix: &str) -> Result<usize, BackupError> {
        self.read.add_all(prefix);
        self.ledger.end_row();
        self.rows.scan(prefix).try_fold(0, |count, row| {
            self.ledger.mark(row?.position, RowOutcome::Reported);
            Ok(count + 1)
        })
    }

    /// Records the outcome of a row that was read, but is not carried.
    ///
    /// # Errors
    /// If the backup cannot be read.
    pub fn record(&self, row: &str, outcome: RowOutcome) -> Result<(), BackupError> {
        self.ledger.end_row();
        self.rows.find(row)?.iter().for_each(|row| self.ledger.mark(row.position, outcome));
        Ok(())
    }

    /// Begins a translation. Losses in the returned report are attributed to the rows of this backup.
    pub fn begin_report(&self) -> MigrationReport {
        self.ledger.clear();
        MigrationReport { ledger: self.ledger.clone(), ..MigrationReport::default() }
    }

    /// Returns the key of each row with its outcome. Damaged rows and those of [`Self::unread`] are reported.
    pub fn outcomes(&self) -> impl Iterator<Item = Result<(String, RowOutcome), BackupError>> {
        self.rows.scan("").map(|row| {
            let row = row?;
            let outcome = match self.ledger.outcome(row.position) {
                _ if self.damaged.contains_key(&row.key) || !self.read.contains(&row.key) => RowOutcome::Reported,
                outcome => outcome.unwrap_or(RowOutcome::Bookkeeping),
            };
            Ok((row.key, outcome))
        })
    }

    /// Counts the [`Self::outcomes`].
    ///
    /// # Errors
    /// If the backup cannot be read.
    pub fn count_outcomes(&self) -> Result<RowCounts, BackupError> {
        let mut counts = RowCounts::default();
        for outcome in self.outcomes() {
            match outcome?.1 {
                RowOutcome::Carried => counts.carried += 1,
                RowOutcome::Bookkeeping => counts.bookkeeping += 1,
                RowOutcome::Reported => counts.reported += 1,
            }
        }
        Ok(counts)
    }

    /// Returns the keys of the rows that no call has read.
    pub fn unread(&self) -> impl Iterator<Item = Result<String, BackupError>> {
        self.ledger.end_row();
        self.rows.scan("").filter_map(|row| match row {
            Ok(row) => (!self.read.contains(&row.key)).then_some(Ok(row.key)),
            Err(error) => Some(Err(error)),
        })
    }
}

impl Row {
    /// Decompresses the value, if it is compressed.
    ///
    /// # Errors
    /// If the value is damaged.
    pub fn decompressed(self) -> Result<Self, BackupError> {
        let value = compression::decompress(self.value).map_err(|reason| BackupError::row(&self.key, reason))?;
        Ok(Self { value, ..self })
    }

    /// Decompresses and parses a JSON value. Errors don't contain the value.
    ///
    /// # Errors
    /// If the value has another form.
    pub fn json<T: DeserializeOwned>(self) -> Result<T, BackupError> {
        parse_json(&self.key, self.value)
    }
}

fn parse_json<T: DeserializeOwned>(row: &str, value: Secret<Vec<u8>>) -> Result<T, BackupError> {
    let json = compression::decompress(value).map_err(|reason| BackupError::row(row, reason))?;
    serde_json::from_slice(json.expose()).or_else(|error| {
        let parsed = serde_json::from_slice(json.expose()).and_then(|value| serde_json::from_value(without_nulls(value)));
        // serde's message may quote a secret.
        parsed.map_err(|_| BackupError::UnknownFormat { row: row.to_owned(), column: error.column() })
    })
}

/// Go writes an empty list or map as `null`.
fn without_nulls(value: Value) -> Value {
    match value {
        Value::Object(fields) => {
            fields.into_iter().filter(|(_, field)| !field.is_null()).map(|(name, field)| (name, without_nulls(field))).collect()
        }
        Value::Array(elements) => elements.into_iter().map(without_nulls).collect(),
        other => other,
    }
}
