//! The engine with a stand-in for IAM and STS that keeps users as AWS does: it deletes none that has something, and gives two keys to each.

mod services;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};
use url::form_urlencoded;

use super::KIND;
use coffer_crypto::aws_signature::AwsSigner;
use coffer_sdk::Operation::{List, Read, Update};
use coffer_sdk::external::web;
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, EngineError, LeaseSpec};
use coffer_types::Ttl;

/// Entities of a user, each as `KIND NAME`.
type Users = BTreeMap<String, BTreeSet<String>>;

#[derive(Default)]
struct Cloud {
    users: Users,
    /// Keys that were made so far.
    keys: usize,
    /// Received actions with their parameters.
    asked: Vec<BTreeMap<String, String>>,
    /// Actions that fail from now on.
    refuses: BTreeSet<&'static str>,
}

fn refusal(status: u16, code: &str) -> (u16, Value) {
    (status, json!(format!("<ErrorResponse><Error><Code>{code}</Code><Message>No &amp; no.</Message></Error></ErrorResponse>")))
}

impl Cloud {
    fn answer(&mut self, form: &str) -> (u16, Value) {
        let asked: BTreeMap<String, String> = form_urlencoded::parse(form.as_bytes()).into_owned().collect();
        self.asked.push(asked.clone());
        let of = |name: &str| asked.get(name).cloned().unwrap_or_default();
        let action = of("Action");
        if self.refuses.contains(action.as_str()) {
            return refusal(403, "AccessDenied");
        }
        if ["AssumeRole", "GetFederationToken", "GetSessionToken"].contains(&action.as_str()) {
            let keys = "<AccessKeyId>ASIA1</AccessKeyId><SecretAccessKey>s/1+</SecretAccessKey><SessionToken>t==</SessionToken>";
            return (
                200,
                json!(format!("<r><Credentials>{keys}<Expiration>2026-01-01T00:30:00Z</Expiration></Credentials><Arn>arn:x</Arn></r>")),
            );
        }
        let user = if of("UserName").is_empty() { "coffer".to_owned() } else { of("UserName") };
        match (action.as_str(), of("GroupName").as_str()) {
            ("ListAttachedGroupPolicies", "dev") => return (200, json!("<r><member><PolicyArn>arn:g</PolicyArn></member></r>")),
            ("ListGroupPolicies", "dev") => return (200, json!("<r><member>own</member></r>")),
            ("ListGroupPolicies", "large") => return (200, json!("<r><IsTruncated>true</IsTruncated></r>")),
            ("ListAttachedGroupPolicies" | "ListGroupPolicies", _) => return (200, json!("<r/>")),
            ("GetGroupPolicy", _) => {
                let document = "%7B%22Statement%22%3A%7B%22Sid%22%3A%22a%22%2C%22Effect%22%3A%22Deny%22%7D%7D";
                return (200, json!(format!("<r><PolicyDocument>{document}</PolicyDocument></r>")));
            }
            _ => {}
        }
        if action == "CreateUser" {
            let is_there = self.users.insert(user, BTreeSet::new()).is_some();
            return if is_there { refusal(409, "EntityAlreadyExists") } else { (200, json!("<r/>")) };
        }
        let created = self.keys + 1;
        let Some(has) = self.users.get_mut(&user) else { return refusal(404, "NoSuchEntity") };
        let listed = |kind: &str, element: &str| {
            let names = has.iter().filter_map(|one| one.strip_prefix(kind)).map(|name| format!("<{element}>{}</{element}>", name.trim()));
            (200, json!(format!("<r>{}</r>", names.collect::<String>())))
        };
        let removed = match action.as_str() {
            "CreateAccessKey" if has.iter().filter(|one| one.starts_with("key")).count() == 2 => return refusal(409, "LimitExceeded"),
            "CreateAccessKey" => {
                self.keys = created;
                has.insert(format!("key AKIA{created}"));
                return (
                    200,
                    json!(format!("<r><AccessKeyId>AKIA{created}</AccessKeyId><SecretAccessKey>secret{created}</SecretAccessKey></r>")),
                );
            }
            "AttachUserPolicy" => return (200, json!(has.insert(format!("attached {}", of("PolicyArn"))))),
            "PutUserPolicy" => return (200, json!(has.insert(format!("own {}", of("PolicyName"))))),
            "AddUserToGroup" => return (200, json!(has.insert(format!("group {}", of("GroupName"))))),
            "ListAccessKeys" => return listed("key", "AccessKeyId"),
            "ListGroupsForUser" => return listed("group", "GroupName"),
            "ListAttachedUserPolicies" => return listed("attached", "PolicyArn"),
            "ListUserPolicies" => return listed("own", "member"),
            "DeleteUser" if has.is_empty() => self.users.remove(&user).is_some(),
            "DeleteAccessKey" => has.remove(&format!("key {}", of("AccessKeyId"))),
            "DetachUserPolicy" => has.remove(&format!("attached {}", of("PolicyArn"))),
            "DeleteUserPolicy" => has.remove(&format!("own {}", of("PolicyName"))),
            "RemoveUserFromGroup" => has.remove(&format!("group {}", of("GroupName"))),
            _ => return refusal(409, "DeleteConflict"),
        };
        if removed { (200, json!("<r/>")) } else { refusal(404, "NoSuchEntity") }
    }
}

