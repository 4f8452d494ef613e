//! Passcodes: which are valid, how often, and which logins require them.

use std::sync::Arc;

use super::rows::{LoginEnforcement, TotpMethod};
use super::{Mfa, MfaLogin, SubmittedCodes, Verdicts};
use crate::access::MountInfo;
use crate::access::token::testing::TokenFixture;
use crate::base::identity_keys as keys;
use coffer_barrier::Txn;
use coffer_sdk::Entity;
use coffer_sdk::entity::EntityGroup;
use coffer_sdk::totp::{Algorithm, TotpKey};
use coffer_types::{Namespace, NamespaceId, Secret};

fn key() -> TotpKey {
    TotpKey {
        key: Secret::new(vec![7; 20]),
        issuer: "us".to_owned(),
        account_name: "ann".to_owned(),
        period: 30,
        algorithm: Algorithm::Sha1,
        digits: 6,
        skew: 1,
    }
}

fn shown(method: &str, code: &str) -> SubmittedCodes {
    SubmittedCodes::from([(method.to_owned(), vec![code.to_owned()])])
}

#[tokio::test]
async fn a_code_is_good_once_and_guesses_are_few() {
    let world = TokenFixture::new().await;
    let mfa = Mfa::new(world.node.context.clone());
    let method = TotpMethod { id: "m".to_owned(), name: "phone".to_owned(), max_validation_attempts: 3, ..TotpMethod::default() };
    let mfa_method_ids = vec!["gone".to_owned(), "m".to_owned()];
    // One passcode satisfies both.
    let rules = vec![LoginEnforcement { name: "all".to_owned(), mfa_method_ids, ..LoginEnforcement::default() }; 2];
    let (namespace, entity) = (Namespace::default(), Entity { id: "ann".to_owned(), ..Entity::default() });
    let prepare = |txn: &mut Txn| {
        txn.put_json(keys::mfa_method(&NamespaceId::ROOT, "m"), &method);
        txn.put_json(keys::mfa_key("ann", "m"), &key());
        Ok(())
    };
    world.write(prepare).await.unwrap();
    let check = async |submitted: SubmittedCodes| {
        let login = MfaLogin { namespace: &namespace, entity: &entity, rules: rules.clone(), submitted };
        world.write(|txn: &mut Txn| mfa.check(txn, &login, &Verdicts::default(), world.now())).await
    };
    let code = |after: u64| key().code(world.now().secs() / 30 + after);
    check(shown("phone", &code(0))).await.unwrap();
    assert!(check(shown("m", &code(0))).await.unwrap_err().to_string().contains("already used"));
    check(shown("m", &code(1))).await.unwrap();
    assert!(check(shown("other", &code(1))).await.unwrap_err().to_string().contains("no MFA credentials"));
    for _ in 0..3 {
        assert!(check(shown("m", "000000")).await.unwrap_err().to_string().contains("validation failed"));
    }
    world.node.clock.advance(60);
    assert!(check(shown("m", &code(0))).await.unwrap_err().to_string().contains("Please try again in 30 seconds"));
    world.node.clock.advance(30);
    check(shown("m", &code(0))).await.unwrap();
}

#[test]
fn a_rule_is_about_whom_any_of_its_lists_names() {
    let mount = MountInfo {
        namespace: Arc::default(),
        accessor: "up_1".to_owned(),
        path: "auth/up/".to_owned(),
        kind: "userpass".to_owned(),
        is_local: false,
    };
    let group = EntityGroup { id: "g".to_owned(), ..EntityGroup::default() };
    let entity = Entity { id: "e".to_owned(), groups: vec![group], ..Entity::default() };
    let names = |name: &str| vec!["x".to_owned(), name.to_owned()];
    for (rule, expected) in [
        (LoginEnforcement::default(), false),
        (LoginEnforcement { auth_method_accessors: names("up_1"), ..LoginEnforcement::default() }, true),
        (LoginEnforcement { auth_method_types: names("userpass"), ..LoginEnforcement::default() }, true),
        (LoginEnforcement { auth_method_types: names("ldap"), ..LoginEnforcement::default() }, false),
        (LoginEnforcement { identity_group_ids: names("g"), ..LoginEnforcement::default() }, true),
        (LoginEnforcement { identity_entity_ids: names("e"), ..LoginEnforcement::default() }, true),
        (LoginEnforcement { identity_entity_ids: names("g"), ..LoginEnforcement::default() }, false),
    ] {
        assert_eq!(rule.applies_to(&mount, Some(&entity)), expected, "{rule:?}");
    }
}
