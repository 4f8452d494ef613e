//! `seal "awskms"` with the identity of a pod or an instance. `moto_server` issues the role's credentials, and verifies signatures and IAM
//! policies. A stand-in on loopback is the metadata service.

use std::time::Duration;

use serde_json::{Value, json};

use crate::support::aws::serve_metadata;
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::moto::{Moto, between};
use coffer_testkit::{free_ports, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);
const ROLE: &str = "arn:aws:iam::123456789012:role/unseal";
const POLICY: &str =
    r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["kms:Encrypt","kms:Decrypt","sts:AssumeRole"],"Resource":"*"}]}"#;
const TRUST: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":"*"},"Action":"sts:AssumeRole"}]}"#;

/// Starts AWS with a key and a role that may use it. Returns the stanza of the seal, and credentials of the role.
fn start_aws() -> (Moto, String, Value) {
    let moto = Moto::start(Some(4));
    let query = |service: &str, parameters: &[(&str, &str)]| {
        let form = url::form_urlencoded::Serializer::new(String::new()).extend_pairs(parameters).finish();
        moto.call(service, "", "application/x-www-form-urlencoded", &form)
    };
    query("iam", &[("Action", "CreateRole"), ("RoleName", "unseal"), ("AssumeRolePolicyDocument", TRUST)]);
    query("iam", &[("Action", "PutRolePolicy"), ("RoleName", "unseal"), ("PolicyName", "unseal"), ("PolicyDocument", POLICY)]);
    let session = query("sts", &[("Action", "AssumeRole"), ("RoleArn", ROLE), ("RoleSessionName", "instance")]);
    let text = |name: &str| between(&session, &format!("<{name}>"), "<");
    let credentials = json!({
        "AccessKeyId": text("AccessKeyId"), "SecretAccessKey": text("SecretAccessKey"), "Token": text("SessionToken"), "Expiration": text("Expiration"),
    });
    let key = moto.call("kms", "TrentService.CreateKey", "application/x-amz-json-1.1", "{}");
    let key = between(&key, "\"KeyId\": \"", "\"");
    let seal =
        format!("seal \"awskms\" {{\n  endpoint = \"http://{}\"\n  region = \"eu-west-1\"\n  kms_key_id = \"{key}\"\n}}", moto.address);
    (moto, seal, credentials)
}

#[test]
fn pods_use_the_key_with_their_identity() {
    let (moto, seal, credentials) = start_aws();
    let folder = tempfile::tempdir().unwrap();
    let node = Node::new(folder.path(), "pod", "pod", free_ports(), &[]);
    node.configure("storage \"raft\" {", &format!("{seal}\nstorage \"raft\" {{"));
    let token_file = folder.path().join("token").display().to_string();
    std::fs::write(&token_file, "pod.jwt").unwrap();
    let (sts, agent) = (format!("http://{}", moto.address), format!("{}/v1/credentials", serve_metadata(&credentials)));
    let diagnose = |env: &[(&str, &str)]| {
        node.coffer(&["operator", "diagnose", "-skip=listener", &format!("-config={}", node.config().display())], env)
    };
    let check = |env: &[(&str, &str)]| {
        let (code, output) = diagnose(env);
        assert!(code != 1 && output.contains("autounseal awskms"), "{output}");
    };

    // Moto would require a signature for this action. Only one request is exempt, so the credentials must be cached.
    moto.skip_verification(1);
    check(&[("AWS_WEB_IDENTITY_TOKEN_FILE", &token_file), ("AWS_ROLE_ARN", ROLE), ("AWS_ENDPOINT_URL_STS", &sts)]);
    let pod = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", agent.as_str()),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &token_file),
        ("AWS_ENDPOINT_URL_STS", &sts),
    ];
    check(&pod);
    let (code, output) = diagnose(&pod[..1]);
    assert!(code == 1 && output.contains("no credentials from the container's agent"), "{output}");
    node.configure("kms_key_id", &format!("role_arn = \"{ROLE}\"\n  kms_key_id"));
    check(&pod);
    let (code, output) = diagnose(&pod[..2]);
    assert!(code == 1 && output.contains(&format!("no credentials from the role {ROLE}")), "{output}");
}

#[test]
fn a_node_unseals_itself_with_the_role_of_its_instance() {
    let (_moto, seal, credentials) = start_aws();
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start_with(folder.path(), "instance", 1, |node| {
        node.configure("storage \"raft\" {", &format!("{seal}\nstorage \"raft\" {{"));
        node.configure("log_level = \"info\"", "log_level = \"debug\"");
        node.env.push(("AWS_EC2_METADATA_SERVICE_ENDPOINT", serve_metadata(&credentials)));
    });
    let node = &mut cluster.nodes[0];
    node.kill();
    node.start();
    wait_until("the node unseals itself", TIMEOUT, || node.health() == 200);

    // The address is now that of `without_cloud`.
    node.env.clear();
    node.kill();
    node.start();
    wait_until("the node reports the source", TIMEOUT, || {
        let warnings = node.get("sys/seal-status", "").unwrap().1["warnings"].to_string();
        warnings.contains("no credentials from the instance role (no access key, web identity") && warnings.contains("127.0.0.1:0")
    });
    let log = std::fs::read_to_string(node.log_path()).unwrap();
    assert!(["SecretAccessKey", "Token"].iter().all(|name| !log.contains(credentials[name].as_str().unwrap())));
}