/// Returns a configured mount, and its cloud. Tests repeat external tasks themselves: each run creates another key.
async fn cloud() -> (Harness, Arc<Mutex<Cloud>>) {
    let mut harness = Harness::new(&KIND, &[]);
    harness.repeats_tasks = false;
    let cloud = Arc::new(Mutex::new(Cloud::default()));
    cloud.lock().users.insert("coffer".to_owned(), ["key AKIA0".to_owned()].into());
    for (host, service) in [("iam.example", "iam"), ("sts.example", "sts")] {
        let cloud = cloud.clone();
        web::serve(&harness.connector, host, 80, move |asked| {
            let scope = format!("/20260101/eu-west-1/{service}/aws4_request");
            assert!(asked.authorization.contains(&scope), "{}", asked.authorization);
            cloud.lock().answer(&asked.body)
        });
    }
    let root = json!({ "access_key": "AKIA0", "secret_key": "secret0", "region": "eu-west-1", "max_retries": 0,
        "iam_endpoint": "http://iam.example", "sts_endpoint": "http://sts.example" });
    harness.call(Update, "config/root", root).await.unwrap();
    (harness, cloud)
}

async fn leased(harness: &mut Harness, path: &str, data: Value) -> (Value, LeaseSpec) {
    match harness.call(Read, path, data).await.unwrap().body {
        Body::Leased(data, lease) => (Value::Object(data), lease),
        other => panic!("expected a lease, got {other:?}"),
    }
}

async fn refused(harness: &mut Harness, path: &str, data: Value) -> String {
    harness.call(Update, path, data).await.unwrap_err().to_string()
}

#[tokio::test]
async fn an_endpoint_may_have_the_path_of_a_gateway() {
    let (mut harness, cloud) = cloud().await;
    web::serve(&harness.connector, "gateway.example", 80, move |request| {
        let header = |name: &str| request.headers[name].to_str().unwrap();
        let signer = AwsSigner { access_key: "AKIA0", secret_key: "secret0", region: "eu-west-1", service: "iam" };
        let signed = ["host", "content-type"].map(|name| (name, header(name)));
        assert_eq!(request.path, "/aws/iam/");
        assert_eq!(request.authorization, signer.authorization_at("/aws/iam/", header("x-amz-date"), &signed, request.body.as_bytes()));
        cloud.lock().answer(&request.body)
    });
    harness.call(Update, "config/root", json!({ "iam_endpoint": "http://gateway.example/aws/iam" })).await.unwrap();
    harness.call(Update, "roles/r", json!({ "credential_type": "iam_user", "iam_groups": "dev" })).await.unwrap();
    let (_, lease) = leased(&mut harness, "creds/r", Value::Null).await;
    harness.revoke(&lease).await.unwrap();
}

