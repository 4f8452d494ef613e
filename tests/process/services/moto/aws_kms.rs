//! Auto-unseal with AWS KMS: `moto_server` verifies signatures and IAM policies.

use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::json;

use coffer_testkit::cluster::Cluster;
use coffer_testkit::moto::{Moto, between};
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(60);
const POLICY: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["kms:Encrypt","kms:Decrypt"],"Resource":"*"}]}"#;

fn iam(moto: &Moto, action: &str, parameters: &[(&str, &str)]) -> String {
    try_iam(moto, action, parameters).unwrap()
}

fn try_iam(moto: &Moto, action: &str, parameters: &[(&str, &str)]) -> Result<String, ureq::Error> {
    let form = url::form_urlencoded::Serializer::new(String::new())
        .extend_pairs([("Action", action), ("Version", "2010-05-08"), ("UserName", "coffer")])
        .extend_pairs(parameters)
        .finish();
    moto.try_call("iam", "", "application/x-www-form-urlencoded", &form)
}

/// Calls an IAM action after verification has begun. A request of a node may use up the one that is not verified.
fn change_policy(moto: &Moto, action: &str, parameters: &[(&str, &str)]) {
    wait_until("the policy is changed", TIMEOUT, || {
        moto.skip_verification(1);
        try_iam(moto, action, parameters).is_ok()
    });
}

#[test]
fn a_cluster_unseals_itself_with_aws_kms_and_reports_denied_access() {
    let moto = Moto::start(Some(4));
    iam(&moto, "CreateUser", &[]);
    let credentials = iam(&moto, "CreateAccessKey", &[]);
    let (access_key, secret_key) =
        (between(&credentials, "<AccessKeyId>", "<"), between(&credentials, "<SecretAccessKey>", "<").to_owned());
    iam(&moto, "PutUserPolicy", &[("PolicyName", "unseal"), ("PolicyDocument", POLICY)]);
    let key = moto.call("kms", "TrentService.CreateKey", "application/x-amz-json-1.1", "{}");
    let seal = format!(
        "seal \"awskms\" {{\n  endpoint = \"http://{}\"\n  region = \"eu-west-1\"\n  access_key = \"{access_key}\"\n  secret_key = \"{secret_key}\"\n  \
         kms_key_id = \"{}\"\n}}",
        moto.address,
        between(&key, "\"KeyId\": \"", "\""),
    );

    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start_with(folder.path(), "kms", 1, |node| {
        node.configure("storage \"raft\" {", &format!("{seal}\nstorage \"raft\" {{"));
    });
    let root = cluster.root.clone();
    let node = &mut cluster.nodes[0];
    let status = node.get("sys/seal-status", "").unwrap().1;
    assert_eq!((&status["type"], &status["recovery_seal"], &status["sealed"]), (&json!("awskms"), &json!(true), &json!(false)));
    node.kill();
    node.start();
    wait_until("the node unseals itself", TIMEOUT, || node.health() == 200);

    change_policy(&moto, "DeleteUserPolicy", &[("PolicyName", "unseal")]);
    node.put_ok("sys/tools/random", &root, &json!({}));
    node.kill();
    node.start();
    wait_until("the node reports the denied access", TIMEOUT, || {
        let warnings = node.get("sys/seal-status", "").unwrap().1["warnings"].to_string();
        warnings.contains("is not authorized to perform: kms:Decrypt") && node.metric("coffer_auto_unseal_failing") == Some(1.0)
    });
    change_policy(&moto, "PutUserPolicy", &[("PolicyName", "unseal"), ("PolicyDocument", POLICY)]);
    wait_until("the node unseals itself", TIMEOUT, || node.health() == 200);

    // A service that accepts connections and doesn't respond.
    moto.signal(Signal::SIGSTOP);
    node.put_ok("sys/tools/random", &root, &json!({}));
    node.kill();
    node.start();
    wait_until("the node reports the silent service", TIMEOUT, || {
        node.get("sys/seal-status", "").unwrap().1["warnings"].to_string().contains("no whole answer in time")
    });
    moto.signal(Signal::SIGCONT);
    wait_until("the node unseals itself", TIMEOUT, || node.health() == 200);
    let log = std::fs::read_to_string(node.log_path()).unwrap();
    assert!(log.contains("auto-unseal does not work") && !log.contains(&secret_key));
}
