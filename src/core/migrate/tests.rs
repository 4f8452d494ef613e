//! Translates the backups in `tests/migrate`, and accounts for their rows.

use std::io;
use std::path::Path;
use std::sync::{Arc, LazyLock};

use serde_json::{Value, json};

use super::translate;
use coffer_crypto::entropy::SeededEntropy;
use coffer_sdk::EngineKind;
use coffer_types::Timestamp;
use coffer_vault_backup::{Backup, MigrationReport, RowOutcome, SealKey, UnsealedBackup, parse_key};

static KINDS: LazyLock<Vec<&'static EngineKind>> = LazyLock::new(|| [coffer_engines::ALL, coffer_auth::ALL].concat());
const NOW: Timestamp = Timestamp(1_800_000_000_000);

fn vault() -> UnsealedBackup {
    let folder = Path::new("../../tests/migrate");
    let keys: Value = serde_json::from_slice(&std::fs::read(folder.join("vault-2.0.1.keys.json")).unwrap()).unwrap();
    let keys: Vec<_> = keys["shares_hex"].as_array().unwrap().iter().map(|key| parse_key(key.as_str().unwrap()).unwrap()).collect();
    Backup::open(&folder.join("vault-2.0.1.snap"), &mut |_| {}).unwrap().unseal(SealKey::Keys(&keys)).unwrap()
}

fn translated(backup: &UnsealedBackup, kinds: &'static [&'static EngineKind], now: Timestamp) -> MigrationReport {
    translate(backup, kinds, Arc::new(SeededEntropy::new(1)), now, &mut io::sink()).unwrap()
}

/// Returns the number of rows below `prefix` that are carried, bookkeeping and reported.
fn outcomes(backup: &UnsealedBackup, prefix: &str) -> [usize; 3] {
    let rows: Vec<_> = backup.outcomes().map(Result::unwrap).filter(|(row, _)| row.starts_with(prefix)).collect();
    [RowOutcome::Carried, RowOutcome::Bookkeeping, RowOutcome::Reported].map(|expected| rows.iter().filter(|row| row.1 == expected).count())
}

fn decisions(report: &MigrationReport, subject: &str) -> Vec<String> {
    report.undecided(&[]).iter().filter(|note| note.subject == subject).map(|note| note.text.clone()).collect()
}

#[test]
fn tokens_are_carried_until_they_expire_and_root_tokens_never_do() {
    let backup = vault();
    assert_eq!(translated(&backup, &KINDS, NOW).carried["tokens"], 7);
    assert_eq!((outcomes(&backup, "sys/token/id/"), outcomes(&backup, "sys/token/accessor/")), ([7, 0, 0], [0, 7, 0]));
    assert_eq!(translated(&backup, &KINDS, Timestamp(NOW.0 * 3)).carried["tokens"], 3);
    assert_eq!((outcomes(&backup, "sys/token/id/"), outcomes(&backup, "sys/expire/id/auth/")), ([3, 4, 0], [2, 4, 0]));
}

#[test]
fn bookkeeping_of_vault_needs_no_decision() {
    let backup = vault();
    let report = translated(&backup, &KINDS, NOW);
    let [carried, bookkeeping, reported] = outcomes(&backup, "sys/billing/");
    assert!(bookkeeping > 0 && carried + reported == 0);
    assert_eq!(outcomes(&backup, "sys/policy/"), [3, 2, 0]);
    assert_eq!((outcomes(&backup, "sys/")[2], outcomes(&backup, "core/")[2]), (0, 0));
    assert!(report.notes.keys().all(|note| note.subject != "agent-registry/"));
}

#[test]
fn rows_of_a_mount_without_an_engine_are_reported() {
    let backup = vault();
    let report = translated(&backup, coffer_engines::ALL, NOW);
    assert!(matches!(outcomes(&backup, "auth/"), [0, 0, rows] if rows >= 20));
    assert_eq!(decisions(&report, "auth/okta/"), ["Coffer has no engine of type \"okta\", so the mount and its data are lost"]);
}

#[test]
fn policies_with_conditions_that_coffer_lacks_need_a_decision() {
    for (key, condition, reason) in [
        ("mfa_methods", r#"= ["phone"]"#, "mfa_methods is not supported"),
        ("control_group", r#"= { ttl = "4h" }"#, "no control group factors provided"),
    ] {
        let mut backup = vault();
        let text = format!("path \"kv1/*\" {{\n capabilities = [\"read\"]\n {key} {condition}\n}}");
        backup.replace("sys/policy/reader", json!({ "Raw": text }).to_string().into_bytes());
        let report = translated(&backup, &KINDS, NOW);
        assert_eq!(decisions(&report, "sys/policies/acl/reader"), [format!("path \"kv1/*\" is denied: {reason}")]);
        assert_eq!(outcomes(&backup, "sys/policy/reader"), [0, 0, 1]);
    }
}

#[test]
fn a_tuned_setting_that_coffer_lacks_needs_a_decision() {
    let mut backup = vault();
    let mut table: Value = backup.json("core/local-auth").unwrap().unwrap();
    table["entries"][0]["config"]["future_setting"] = json!("workload");
    backup.replace("core/local-auth", table.to_string().into_bytes());
    let expected = "Coffer has no setting future_setting, so the mount works without it";
    assert_eq!(decisions(&translated(&backup, &KINDS, NOW), "auth/local/"), [expected]);
    assert_eq!(outcomes(&backup, "core/local-auth"), [0, 0, 1]);
}

#[test]
fn an_object_above_the_limit_of_a_write_is_reported() {
    let mut backup = vault();
    let is_reported =
        |backup: &UnsealedBackup| translated(backup, &KINDS, NOW).notes.keys().any(|note| note.text.contains("larger than a write"));
    assert!(!is_reported(&backup));
    let (row, _) = backup.outcomes().map(Result::unwrap).find(|(row, _)| row.starts_with("sys/token/id/")).unwrap();
    let mut token: Value = backup.json(&row).unwrap().unwrap();
    token["meta"] = json!({ "large": "x".repeat(coffer_types::limits::BATCH_BYTES_MAX) });
    backup.replace(&row, token.to_string().into_bytes());
    assert!(is_reported(&backup));
}
