//! Reads diverged writes by API path, in pages.

use std::sync::Arc;

use serde_json::{Map, Value, json};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::base::keys;
use coffer_barrier::{BarrierError, Keyring, decrypt_value};
use coffer_state_machine::decode_record;
use coffer_storage::ReadView;
use coffer_types::limits::PAGE_NAMES_MAX;
use coffer_types::{KeyPrefix, RowKey, Secret, Timestamp};

/// The diverged writes of one path.
#[derive(Debug)]
pub(super) struct DivergedPath {
    /// The API path, such as `secret/data/app`.
    pub path: String,
    /// The rows of the path, the latest last. With several abandoned histories, a row may occur several times.
    pub rows: Vec<DivergedRow>,
}

/// The last write of one row.
#[derive(Debug)]
pub(super) struct DivergedRow {
    /// Key of the stored copy.
    pub kept_at: RowKey,
    /// Key of the original row.
    pub key: RowKey,
    /// When it was written.
    pub at: Timestamp,
    /// The written value; `None` for a deletion.
    pub value: Option<Secret<Vec<u8>>>,
}

/// Selects a page of paths.
#[derive(Clone, Debug, Default)]
pub(super) struct PageQuery {
    /// Only paths after this one.
    pub after: Option<String>,
    /// Maximum number of paths.
    pub limit: usize,
    /// Number of bytes after which no further path is added.
    pub bytes_max: usize,
}

impl PageQuery {
    /// A page that fits into one response.
    pub fn page(after: Option<String>) -> Self {
        Self { after, limit: PAGE_NAMES_MAX, bytes_max: coffer_types::limits::BATCH_BYTES_MAX }
    }
}

/// Returns the next paths.
///
/// # Errors
/// If they cannot be read.
pub(super) fn page(reader: &dyn ReadView, keyring: &Keyring, query: &PageQuery) -> Result<Vec<DivergedPath>, BarrierError> {
    let mut paths: Vec<DivergedPath> = Vec::new();
    // After all rows of that path, and before those of paths below it.
    let mut after = query.after.as_ref().map(|path| Arc::from(format!("{}{path}\n\u{10ffff}", keys::diverged().path)));
    let mut bytes = 0;
    loop {
        let names = reader.list(&keys::diverged(), after.as_deref(), PAGE_NAMES_MAX)?;
        for name in &names {
            let Some((path, _)) = keys::diverged_from(name) else { continue };
            if paths.last().is_none_or(|item| item.path != path) {
                if paths.len() == query.limit || bytes > query.bytes_max {
                    return Ok(paths);
                }
                paths.push(DivergedPath { path: path.to_owned(), rows: Vec::new() });
            }
            let row = open(reader, keyring, RowKey::node(name.clone()))?;
            bytes += row.value.as_ref().map_or(0, |value| value.expose().len());
            if let Some(item) = paths.last_mut() {
                let position = item.rows.partition_point(|known| known.at <= row.at);
                item.rows.insert(position, row);
            }
        }
        match names.last() {
            Some(last) if names.len() == PAGE_NAMES_MAX => after = Some(last.clone()),
            _ => return Ok(paths),
        }
    }
}

/// Returns the diverged writes of `path`; `None` if there are none.
///
/// # Errors
/// If they cannot be read.
pub(super) fn one(reader: &dyn ReadView, keyring: &Keyring, path: &str) -> Result<Option<DivergedPath>, BarrierError> {
    let under = KeyPrefix::new(keys::diverged().scope, format!("{}{path}\n", keys::diverged().path));
    let names = reader.list(&under, None, PAGE_NAMES_MAX)?;
    let mut rows = names.into_iter().map(|name| open(reader, keyring, RowKey::node(name))).collect::<Result<Vec<DivergedRow>, _>>()?;
    rows.sort_by_key(|row| row.at);
    Ok((!rows.is_empty()).then(|| DivergedPath { path: path.to_owned(), rows }))
}

fn open(reader: &dyn ReadView, keyring: &Keyring, kept_at: RowKey) -> Result<DivergedRow, BarrierError> {
    let damaged = || BarrierError::Damaged(kept_at.clone());
    let stored = reader.get(&kept_at)?.ok_or_else(damaged)?;
    let record = decode_record(&stored.value).map_err(|_| damaged())?;
    let op = record.ops.first().ok_or_else(damaged)?;
    let key = op.key().clone();
    let value = op.value().map(|value| decrypt_value(keyring, op.key(), value)).transpose()?;
    Ok(DivergedRow { kept_at, key, at: record.at, value })
}

impl DivergedPath {
    /// Time of the last write.
    pub fn written(&self) -> Timestamp {
        self.rows.last().map(|row| row.at).unwrap_or_default()
    }

    /// The last write of each of its rows.
    pub fn latest(&self) -> impl Iterator<Item = &DivergedRow> {
        let rows = &self.rows;
        rows.iter().enumerate().filter(|(n, row)| !rows[n + 1..].iter().any(|later| later.key == row.key)).map(|(_, row)| row)
    }

    /// Removes and returns the selected values that a later, different value of their row hides. They are from another history, so the
    /// later one was not derived from them.
    pub fn take_hidden(&mut self, is_selected: impl Fn(&RowKey) -> bool) -> Option<Self> {
        let is_hidden = |row: &&DivergedRow| {
            let latest = self.rows.iter().rfind(|later| later.key == row.key).and_then(|later| later.value.as_ref());
            latest.zip(row.value.as_ref()).is_some_and(|(latest, value)| latest.expose() != value.expose())
        };
        let hidden: Vec<RowKey> =
            self.rows.iter().filter(|row| is_selected(&row.key)).filter(is_hidden).map(|row| row.kept_at.clone()).collect();
        let rows: Vec<DivergedRow> = self.rows.extract_if(.., |row| hidden.contains(&row.kept_at)).collect();
        (!rows.is_empty()).then(|| Self { path: self.path.clone(), rows })
    }

    /// Response data with the values: as JSON if they are, else in base64.
    pub fn to_response_data(&self) -> Value {
        let rows = self.rows.iter().map(|row| {
            let mut data = Map::from_iter([
                ("row".to_owned(), json!(row.key.path.split_once('/').map_or("", |(_, name)| name))),
                ("written".to_owned(), json!(row.at.rfc3339())),
                ("deleted".to_owned(), json!(row.value.is_none())),
            ]);
            if let Some(value) = &row.value {
                let (name, value) = match serde_json::from_slice::<Value>(value.expose()) {
                    Ok(value) => ("value", value),
                    Err(_) => ("value_base64", json!(STANDARD.encode(value.expose()))),
                };
                data.insert(name.to_owned(), value);
            }
            Value::Object(data)
        });
        json!({ "written": self.written().rfc3339(), "rows": rows.collect::<Vec<_>>() })
    }
}
