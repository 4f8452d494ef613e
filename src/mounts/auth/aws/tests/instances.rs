//! Logins of type `ec2`.

use serde_json::{Value, json};

use super::stand_in::{INSTANCE, account, certificate, document, identity, pkcs7};
use super::{ACCOUNT, log_in, renew, signed};
use coffer_sdk::Body;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::base64::encode;
use coffer_sdk::harness::Harness;
use coffer_types::Ttl;

/// Creates the role `web` again, with one setting besides the account.
async fn write_role(harness: &mut Harness, field: &str, value: Value) {
    let mut role = json!({ "auth_type": "ec2", "bound_account_id": ACCOUNT });
    role[field] = value;
    harness.call(Delete, "role/web", Value::Null).await.unwrap();
    harness.call(Update, "role/web", role).await.unwrap();
}

fn with_nonce(mut login: Value, nonce: &str) -> Value {
    login["nonce"] = nonce.into();
    login
}

#[tokio::test]
async fn only_documents_with_a_trusted_signature_log_in() {
    let (mut harness, _) = account().await;
    harness.call(Update, "role/ami-1", json!({ "auth_type": "ec2", "bound_ami_id": "ami-1" })).await.unwrap();
    let login = |ber: &[u8]| json!({ "pkcs7": encode(ber), "nonce": "n" });
    for key in ["dsa", "rsa2048"] {
        let ber = pkcs7(&document(json!({})), key);
        assert_eq!(ber[..2], [0x30, 0x80], "the length is indefinite");
        let path = format!("config/certificate/{key}");
        harness.call(Update, &path, json!({ "aws_public_cert": encode(certificate(key).as_bytes()), "type": "identity" })).await.unwrap();
        assert!(log_in(&mut harness, login(&ber)).await.unwrap_err().contains("failed to verify the signature"), "{key}");
        harness.call(Update, &path, json!({ "type": "pkcs7" })).await.unwrap();
        assert_eq!(harness.data(Read, &path, Value::Null).await, json!({ "aws_public_cert": certificate(key), "type": "pkcs7" }));
        // The default role has the name of the image.
        assert_eq!(log_in(&mut harness, login(&ber)).await.unwrap().metadata["role"], "ami-1");

        let mut changed = ber.clone();
        changed[ber.windows(5).position(|text| text == b"ami-1").unwrap() + 4] = b'2';
        assert!(log_in(&mut harness, login(&changed)).await.unwrap_err().contains("not an intact PKCS#7 message"), "{key}");
    }
    write_role(&mut harness, "token_policies", json!("web")).await;
    let mut login = with_nonce(identity(&document(json!({}))), "n");
    assert_eq!(log_in(&mut harness, login.clone()).await.unwrap().policies, ["web"]);
    login["identity"] = encode(document(json!({ "imageId": "ami-2" })).to_string().as_bytes()).into();
    assert!(log_in(&mut harness, login).await.unwrap_err().contains("failed to verify the signature"));
    let other_host = identity(&document(json!({ "region": "x.example/" })));
    assert!(log_in(&mut harness, other_host).await.unwrap_err().contains("not an instance identity document"));
    assert_eq!(log_in(&mut harness, signed("web")).await.unwrap_err(), "auth method iam not allowed for role web");
}

#[test]
fn damaged_messages_never_yield_another_content() {
    let (document, parse) = (document(json!({})), super::super::pkcs7::parse);
    let ber = pkcs7(&document, "dsa");
    for position in 0..ber.len() {
        assert!(parse(&ber[..position]).is_none());
        for byte in [0, 0x30, 0x80, 0x88, 0xff] {
            let mut damaged = ber.clone();
            damaged[position] = byte;
            assert!(parse(&damaged).is_none_or(|(content, _)| content == document.to_string().as_bytes()));
        }
    }
    assert!(parse(&[0x30, 0x80].repeat(4096)).is_none());
}

#[tokio::test]
async fn an_instance_must_meet_each_condition() {
    let (mut harness, _) = account().await;
    let login = with_nonce(identity(&document(json!({}))), "n");
    let arn = |resource: &str| format!("arn:aws:iam::{ACCOUNT}:{resource}");
    for (field, matching, other) in [
        ("bound_account_id", ACCOUNT, "210987654321"),
        ("bound_ami_id", "ami-1", "ami-*"),
        ("bound_ec2_instance_id", INSTANCE, "i-00000000"),
        ("bound_region", "eu-west-1", "eu-west-2"),
        ("bound_subnet_id", "subnet-1", "subnet-other"),
        ("bound_vpc_id", "vpc-1", "vpc-other"),
        ("bound_iam_instance_profile_arn", &arn("instance-profile/team/*"), &arn("instance-profile/web")),
        ("bound_iam_role_arn", &arn("role/team/Web"), &arn("role/Web*")),
    ] {
        write_role(&mut harness, field, json!([other, matching])).await;
        let grant = log_in(&mut harness, login.clone()).await.unwrap();
        write_role(&mut harness, field, json!(other)).await;
        assert!(log_in(&mut harness, login.clone()).await.unwrap_err().contains("does not satisfy the constraint"), "{field}");
        assert!(renew(&mut harness, &grant).await.unwrap_err().contains("does not satisfy the constraint"), "{field}");
    }
}

