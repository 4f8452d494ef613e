//! Moves a mount in from a backup with given rows: for engines that OpenBao, which wrote the sample backups, doesn't have.

use std::fs;
use std::path::Path;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use serde_json::{Value, json};

use coffer_migrate::{Backup, BackupError, MigrationReport, MountEntry, SealKey};
use coffer_sdk::harness::Harness;
use coffer_sdk::migrate::{ImportSink, MountImport};
use coffer_sdk::{EngineKind, LeaseSpec, Storage, base64};
use coffer_types::{Secret, object};

/// Unseal key, root key and data key.
const KEY: [u8; 32] = [7; 32];
const ROWS: &str = "logical/m/";

/// Encrypts a row: term, version, nonce, ciphertext.
fn encrypt(row: &str, value: &Value) -> Vec<u8> {
    let (key, mut data) = (LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &KEY).unwrap()), value.to_string().into_bytes());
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
    let (folder, key) = (tempfile::tempdir().unwrap(), base64::encode(&KEY));
    let keyring = json!({ "MasterKey": key, "Keys": [{ "Term": 1, "Value": key }] });
    write(folder.path(), "core/seal-config", br#"{"type": "shamir", "secret_shares": 1, "secret_threshold": 1}"#);
    write(folder.path(), "core/keyring", &encrypt("core/keyring", &keyring));
    for (name, value) in object(rows) {
        let row = [ROWS, &name].concat();
        write(folder.path(), &row, &encrypt(&row, &value));
    }
    let seed = Secret::new(KEY.to_vec());
    let backup = Backup::open(folder.path(), &mut |_| {}).unwrap().unseal(SealKey::Keys(std::slice::from_ref(&seed))).unwrap();
    let (mount, engine, now) = (harness.mount.clone(), harness.engine.clone(), harness.now);
    let (mut report, connections) = (MigrationReport::default(), harness.connector.called().len());
    kind.migrate.unwrap()(&mut MountImport {
        backup: &backup,
        entry: &MountEntry { rows: ROWS.to_owned(), ..MountEntry::default() },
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
    report.notes.keys().map(|note| format!("{}: {}", note.subject, note.text)).collect()
}

/// Translates the data of a lease.
pub fn moved_lease(kind: &EngineKind, secret_type: &str, data: Value) -> Option<LeaseSpec> {
    kind.migrate_lease.unwrap()(secret_type, object(data)).map(|internal| LeaseSpec { internal, ..LeaseSpec::default() })
}
