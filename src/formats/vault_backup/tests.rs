//! Reads the backups in `tests/migrate`, which real servers wrote.

use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::{Backup, BackupError, BackupFormat, MountTable, Namespace, SealKey, Survey, UnsealedBackup, parse_key};
use coffer_snapshot::{Gunzip, TarReader};
use coffer_types::Secret;

fn sample(name: &str) -> PathBuf {
    Path::new("../../../tests/migrate").join(name)
}

fn keys_of(name: &str) -> Value {
    serde_json::from_slice(&fs::read(sample(&format!("{name}.keys.json"))).unwrap()).unwrap()
}

fn keys(texts: &Value) -> Vec<Secret<Vec<u8>>> {
    texts.as_array().unwrap().iter().map(|text| parse_key(text.as_str().unwrap()).unwrap()).collect()
}

fn open(path: &Path) -> Result<Backup, BackupError> {
    Backup::open(path, &mut |_| {})
}

fn unsealed(path: &Path, name: &str) -> UnsealedBackup {
    open(path).unwrap().unseal(SealKey::Keys(&keys(&keys_of(name)["shares_hex"]))).unwrap()
}

/// Unpacks `NAME.tar.gz` into `folder`.
fn unpack(name: &str, folder: &Path) {
    let archive = fs::read(sample(name)).unwrap();
    let mut files = TarReader::new(Gunzip::open(&archive[..]).unwrap().unwrap());
    while let Some(name) = files.next_file().unwrap() {
        let path = folder.join(&name);
        if name.ends_with('/') {
            fs::create_dir_all(path).unwrap();
        } else {
            let mut content = Vec::new();
            files.read_to_end(&mut content).unwrap();
            fs::write(path, content).unwrap();
        }
    }
}

fn survey(backup: &UnsealedBackup) -> Survey {
    backup.survey(&mut |_| {}).unwrap()
}

#[test]
fn snapshots_are_read_completely() {
    for (name, server) in [("bao-2.6.1", "OpenBao 2.6.1"), ("long-lived", "OpenBao 2.7.2")] {
        let seen: Value = serde_json::from_slice(&fs::read(sample(&format!("{name}.seen.json"))).unwrap()).unwrap();
        let backup = unsealed(&sample(&format!("{name}.snap")), name);
        let survey = survey(&backup);
        assert_eq!((&*survey.server, survey.rows), (server, backup.rows().count()));
        let found = backup.mounts(&Namespace::ROOT, MountTable::Secrets).unwrap();
        assert_eq!(found.len(), seen["sys/mounts"].as_object().unwrap().len());
        for (path, mount) in seen["sys/mounts"].as_object().unwrap() {
            let entry = found.iter().find(|entry| entry.path == *path).unwrap();
            assert_eq!((&*entry.accessor, &*entry.uuid), (mount["accessor"].as_str().unwrap(), mount["uuid"].as_str().unwrap()));
        }
        assert_eq!(backup.mounts(&Namespace::ROOT, MountTable::Auth).unwrap().len(), seen["sys/auth"].as_object().unwrap().len());
        let secrets = found.iter().find(|mount| mount.path == "kv1/").unwrap();
        assert_eq!(backup.json::<Value>(&format!("{}dir/b", secrets.rows)).unwrap().unwrap(), seen["kv1/dir/b"]);
    }
}

#[test]
fn a_survey_counts_all_objects() {
    let backup = unsealed(&sample("bao-2.6.1.snap"), "bao-2.6.1");
    let survey = survey(&backup);
    let rows_at = |path: &str| survey.mounts.iter().find(|mount| mount.path == path).map(|mount| (&*mount.kind, mount.rows));
    assert_eq!((rows_at("kv1/"), rows_at("auth/userpass/")), (Some(("kv version 1", 3)), Some(("userpass", 2))));
    // One of the namespaces has its own seal.
    let namespaces: Vec<&str> = survey.namespaces.iter().filter(|(_, rows)| *rows > 10).map(|(path, _)| &**path).collect();
    assert_eq!(namespaces, ["team/", "team/inner/", "vaulted/"]);
    assert!(survey.objects.contains(&("tokens", 8)), "{:?}", survey.objects);
    assert_eq!(backup.mounts(&Namespace::ROOT, MountTable::Audit).unwrap()[0].path, "nowhere/");
}