#[tokio::test]
async fn a_user_exists_until_its_lease_is_revoked() {
    let (mut harness, cloud) = cloud().await;
    harness.call(Update, "config/lease", json!({ "lease": "10m", "lease_max": "1h" })).await.unwrap();
    let role = json!({ "credential_type": "iam_user", "policy_document": "{ \"Version\": \"2012-10-17\" }", "policy_arns": "arn:a,arn:b",
        "iam_groups": ["dev"], "iam_tags": ["team=web"], "user_path": "/vault/" });
    harness.call(Update, "roles/deploy", role).await.unwrap();
    let (keys, lease) = leased(&mut harness, "creds/deploy", json!({})).await;
    assert_eq!(keys, json!({ "access_key": "AKIA1", "secret_key": "secret1", "session_token": null, "security_token": null }));
    assert_eq!((lease.ttl, lease.max_ttl, lease.renewable), (Ttl(600), Ttl(3600), true));

    let name = cloud.lock().users.keys().find(|name| name.starts_with("vault-")).unwrap().clone();
    let has: Vec<String> = cloud.lock().users[&name].iter().cloned().collect();
    assert_eq!(has, ["attached arn:a", "attached arn:b", "group dev", "key AKIA1", "own deploy"]);
    let created = cloud.lock().asked[0].clone();
    assert_eq!(
        (created["Path"].as_str(), created["Tags.member.1.Key"].as_str(), created["Tags.member.1.Value"].as_str()),
        ("/vault/", "team", "web")
    );

    harness.revoke(&lease).await.unwrap();
    assert_eq!(cloud.lock().users.len(), 1, "nothing is left of it");
    let unseen = harness.revoke(&lease).await.unwrap_err();
    assert!(matches!(unseen, EngineError::Unavailable(_)), "AWS may not know it everywhere yet: {unseen}");
    harness.now = harness.now.plus(Ttl(300));
    harness.revoke(&lease).await.unwrap();
}

#[tokio::test]
async fn a_partly_created_user_is_created_again_or_removed() {
    let (mut harness, cloud) = cloud().await;
    harness.call(Update, "roles/deploy", json!({ "credential_type": "iam_user", "policy_arns": "arn:a" })).await.unwrap();
    let reply = harness.run(Read, "creds/deploy", json!({})).await.unwrap().1;
    let intent = reply.intent.unwrap();
    let Body::Leased(_, lease) = reply.body else { panic!("it has a lease") };
    // Two attempts whose result is lost, and one whose result is stored.
    for times in 1..=3 {
        let given = harness.run_external_task(&intent).await.unwrap();
        assert_eq!(given["access_key"], format!("AKIA{times}"));
    }
    assert_eq!(cloud.lock().users.values().flatten().filter(|one| one.starts_with("key")).count(), 2, "Coffer's and one other");
    cloud.lock().refuses.insert("CreateAccessKey");
    let error = harness.run_external_task(&intent).await.unwrap_err();
    assert_eq!(error.to_string(), "AWS refuses CreateAccessKey: AccessDenied: No & no.");
    harness.revoke(&lease).await.unwrap();
    assert_eq!(cloud.lock().users.len(), 1);
}

#[tokio::test]
async fn session_leases_expire_without_a_revocation() {
    let (mut harness, cloud) = cloud().await;
    let arns =
        json!({ "credential_type": "assumed_role", "role_arns": ["arn:one", "arn:two"], "policy_arns": "arn:p", "max_sts_ttl": "30m" });
    harness.call(Update, "roles/assume", arns).await.unwrap();
    harness.call(Update, "roles/federate", json!({ "credential_type": "federation_token", "policy_document": "{}" })).await.unwrap();
    let (keys, lease) = leased(&mut harness, "sts/assume", json!({ "role_arn": "arn:two", "ttl": "2h", "role_session_name": "ci" })).await;
    assert_eq!((keys["session_token"].as_str(), keys["arn"].as_str(), &keys["ttl"]), (Some("t=="), Some("arn:x"), &json!(1800)));
    assert_eq!(lease, LeaseSpec { ttl: Ttl(1800), max_ttl: Ttl(1800), ..LeaseSpec::default() });
    harness.revoke(&lease).await.unwrap();
    leased(&mut harness, "creds/federate", json!({})).await;
    let asked = cloud.lock().asked.clone();
    for (parameter, expected) in
        [("RoleArn", "arn:two"), ("RoleSessionName", "ci"), ("DurationSeconds", "1800"), ("PolicyArns.member.1.arn", "arn:p")]
    {
        assert_eq!(asked[0][parameter], expected, "{parameter}");
    }
    assert_eq!((asked[1]["DurationSeconds"].as_str(), asked[1]["Policy"].as_str(), asked[1]["Name"].len()), ("3600", "{}", 32));
    assert!(refused(&mut harness, "creds/assume", json!({})).await.contains("unable to determine one"));
    assert!(refused(&mut harness, "creds/assume", json!({ "role_arn": "arn:x" })).await.contains("not in allowed role arns"));
    cloud.lock().refuses.insert("AssumeRole");
    assert!(
        refused(&mut harness, "creds/assume", json!({ "role_arn": "arn:one" })).await.starts_with("AWS refuses AssumeRole: AccessDenied")
    );
}

