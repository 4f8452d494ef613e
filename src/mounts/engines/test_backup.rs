//! Moves a mount in from a backup with given rows: those that Vault has written (`tests/vault_rows`), or rows of a test. Auth methods use
//! this module too.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use coffer_sdk::Operation::Read;
use coffer_sdk::harness::Harness;
use coffer_sdk::migrate::{ImportSink, MountImport};
use coffer_sdk::{EngineKind, LeaseSpec, Storage, base64};
use coffer_types::{Secret, Timestamp, object};
use coffer_vault_backup::{Backup, BackupError, MigrationReport, MountEntry, SealKey};

/// Unseal key, root key and data key.
const KEY: [u8; 32] = [7; 32];
const ROWS: &str = "logical/m/";
/// Stands for [`LONG_TEXT_BYTES`] times `x` in recorded rows.
const LONG_TEXT: &[u8] = b"<long>";
pub const LONG_TEXT_BYTES: usize = 1_400_000;

/// Encrypts a row: term, version, nonce, ciphertext.
fn encrypt(row: &str, mut data: Vec<u8>) -> Vec<u8> {
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &KEY).unwrap());
    key.seal_in_place_append_tag(Nonce::assume_unique_for_key([0; 12]), Aad::from(row), &mut data).unwrap();
    [&[0, 0, 0, 1, 2][..], &[0; 12], &data].concat()
}

/// Writes a row as the storage `file` does.
fn write(root: &Path, row: &str, value: &[u8]) {
    let (folder, name) = row.rsplit_once('/').unwrap();
    fs::create_dir_all(root.join(folder)).unwrap();
    fs::write(root.join(folder).join(format!("_{name}")), json!({ "Value": base64::encode(value) }).to_string()).unwrap();
}

struct HarnessSink<'h>(&'h mut Harness, &'h EngineKind);

impl ImportSink for HarnessSink<'_> {
    fn write(&mut self, write: &mut dyn FnMut(&mut Storage<'_>)) -> Result<(), BackupError> {
        let Self(harness, kind) = self;
        let mut txn = harness.begin();
        write(&mut txn.storage(&harness.mount.id, harness.mount.scope, kind.local));
        assert!(harness.commit(txn));
        Ok(())
    }
}

/// Moves in `rows`, an object with the rows of a mount by name. Returns the notes of the report, and checks that all rows were read.
pub fn migrate(harness: &mut Harness, kind: &EngineKind, rows: Value) -> Vec<String> {
    let rows = object(rows).into_iter().map(|(name, value)| (name, value.to_string().into_bytes())).collect();
    let report = migrate_rows(harness, kind, rows);
    report.notes.keys().map(|note| format!("{}: {}", note.subject, note.text)).collect()
}

