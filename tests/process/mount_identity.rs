//! Mounts and snapshots without stored cloud keys. `moto_server` issues the credentials, and Vault verifies the identity tokens.

use serde_json::{Value, json};

use crate::aws_identity::serve_metadata;
use crate::move_out::Api;
use crate::move_out::vault::Vault;
use crate::plugins::check_error;
use crate::relay::Relay;
use crate::replication::start_pair;
use crate::roles::TIMEOUT;
use coffer_testkit::cluster::Cluster;
use coffer_testkit::moto::{Moto, between};
use coffer_testkit::wait_until;

const ROLE: &str = "arn:aws:iam::123456789012:role/coffer";
const POLICY: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*","Resource":"*"}]}"#;

fn query(moto: &Moto, service: &str, parameters: &[(&str, &str)]) -> String {
    let form = url::form_urlencoded::Serializer::new(String::new()).extend_pairs(parameters).finish();
    moto.call(service, "", "application/x-www-form-urlencoded", &form)
}

/// Starts AWS with a role, behind a relay that records the requests.
fn start_aws() -> (Moto, Relay, Value) {
    let moto = Moto::start(None);
    query(&moto, "iam", &[("Action", "CreateRole"), ("RoleName", "coffer"), ("AssumeRolePolicyDocument", "{}")]);
    query(&moto, "iam", &[("Action", "PutRolePolicy"), ("RoleName", "coffer"), ("PolicyName", "all"), ("PolicyDocument", POLICY)]);
    let relay = Relay::to(moto.address.rsplit_once(':').unwrap().1.parse().unwrap());
    let url = format!("http://127.0.0.1:{}", relay.port);
    (moto, relay, json!({ "iam_endpoint": url, "sts_endpoint": url }))
}

