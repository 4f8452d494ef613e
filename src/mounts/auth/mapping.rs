//! `users/` and `groups/`: maps users and groups of an external system to policies.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::token_fields;
use coffer_sdk::migrate::MountImport;
use coffer_sdk::{BarrierError, Call, EngineError, Field, FieldType, Fields, Reply, Storage};
use coffer_vault_backup::BackupError;

/// Row prefixes of users and groups.
pub(super) const USERS: &str = "user/";
pub(super) const GROUPS: &str = "group/";

const POLICIES: Field = Field::new("policies", FieldType::List, "Policies of the issued tokens.");
pub(super) const OF_GROUPS: Fields = Fields::Typed(&[&[POLICIES]]);
pub(super) const OF_USERS: Fields =
    Fields::Typed(&[&[POLICIES, Field::new("groups", FieldType::List, "Groups of the user, in addition to those that the login finds.")]]);

/// Converts a name to that of its row.
pub(super) type FoldNameFn<'f> = &'f dyn Fn(&str) -> String;

/// Folds a name that is case-insensitive.
pub(super) fn folded(name: &str) -> String {
    name.to_lowercase()
}

/// Policies of a user or group.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct PolicyMapping {
    pub(super) policies: Vec<String>,
    /// Users only: groups in addition to those of the external system.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) groups: BTreeSet<String>,
    /// Both lists as they were written, if a name has capitals.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    spelling: Option<Box<Self>>,
}

impl PolicyMapping {
    fn new(policies: Vec<String>, groups: Vec<String>, folded: FoldNameFn<'_>) -> Result<Self, EngineError> {
        let groups: BTreeSet<String> = groups.into_iter().filter(|name| !name.is_empty()).collect();
        let has_capitals = policies.iter().chain(&groups).any(|name| name.contains(char::is_uppercase));
        Ok(Self {
            policies: token_fields::policies(&policies)?,
            groups: groups.iter().map(|name| folded(name)).collect(),
            spelling: has_capitals.then(|| Box::new(Self { policies, groups, spelling: None })),
        })
    }

    /// Returns the names as they were written.
    pub(super) fn into_spelled(mut self) -> Self {
        self.spelling.take().map_or(self, |spelled| *spelled)
    }

    pub(super) fn load(storage: &mut Storage<'_>, folder: &str, name: &str) -> Result<Option<Self>, BarrierError> {
        storage.get_json(&[folder, name].concat())
    }
}

/// Returns the policies of a user and of `groups`, and the groups that have policies. All names are those of rows.
pub(super) fn resolve_policies<'g>(
    storage: &mut Storage<'_>,
    user: &str,
    groups: &'g BTreeSet<String>,
) -> Result<(BTreeSet<String>, Vec<&'g String>), EngineError> {
    let mut policies: BTreeSet<String> = PolicyMapping::load(storage, USERS, user)?.unwrap_or_default().policies.into_iter().collect();
    let mut granting = Vec::new();
    for group in groups {
        if let Some(mapping) = PolicyMapping::load(storage, GROUPS, group)? {
            policies.extend(mapping.policies);
            granting.push(group);
        }
    }
    Ok((policies, granting))
}

/// Returns the row of the name in the path.
fn row(folder: &str, folded: FoldNameFn<'_>, call: &Call<'_>) -> Result<String, EngineError> {
    match call.captures.get("name").trim() {
        "" => Err(EngineError::invalid("missing name")),
        name => Ok([folder, &folded(name)].concat()),
    }
}

/// Replaces the mapping. Omitted fields become empty.
pub(super) fn write(folder: &str, folded: FoldNameFn<'_>, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let row = row(folder, folded, call)?;
    let given = |field: &str| call.data().texts(field).map(Option::unwrap_or_default);
    let groups = if folder == USERS { given("groups")? } else { Vec::new() };
    storage.put_json(&row, &PolicyMapping::new(given("policies")?, groups, folded)?);
    Ok(Reply::empty())
}

/// Returns the policies, and the groups of a user as one text.
pub(super) fn read(folder: &str, folded: FoldNameFn<'_>, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    read_as(folder, folded, call, storage, |PolicyMapping { policies, groups, .. }| match folder {
        USERS => json!({ "groups": Vec::from_iter(groups).join(","), "policies": policies }),
        _ => json!({ "policies": policies }),
    })
}

/// Returns the data that `render` creates from the mapping.
pub(super) fn read_as(
    folder: &str,
    folded: FoldNameFn<'_>,
    call: &Call<'_>,
    storage: &mut Storage<'_>,
    render: impl FnOnce(PolicyMapping) -> Value,
) -> Result<Reply, EngineError> {
    Ok(storage.get_json(&row(folder, folded, call)?)?.map_or_else(Reply::not_found, |mapping| Reply::json(render(mapping))))
}

pub(super) fn delete(folder: &str, folded: FoldNameFn<'_>, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    storage.delete(&row(folder, folded, call)?);
    Ok(Reply::empty())
}

/// Mapping in a backup of Vault or OpenBao.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct SourceMapping {
    policies: Option<Vec<String>>,
    groups: Option<Vec<String>>,
}

/// Moves in the mappings from Vault and OpenBao, whose rows have the same names.
pub(super) fn migrate(import: &mut MountImport<'_>, folded: FoldNameFn<'_>) -> Result<(), BackupError> {
    for (folder, path, objects) in [(USERS, "users/", "users"), (GROUPS, "groups/", "groups of users")] {
        let (backup, rows) = (import.backup, format!("{}{folder}", import.entry.rows));
        for row in backup.scan(&rows) {
            let row = row?;
            let name = row.key[rows.len()..].to_owned();
            let source: SourceMapping = row.json()?;
            match PolicyMapping::new(source.policies.unwrap_or_default(), source.groups.unwrap_or_default(), folded) {
                Ok(mapping) => {
                    import.write(|storage| storage.put_json(&[folder, &folded(&name)].concat(), &mapping))?;
                    import.report.carry(objects);
                }
                Err(error) => import.lose(&[path, &name].concat(), error),
            }
        }
    }
    Ok(())
}

/// Returns the API path of a row.
pub(super) fn api_path(row: &str) -> String {
    match row.split_once('/') {
        Some(("user", name)) => format!("users/{name}"),
        Some(("group", name)) => format!("groups/{name}"),
        _ => row.to_owned(),
    }
}
