//! Auth method `aws` with `moto_server`, which verifies signatures and IAM policies: instances and principals of two accounts.

use serde_json::{Value, json};

use crate::support::aws::{OWN, TRUST, instance, query};
use coffer_crypto::aws_signature::{AwsSigner, amz_date};
use coffer_sdk::base64::encode;
use coffer_sdk::openssl::OpenSsl;
use coffer_testkit::cluster::Cluster;
use coffer_testkit::moto::{Moto, between};
use coffer_types::{Clock, SystemClock};

const OTHER: &str = "210987654321";
/// The permissions that the manual names.
const LOOKUPS: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Resource":"*",
    "Action":["ec2:DescribeInstances","iam:GetInstanceProfile","iam:GetRole","iam:GetUser","sts:AssumeRole"]}]}"#;

/// Returns the fields of a login with a request that the credentials in a response of moto have signed.
fn signed_login(moto: &Moto, role: &str, credentials: &str) -> Value {
    const BODY: &str = "Action=GetCallerIdentity&Version=2011-06-15";
    let (access_key, secret_key) = (between(credentials, "<AccessKeyId>", "<"), between(credentials, "<SecretAccessKey>", "<"));
    let mut headers = vec![("host", moto.address.as_str()), ("content-type", "application/x-www-form-urlencoded")];
    headers.extend(credentials.contains("<SessionToken>").then(|| ("x-amz-security-token", between(credentials, "<SessionToken>", "<"))));
    let (signer, date) = (AwsSigner { access_key, secret_key, region: "eu-west-1", service: "sts" }, amz_date(SystemClock.now()));
    let authorization = signer.authorization(&date, &headers, BODY.as_bytes());
    headers.extend([("x-amz-date", date.as_str()), ("authorization", &authorization)]);
    json!({ "role": role, "iam_http_request_method": "POST", "iam_request_url": encode(format!("http://{}/", moto.address).as_bytes()),
        "iam_request_body": encode(BODY.as_bytes()), "iam_request_headers": headers.into_iter().collect::<Value>() })
}

/// Verifies signatures from now on, or none of the next requests.
fn verify_signatures(moto: &Moto, verifies: bool) {
    let request = ureq::post(format!("http://{}/moto-api/reset-auth", moto.address)).header("content-type", "text/plain");
    request.send(if verifies { "0" } else { "1000" }).unwrap();
}

