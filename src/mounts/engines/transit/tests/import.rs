//! Keys that come from elsewhere, and go there.

use serde_json::{Value, json};

use super::{KIND, Operation, Read, refused, write};
use coffer_sdk::base64;
use coffer_sdk::harness::Harness;

#[tokio::test]
async fn invalid_backups_are_rejected_without_their_content() {
    let mut harness = Harness::new(&KIND, &[]);
    for text in ["xx", "{}", "{\"policy\":{\"type\":99}}", "{\"policy\":{\"latest_version\":1}}", "{\"policy\":\"hunter2\"}", "\u{0}"] {
        let output = refused(&mut harness, "restore", json!({ "backup": base64::encode(text.as_bytes()) })).await;
        assert!(output.contains("backup is invalid") && !output.contains("hunter2"), "{output}");
    }
    assert_eq!(refused(&mut harness, "restore", json!({ "backup": "!" })).await, "illegal base64 data at input byte 0");
    // Numbers that no key has, which would make later requests fail or take all memory.
    for policy in [
        json!({ "type": 10, "key_size": 1_000_000_000_000_u64, "latest_version": 1 }),
        json!({ "latest_version": u32::MAX, "min_available_version": u32::MAX }),
        json!({ "latest_version": 1, "auto_rotate_period": 1_000_000_000 }),
        json!({ "latest_version": 1, "type": 3, "derived": true }),
        json!({ "latest_version": 5000 }),
    ] {
        let backup = base64::encode(json!({ "policy": policy }).to_string().as_bytes());
        refused(&mut harness, "restore/k", json!({ "backup": backup })).await;
        assert_eq!(harness.rows(), 0);
    }
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn a_wrapped_key_is_imported_by_another_mount() {
        let (mut from, mut to) = (Harness::new(&KIND, &[]), Harness::new(&KIND, &[]));
        let public = to.data(Read, "wrapping_key", Value::Null).await["public_key"].clone();
        from.call(Operation::Update, "keys/to/import", json!({ "type": "rsa-4096", "public_key": public })).await.unwrap();
        for (key_type, kind) in [
            ("aes256-gcm96", "encryption-key"),
            ("aes128-gcm96", "encryption-key"),
            ("hmac", "hmac-key"),
            ("ed25519", "signing-key"),
            ("ecdsa-p384", "signing-key"),
            ("rsa-2048", "encryption-key"),
        ] {
            let key_size = if key_type == "hmac" { 40 } else { 0 };
            write(&mut from, &format!("keys/{key_type}"), json!({ "type": key_type, "exportable": true, "key_size": key_size })).await;
            let wrapped = from.data(Read, &format!("byok-export/to/{key_type}/latest"), Value::Null).await["keys"]["1"].clone();
            let import = json!({ "type": key_type, "ciphertext": wrapped, "exportable": true });
            to.call(Operation::Update, &format!("keys/{key_type}/import"), import).await.unwrap();
            let exported = from.data(Read, &format!("export/{kind}/{key_type}"), Value::Null).await["keys"].clone();
            assert_eq!(to.data(Read, &format!("export/{kind}/{key_type}"), Value::Null).await["keys"], exported, "{key_type}");
            assert!(refused(&mut to, &format!("keys/{key_type}/rotate"), json!({})).await.contains("does not allow rotation"));
            let as_other = json!({ "type": "rsa-3072", "ciphertext": wrapped });
            assert!(refused(&mut to, "keys/other/import", as_other).await.contains("rsa-3072"), "{key_type}");
        }
    }

    #[tokio::test]
    async fn an_imported_key_derives_the_keys_of_its_source() {
        let mut harness = Harness::new(&KIND, &[]);
        let own = harness.data(Read, "wrapping_key", Value::Null).await["public_key"].clone();
        harness.call(Operation::Update, "keys/own/import", json!({ "type": "rsa-4096", "public_key": own })).await.unwrap();
        write(&mut harness, "keys/source", json!({ "derived": true, "exportable": true })).await;
        let encrypted = write(&mut harness, "encrypt/source", json!({ "plaintext": "YQ==", "context": "Yg==" })).await;
        let wrapped = harness.data(Read, "byok-export/own/source", Value::Null).await["keys"]["1"].clone();
        harness.call(Operation::Update, "keys/k/import", json!({ "ciphertext": wrapped, "derived": true })).await.unwrap();
        assert_eq!(harness.data(Read, "keys/k", Value::Null).await["kdf"], "hkdf_sha256");
        let request = json!({ "ciphertext": encrypted["ciphertext"], "context": "Yg==" });
        assert_eq!(write(&mut harness, "decrypt/k", request).await["plaintext"], "YQ==");
    }

    #[tokio::test]
    async fn the_private_key_can_be_imported_later() {
        let mut harness = Harness::new(&KIND, &[]);
        let created = write(&mut harness, "keys/k", json!({ "type": "rsa-2048", "exportable": true })).await;
        let public = json!({ "type": "rsa-2048", "public_key": created["keys"]["1"]["public_key"] });
        harness.call(Operation::Update, "keys/half/import", public).await.unwrap();
        let encrypted = write(&mut harness, "encrypt/half", json!({ "plaintext": "YQ==" })).await;
        let ciphertext = json!({ "ciphertext": encrypted["ciphertext"] });
        assert!(refused(&mut harness, "decrypt/half", ciphertext.clone()).await.contains("private"));
        assert!(refused(&mut harness, "sign/half", json!({ "input": "" })).await.contains("private"));
        let own = harness.data(Read, "wrapping_key", Value::Null).await["public_key"].clone();
        harness.call(Operation::Update, "keys/own/import", json!({ "type": "rsa-4096", "public_key": own })).await.unwrap();
        let wrapped = harness.data(Read, "byok-export/own/k", Value::Null).await["keys"]["1"].clone();
        let version = json!({ "ciphertext": wrapped, "version": 1 });
        harness.call(Operation::Update, "keys/half/import_version", version.clone()).await.unwrap();
        assert_eq!(write(&mut harness, "decrypt/half", ciphertext).await["plaintext"], "YQ==");
        assert!(refused(&mut harness, "keys/half/import_version", version).await.contains("cannot be updated"));
        harness.call(Operation::Update, "keys/half/import_version", json!({ "ciphertext": wrapped })).await.unwrap();
        assert_eq!(harness.data(Read, "keys/half", Value::Null).await["latest_version"], 2);
    }
}
