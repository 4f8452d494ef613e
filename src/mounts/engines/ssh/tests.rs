//! Tests of the engine on in-memory storage. The transcripts have the responses that clients receive.
//! `tests/process/services/ssh.rs` verifies certificates with OpenSSH.

use serde_json::{Value, json};
use ssh_key::certificate::{CertType, Certificate};
use ssh_key::{Algorithm, HashAlg};

use super::KIND;
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, Reply};
use coffer_types::{Scope, Ttl};

const KEY: &str = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIPNRqHtz7nDVd7u1uKHTZECSoFDEiFEDKT8Y3hrFMhwZ me@home";

/// Returns a mount with an authority of this kind, and a role `r`.
async fn with_authority(key_type: &str, mut role: Value) -> Harness {
    let mut ssh = Harness::new(&KIND, &[]);
    ssh.data(Update, "config/ca", json!({ "key_type": key_type, "key_bits": if key_type == "rsa" { 2048 } else { 0 } })).await;
    role["key_type"] = json!("ca");
    ssh.call(Update, "roles/r", role).await.unwrap();
    ssh
}

fn certificate(response: &Value) -> Certificate {
    Certificate::from_openssh(response["signed_key"].as_str().unwrap()).unwrap()
}

#[tokio::test]
async fn tidying_dynamic_keys_changes_nothing() {
    let mut ssh = with_authority("ed25519", json!({ "allow_user_certificates": true })).await;
    assert_eq!(ssh.data(Delete, "tidy/dynamic-keys", Value::Null).await["message"], "Removed 0 of 0 host keys.");
    assert_eq!(ssh.rows(), 2);
}

#[tokio::test]
async fn a_certificate_has_the_requested_content() {
    let role = json!({ "allow_user_certificates": true, "allowed_users": "*", "allowed_extensions": "*", "not_before_duration": 60 });
    let mut ssh = with_authority("ed25519", role).await;
    ssh.caller.display_name = "token-me".to_owned();
    let requested = json!({
        "public_key": KEY, "valid_principals": "web,deploy", "ttl": "1h",
        "extensions": { "permit-pty": "" }, "critical_options": { "force-command": "ls" },
    });
    let response = ssh.data(Update, "sign/r", requested).await;
    let created = certificate(&response);
    assert_eq!(created.valid_principals(), ["deploy", "web"]);
    assert_eq!((created.valid_after(), created.valid_before()), (ssh.now.secs() - 60, ssh.now.secs() + 3600));
    assert_eq!(created.cert_type(), CertType::User);
    assert_eq!(format!("{:x}", created.serial()), response["serial_number"]);
    assert_eq!(created.key_id(), "vault-token-me-f94034633cfcc4d8925337a61c87bb3f0fbaf5e2036e40d6a75212514ae6fa8f");
    assert_eq!(created.extensions().0, [("permit-pty".to_owned(), String::new())].into());
    assert_eq!(created.critical_options().0, [("force-command".to_owned(), "ls".to_owned())].into());
}

#[tokio::test]
async fn rsa_keys_sign_with_the_algorithm_of_the_role() {
    for (key_type, signer, expected) in [
        ("rsa", "default", Some(Algorithm::Rsa { hash: Some(HashAlg::Sha256) })),
        ("rsa", "rsa-sha2-512", Some(Algorithm::Rsa { hash: Some(HashAlg::Sha512) })),
        ("rsa", "ssh-rsa", Some(Algorithm::Rsa { hash: None })),
        ("ed25519", "default", Some(Algorithm::Ed25519)),
        ("ed25519", "rsa-sha2-256", None),
    ] {
        let role = json!({ "allow_user_certificates": true, "allow_empty_principals": true, "algorithm_signer": signer });
        let mut ssh = with_authority(key_type, role).await;
        let response = ssh.call(Update, "sign/r", json!({ "public_key": KEY })).await;
        match (response, expected) {
            (Ok(Reply { body: Body::Data(data), .. }), Some(expected)) => {
                assert_eq!(certificate(&Value::Object(data)).signature().algorithm(), expected);
            }
            (Err(error), None) => assert!(error.to_string().contains("is for RSA keys"), "{error}"),
            (response, _) => panic!("{key_type} {signer}: {response:?}"),
        }
    }
}

