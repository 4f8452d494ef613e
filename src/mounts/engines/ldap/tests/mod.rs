//! Promises of the engine, with a directory in memory.

mod directory;
mod library;
mod roles;

use ldap3_proto::proto::LdapResultCode;
use serde_json::{Value, json};

use super::KIND;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, EngineError};
use coffer_types::Ttl;
use directory::Directory;

const ROOT: &str = "cn=coffer,dc=x";
const ALICE: &str = "cn=alice,ou=people,dc=x";

/// Returns a configured mount, and its directory.
async fn mounted() -> (Harness, Directory) {
    let directory = Directory::with(&[(ROOT, "first"), (ALICE, "known"), ("cn=bob,ou=people,dc=x", "known")]);
    let mut harness = Harness::new(&KIND, &[]);
    // The directory refuses the current password as a new one. The engine then rotates to another one.
    harness.repeats_tasks = false;
    let served = directory.clone();
    harness.connector.listen("ldap.example", 389, move |stream| served.clone().serve(stream));
    harness.caller.token_key = Some("token".to_owned());
    let config = json!({ "url": "ldap://ldap.example", "binddn": ROOT, "bindpass": "first", "userdn": "ou=people,dc=x" });
    harness.call(Update, "config", config).await.unwrap();
    (harness, directory)
}

async fn refused(harness: &mut Harness, path: &str, data: Value) -> String {
    let operation = if data.is_null() { Read } else { Update };
    harness.call(operation, path, data).await.map(drop).unwrap_err().to_string()
}