fn migrate_rows(harness: &mut Harness, kind: &EngineKind, rows: Vec<(String, Vec<u8>)>) -> MigrationReport {
    let backend_aware_uuid = rows.iter().find_map(|(name, _)| name.strip_suffix("/upgrading")).unwrap_or_default().to_owned();
    let options = Some(harness.mount.options.clone());
    let (folder, key) = (tempfile::tempdir().unwrap(), base64::encode(&KEY));
    let keyring = json!({ "MasterKey": key, "Keys": [{ "Term": 1, "Value": key }] });
    write(folder.path(), "core/seal-config", br#"{"type": "shamir", "secret_shares": 1, "secret_threshold": 1}"#);
    write(folder.path(), "core/keyring", &encrypt("core/keyring", keyring.to_string().into_bytes()));
    for (name, value) in rows {
        let row = [ROWS, &name].concat();
        write(folder.path(), &row, &encrypt(&row, value));
    }
    let seed = Secret::new(KEY.to_vec());
    let backup = Backup::open(folder.path(), &mut |_| {}).unwrap().unseal(SealKey::Keys(std::slice::from_ref(&seed))).unwrap();
    let (mount, engine, now) = (harness.mount.clone(), harness.engine.clone(), harness.now);
    let (mut report, connections) = (MigrationReport::default(), harness.connector.called().len());
    kind.migrate.unwrap()(&mut MountImport {
        backup: &backup,
        entry: &MountEntry { rows: ROWS.to_owned(), backend_aware_uuid, options, ..MountEntry::default() },
        path: "test/",
        mount: &mount,
        engine: engine.as_ref(),
        seed: &seed,
        now,
        report: &mut report,
        sink: &mut HarnessSink(harness, kind),
    })
    .unwrap();
    assert_eq!(harness.connector.called().len(), connections, "a move contacts no server");
    assert_eq!(backup.unread().map(Result::unwrap).find(|row| row.starts_with(ROWS)), None);
    report
}

/// Translates the data of a lease.
pub fn moved_lease(kind: &EngineKind, secret_type: &str, data: Value) -> Option<LeaseSpec> {
    kind.migrate_lease.unwrap()(secret_type, object(data)).map(|internal| LeaseSpec { internal, ..LeaseSpec::default() })
}

/// A mount that Vault has written.
#[derive(Deserialize)]
pub struct RecordedMount {
    #[serde(rename = "type")]
    kind: String,
    options: BTreeMap<String, String>,
    /// Texts, or objects with `base64`.
    rows: BTreeMap<String, Value>,
    /// Responses of Vault by path.
    reads: BTreeMap<String, Map<String, Value>>,
    facts: Value,
    /// Time of the recording, in seconds since 1970.
    time: u64,
}

/// A recorded mount after its move.
pub struct MovedMount {
    pub harness: Harness,
    pub report: MigrationReport,
    /// Credentials and ciphertexts that Vault has issued.
    pub facts: Value,
}

fn recorded_file(name: &str) -> String {
    fs::read_to_string(Path::new("../../../tests/vault_rows").join(name)).unwrap()
}

/// Returns the mounts of a class: `engines` or `auth`.
pub fn recorded_mounts(class: &str) -> BTreeMap<String, RecordedMount> {
    serde_json::from_str(&recorded_file(&format!("{class}.json"))).unwrap()
}

impl RecordedMount {
    pub fn move_in(&self, kinds: &[&EngineKind]) -> MovedMount {
        let kind = kinds.iter().find(|kind| kind.is_called(&self.kind)).unwrap();
        let options: Vec<_> = self.options.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        let mut harness = Harness::new(kind, &options);
        harness.now = Timestamp::from_secs(self.time + 1);
        let report = migrate_rows(&mut harness, kind, self.rows.iter().map(|(name, value)| (name.clone(), row_bytes(value))).collect());
        MovedMount { harness, report, facts: self.facts.clone() }
    }
}

fn row_bytes(value: &Value) -> Vec<u8> {
    let bytes = value.as_str().map_or_else(|| base64::decode(value["base64"].as_str().unwrap()).unwrap(), Vec::from);
    match bytes.windows(LONG_TEXT.len()).position(|part| part == LONG_TEXT) {
        Some(at) => [&bytes[..at], &b"x".repeat(LONG_TEXT_BYTES), &bytes[at + LONG_TEXT.len()..]].concat(),
        None => bytes,
    }
}

/// Moves in all mounts of a class. The notes of the reports, and the fields whose values differ from Vault's, must be the lines of
/// `CLASS-differences.txt`.
pub async fn check_differences(class: &str, kinds: &[&EngineKind]) {
    let (mounts, mut lines) = (recorded_mounts(class), Vec::new());
    for kind in kinds.iter().filter(|kind| kind.migrate.is_some() && kind.name != "oidc") {
        assert!(mounts.values().any(|mount| kind.is_called(&mount.kind)), "record a mount of type {}", kind.name);
    }
    for (name, mount) in mounts {
        let MovedMount { mut harness, report, .. } = mount.move_in(kinds);
        for note in report.notes.keys() {
            let subject = note.subject.replacen("test", &name, 1);
            // Ids are random.
            let subject = subject.split_once("/key/").map_or_else(|| subject.clone(), |(mount, _)| format!("{mount}/key/ID"));
            lines.push(format!("{:?} {subject}: {}", note.kind, note.text));
        }
        for (path, expected) in mount.reads {
            let data = harness.call(Read, &path, Value::Null).await.map(|reply| reply.body);
            let Ok(coffer_sdk::Body::Data(data)) = data else {
                lines.push(format!("{name}/{path} is missing"));
                continue;
            };
            for (field, expected) in expected {
                let actual = data.get(&field).unwrap_or(&Value::Null);
                if comparable(actual) != comparable(&expected) {
                    lines.push(format!("{name}/{path}: {field} is {actual}, not {expected}"));
                }
            }
        }
    }
    let expected = recorded_file(&format!("{class}-differences.txt"));
    let expected: Vec<&str> = expected.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    assert!(lines == expected, "{class}-differences.txt differs from:\n{}", lines.join("\n"));
}

/// Returns a value without the differences that clients ignore: kinds of empty values, final line breaks, fractions of seconds.
fn comparable(value: &Value) -> Value {
    let value = match value {
        Value::String(text) => Timestamp::parse_rfc3339(text).map_or_else(|| text.trim_end().into(), |time| time.secs().into()),
        Value::Array(items) => items.iter().map(comparable).collect(),
        Value::Object(fields) => {
            fields.iter().map(|(name, value)| (name, comparable(value))).filter(|(_, value)| !value.is_null()).collect()
        }
        other => other.clone(),
    };
    if [json!(""), json!(0), json!(false), json!([]), json!({})].contains(&value) { Value::Null } else { value }
}
