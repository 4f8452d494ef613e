//! AWS mounts without stored keys, with `moto_server`.

use serde_json::{Value, json};

use super::move_out::Api;
use super::relay::Relay;
use coffer_testkit::moto::Moto;

pub const ROLE: &str = "arn:aws:iam::123456789012:role/coffer";
const POLICY: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*","Resource":"*"}]}"#;

pub fn query(moto: &Moto, service: &str, parameters: &[(&str, &str)]) -> String {
    let form = url::form_urlencoded::Serializer::new(String::new()).extend_pairs(parameters).finish();
    moto.call(service, "", "application/x-www-form-urlencoded", &form)
}

/// Starts AWS with a role, behind a relay that records the requests.
pub fn start_aws() -> (Moto, Relay, Value) {
    let moto = Moto::start(None);
    query(&moto, "iam", &[("Action", "CreateRole"), ("RoleName", "coffer"), ("AssumeRolePolicyDocument", "{}")]);
    query(&moto, "iam", &[("Action", "PutRolePolicy"), ("RoleName", "coffer"), ("PolicyName", "all"), ("PolicyDocument", POLICY)]);
    let relay = Relay::to(moto.address.rsplit_once(':').unwrap().1.parse().unwrap());
    let url = format!("http://127.0.0.1:{}", relay.port);
    (moto, relay, json!({ "iam_endpoint": url, "sts_endpoint": url }))
}

pub fn mount(api: Api<'_>, namespace: &str, endpoints: &Value) {
    for (path, body) in [
        ("sys/mounts/aws", json!({ "type": "aws" })),
        ("aws/config/root", endpoints.clone()),
        ("aws/roles/app", json!({ "credential_type": "iam_user", "policy_document": POLICY })),
        ("sys/auth/aws", json!({ "type": "aws" })),
        ("auth/aws/config/client", endpoints.clone()),
    ] {
        api.put(&format!("{namespace}{path}"), body);
    }
}

pub fn bound_role() -> Value {
    json!({ "bound_iam_principal_arn": ROLE, "resolve_aws_unique_ids": true })
}
