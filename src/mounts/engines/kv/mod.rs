//! `kv`: static secrets. Version 1 stores one JSON object per path; version 2 stores versions of it, with compare-and-set.

mod migrate;
#[cfg(test)]
mod moved_tests;
mod search;
mod secret_data;
mod v1;
mod v1_upgrade;
mod v2;
mod walk;

use std::collections::BTreeMap;
use std::sync::Arc;

use coffer_sdk::undo::{HistoryRows, Phase, RowKind, Undo, UndoOutcome, purge_if_deleted, restore_row};
use coffer_sdk::{Backend, EngineError, EngineKind, Mount, MountClass, Storage, open};
use coffer_types::Timestamp;

/// The kind `kv`. The mount option `version` selects the version.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    after_hand_over,
    api_path,
    former_name: Some("generic"),
    secrets: Some(|mount| if is_version_2(mount) { "metadata/" } else { PLAIN }),
    migrate: Some(migrate::migrate),
    is_self_contained: true,
    ..EngineKind::new("kv", MountClass::Secret, open_version)
};

const HISTORY: HistoryRows = &[
    (PLAIN, RowKind::Object(Phase::Data, undo_plain)),
    ("metadata/", RowKind::Object(Phase::Data, v2::undo::restore_secret)),
    ("version/", RowKind::Version),
    // Before the secrets, whose new versions depend on it.
    ("config", RowKind::Object(Phase::Keys, v2::undo::restore_config)),
    (v1_upgrade::SINCE, RowKind::Part),
];

fn undo_plain(undo: &mut Undo<'_>) -> Result<UndoOutcome, EngineError> {
    if is_version_2(undo.mount) {
        return v2::undo::restore_upgraded_secret(undo);
    }
    v1_upgrade::check_not_upgraded(&mut undo.current)?;
    restore_row(undo)
}

fn after_hand_over(row: &str, storage: &mut Storage<'_>, _: Timestamp) {
    if row.starts_with("version/") || row.starts_with(PLAIN) && v1_upgrade::check_not_upgraded(storage).is_err() {
        purge_if_deleted(row, storage);
    }
}

fn is_version_2(mount: &Mount) -> bool {
    has_version_2(&mount.options)
}

fn has_version_2(options: &BTreeMap<String, String>) -> bool {
    options.get("version").is_some_and(|version| version == "2")
}

fn open_version(mount: Mount) -> Arc<dyn Backend> {
    if is_version_2(&mount) { open(v2::KvV2::default(), v2::ENDPOINTS) } else { open(v1::KvV1, v1::ENDPOINTS) }
}

/// Returns the API path of a row. Version 2 has a row with the metadata of a secret, and one for each version.
fn api_path(mount: &Mount, row: &str) -> String {
    let version = row.strip_prefix("version/").and_then(|rest| rest.rsplit_once('/')).map(|(path, _)| path);
    match (is_version_2(mount), row.strip_prefix(PLAIN)) {
        (false, plain) => plain.unwrap_or(row).to_owned(),
        (true, plain) => match plain.or_else(|| row.strip_prefix("metadata/")).or(version) {
            Some(path) => format!("data/{path}"),
            None if row == v1_upgrade::SINCE => "config".to_owned(),
            None => row.to_owned(),
        },
    }
}

/// Prefix of the rows of version 1, which version 2 distinguishes from its own.
const PLAIN: &str = "plain/";

/// Returns the row of the secret at `path` in version 1.
fn plain_name(path: &str) -> String {
    [PLAIN, path].concat()
}

/// Returns the path of a folder with its final slash. Listings may omit the slash.
fn as_folder(path: &str) -> String {
    if path.is_empty() || path.ends_with('/') { path.to_owned() } else { format!("{path}/") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_sdk::harness::Harness;

    #[test]
    fn rows_have_the_api_path_of_their_secret() {
        let check = |version: &str, row: &str, expected: &str| {
            let mount = Harness::new(&KIND, &[("version", version)]).mount;
            assert_eq!(api_path(&mount, row), expected, "{version} {row}");
        };
        check("1", "plain/a/b", "a/b");
        check("2", "plain/a/b", "data/a/b");
        check("2", "metadata/a/b", "data/a/b");
        check("2", "version/a/b/12", "data/a/b");
        check("2", "config", "config");
        check("2", "version-2-since", "config");
    }
}