fn mount(api: Api<'_>, namespace: &str, endpoints: &Value) {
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

fn bound_role() -> Value {
    json!({ "bound_iam_principal_arn": ROLE, "resolve_aws_unique_ids": true })
}

#[test]
fn only_allowed_namespaces_use_the_role_of_the_instance() {
    let ((moto, relay, endpoints), folder) = (start_aws(), tempfile::tempdir().unwrap());
    let session = query(&moto, "sts", &[("Action", "AssumeRole"), ("RoleArn", ROLE), ("RoleSessionName", "instance")]);
    let text = |name: &str| between(&session, &format!("<{name}>"), "<");
    let credentials =
        json!({ "AccessKeyId": text("AccessKeyId"), "SecretAccessKey": text("SecretAccessKey"), "Token": text("SessionToken") });
    let cluster = Cluster::start_with(folder.path(), "instance", 1, |node| {
        node.configure("storage \"raft\" {", "cloud_identity_namespaces = [\"ops\"]\nstorage \"raft\" {");
        node.env.push(("AWS_EC2_METADATA_SERVICE_ENDPOINT", serve_metadata(&credentials)));
    });
    let api = Api::of(&cluster);
    api.fill("sys/namespaces/ops\nops/sys/namespaces/tenant");
    mount(api, "ops/tenant/", &endpoints);
    check_error(api, "PUT ops/tenant/aws/creds/app", json!({}), 400, "cloud_identity_namespaces");
    check_error(api, "PUT ops/tenant/auth/aws/role/app", bound_role(), 400, "no credentials");
    assert_eq!(relay.bytes(), 0);

    let agent: ureq::Agent = ureq::Agent::config_builder().proxy(None).build().into();
    agent.put(format!("http://{}/backups", moto.address)).send_empty().unwrap();
    let schedule = json!({ "interval": "1h", "storage_type": "aws-s3", "path_prefix": "a", "aws_s3_bucket": "backups", "aws_s3_region": "us-east-1",
        "aws_s3_endpoint": endpoints["iam_endpoint"], "aws_s3_disable_tls": true, "aws_s3_force_path_style": true });
    api.put("sys/storage/raft/snapshot-auto/config/s3", schedule);
    wait_until("a snapshot is saved", TIMEOUT, || {
        api.text("GET", "sys/storage/raft/snapshot-auto/status/s3", "").unwrap().1.contains("s3://backups")
    });
    assert!(String::from_utf8_lossy(&relay.recordings().concat()).contains(&format!("X-Amz-Credential={}", text("AccessKeyId"))));

    moto.skip_verification(0);
    for namespace in ["", "ops/"] {
        mount(api, namespace, &endpoints);
        let lease = api.put(&format!("{namespace}aws/creds/app"), json!({}))["lease_id"].take();
        api.put(&format!("{namespace}sys/leases/revoke"), json!({ "lease_id": lease }));
        api.put(&format!("{namespace}auth/aws/role/app"), bound_role());
    }
    check_error(api, "PUT aws/config/root", json!({ "rotation_period": "1h" }), 400, "no key to rotate");
}

#[test]
fn a_tenant_federates_on_a_secondary_with_tokens_that_vault_accepts() {
    let folder = tempfile::tempdir().unwrap();
    let ((moto, relay, endpoints), vault) = (start_aws(), Vault::start(folder.path()));
    let pair = start_pair(1);
    let (primary, secondary) = (Api::of(&pair.primary), Api { token: &pair.tester, ..Api::of(&pair.secondary) });
    let (id, address) = (primary.put("sys/namespaces/team", json!({}))["data"]["id"].take(), format!("http://127.0.0.1:{}", primary.port));
    primary.put("team/identity/oidc/config", json!({ "issuer": address }));
    mount(primary, "team/", &endpoints);
    // Returns once all earlier writes are replicated.
    secondary.put("sys/policies/acl/replicated", json!({ "policy": "path \"a\" { capabilities = [\"read\"] }" }));
    let federation = json!({ "identity_token_audience": "sts.example", "role_arn": ROLE });
    check_error(secondary, "PUT team/aws/config/root", json!({ "role_arn": ROLE }), 400, "must be set together");
    secondary.put("team/aws/config/root", federation.clone());
    // Moto would require a signature for the exchange. Only one request is exempt, so the credentials must be cached.
    moto.skip_verification(1);
    secondary.fill("team/aws/creds/app\nteam/aws/creds/app");

    let exchange = String::from_utf8(relay.recordings().remove(0)).unwrap();
    let (issuer, accessor) = (format!("{address}/v1/team/identity/oidc/plugins"), primary.get("team/sys/mounts/aws")["accessor"].take());
    vault.api().put("sys/auth/jwt", json!({ "type": "jwt" }));
    vault.api().put("auth/jwt/config", json!({ "oidc_discovery_url": issuer, "bound_issuer": issuer }));
    let role = json!({ "role_type": "jwt", "user_claim": "sub", "bound_audiences": "sts.example", "bound_claims": { "/vaultproject.io/path": "aws/" },
        "bound_subject": format!("plugin-identity:{}:secret:{}", id.as_str().unwrap(), accessor.as_str().unwrap()) });
    vault.api().put("auth/jwt/role/mount", role);
    vault.api().put("auth/jwt/login", json!({ "role": "mount", "jwt": exchange.split_once("WebIdentityToken=").unwrap().1 }));

    let own_key = json!({ "identity_token_key": "cloud" });
    check_error(primary, "PUT team/sys/auth/aws/tune", own_key.clone(), 400, "does not exist");
    primary.fill("team/identity/oidc/key/cloud");
    primary.put("team/sys/auth/aws/tune", own_key);
    check_error(primary, "DELETE team/identity/oidc/key/cloud", json!({}), 400, "auth/aws/");
    check_error(primary, "PUT team/auth/aws/config/client", federation.clone(), 400, "allowed_client_ids");
    primary.put("team/identity/oidc/key/cloud", json!({ "allowed_client_ids": "sts.example" }));
    primary.put("team/auth/aws/config/client", federation);
    moto.skip_verification(1);
    primary.put("team/auth/aws/role/app", bound_role());
}
