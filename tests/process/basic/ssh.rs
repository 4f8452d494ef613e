//! The command `ssh`, without OpenSSH.

use serde_json::json;

use crate::support::TIMEOUT;
use crate::support::pair::start_pair;
use coffer_testkit::wait_until;

#[test]
fn a_secondary_signs_and_verifies_passwords_and_codes_without_its_primary() {
    let mut pair = start_pair(1);
    let (root, tester) = (pair.primary.root.clone(), pair.tester.clone());
    let (primary, secondary) = (pair.primary.active(), pair.secondary.active());
    for kind in ["ssh", "totp"] {
        primary.put_ok(&format!("sys/mounts/{kind}"), &root, &json!({ "type": kind }));
    }
    primary.put_ok("ssh/config/ca", &root, &json!({"key_type": "ed25519"}));
    primary.put_ok("ssh/roles/users", &root, &json!({"key_type": "ca", "allow_user_certificates": true, "allowed_users": "*"}));
    primary.put_ok("ssh/roles/once", &root, &json!({"key_type": "otp", "default_user": "u", "cidr_list": "10.0.0.0/8"}));
    primary.put_ok("totp/keys/k", &root, &json!({"key": "Y64VEVMBTSXCYIWRSHRNDZW62MPGVU2G"}));
    wait_until("the configuration is replicated", TIMEOUT, || {
        secondary.get("totp/keys/k", &tester).is_some_and(|(status, _)| status == 200)
    });

    // The primary creates roles for requests to the secondary.
    secondary.put_ok("ssh/roles/made", &tester, &json!({"key_type": "otp", "default_user": "u"}));
    assert_eq!(primary.get("ssh/roles/made", &root).unwrap().0, 200);

    pair.primary.nodes[0].kill();
    let secondary = pair.secondary.active();
    let signed = secondary.put_ok("ssh/issue/users", &tester, &json!({"key_type": "ed25519", "valid_principals": "web"}));
    assert!(signed["data"]["signed_key"].as_str().unwrap().starts_with("ssh-ed25519-cert-v01@openssh.com "));
    let leased = secondary.put_ok("ssh/creds/once", &tester, &json!({"ip": "10.0.0.1"}));
    let otp = json!({"otp": leased["data"]["key"]});
    assert!(leased["lease_id"].as_str().unwrap().starts_with("ssh/creds/once/"));
    assert_eq!(secondary.put_ok("ssh/verify", "", &otp)["data"], json!({"username": "u", "ip": "10.0.0.1", "role_name": "once"}));
    assert_eq!(secondary.put("ssh/verify", "", &otp).unwrap().0, 400);
    let code = json!({"code": secondary.get("totp/code/k", &tester).unwrap().1["data"]["code"]});
    assert_eq!(secondary.put_ok("totp/code/k", &tester, &code)["data"]["valid"], true);
    assert_eq!(secondary.put("totp/code/k", &tester, &code).unwrap().0, 400);
}
