//! Lists the credentials of a mount that rotate. A restore keeps them, because it doesn't roll back their external systems.

use serde_json::Value;

use super::job::RotationJob;
use super::{CredentialFields, RootCredential};
use crate::{BarrierError, Storage};

const STATIC_ROLE: CredentialFields = CredentialFields::new("username", "password");

/// A configuration or static role with a credential.
pub struct StoredCredential {
    /// Name of the row.
    pub row: String,
    /// Rows of its schedule.
    pub job_rows: Vec<String>,
    /// Whether it is a root credential that only Coffer has.
    pub is_irreplaceable: bool,
    fields: CredentialFields,
    value: Value,
}

impl StoredCredential {
    /// Reports whether another version of the row has the same credential, and the same next ones of an unfinished rotation.
    pub fn is_in(&self, other: &Value) -> bool {
        let mut next = self.value.as_object().into_iter().flatten().filter(|(name, _)| name.starts_with("next_"));
        self.fields.in_row(other) == self.fields.in_row(&self.value) && next.all(|(name, value)| other[name] == *value)
    }
}

fn rows_below(folder: &str, storage: &mut Storage<'_>) -> Result<Vec<String>, BarrierError> {
    let (mut rows, mut folders) = (Vec::new(), vec![folder.to_owned()]);
    while let Some(folder) = folders.pop() {
        for name in storage.list_all(&folder)? {
            let path = format!("{folder}{name}");
            if name.ends_with('/') {
                folders.push(path);
            } else {
                rows.push(path);
            }
        }
    }
    Ok(rows)
}

pub(super) fn config_rows(engine: &dyn RootCredential, storage: &mut Storage<'_>) -> Result<Vec<String>, BarrierError> {
    match engine.config_pattern().split_once(':') {
        Some((folder, _)) => rows_below(folder, storage),
        None => Ok(vec![engine.config_pattern().to_owned()]),
    }
}

/// Returns all credentials of a mount.
///
/// # Errors
/// If storage fails.
pub fn stored_credentials(engine: &dyn RootCredential, storage: &mut Storage<'_>) -> Result<Vec<StoredCredential>, BarrierError> {
    let configs = config_rows(engine, storage)?;
    let roles = engine.static_roles().map(|folder| rows_below(folder, storage)).transpose()?.unwrap_or_default();
    let rows = configs.into_iter().map(|row| (row, engine.fields())).chain(roles.into_iter().map(|row| (row, STATIC_ROLE)));
    let mut credentials = Vec::new();
    for (row, fields) in rows {
        let value: Value = storage.get_json(&row)?.unwrap_or_default();
        let Some(current) = fields.in_row(&value) else { continue };
        let job = RotationJob::load(storage, &row)?;
        let job_rows = job.iter().flat_map(|job| job.rows(&row)).collect();
        let is_irreplaceable = job.is_some_and(|job| job.has_generated(&current));
        credentials.push(StoredCredential { row, job_rows, is_irreplaceable, fields, value });
    }
    Ok(credentials)
}