#[test]
fn instances_and_principals_of_two_accounts_log_in() {
    let moto = Moto::start(None);
    let create_user = |name: &str| {
        query(&moto, OWN, "iam", "CreateUser", &[("UserName", name)]);
        query(&moto, OWN, "iam", "CreateAccessKey", &[("UserName", name)])
    };
    let (own_key, ann) = (create_user("coffer"), create_user("ann"));
    query(&moto, OWN, "iam", "PutUserPolicy", &[("UserName", "coffer"), ("PolicyName", "lookups"), ("PolicyDocument", LOOKUPS)]);
    query(&moto, OTHER, "iam", "CreateRole", &[("RoleName", "lookups"), ("AssumeRolePolicyDocument", TRUST)]);
    query(&moto, OTHER, "iam", "PutRolePolicy", &[("RoleName", "lookups"), ("PolicyName", "lookups"), ("PolicyDocument", LOOKUPS)]);
    let (own, other) = (instance(&moto, OWN), instance(&moto, OTHER));
    let instance_id = own["instanceId"].as_str().unwrap();
    let role_arn = |account: &str| format!("arn:aws:iam::{account}:role/team/web");
    let session = query(&moto, OWN, "sts", "AssumeRole", &[("RoleArn", &role_arn(OWN)), ("RoleSessionName", instance_id)]);
    verify_signatures(&moto, true);

    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "aws-login", 1);
    let (node, root) = (cluster.active(), &cluster.root);
    let write = |path: &str, body: Value| node.put_ok(&format!("auth/aws/{path}"), root, &body);
    let log_in = |body: &Value| node.put("auth/aws/login", "", body).unwrap();
    let renew = |login: &Value| node.put("auth/token/renew-self", login["auth"]["client_token"].as_str().unwrap(), &json!({})).unwrap();
    node.put_ok("sys/auth/aws", root, &json!({ "type": "aws" }));
    let (url, secret_key) = (format!("http://{}", moto.address), between(&own_key, "<SecretAccessKey>", "<"));
    let access_key = between(&own_key, "<AccessKeyId>", "<");
    write(
        "config/client",
        json!({ "access_key": access_key, "secret_key": secret_key, "endpoint": url, "iam_endpoint": url, "sts_endpoint": url }),
    );
    assert!(!node.get("auth/aws/config/client", root).unwrap().1.to_string().contains(secret_key));

    // Type ec2.
    let openssl = OpenSsl::new();
    openssl.run("req -x509 -newkey rsa:2048 -nodes -subj /CN=aws -keyout key -out certificate");
    write("config/certificate/test", json!({ "aws_public_cert": openssl.read("certificate") }));
    let ec2_login = |document: &Value| {
        openssl.write("document", document.to_string());
        openssl.run("smime -sign -binary -nodetach -stream -nocerts -signer certificate -inkey key -in document -outform DER -out signed");
        json!({ "role": "servers", "pkcs7": encode(&openssl.read_bytes("signed")), "nonce": "first" })
    };
    let (roles, vpcs) = ([role_arn(OWN), role_arn(OTHER)], [&own["vpc"], &other["vpc"]]);
    write("role/servers", json!({ "auth_type": "ec2", "bound_iam_role_arn": roles, "bound_vpc_id": vpcs }));
    let (status, server) = log_in(&ec2_login(&own));
    assert_eq!((status, &server["auth"]["metadata"]["account_id"]), (200, &json!(OWN)), "{server}");
    assert_eq!(renew(&server).0, 200);
    assert_eq!(log_in(&ec2_login(&other)).0, 403, "the instance is in another account");
    write(&format!("config/sts/{OTHER}"), json!({ "sts_role": format!("arn:aws:iam::{OTHER}:role/lookups") }));
    let (status, response) = log_in(&ec2_login(&other));
    assert_eq!(status, 200, "{response}");

    // Type iam: a path with an inferred instance, and a unique id.
    let team = format!("arn:aws:iam::{OWN}:role/team/*");
    let inferred = json!({ "bound_iam_principal_arn": team, "inferred_entity_type": "ec2_instance", "inferred_aws_region": "eu-west-1" });
    write("role/team", inferred);
    let (status, web) = log_in(&signed_login(&moto, "team", &session));
    assert_eq!((status, renew(&web).0), (200, 200), "{web}");
    write("role/ann", json!({ "bound_iam_principal_arn": format!("arn:aws:iam::{OWN}:user/ann") }));
    assert_eq!(log_in(&signed_login(&moto, "ann", &ann)).0, 200);

    verify_signatures(&moto, false);
    query(&moto, OWN, "ec2", "StopInstances", &[("InstanceId.1", instance_id)]);
    query(&moto, OWN, "iam", "DeleteAccessKey", &[("UserName", "ann"), ("AccessKeyId", between(&ann, "<AccessKeyId>", "<"))]);
    query(&moto, OWN, "iam", "DeleteUser", &[("UserName", "ann")]);
    let new_ann = create_user("ann");
    verify_signatures(&moto, true);
    assert_eq!((renew(&server).0, renew(&web).0), (403, 403), "the instance is stopped");
    assert_eq!(log_in(&signed_login(&moto, "ann", &new_ann)).0, 403, "the user is another one");

    write("config/client", json!({ "secret_key": "wrong" }));
    assert_eq!(log_in(&ec2_login(&other)).0, 503);
}
