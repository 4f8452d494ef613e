//! Method `aws`, with `moto_server` as STS and EC2.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::agent::Agent;
use crate::support::agent_clouds::{Fixture, with};
use crate::support::aws::{OWN, instance, query};
use coffer_sdk::openssl::OpenSsl;
use coffer_testkit::moto::{Moto, between};
use coffer_testkit::wait_until;

const METADATA_ENDPOINT: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT";

/// Serves documents below `/latest/` to clients with a session of `IMDSv2`.
fn serve_metadata(fixture: &Fixture, documents: Value) -> String {
    fixture.serve_metadata(move |request| match (request.method.as_str(), request.path.trim_start_matches("/latest/")) {
        ("PUT", "api/token") if request.headers.contains_key("x-aws-ec2-metadata-token-ttl-seconds") => (200, json!("hunter2")),
        ("GET", path) if request.headers["x-aws-ec2-metadata-token"] == "hunter2" => (200, documents.get(path).unwrap().clone()),
        _ => (401, Value::Null),
    })
}

#[test]
fn instances_pods_and_access_keys_sign_a_request() {
    let moto = Moto::start(None);
    instance(&moto, OWN);
    let arn = format!("arn:aws:iam::{OWN}:role/team/web");
    let session = query(&moto, OWN, "sts", "AssumeRole", &[("RoleArn", &arn), ("RoleSessionName", "instance")]);
    let [id, secret, token] = ["<AccessKeyId>", "<SecretAccessKey>", "<SessionToken>"].map(|name| between(&session, name, "<"));
    moto.skip_verification(0);

    let fixture = Fixture::start("aws");
    for host in ["sts.amazonaws.com", "sts.eu-west-1.amazonaws.com"] {
        fixture.apis.forward(host, 443, moto.address.rsplit(':').next().unwrap().parse().unwrap());
    }
    let last_host = || fixture.apis.called().pop().unwrap().0;
    fixture.write("config/client", json!({ "iam_server_id_header_value": "coffer.example" }));
    fixture
        .write("role/app", json!({ "bound_iam_principal_arn": format!("arn:aws:iam::{OWN}:role/web"), "resolve_aws_unique_ids": false }));
    let documents = json!({
        "meta-data/iam/security-credentials/": "web",
        "meta-data/iam/security-credentials/web": { "AccessKeyId": id, "SecretAccessKey": secret, "Token": token },
    });
    let url = serve_metadata(&fixture, documents);
    let env = [(METADATA_ENDPOINT, url.as_str()), ("AWS_REGION", "eu-west-1")];
    let config = json!({ "type": "iam", "role": "app", "header_value": "coffer.example" });

    assert_eq!(fixture.log_in(&config, &env)["account_id"], OWN);
    assert_eq!(last_host(), "sts.amazonaws.com");
    fixture.run("proxy", &with(&config, json!({ "region": "eu-west-1" })), &env).unwrap();
    assert_eq!(last_host(), "sts.eu-west-1.amazonaws.com");
    fixture.check_failure(&with(&config, json!({ "header_value": "other.example" })), &env, "X-Vault-AWS-IAM-Server-ID");
    fixture.check_failure(&config, &[], "no credentials from the instance role");

    // A configured key has priority, and moto verifies its signature.
    let key = with(&config, json!({ "access_key": id, "secret_key": secret, "session_token": token }));
    fixture.log_in(&key, &[]);
    fixture.check_failure(&with(&key, json!({ "secret_key": "hunter2" })), &env, "login at auth/aws failed");

    let (token_file, sts) = (fixture.file("pod.jwt", "hunter2"), format!("http://{}", moto.address));
    let pod = [("AWS_WEB_IDENTITY_TOKEN_FILE", token_file.as_str()), ("AWS_ROLE_ARN", &arn), ("AWS_ENDPOINT_URL_STS", &sts), env[0]];
    // Moto would require a signature for AssumeRoleWithWebIdentity.
    moto.skip_verification(1);
    fixture.log_in(&config, &pod);
    // A pod does not fall back to the role of its node.
    fixture.file("pod.jwt", "");
    fixture.check_failure(&config, &pod, "no credentials from the web identity");
}

#[test]
fn an_instance_repeats_the_nonce_of_its_first_login() {
    let moto = Moto::start(None);
    let (fixture, openssl, instance) = (Fixture::start("aws"), OpenSsl::new(), instance(&moto, OWN));
    openssl.write("document", format!("{instance:#}"));
    openssl.run("req -x509 -newkey rsa:2048 -nodes -subj /CN=aws -keyout key -out certificate");
    openssl.run("dgst -sha256 -sign key -out signed document");
    openssl.run("base64 -in signed -out signature");
    let documents = ["document", "signature"].map(|name| (format!("dynamic/instance-identity/{name}"), openssl.read(name)));
    let url = serve_metadata(&fixture, documents.into_iter().collect());
    fixture.write("config/client", json!({ "access_key": "id", "secret_key": "secret", "endpoint": format!("http://{}", moto.address) }));
    fixture.write("config/certificate/test", json!({ "aws_public_cert": openssl.read("certificate"), "type": "identity" }));
    fixture.write("role/app", json!({ "auth_type": "ec2", "bound_account_id": OWN, "token_max_ttl": "2s" }));
    // Other credentials in the environment don't hide the metadata service.
    let env = [(METADATA_ENDPOINT, url.as_str()), ("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "hunter2")];
    let config = json!({ "type": "ec2", "role": "app" });

    let ((text, sink), mut tokens) = (fixture.agent_config(&config), BTreeSet::new());
    let agent = Agent::start_with(fixture.folder.path(), &text, &env);
    wait_until("the agent has logged in twice", Duration::from_secs(60), || {
        tokens.extend(std::fs::read_to_string(&sink).ok().filter(|token| !token.is_empty()));
        tokens.len() == 2
    });
    drop(agent);

    // Only a configured nonce survives a restart.
    fixture.write("role/app", json!({ "token_max_ttl": "1h" }));
    fixture.check_failure(&config, &env, "nonce");
    let entry = format!("auth/aws/identity-accesslist/{}", instance["instanceId"].as_str().unwrap());
    fixture.cluster.active().call("DELETE", &entry, &fixture.cluster.root, None).unwrap();
    for _ in 0..2 {
        fixture.log_in(&with(&config, json!({ "nonce": "hunter2" })), &env);
    }
    fixture.check_failure(&config, &[env[0], ("AWS_EC2_METADATA_DISABLED", "true")], "AWS_EC2_METADATA_DISABLED");
}
