//! Accounts on demand.

use ldap3_proto::proto::LdapResultCode;
use serde_json::{Value, json};

use super::{mounted, refused};
use coffer_sdk::Body;
use coffer_sdk::Operation::{Delete, Read, Update};

pub(super) fn role() -> Value {
    json!({
        "creation_ldif": "dn: cn={{.Username}},ou=people,dc=x\nobjectClass: person\ncn: {{.Username}}\nuserPassword: {{.Password}}",
        "deletion_ldif": "dn: cn=gone,dc=x\nchangetype: modify\ndelete: member\n-\n\ndn: cn={{.Username}},ou=people,dc=x\nchangetype: delete",
        "default_ttl": "1h",
    })
}

#[tokio::test]
async fn an_account_exists_until_its_lease_is_revoked() {
    let (mut harness, directory) = mounted().await;
    let before = directory.len();
    harness.caller.display_name = "token-O'Neil".to_owned();
    harness.call(Update, "role/app", role()).await.unwrap();
    let reply = harness.call(Read, "creds/app", Value::Null).await.unwrap();
    let Body::Leased(data, lease) = reply.body else { panic!("credentials have a lease") };
    let (name, dn) = (data["username"].as_str().unwrap(), data["distinguished_names"][0].as_str().unwrap());
    assert!(name.starts_with("v_token-O-Neil_app_") && dn == format!("cn={name},ou=people,dc=x"), "{data:?}");
    assert!(directory.lets_in(dn, data["password"].as_str().unwrap()));
    assert!(!serde_json::to_string(&lease.internal).unwrap().contains(data["password"].as_str().unwrap()));
    harness.renew(&lease, harness.now).await.unwrap();

    // The role may be gone: the lease knows enough.
    harness.call(Delete, "role/app", Value::Null).await.unwrap();
    assert!(harness.renew(&lease, harness.now).await.unwrap_err().to_string().contains("has been deleted"));
    for _ in 0..2 {
        harness.revoke(&lease).await.unwrap();
        assert_eq!(directory.len(), before);
    }
}

#[tokio::test]
async fn errors_of_a_creation_do_not_contain_the_password() {
    let (mut harness, directory) = mounted().await;
    harness.call(Update, "role/app", role()).await.unwrap();
    directory.refuse(Some(LdapResultCode::ObjectClassViolation));
    let error = refused(&mut harness, "creds/app", Value::Null).await;
    assert!(error.contains("refuses a change of \"cn=v_") && error.contains("ObjectClassViolation"), "{error}");
    for (field, ldif, part) in [
        ("creation_ldif", "dn: cn=shared,dc=x\nsn: a", "\"cn=shared,dc=x\" must have {{.Username}} in its dn"),
        ("creation_ldif", "sn: a", "invalid creation_ldif: an entry must begin with its dn"),
        (
            "deletion_ldif",
            "dn: cn={{.Password}}\nchangetype: delete",
            "invalid deletion_ldif: 1:10: {{.Password}} is not a placeholder here",
        ),
        ("username_template", "{{.RoleName}}", "the same name"),
    ] {
        let mut sent = role();
        sent[field] = json!(ldif);
        let error = refused(&mut harness, "role/app", sent).await;
        assert!(error.contains(part), "{error}");
    }
}