#[tokio::test]
async fn a_session_is_limited_to_the_policies_of_its_groups() {
    let (mut harness, cloud) = cloud().await;
    let document = json!({ "Statement": [{ "Sid": "a", "Effect": "Allow" }] }).to_string();
    let role = json!({ "credential_type": "assumed_role", "role_arns": "arn:r", "iam_groups": "dev", "policy_arns": "arn:p,arn:g",
        "policy_document": document });
    harness.call(Update, "roles/app", role).await.unwrap();
    leased(&mut harness, "creds/app", json!({})).await;
    let request = cloud.lock().asked.pop().unwrap();
    let arns: Vec<_> = request.iter().filter(|(name, _)| name.starts_with("PolicyArns")).map(|(_, arn)| arn).collect();
    assert_eq!(arns, ["arn:g", "arn:p"]);
    let policy: Value = serde_json::from_str(&request["Policy"]).unwrap();
    assert_eq!(policy["Statement"], json!([{ "Effect": "Deny" }, { "Effect": "Allow" }]));
    for (group, part) in [("empty", "have no policies"), ("large", "too many policies")] {
        harness.call(Update, "roles/app", json!({ "iam_groups": group, "policy_arns": null, "policy_document": "" })).await.unwrap();
        assert!(refused(&mut harness, "creds/app", json!({})).await.contains(part), "{group}");
    }
}

#[tokio::test]
async fn fallbacks_of_sts_are_tried_in_order_until_one_responds() {
    let (mut harness, cloud) = cloud().await;
    let (endpoints, regions) = (json!(["http://b.example", "http://sts.example", "http://c.example"]), json!(["b", "eu-west-1", "c"]));
    let root = json!({ "sts_endpoint": "http://a.example", "sts_region": "a", "sts_fallback_endpoints": endpoints, "sts_fallback_regions": regions });
    harness.call(Update, "config/root", root).await.unwrap();
    let root = harness.data(Read, "config/root", Value::Null).await;
    assert_eq!([&root["sts_fallback_endpoints"], &root["sts_fallback_regions"]], [&endpoints, &regions]);
    harness.call(Update, "roles/app", json!({ "credential_type": "session_token" })).await.unwrap();
    leased(&mut harness, "creds/app", json!({})).await;
    cloud.lock().refuses.insert("GetSessionToken");
    assert!(refused(&mut harness, "creds/app", json!({})).await.contains("AccessDenied"));
    let hosts: Vec<String> = harness.connector.called().into_iter().map(|(host, _)| host).collect();
    assert_eq!(hosts, ["a.example", "b.example", "sts.example"].repeat(2));
    assert!(refused(&mut harness, "config/root", json!({ "sts_fallback_regions": "b" })).await.contains("equally many"));
}

#[tokio::test]
async fn the_root_key_is_rotated_and_the_old_one_deleted_later() {
    let (mut harness, cloud) = cloud().await;
    let Body::Data(result) = harness.call(Update, "config/rotate-root", json!({})).await.unwrap().body else { panic!("it says which") };
    assert_eq!(Value::Object(result), json!({ "access_key": "AKIA1" }));
    let keys = || cloud.lock().users["coffer"].iter().cloned().collect::<Vec<_>>();
    assert_eq!((harness.run_due_external_tasks().await.unwrap(), keys()), (0, vec!["key AKIA0".to_owned(), "key AKIA1".to_owned()]));
    assert!(refused(&mut harness, "config/rotate-root", json!({})).await.contains("wait a minute"));
    harness.now = harness.now.plus(Ttl(60));
    assert_eq!((harness.run_due_external_tasks().await.unwrap(), keys()), (1, vec!["key AKIA1".to_owned()]));
    let Body::Data(output) = harness.call(Read, "config/root", json!({})).await.unwrap().body else { panic!("it is there") };
    assert_eq!(output["access_key"], "AKIA1");
    assert!(!Value::Object(output).to_string().contains("secret"));
}

