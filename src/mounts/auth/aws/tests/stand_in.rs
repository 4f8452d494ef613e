//! Stand-ins for AWS: documents that `openssl` signs in AWS's formats, and responses of EC2 and IAM.
//!
//! These do not verify signatures of requests: `tests/process/services/moto/aws_login.rs` uses moto for that.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::{ACCOUNT, cloud};
use coffer_sdk::Operation::Update;
use coffer_sdk::base64::encode;
use coffer_sdk::external::web;
use coffer_sdk::harness::Harness;
use coffer_sdk::openssl::OpenSsl;

pub const INSTANCE: &str = "i-0123456789abcdef0";

/// Keys and certificates of the kinds that AWS uses.
static KEYS: LazyLock<Mutex<OpenSsl>> = LazyLock::new(|| {
    let openssl = OpenSsl::new();
    openssl.run("genpkey -genparam -algorithm DSA -pkeyopt dsa_paramgen_bits:1024 -pkeyopt dsa_paramgen_q_bits:160 -out parameters");
    for (name, key) in [("dsa", "dsa:parameters"), ("rsa", "rsa:1024"), ("rsa2048", "rsa:2048")] {
        openssl.run(&format!("req -x509 -newkey {key} -nodes -subj /CN={name} -keyout {name}.key -out {name}.pem"));
    }
    Mutex::new(openssl)
});

pub fn certificate(key: &str) -> String {
    KEYS.lock().read(&format!("{key}.pem"))
}

/// Returns the document of the instance, with `changes`.
pub fn document(changes: Value) -> Value {
    let mut document = json!({ "accountId": ACCOUNT, "imageId": "ami-1", "instanceId": INSTANCE, "region": "eu-west-1",
        "pendingTime": "2025-12-01T00:00:00Z", "kernelId": null });
    document.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    document
}

/// Signs a document as PKCS#7 in BER with indefinite lengths. The message contains the signer's certificate.
pub fn pkcs7(document: &Value, key: &str) -> Vec<u8> {
    let (openssl, digest) = (KEYS.lock(), if key == "dsa" { "sha1" } else { "sha256" });
    openssl.write("document", document.to_string());
    openssl.run(&format!(
        "smime -sign -binary -nodetach -stream -md {digest} -signer {key}.pem -inkey {key}.key -in document -outform DER -out signed"
    ));
    openssl.read_bytes("signed")
}

/// Returns the login fields `identity` and `signature`.
pub fn identity(document: &Value) -> Value {
    let openssl = KEYS.lock();
    openssl.write("document", document.to_string());
    openssl.run("dgst -sha256 -sign rsa.key -out signed document");
    json!({ "role": "web", "identity": encode(document.to_string().as_bytes()), "signature": encode(&openssl.read_bytes("signed")) })
}

/// Resources of the account, which tests change.
pub struct Account {
    pub owner: &'static str,
    pub instance_state: &'static str,
    /// Unique id of the IAM role `team/Web`.
    pub role_id: &'static str,
    /// Value of the instance's tag `Role`.
    pub tag: String,
}

/// Configures a mount with credentials, that trusts the RSA key for `identity`.
pub async fn account() -> (Harness, Arc<Mutex<Account>>) {
    let mut harness = cloud().await;
    let account = Arc::new(Mutex::new(Account { owner: ACCOUNT, instance_state: "running", role_id: "AROA1", tag: String::new() }));
    let shared = account.clone();
    web::serve(&harness.connector, "aws.example", 443, move |request| {
        let form: HashMap<String, String> = url::form_urlencoded::parse(request.body.as_bytes()).into_owned().collect();
        let (status, xml) = respond(&shared.lock(), &form);
        (status, Value::String(xml))
    });
    let client =
        json!({ "access_key": "AKID", "secret_key": "secret", "endpoint": "aws.example", "iam_endpoint": "aws.example", "max_retries": 0 });
    harness.call(Update, "config/client", client).await.unwrap();
    harness.call(Update, "config/certificate/rsa", json!({ "aws_public_cert": certificate("rsa"), "type": "identity" })).await.unwrap();
    (harness, account)
}

fn respond(Account { owner, instance_state, role_id, tag }: &Account, form: &HashMap<String, String>) -> (u16, String) {
    let (role_arn, profile_arn) =
        (format!("arn:aws:iam::{owner}:role/team/Web"), format!("arn:aws:iam::{owner}:instance-profile/team/web"));
    let error = |code: &str| (400, format!("<Response><Error><Code>{code}</Code></Error></Response>"));
    let action = form["Action"].as_str();
    let xml = match action {
        "DescribeInstances" if form["InstanceId.1"] == INSTANCE => format!(
            "<reservationSet><item><ownerId>{owner}</ownerId><groupSet/><instancesSet><item>\
             <networkInterfaceSet><item><subnetId>subnet-other</subnetId><vpcId>vpc-other</vpcId>\
             <tagSet><item><key>Other</key><value>{tag}</value></item></tagSet></item></networkInterfaceSet>\
             <instanceId>{INSTANCE}</instanceId><imageId>ami-1</imageId><instanceState><name>{instance_state}</name></instanceState>\
             <subnetId>subnet-1</subnetId><vpcId>vpc-1</vpcId><iamInstanceProfile><arn>{profile_arn}</arn></iamInstanceProfile>\
             <tagSet><item><key>Other</key><value/></item><item><key>Role</key><value>{tag}</value></item></tagSet>\
             </item></instancesSet></item></reservationSet>"
        ),
        "DescribeInstances" => return error("InvalidInstanceID.NotFound"),
        "GetInstanceProfile" if form["InstanceProfileName"] == "web" => {
            format!("<InstanceProfile><Roles><member><Arn>{role_arn}</Arn></member></Roles><Arn>{profile_arn}</Arn></InstanceProfile>")
        }
        "GetRole" if form["RoleName"] == "Web" => format!("<Role><Arn>{role_arn}</Arn><RoleId>{role_id}</RoleId></Role>"),
        _ => return error("NoSuchEntity"),
    };
    // IAM wraps its results, EC2 doesn't.
    let xml = if action == "DescribeInstances" { xml } else { format!("<{action}Result>{xml}</{action}Result>") };
    (200, format!("<{action}Response>{xml}</{action}Response>"))
}
