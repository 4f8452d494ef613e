//! Keys of OpenBao 2.7, with what it made with them: `tests/golden/transit-openbao.json`. Whatever it encrypted opens here, and a backup that is
//! made here has the same keys in the same places.

use serde_json::{Value, json};

use super::{KIND, Operation, write};
use crate::transit::big_number::quote;
use coffer_sdk::base64;
use coffer_sdk::harness::Harness;

const GOLDEN: &str = include_str!("../../../../../tests/golden/transit-openbao.json");

fn samples<'k>(key: &'k Value, of: &str) -> impl Iterator<Item = &'k Value> {
    key[of].as_array().into_iter().flatten()
}

/// Returns the fields of `sample`, and one more.
fn with(sample: &Value, field: &str, value: &str) -> Value {
    let mut all = sample.clone();
    all[field] = json!(value);
    all
}

#[tokio::test]
async fn data_of_openbao_is_accepted() {
    let text = base64::encode(b"text");
    for key in serde_json::from_str::<Vec<Value>>(GOLDEN).unwrap() {
        let name = key["name"].as_str().unwrap();
        let mut harness = Harness::new(&KIND, &[]);
        harness.call(Operation::Update, "restore", json!({ "backup": key["backup"] })).await.unwrap();
        for sample in samples(&key, "encrypted") {
            assert_eq!(write(&mut harness, &format!("decrypt/{name}"), sample.clone()).await["plaintext"], text, "{name}");
            if sample["again"] == true {
                let again = write(&mut harness, &format!("encrypt/{name}"), with(sample, "plaintext", &text)).await;
                assert_eq!(again["ciphertext"], sample["ciphertext"], "{name}");
            }
        }
        for sample in samples(&key, "signed").chain(samples(&key, "hmacs")) {
            let verified = write(&mut harness, &format!("verify/{name}"), with(sample, "input", &text)).await;
            assert_eq!(verified["valid"], true, "{name} {sample}");
            let verified = write(&mut harness, &format!("verify/{name}"), with(sample, "input", "b3RoZXI=")).await;
            assert_eq!(verified["valid"], false, "{name} {sample}");
        }
        for sample in samples(&key, "archived") {
            write(&mut harness, &format!("keys/{name}/config"), json!({ "min_decryption_version": 1 })).await;
            assert_eq!(write(&mut harness, &format!("decrypt/{name}"), sample.clone()).await["plaintext"], text, "{name}");
        }
    }
}

fn read(backup: &Value) -> Value {
    let bytes = base64::decode(backup.as_str().unwrap()).unwrap();
    serde_json::from_str(&quote(std::str::from_utf8(&bytes).unwrap())).unwrap()
}

#[tokio::test]
async fn backups_are_compatible_with_vault() {
    for key in serde_json::from_str::<Vec<Value>>(GOLDEN).unwrap() {
        let name = key["name"].as_str().unwrap();
        let mut harness = Harness::new(&KIND, &[]);
        harness.call(Operation::Update, "restore", json!({ "backup": key["backup"] })).await.unwrap();
        let theirs = read(&key["backup"]);
        let ours = read(&harness.data(Operation::Read, &format!("backup/{name}"), Value::Null).await["backup"]);
        let places = |backup: &Value| {
            backup["archived_keys"]["keys"].as_array().unwrap().iter().map(|key| key["hmac_key"].clone()).collect::<Vec<_>>()
        };
        assert_eq!(places(&ours), places(&theirs), "{name}");
        let (theirs, ours) = (theirs["policy"].as_object().unwrap(), ours["policy"].as_object().unwrap());
        for (field, value) in ours.iter().filter(|(field, _)| *field != "keys") {
            assert_eq!(theirs.get(field), Some(value), "{name} {field}");
        }
        for (version, entry) in ours["keys"].as_object().unwrap() {
            for (field, value) in entry.as_object().unwrap().iter().filter(|(field, _)| *field != "time") {
                let expected = match field.as_str() {
                    "rsa_key" if !value.is_null() => {
                        let mut expected = theirs["keys"][version][field].clone();
                        expected["Precomputed"].as_object_mut().unwrap().retain(|part, _| ["Dp", "Dq", "Qinv"].contains(&part.as_str()));
                        expected
                    }
                    _ => theirs["keys"][version][field].clone(),
                };
                assert_eq!(&expected, value, "{name} {version} {field}");
            }
        }
    }
}