#[test]
fn folders_of_the_file_storage_are_read() {
    let folder = tempfile::tempdir().unwrap();
    unpack("file-storage.tar.gz", folder.path());
    let backup = unsealed(folder.path(), "file-storage");
    survey(&backup);
    let mounts = backup.mounts(&Namespace::ROOT, MountTable::Secrets).unwrap();
    let secrets = mounts.iter().find(|mount| mount.kind == "kv").unwrap();
    let names: Vec<String> = backup.scan(&secrets.rows).map(|row| row.unwrap().key[secrets.rows.len()..].to_owned()).collect();
    assert_eq!(names, ["_dir/na me", "_dir/na me/below"]);
    fs::remove_file(folder.path().join("core/_keyring")).unwrap();
    assert!(matches!(open(folder.path()), Err(BackupError::Foreign)));
}

#[test]
fn databases_of_stopped_nodes_are_read() {
    let folder = tempfile::tempdir().unwrap();
    unpack("vault-db.tar.gz", folder.path());
    assert_eq!(open(folder.path()).unwrap().format(), BackupFormat::Database);
    let file = folder.path().join("vault.db");
    assert!(open(&file).unwrap().index().unwrap() > 40);
    let backup = unsealed(&file, "vault-db");
    survey(&backup);
    let mounts = backup.mounts(&Namespace::ROOT, MountTable::Secrets).unwrap();
    let secrets = mounts.iter().find(|mount| mount.path == "kv1/").unwrap();
    assert_eq!(backup.scan(&secrets.rows).count(), 300);
    assert_eq!(backup.json::<Value>(&format!("{}n/7", secrets.rows)).unwrap().unwrap()["n"], "7");
    // The beginning has valid metadata, but lacks pages.
    let bytes = fs::read(&file).unwrap();
    fs::write(&file, &bytes[..40_000]).unwrap();
    assert!(matches!(open(&file), Err(BackupError::Damaged(_))));
}

#[test]
fn auto_unseal_needs_its_service() {
    let path = sample("static-seal.snap");
    let stored = keys_of("static-seal");
    let of = |text: &Value| vec![parse_key(text.as_str().unwrap()).unwrap()];
    assert_eq!(open(&path).unwrap().seal_config().unwrap().kind, "static");
    let backup = open(&path).unwrap().unseal(SealKey::Keys(&of(&stored["static_key_hex"]))).unwrap();
    let recovery_shares = keys(&stored["recovery_shares_hex"]);
    assert!(backup.unseal_key().unwrap().0.ct_eq(coffer_crypto::shamir::combine(&recovery_shares[..2]).unwrap().expose()));
    survey(&backup);
    let error = open(&path).unwrap().unseal(SealKey::Keys(&keys(&stored["recovery_shares_hex"]))).unwrap_err().to_string();
    assert!(error.contains("recovery keys cannot decrypt anything"), "{error}");

    let (path, stored) = (sample("transit-seal.snap"), keys_of("transit-seal"));
    let decrypt = |ciphertext: &[u8]| {
        assert!(ciphertext.starts_with(b"vault:v1:"), "the ciphertext is sent to the service as it is");
        Ok(Secret::new(stored["stored_keys_json"].as_str().unwrap().as_bytes().to_vec()))
    };
    survey(&open(&path).unwrap().unseal(SealKey::Service(&decrypt)).unwrap());
    let error = open(&path).unwrap().unseal(SealKey::Service(&|_| Err("no route".to_owned()))).unwrap_err().to_string();
    assert_eq!(error, "the transit seal did not decrypt the root key: no route");
}

#[test]
fn damaged_and_incomplete_snapshots_are_rejected() {
    let snapshot = fs::read(sample("static-seal.snap")).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    let read = |bytes: &[u8]| {
        fs::write(file.path(), bytes).unwrap();
        open(file.path()).map(|backup| backup.rows().count())
    };
    assert!(read(&snapshot).unwrap() > 30);
    for cut in (20..snapshot.len()).step_by(731).chain([snapshot.len() - 1]) {
        assert!(read(&snapshot[..cut]).is_err(), "cut at {cut}");
    }
    for at in (20..snapshot.len()).step_by(733) {
        let mut changed = snapshot.clone();
        changed[at] ^= 4;
        assert!(read(&changed).is_err(), "changed at {at}");
    }
    for other in [&b""[..], b"{}", include_bytes!("../../../tests/golden/numbers.gz"), include_bytes!("../../../tests/golden/extended.tar")]
    {
        assert!(matches!(read(other), Err(BackupError::Foreign)));
    }
}

#[test]
fn keys_of_another_cluster_are_rejected() {
    let other = keys(&keys_of("long-lived")["shares_hex"]);
    let error = |keys: &[Secret<Vec<u8>>]| open(&sample("bao-2.6.1.snap")).unwrap().unseal(SealKey::Keys(keys)).unwrap_err().to_string();
    assert!(error(&other).contains("belong to another cluster"), "{}", error(&other));
    assert!(error(&other[..1]).starts_with("2 different unseal keys are required"));
}
