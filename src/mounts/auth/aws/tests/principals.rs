//! Logins of type `iam` that need lookups: paths, unique ids and inferred instances.

use serde_json::{Value, json};

use super::stand_in::{INSTANCE, account};
use super::{ACCOUNT, KIND, log_in, renew, signed};
use coffer_sdk::Grant;
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::harness::Harness;
use coffer_types::object;

fn arn(resource: &str) -> String {
    format!("arn:aws:iam::{ACCOUNT}:{resource}")
}

/// Creates the role `web` again.
async fn bind(harness: &mut Harness, resource: &str, resolves_ids: Option<bool>) -> Result<(), String> {
    harness.call(Delete, "role/web", Value::Null).await.unwrap();
    let mut role = json!({ "bound_iam_principal_arn": arn(resource) });
    if let Some(resolves_ids) = resolves_ids {
        role["resolve_aws_unique_ids"] = resolves_ids.into();
    }
    harness.call(Update, "role/web", role).await.map(drop).map_err(|error| error.to_string())
}

fn lookups(harness: &Harness) -> usize {
    harness.connector.called().iter().filter(|(host, _)| host == "aws.example").count()
}

/// Terraform expects its default, whether it sends the field or not.
#[tokio::test]
async fn a_role_of_type_ec2_reports_resolved_ids_without_credentials() {
    let mut harness = Harness::new(&KIND, &[]);
    for (path, mut role) in [("role/a", json!({})), ("role/b", json!({ "resolve_aws_unique_ids": true }))] {
        (role["auth_type"], role["bound_ami_id"]) = ("ec2".into(), "ami-1".into());
        harness.call(Update, path, role).await.unwrap();
        assert_eq!(harness.data(Read, path, Value::Null).await["resolve_aws_unique_ids"], true);
    }
}

#[tokio::test]
async fn iam_roles_are_compared_with_their_paths() {
    let (mut harness, _) = account().await;
    for (resource, is_bound) in [
        ("role/*", true),
        ("role/Web", true),
        ("role/team/*", true),
        ("role/team/Web", true),
        ("role/Web*", false),
        ("role/other/Web", false),
    ] {
        bind(&mut harness, resource, Some(false)).await.unwrap();
        let grant = log_in(&mut harness, signed("web")).await;
        assert_eq!(grant.is_ok(), is_bound, "{resource}");
        if let Ok(grant) = grant {
            renew(&mut harness, &grant).await.unwrap();
        }
    }
    assert_eq!(lookups(&harness), 1, "the path is cached");
}

#[tokio::test]
async fn a_renewal_looks_up_a_path_that_the_login_did_not_need() {
    let (mut harness, _) = account().await;
    bind(&mut harness, "*", None).await.unwrap();
    let grant = log_in(&mut harness, signed("web")).await.unwrap();
    assert_eq!(lookups(&harness), 0);
    bind(&mut harness, "role/team/*", None).await.unwrap();
    renew(&mut harness, &grant).await.unwrap();
    bind(&mut harness, "role/other/*", None).await.unwrap();
    assert!(renew(&mut harness, &grant).await.unwrap_err().contains("no longer bound"));
}

#[tokio::test]
async fn an_iam_role_of_the_same_name_does_not_stand_in() {
    let (mut harness, account) = account().await;
    bind(&mut harness, "role/team/*", None).await.unwrap();
    account.lock().role_id = "AROA2";
    assert!(log_in(&mut harness, signed("web")).await.unwrap_err().contains("was created again"));
    account.lock().owner = "210987654321";
    assert!(log_in(&mut harness, signed("web")).await.unwrap_err().contains("need config/sts"));
    assert!(bind(&mut harness, "role/Web", None).await.unwrap_err().contains("need config/sts"));
}

#[tokio::test]
async fn with_credentials_roles_are_bound_to_unique_ids() {
    let (mut harness, account) = account().await;
    for missing in ["role/none", "role/other/Web", "user/", "root"] {
        assert!(bind(&mut harness, missing, None).await.unwrap_err().contains("unable to resolve ARN"), "{missing}");
    }
    bind(&mut harness, "role/team/Web", None).await.unwrap();
    let before = lookups(&harness);
    let grant = log_in(&mut harness, signed("web")).await.unwrap();
    harness.call(Update, "role/web", json!({ "token_ttl": "1h" })).await.unwrap();
    let role = harness.data(Read, "role/web", Value::Null).await;
    assert_eq!((&role["resolve_aws_unique_ids"], &role["bound_iam_principal_id"]), (&json!(true), &json!(["AROA1"])));
    assert_eq!(lookups(&harness), before);
    assert!(harness.call(Update, "role/web", json!({ "resolve_aws_unique_ids": false })).await.is_err());

    account.lock().role_id = "AROA2";
    harness.call(Update, "role/web", json!({ "bound_iam_principal_arn": arn("role/Web") })).await.unwrap();
    assert!(log_in(&mut harness, signed("web")).await.unwrap_err().contains("does not belong to the role"));
    assert!(renew(&mut harness, &grant).await.unwrap_err().contains("no longer bound"));
}

#[tokio::test]
async fn an_inferred_instance_must_meet_the_conditions() {
    let (mut harness, account) = account().await;
    bind(&mut harness, "*", None).await.unwrap();
    let without_instance = log_in(&mut harness, signed("instance")).await.unwrap();
    let role = json!({ "bound_iam_principal_arn": [], "inferred_entity_type": "ec2_instance", "inferred_aws_region": "eu-west-1",
        "bound_vpc_id": "vpc-1" });
    harness.call(Update, "role/web", role).await.unwrap();
    harness.call(Update, "config/identity", json!({ "iam_metadata": "inferred_entity_id" })).await.unwrap();
    let grant = log_in(&mut harness, signed("instance")).await.unwrap();
    assert_eq!(grant.metadata["inferred_entity_id"], INSTANCE);
    renew(&mut harness, &grant).await.unwrap();
    assert!(renew(&mut harness, &without_instance).await.unwrap_err().contains("log in again"));
    for other in ["web", "ann"] {
        assert!(log_in(&mut harness, signed(other)).await.unwrap_err().contains("is not an EC2 instance"));
    }
    harness.call(Update, "role/web", json!({ "bound_vpc_id": "vpc-2" })).await.unwrap();
    assert!(log_in(&mut harness, signed("instance")).await.unwrap_err().contains("VPC ID \"vpc-1\" does not satisfy"));
    account.lock().instance_state = "terminated";
    assert!(renew(&mut harness, &grant).await.unwrap_err().contains("is not a running instance"));
}

#[tokio::test]
async fn rows_and_tokens_with_only_names_need_no_lookups() {
    let (mut harness, _) = account().await;
    for (resource, is_bound) in [("role/Web*", true), ("role/Web", true), ("role/team/*", false)] {
        let mut txn = harness.begin();
        let row = json!({ "role_id": "id", "principals": [arn(resource)], "token": crate::token_fields::TokenFields::default() });
        txn.storage(&harness.mount.id, harness.mount.scope, KIND.local).put_json("role/web", &row);
        assert!(harness.commit(txn));
        harness.call(Update, "role/web", json!({ "token_ttl": "1h" })).await.unwrap();
        assert_eq!(log_in(&mut harness, signed("web")).await.is_ok(), is_bound, "{resource}");
        let grant = Grant { internal: object(json!({ "role": "web", "canonical_arn": arn("role/Web") })), ..Grant::default() };
        assert_eq!(renew(&mut harness, &grant).await.is_ok(), is_bound, "{resource}");
    }
    assert_eq!(lookups(&harness), 0);
}
