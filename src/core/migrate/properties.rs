//! Properties of translating arbitrary rows: see `types::properties`.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::{Value, json};

use super::translate;
use coffer_crypto::entropy::SeededEntropy;
use coffer_sdk::EngineKind;
use coffer_types::{Secret, Timestamp};
use coffer_vault_backup::{Backup, SealKey, UnsealedBackup, parse_key};

/// Time of the translation: the tokens of the backup are valid then.
const NOW: Timestamp = Timestamp(1_800_000_000_000);

fn sample(name: &str) -> PathBuf {
    Path::new("../../tests/migrate").join(name)
}

fn open() -> UnsealedBackup {
    let keys = std::fs::read(sample("engines.keys.json")).expect("the file exists");
    let keys: Value = serde_json::from_slice(&keys).expect("the file is JSON");
    let keys = keys["shares_hex"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let keys: Vec<Secret<Vec<u8>>> = keys.map(|key| parse_key(key).expect("the keys are valid")).collect();
    let backup = Backup::open(&sample("engines.snap"), &mut |_| {}).expect("the backup is intact");
    backup.unseal(SealKey::Keys(&keys)).expect("the keys are those of the backup")
}

/// A backup with one changed row is translated or rejected. The input selects the row, a value in it, and the replacement.
pub fn translation(bytes: &[u8], kinds: &'static [&'static EngineKind]) {
    let Some((&[row_high, row_low, at_high, at_low, edit], text)) = bytes.split_first_chunk::<5>() else { return };
    let mut backup = open();
    let rows: Vec<String> = backup.rows().scan("").map(|row| row.expect("the backup is intact").key).collect();
    let row = &rows[usize::from(u16::from_be_bytes([row_high, row_low])) % rows.len()];
    // The barrier doesn't encrypt all rows, and doesn't need the others.
    let Ok(Some(plain)) = backup.get(row) else { return };
    let at = usize::from(u16::from_be_bytes([at_high, at_low]));
    let value = match serde_json::from_slice::<Value>(plain.expose()) {
        Ok(mut json) if edit < 8 => {
            let mut leaves = count(&json);
            leaves = at % leaves.max(1);
            replace(&mut json, &mut leaves, &replacement(edit, text));
            json.to_string().into_bytes()
        }
        _ if edit < 8 => {
            let at = at % (plain.expose().len() + 1);
            [&plain.expose()[..at], text, &plain.expose()[(at + text.len()).min(plain.expose().len())..]].concat()
        }
        _ => text.to_vec(),
    };
    backup.replace(row, value);
    let result = translate(&backup, kinds, Arc::new(SeededEntropy::new(1)), NOW, &mut io::sink());
    // The text is for the operator.
    let _ = result.map_err(|error| error.to_string());
}

fn replacement(edit: u8, text: &[u8]) -> Value {
    match edit {
        0 => Value::Null,
        1 => json!(true),
        2 => json!(text.iter().fold(0_u64, |number, byte| number << 8 | u64::from(*byte))),
        3 => json!(-1),
        4 => json!([String::from_utf8_lossy(text)]),
        5 => json!({ String::from_utf8_lossy(text): 1 }),
        _ => json!(String::from_utf8_lossy(text)),
    }
}

/// Counts the values in `json`, itself included.
fn count(json: &Value) -> usize {
    1 + match json {
        Value::Object(fields) => fields.values().map(count).sum(),
        Value::Array(items) => items.iter().map(count).sum(),
        _ => 0,
    }
}

/// Replaces the value after `skip` others.
fn replace(json: &mut Value, skip: &mut usize, replacement: &Value) -> bool {
    if *skip == 0 {
        *json = replacement.clone();
        return true;
    }
    *skip -= 1;
    match json {
        Value::Object(fields) => fields.values_mut().any(|value| replace(value, skip, replacement)),
        Value::Array(items) => items.iter_mut().any(|value| replace(value, skip, replacement)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use super::*;
    use coffer_testkit::inputs;

    static KINDS: LazyLock<Vec<&'static EngineKind>> = LazyLock::new(|| [coffer_engines::ALL, coffer_auth::ALL].concat());

    mod slow {
        use super::*;

        #[test]
        fn changed_rows_are_translated_or_rejected() {
            inputs::check(|bytes| translation(bytes, &KINDS), 150, "translation");
        }
    }
}
