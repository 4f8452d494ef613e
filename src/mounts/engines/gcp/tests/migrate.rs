//! Tests of a mount with the rows that Vault stores.

use serde_json::{Value, json};

use super::cloud::{Cloud, EXISTING, ROOT};
use super::{KIND, PROJECT, keys_of, policies};
use crate::test_backup::{migrate, moved_lease};
use coffer_sdk::Operation::{Delete, Read};
use coffer_sdk::base64;
use coffer_sdk::harness::Harness;

const OWN: &str = "vaultapp-1700000000@shop.iam.gserviceaccount.com";
/// SHA-256 of an empty text.
const EMPTY_HASH: &str = "47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=";

#[tokio::test]
async fn a_moved_mount_issues_and_revokes_credentials() {
    let mut harness = Harness::new(&KIND, &[]);
    let cloud = Cloud::serve(&harness.connector);
    let [(_, root), (key_name, key), (leased_name, _)] = [ROOT, OWN, EXISTING].map(|email| cloud.lock().create_key(email));
    cloud.lock().accounts.insert(OWN.to_owned());
    let binding = json!([{ "role": "roles/viewer", "members": [format!("serviceAccount:{OWN}")] }]);
    cloud.lock().policies.insert("cloudresourcemanager".to_owned(), binding);
    let rows = json!({
        "config": { "CredentialsRaw": root, "TTL": 600_000_000_000_i64, "MaxTTL": 0, "ServiceAccountEmail": "", "identity_token_ttl": 0 },
        "roleset/app": {
            "Name": "app", "SecretType": "access_token", "RawBindings": "text",
            "Bindings": { PROJECT: { "roles/viewer": {} }, "projects/shop/notes/n": { "roles/a": {} } },
            "AccountId": { "Project": "shop", "EmailOrId": OWN },
            "TokenGen": { "KeyName": key_name, "B64KeyJSON": base64::encode(key.as_bytes()), "Scopes": ["one"] },
        },
        "static-account/keys": {
            "Name": "keys", "SecretType": "service_account_key", "RawBindings": "", "Bindings": null, "Project": "shop",
            "EmailOrId": EXISTING, "TokenGen": null,
        },
        "impersonated-account/other": { "Name": "other", "Project": "shop", "EmailOrId": EXISTING, "TokenScopes": ["two"], "Ttl": 0 },
    });
    let notes = migrate(&mut harness, &KIND, rows);
    assert!(matches!(&notes[..], [note] if note.starts_with("test/roleset/app: invalid resource \"projects/shop/notes/n\"")), "{notes:?}");
    assert_eq!(harness.data(Read, "roleset/app/token", Value::Null).await["token"], format!("{OWN} for one"));
    assert_eq!(harness.data(Read, "impersonated-account/other/token", Value::Null).await["token"], format!("{EXISTING} for two and 600s"));

    let data = json!({ "key_name": leased_name, "static_account": "keys", "static_account_bindings": EMPTY_HASH });
    let lease = moved_lease(&KIND, "service_account_key", data).unwrap();
    harness.renew(&lease, harness.now).await.unwrap();
    harness.revoke(&lease).await.unwrap();
    assert_eq!(keys_of(&cloud, EXISTING).len(), 0);
    harness.revoke(&moved_lease(&KIND, "access_token", json!({})).unwrap()).await.unwrap();

    harness.call(Delete, "roleset/app", Value::Null).await.unwrap();
    assert_eq!((policies(&cloud), keys_of(&cloud, OWN).len()), (json!({ "cloudresourcemanager": [] }), 0));
}
