//! Accounts, instances and a metadata service for tests with `moto_server`.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use serde_json::{Value, json};

use coffer_testkit::moto::{Moto, between};

/// Serves `credentials` as the instance metadata service and as the agent of EKS Pod Identity. Returns the URL.
pub fn serve_metadata(credentials: &Value) -> String {
    const ROLES: &str = "/latest/meta-data/iam/security-credentials/";
    let (listener, credentials) = (TcpListener::bind("127.0.0.1:0").unwrap(), credentials.to_string());
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let head: Vec<String> = BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
            let has = |start: &str| head.iter().any(|line| line.starts_with(start));
            let (status, body) = match has("x-aws-ec2-metadata-token: session") {
                false if has("PUT /latest/api/token ") && has("x-aws-ec2-metadata-token-ttl-seconds: ") => (200, "session"),
                false if has("GET /v1/credentials ") && has("authorization: pod.jwt") => (200, credentials.as_str()),
                true if has(&format!("GET {ROLES} ")) => (200, "unseal"),
                true if has(&format!("GET {ROLES}unseal ")) => (200, credentials.as_str()),
                _ => (401, ""),
            };
            // The node may have been killed.
            let _ = write!(stream, "HTTP/1.1 {status} \r\ncontent-length: {}\r\n\r\n{body}", body.len());
        }
    });
    url
}

/// Account of Coffer's credentials, and another one.
pub const OWN: &str = "123456789012";

pub const TRUST: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":"*"},"Action":"sts:AssumeRole"}]}"#;

/// Calls an action of a query API in an account, before signatures are verified.
pub fn query(moto: &Moto, account: &str, service: &str, action: &str, parameters: &[(&str, &str)]) -> String {
    let scope = format!("AWS4-HMAC-SHA256 Credential=x/20260101/eu-west-1/{service}/aws4_request, SignedHeaders=host, Signature=0");
    let request = ureq::post(format!("http://{}/", moto.address)).header("authorization", scope).header("x-moto-account-id", account);
    request.send_form([("Action", action)].iter().chain(parameters).copied()).unwrap().body_mut().read_to_string().unwrap()
}

/// Starts an instance with the IAM role `team/web`, and returns its identity document.
pub fn instance(moto: &Moto, account: &str) -> Value {
    let iam = |action, parameters: &[(&str, &str)]| query(moto, account, "iam", action, parameters);
    iam("CreateRole", &[("RoleName", "web"), ("Path", "/team/"), ("AssumeRolePolicyDocument", TRUST)]);
    iam("CreateInstanceProfile", &[("InstanceProfileName", "web")]);
    iam("AddRoleToInstanceProfile", &[("InstanceProfileName", "web"), ("RoleName", "web")]);
    let parameters = [("ImageId", "ami-12c6146b"), ("MinCount", "1"), ("MaxCount", "1"), ("IamInstanceProfile.Name", "web")];
    let started = query(moto, account, "ec2", "RunInstances", &parameters);
    json!({ "accountId": account, "imageId": "ami-12c6146b", "instanceId": between(&started, "<instanceId>", "<"), "region": "eu-west-1",
        "pendingTime": "2026-01-01T00:00:00Z", "vpc": between(&started, "<vpcId>", "<") })
}
