//! Mounts and snapshots without stored cloud keys. `moto_server` issues the credentials.

use serde_json::json;

use crate::support::aws::serve_metadata;
use crate::support::mount_identity::{ROLE, bound_role, mount, query, start_aws};
use crate::support::move_out::Api;
use crate::support::plugins::check_error;
use crate::support::roles::TIMEOUT;
use coffer_testkit::cluster::Cluster;
use coffer_testkit::moto::between;
use coffer_testkit::wait_until;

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