#[tokio::test]
async fn signing_writes_nothing_and_uses_a_new_authority_at_once() {
    let mut ssh = with_authority("ed25519", json!({ "allow_user_certificates": true, "allow_empty_principals": true })).await;
    let sign = json!({ "public_key": KEY });
    let (txn, _) = ssh.run(Update, "sign/r", sign.clone()).await.unwrap();
    assert!(txn.is_read_only());
    let first = certificate(&ssh.data(Update, "sign/r", sign.clone()).await).signature_key().clone();
    ssh.call(Delete, "config/ca", Value::Null).await.unwrap();
    assert!(ssh.call(Update, "sign/r", sign.clone()).await.is_err());
    ssh.data(Update, "config/ca", json!({ "key_type": "ec" })).await;
    let second = certificate(&ssh.data(Update, "sign/r", sign).await).signature_key().clone();
    assert_ne!(first, second);
}

#[tokio::test]
async fn a_key_pair_that_is_issued_can_become_an_authority() {
    let role = json!({ "allow_user_certificates": true, "allow_empty_principals": true });
    for (key_type, bits) in [("rsa", 2048), ("ec", 256), ("ec", 384), ("ec", 521), ("ed25519", 0)] {
        let mut ssh = with_authority("ed25519", role.clone()).await;
        let issued = ssh.data(Update, "issue/r", json!({ "key_type": key_type, "key_bits": bits })).await;
        assert_eq!(issued["private_key_type"], key_type);
        let public = ssh_key::PublicKey::from(certificate(&issued).public_key().clone()).to_openssh().unwrap();
        let mut other = Harness::new(&KIND, &[]);
        let given = json!({ "private_key": issued["private_key"], "public_key": public });
        other.call(Update, "config/ca", given).await.unwrap();
        assert_eq!(other.data(Read, "config/ca", Value::Null).await["public_key"], public, "{key_type} {bits}");
    }
}

#[tokio::test]
async fn a_one_time_password_is_valid_once_and_in_its_cluster() {
    let mut ssh = Harness::new(&KIND, &[]);
    ssh.call(Update, "roles/r", json!({ "key_type": "otp", "default_user": "u", "cidr_list": "10.0.0.0/8" })).await.unwrap();
    let rows = ssh.rows();
    let (txn, reply) = ssh.run(Update, "creds/r", json!({ "ip": "10.0.0.1" })).await.unwrap();
    assert!(txn.writes(Scope::Local) && !txn.writes(Scope::Shared));
    assert!(ssh.commit(txn));
    let Body::Leased(data, lease) = reply.body else { panic!("it ends") };
    assert!(!lease.renewable && lease.ttl == Ttl::ZERO);
    assert!(!json!(lease.internal).to_string().contains(data["key"].as_str().unwrap()));
    let otp = json!({ "otp": data["key"] });
    let (first, _) = ssh.run(Update, "verify", otp.clone()).await.unwrap();
    let (second, _) = ssh.run(Update, "verify", otp.clone()).await.unwrap();
    assert!(ssh.commit(first));
    assert!(!ssh.commit(second), "it rests on a password that was taken");
    assert_eq!(ssh.call(Update, "verify", otp).await.unwrap_err().to_string(), "OTP not found");
    assert_eq!(ssh.rows(), rows);
}

#[tokio::test]
async fn invalid_keys_are_described() {
    let mut ssh = with_authority("ed25519", json!({ "allow_user_certificates": true, "allow_empty_principals": true })).await;
    let created = ssh.data(Update, "sign/r", json!({ "public_key": KEY })).await;
    let issued = ssh.data(Update, "issue/r", json!({ "key_type": "ed25519" })).await;
    for (path, body, part) in [
        ("sign/r", json!({ "public_key": created["signed_key"] }), "this is a certificate"),
        ("sign/r", json!({ "public_key": "ssh-ed25519 AAAA" }), "no public key of SSH"),
        ("sign/r", json!({ "public_key": KEY, "valid_principals": vec!["u"; 1] }), "not configured to allow any"),
        ("issue/r", json!({ "key_type": "rsa", "key_bits": 100_000 }), "2048, 3072 or 4096 bits"),
        ("config/ca", json!({ "key_type": "ed25519" }), "already configured"),
    ] {
        let error = ssh.call(Update, path, body).await.unwrap_err().to_string();
        assert!(error.contains(part), "{path}: {error}");
    }
    ssh.call(Delete, "config/ca", Value::Null).await.unwrap();
    for (private, public, part) in [
        (json!("nonsense"), KEY, "without a passphrase"),
        (issued["private_key"].clone(), KEY, "not the public half"),
        (issued["private_key"].clone(), "nonsense", "could not parse public_key"),
    ] {
        let error = ssh.call(Update, "config/ca", json!({ "private_key": private, "public_key": public })).await.unwrap_err().to_string();
        assert!(error.contains(part), "{error}");
    }
}