#[tokio::test]
async fn only_running_instances_of_the_account_log_in_and_renew() {
    let (mut harness, account) = account().await;
    write_role(&mut harness, "token_ttl", json!("20m")).await;
    harness.call(Update, "config/identity", json!({ "ec2_alias": "instance_id", "ec2_metadata": "region" })).await.unwrap();
    let (rows, login) = (harness.rows(), with_nonce(identity(&document(json!({}))), "n"));
    let unknown = identity(&document(json!({ "instanceId": "i-00000000" })));
    assert!(log_in(&mut harness, unknown).await.unwrap_err().contains("is not a running instance"));
    assert_eq!(harness.rows(), rows, "a refused login sets no nonce");
    let grant = log_in(&mut harness, login.clone()).await.unwrap();
    assert_eq!((grant.alias.as_str(), json!(grant.metadata)), (INSTANCE, json!({ "region": "eu-west-1", "role": "web" })));
    assert_eq!(renew(&mut harness, &grant).await.unwrap().ttl, Ttl(1200));

    account.lock().instance_state = "stopped";
    assert!(renew(&mut harness, &grant).await.unwrap_err().contains("is not a running instance"));
    account.lock().instance_state = "running";
    account.lock().owner = "210987654321";
    assert!(log_in(&mut harness, login.clone()).await.unwrap_err().contains("need config/sts"));
    harness.connector.close("aws.example", 443);
    assert_eq!(log_in(&mut harness, login).await.unwrap_err(), "the lookup in AWS failed; see the server's log");
}

#[tokio::test]
async fn later_logins_need_the_nonce_of_the_first() {
    let (mut harness, _) = account().await;
    write_role(&mut harness, "token_ttl", json!("20m")).await;
    let (login, restarted) = (identity(&document(json!({}))), identity(&document(json!({ "pendingTime": "2025-12-02T00:00:00Z" }))));
    let entry = format!("identity-accesslist/{INSTANCE}");
    let grant = log_in(&mut harness, login.clone()).await.unwrap();
    let nonce = &grant.metadata["nonce"];
    assert!(!grant.alias_metadata.contains_key("nonce"));
    assert_eq!(harness.data(Read, &entry, Value::Null).await["client_nonce"], *nonce);
    for refused in [login.clone(), with_nonce(login.clone(), ""), with_nonce(login.clone(), "other"), restarted.clone()] {
        assert_eq!(log_in(&mut harness, refused).await.unwrap_err(), "client nonce mismatch");
    }
    assert!(!log_in(&mut harness, with_nonce(login.clone(), nonce)).await.unwrap().metadata.contains_key("nonce"));

    // A restart allows one new nonce, and ends the validity of the old document.
    write_role(&mut harness, "allow_instance_migration", json!(true)).await;
    assert_eq!(log_in(&mut harness, with_nonce(login.clone(), "new")).await.unwrap_err(), "client nonce mismatch");
    log_in(&mut harness, with_nonce(restarted.clone(), "new")).await.unwrap();
    assert_eq!(log_in(&mut harness, with_nonce(restarted, nonce)).await.unwrap_err(), "client nonce mismatch");
    assert!(log_in(&mut harness, with_nonce(login.clone(), "new")).await.unwrap_err().contains("is older than"));

    // The client or the role allows only one login.
    for (allows_one_login, nonce) in [(false, ""), (true, "n")] {
        harness.call(Delete, &entry, Value::Null).await.unwrap();
        assert!(renew(&mut harness, &grant).await.unwrap_err().contains("not in the identity access list"));
        write_role(&mut harness, "disallow_reauthentication", json!(allows_one_login)).await;
        assert!(log_in(&mut harness, with_nonce(login.clone(), &"n".repeat(129))).await.unwrap_err().contains("limit of 128"));
        log_in(&mut harness, with_nonce(login.clone(), nonce)).await.unwrap();
        assert_eq!(log_in(&mut harness, with_nonce(login.clone(), nonce)).await.unwrap_err(), "reauthentication is disabled");
    }
}

#[tokio::test]
async fn an_entry_is_deleted_only_after_its_tokens_have_expired() {
    let (mut harness, _) = account().await;
    write_role(&mut harness, "token_period", json!("1h")).await;
    let (rows, lifetime) = (harness.rows(), harness.mount.max_ttl);
    let grant = log_in(&mut harness, identity(&document(json!({})))).await.unwrap();
    harness.now = harness.now.plus(lifetime);
    renew(&mut harness, &grant).await.unwrap();
    harness.now = harness.now.plus(lifetime).plus(Ttl(72 * 3600));
    harness.run_periodic(true).unwrap();
    assert_eq!(harness.data(List, "identity-whitelist", Value::Null).await, json!({ "keys": [INSTANCE] }));

    harness.now = harness.now.plus(Ttl(1));
    harness.call(Update, "config/tidy/identity-whitelist", json!({ "disable_periodic_tidy": true })).await.unwrap();
    harness.run_periodic(true).unwrap();
    assert_eq!(harness.rows(), rows + 3);
    harness.call(Delete, "config/tidy/identity-accesslist", Value::Null).await.unwrap();
    harness.run_periodic(true).unwrap();
    assert_eq!(harness.rows(), rows);

    log_in(&mut harness, identity(&document(json!({})))).await.unwrap();
    harness.now = harness.now.plus(lifetime).plus(Ttl(2));
    let reply = harness.call(Update, "tidy/identity-accesslist", json!({ "safety_buffer": 1 })).await.unwrap();
    assert!(matches!(reply.body, Body::Accepted) && harness.rows() == rows);
}