async fn password(harness: &mut Harness, role: &str) -> String {
    harness.data(Read, &format!("static-cred/{role}"), Value::Null).await["password"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn passwords_rotate_and_are_only_in_storage() {
    let (mut harness, directory) = mounted().await;
    harness.call(Update, "rotate-root", json!({})).await.unwrap();
    assert!(!directory.lets_in(ROOT, "first"));
    harness.call(Update, "static-role/App", json!({ "username": "alice", "rotation_period": "1h" })).await.unwrap();
    let first = password(&mut harness, "app").await;
    assert!(first.len() == 64 && directory.lets_in(ALICE, &first));

    assert_eq!(harness.run_due_external_tasks().await.unwrap(), 0);
    harness.now = harness.now.plus(Ttl(3600));
    assert_eq!(harness.run_due_external_tasks().await.unwrap(), 1);
    let output = harness.data(Read, "static-cred/app", Value::Null).await;
    assert!(directory.lets_in(ALICE, output["password"].as_str().unwrap()) && !directory.lets_in(ALICE, &first));
    assert_eq!((&output["last_password"], &output["ttl"], &output["dn"]), (&json!(first), &json!(3600), &json!("")));
    let expected = json!({ "username": "alice", "dn": "", "rotation_period": 3600, "last_vault_rotation": "2026-01-01T01:00:00.000Z" });
    assert_eq!(harness.data(Read, "static-role/app", Value::Null).await, expected);

    harness.call(Update, "static-role/app", json!({ "rotation_period": "2h" })).await.unwrap();
    assert_eq!(harness.data(Read, "static-cred/app", Value::Null).await["ttl"], 7200);
    assert_eq!(harness.data(List, "static-role", Value::Null).await, json!({ "keys": ["app"] }));
    harness.call(Delete, "static-role/app", Value::Null).await.unwrap();
    assert_eq!(harness.rows(), 2, "the configuration, and the record of its rotation");
}

#[tokio::test]
async fn racf_gets_passwords_or_phrases_that_are_not_expired() {
    let (mut harness, directory) = mounted().await;
    assert!(refused(&mut harness, "config", json!({ "credential_type": "phrase" })).await.contains("with schema=racf"));
    harness.call(Update, "config", json!({ "schema": "racf", "userattr": "" })).await.unwrap();
    assert_eq!(harness.data(Read, "config", Value::Null).await["userattr"], "racfid");
    harness.call(Update, "static-role/app", json!({ "username": "alice", "dn": ALICE, "rotation_period": 60 })).await.unwrap();
    for (credential_type, attribute, length) in [("password", "racfpassword", 8), ("phrase", "racfpassphrase", 64)] {
        harness.call(Update, "config", json!({ "credential_type": credential_type })).await.unwrap();
        harness.call(Update, "rotate-role/app", json!({})).await.unwrap();
        let password = password(&mut harness, "app").await;
        assert_eq!((password.len(), directory.value(ALICE, attribute)), (length, Some(password.into_bytes())));
    }
    assert_eq!(directory.value(ALICE, "racfattributes"), Some(b"noexpired".to_vec()));

    for (number, credential_type) in [(1, "password"), (2, "phrase")] {
        let rows = json!({ "config": { "LDAP": { "url": "ldap://ldap.example", "schema": "racf", "credential_type": number } } });
        assert_eq!(crate::test_backup::migrate(&mut harness, &KIND, rows), [""; 0]);
        assert_eq!(harness.data(Read, "config", Value::Null).await["credential_type"], credential_type);
    }
}

#[tokio::test]
async fn names_with_slashes_are_listed_by_folder_and_work_like_others() {
    let (mut harness, directory) = mounted().await;
    harness.call(Update, "static-role/Team/a/app", json!({ "username": "alice", "rotation_period": 60 })).await.unwrap();
    harness.call(Update, "library/team/a/app", json!({ "service_account_names": "bob" })).await.unwrap();
    harness.call(Update, "role/team/a/app", roles::role()).await.unwrap();
    for kind in ["static-role", "library", "role"] {
        for (folder, name) in [("", "team/"), ("/", "team/"), ("/team", "a/"), ("/Team/a/", "app")] {
            assert_eq!(harness.data(List, &format!("{kind}{folder}"), Value::Null).await["keys"], json!([name]), "{kind}{folder}");
        }
    }
    harness.now = harness.now.plus(Ttl(60));
    assert_eq!(harness.run_due_external_tasks().await.unwrap(), 1);
    assert!(directory.lets_in(ALICE, &password(&mut harness, "team/a/app").await));
    let Body::Leased(account, lease) = harness.call(Read, "creds/team/a/app", Value::Null).await.unwrap().body else {
        panic!("expected a lease")
    };
    let (dn, secret) = (account["distinguished_names"][0].as_str().unwrap(), account["password"].as_str().unwrap());
    assert!(directory.lets_in(dn, secret));
    harness.revoke(&lease).await.unwrap();
    assert!(!directory.lets_in(dn, secret));
    for check_in in ["library/team/a/app/check-in", "library/manage/team/a/app/check-in"] {
        harness.call(Update, "library/team/a/app/check-out", json!({})).await.unwrap();
        assert_eq!(harness.data(Read, "library/team/a/app/status", Value::Null).await["bob"]["available"], false);
        assert_eq!(harness.data(Update, check_in, json!({})).await["check_ins"], json!(["bob"]));
    }
    for name in ["team/status", "manage/team"] {
        assert!(refused(&mut harness, &format!("library/{name}"), json!({})).await.contains("the path of an operation"));
    }
}

#[tokio::test]
async fn an_interrupted_password_change_keeps_a_valid_password() {
    let (mut harness, directory) = mounted().await;
    harness.call(Update, "static-role/app", json!({ "username": "alice", "rotation_period": 60 })).await.unwrap();
    for path in ["rotate-root", "rotate-role/app"] {
        // Written down, and not carried out; then carried out, and not written down.
        let (txn, reply) = harness.run(Update, path, json!({})).await.unwrap();
        assert!(harness.commit(txn));
        let (intent, engine) = (reply.intent.unwrap(), harness.engine.clone());
        let (changes, mut unwritten) = (directory.changes(), harness.begin());
        let view = &mut unwritten.storage(&harness.mount.id, harness.mount.scope, &[]);
        engine.engine().run_external_task(&intent, harness.now, view).await.unwrap();
        drop(unwritten);
        assert_eq!(directory.changes(), changes + 1);
        // Started again, and run once more than needed.
        harness.call(Update, path, json!({})).await.unwrap();
        let (changes, mut again) = (directory.changes(), harness.begin());
        engine
            .engine()
            .run_external_task(&intent, harness.now, &mut again.storage(&harness.mount.id, harness.mount.scope, &[]))
            .await
            .unwrap();
        assert!(again.is_read_only() && directory.changes() == changes, "{path} is done once");
    }
    assert!(directory.lets_in(ALICE, &password(&mut harness, "app").await));
}

#[tokio::test]
async fn a_password_that_was_changed_and_not_stored_is_stored_by_the_next_attempt() {
    let (mut harness, directory) = mounted().await;
    harness.call(Update, "static-role/app", json!({ "username": "alice", "rotation_period": 60 })).await.unwrap();
    let before = password(&mut harness, "app").await;
    let (txn, reply) = harness.run(Update, "rotate-role/app", json!({})).await.unwrap();
    assert!(harness.commit(txn));
    let task = reply.intent.unwrap();

    directory.refuse(Some(LdapResultCode::ConstraintViolation));
    let error = harness.run_external_task(&task).await.unwrap_err().to_string();
    assert!(error.contains("refuses another password"), "{error}");
    assert_eq!(password(&mut harness, "app").await, before, "it is still valid");
    directory.refuse(None);

    // As after a crash: the first attempt has an effect in the directory only.
    harness.repeats_tasks = true;
    harness.run_external_task(&task).await.unwrap();
    let after = password(&mut harness, "app").await;
    assert!(after != before && directory.lets_in(ALICE, &after));
}

#[tokio::test]
async fn requests_to_an_unavailable_directory_are_retried() {
    let (mut harness, directory) = mounted().await;
    directory.refuse(Some(LdapResultCode::InsufficentAccessRights));
    let error = refused(&mut harness, "static-role/app", json!({ "username": "alice", "rotation_period": 60 })).await;
    assert!(error.contains("refuses another password for \"cn=alice,ou=people,dc=x\": InsufficentAccessRights"), "{error}");
    assert!(refused(&mut harness, "static-cred/app", Value::Null).await.contains("could not be changed yet"));
    directory.refuse(None);
    // It may have wanted another one.
    harness.call(Update, "config", json!({ "password_policy": "test" })).await.unwrap();
    harness.call(Update, "rotate-role/app", json!({})).await.unwrap();
    let first = password(&mut harness, "app").await;
    assert!(first.starts_with("by-policy-"), "{first}");

    harness.connector.close("ldap.example", 389);
    let away = harness.call(Update, "rotate-role/app", json!({})).await.unwrap_err();
    assert!(matches!(&away, EngineError::Unavailable(text) if text.contains("connection refused; check its url")), "{away}");
    assert!(directory.lets_in(ALICE, &first) && password(&mut harness, "app").await == first);

    let (mut harness, _) = mounted().await;
    harness.call(Update, "config", json!({ "bindpass": "wrong" })).await.unwrap();
    let error = refused(&mut harness, "static-role/app", json!({ "username": "alice", "rotation_period": 60 })).await;
    assert!(error.contains("rejects the login of \"cn=coffer,dc=x\": InvalidCredentials; write binddn and bindpass"), "{error}");
}

#[tokio::test]
async fn active_directory_stores_passwords_as_unicode_pwd() {
    let (mut harness, directory) = mounted().await;
    harness.call(Update, "config", json!({ "schema": "ad", "password_policy": "test" })).await.unwrap();
    harness.call(Update, "static-role/app", json!({ "username": "alice", "dn": ALICE, "rotation_period": 60 })).await.unwrap();
    let quoted = format!("\"{}\"", password(&mut harness, "app").await);
    assert!(quoted.starts_with("\"by-policy-"));
    assert_eq!(directory.value(ALICE, "unicodepwd").unwrap(), quoted.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>());
}

#[tokio::test]
async fn invalid_input_is_rejected_with_a_solution_and_changes_nothing() {
    let (mut harness, directory) = mounted().await;
    let left = json!({ "username": "bob", "rotation_period": 60, "skip_import_rotation": true });
    harness.call(Update, "static-role/left", left).await.unwrap();
    let rows = harness.rows();
    for (path, sent, part) in [
        ("config", json!({ "schema": "other" }), "must be openldap, ad or racf"),
        ("config", json!({ "userattr": "a=b" }), "userattr must be the name of an attribute"),
        ("config", json!({ "url": "http://a" }), "invalid LDAP scheme"),
        ("config", json!({ "password_policy": "none" }), "no password policy"),
        ("static-role/app", json!({ "rotation_period": 60 }), "username is a required field"),
        ("static-role/app", json!({ "username": "alice" }), "rotation_period is required"),
        ("static-role/app", json!({ "username": "alice", "rotation_period": 4 }), "must be 5 seconds or more"),
        ("static-role/app", json!({ "username": "*", "rotation_period": 60 }), "has no account with the cn \"*\" below \"ou=people,dc=x\""),
        ("static-role/app", json!({ "username": "a", "dn": "cn=a", "rotation_period": 60 }), "has no account \"cn=a\""),
        ("static-role/app", json!({ "username": "a", "dn": ROOT, "rotation_period": 60 }), "rotate-root changes its password"),
        (
            "static-role/app",
            json!({ "username": "BOB", "rotation_period": 60 }),
            "already managed by the secrets engine, at static-role/left",
        ),
        ("static-role/left", json!({ "username": "alice" }), "cannot update static account username"),
        ("static-role/left", json!({ "dn": ALICE }), "cannot update static account distinguished name"),
        ("static-role/left", json!({ "skip_import_rotation": true }), "has no effect on updates"),
        ("static-cred/left", Value::Null, "is unknown until the first rotation"),
        ("static-cred/none", Value::Null, "unknown role: none"),
        ("rotate-role/none", json!({}), "role doesn't exist: none"),
        ("library/set", json!({}), "'service_account_names' must be provided"),
        ("library/set", json!({ "service_account_names": "alice,Alice" }), "names an account twice"),
        ("library/set", json!({ "service_account_names": "alice", "ttl": 9, "max_ttl": 8 }), "may not be less than ttl"),
        ("library/set", json!({ "service_account_names": "alice,bob" }), "already managed by the secrets engine"),
        ("library/set", json!({ "service_account_names": "alice,none" }), "has no account with the cn \"none\""),
        ("library/none/check-out", json!({}), "\"none\" doesn't exist"),
        ("role/app", json!({ "deletion_ldif": "dn: cn=a" }), "missing creation_ldif"),
    ] {
        let error = refused(&mut harness, path, sent).await;
        assert!(error.contains(part), "{path}: {error}");
    }
    assert_eq!((harness.rows(), directory.changes()), (rows, 0));
    harness.call(Delete, "config", Value::Null).await.unwrap();
    assert!(refused(&mut harness, "rotate-root", json!({})).await.contains("missing LDAP configuration"));
    assert!(matches!(harness.call(Read, "config", Value::Null).await.unwrap().body, Body::Missing(None)));
}

/// Starts the servers for the check of updates.
pub(crate) fn servers(harness: &mut Harness) {
    let directory = Directory::with(&[(ROOT, "first"), (ALICE, "known"), ("cn=bob,ou=people,dc=x", "known")]);
    harness.connector.listen("ldap.example", 389, move |stream| directory.clone().serve(stream));
}