#[tokio::test]
async fn a_retired_key_without_its_secret_is_deleted() {
    let (mut harness, cloud) = cloud().await;
    cloud.lock().users.get_mut("coffer").unwrap().insert("key AKIAOLD".to_owned());
    let mut txn = harness.begin();
    let mut storage = txn.storage(&harness.mount.id, harness.mount.scope, KIND.local);
    let mut root: Value = storage.get_json("config/root").unwrap().unwrap();
    root["retired"] = json!({ "access_key": "AKIAOLD", "until_ms": harness.now.0 });
    storage.put_json("config/root", &root);
    assert!(harness.commit(txn));

    assert_eq!(harness.run_due_external_tasks().await.unwrap(), 1);
    assert_eq!(cloud.lock().users["coffer"], ["key AKIA0".to_owned()].into());
}

#[tokio::test]
async fn invalid_input_is_rejected_with_the_reason() {
    let mut harness = Harness::new(&KIND, &[]);
    harness.call(Update, "roles/a", json!({ "credential_type": "iam_user" })).await.unwrap();
    let root = |field: &str, value: &str| {
        let mut root = json!({ "access_key": "AKIA0", "secret_key": "s" });
        root[field] = json!(value);
        root
    };
    for (path, data, part) in [
        ("creds/none", json!({}), "Role \"none\" not found"),
        ("creds/a", json!({}), "write access_key and secret_key to config/root"),
        ("config/root", json!({ "access_key": "AKIA0" }), "are required"),
        ("config/root", root("access_key", "AKIA/0"), "letters and digits"),
        ("config/root", root("region", "eu-west-1.evil"), "region of AWS"),
        ("config/root", root("iam_endpoint", "https://iam.example/?x"), "must be a URL"),
        ("config/root", root("username_template", "{{ .RoleName }}"), "the same name"),
        ("config/root", root("sts_fallback_regions", "eu-west-1,a.b"), "region of AWS"),
        ("config/root", root("sts_fallback_endpoints", "https://sts.example/#x"), "must be a URL"),
        ("config/root", root("sts_fallback_regions", "a,b,c,d,e,f,g,h,i"), "8 at most"),
        ("config/lease", json!({ "lease": "1h" }), "'lease_max' is a required parameter"),
        ("config/lease", json!({ "lease": "2h", "lease_max": "1h" }), "longer than lease_max"),
        ("roles/b", json!({}), "did not supply credential_type"),
        ("roles/b", json!({ "credential_type": "iam" }), "unrecognized credential_type"),
        ("roles/b", json!({ "policy": "{}" }), "fields of old versions"),
        ("roles/b", json!({ "credential_type": "federation_token" }), "at least one of policy_arns"),
        (
            "roles/b",
            json!({ "credential_type": "iam_user", "role_arns": "arn:a" }),
            "cannot supply role_arns when credential_type is iam_user",
        ),
        ("roles/b", json!({ "credential_type": "iam_user", "policy_document": "{" }), "cannot parse policy document"),
        ("roles/b", json!({ "credential_type": "iam_user", "user_path": "vault" }), "begin and end with a slash"),
    ] {
        let error = refused(&mut harness, path, data.clone()).await;
        assert!(error.contains(part), "{path} {data}: {error}");
    }
    let Body::Data(listed) = harness.call(List, "roles", json!({})).await.unwrap().body else { panic!("there is one") };
    assert_eq!(listed["keys"], json!(["a"]));
}

/// Starts the servers for the check of updates.
pub(crate) fn servers(harness: &mut Harness) {
    let cloud = Arc::new(Mutex::new(Cloud { users: [("app".to_owned(), BTreeSet::new())].into(), ..Cloud::default() }));
    web::serve(&harness.connector, "iam.example", 80, move |request| match request.body.contains("Action=GetUser") {
        true => (200, json!("<r><UserId>AIDA1</UserId></r>")),
        false => cloud.lock().answer(&request.body),
    });
}
