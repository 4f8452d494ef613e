//! Keys of AWS across a promotion.

use serde_json::json;

use crate::support::roles::TIMEOUT;
use crate::support::sync_replication;
use coffer_sdk::external::xml::texts;
use coffer_testkit::cluster::performance::{activate, replication_put, start_primary, status, wait_for_role, wait_until_equal};
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::moto::{Moto, between};
use coffer_testkit::wait_until;

fn iam(moto: &Moto, action: &str, user: &str) -> String {
    moto.call("iam", "", "application/x-www-form-urlencoded", &format!("Version=2010-05-08&Action={action}&UserName={user}"))
}

#[test]
fn only_the_primary_changes_the_keys_of_static_roles_before_and_after_a_promotion() {
    let moto = Moto::start(None);
    let folder = tempfile::tempdir().unwrap();
    let (first, second) = (start_primary(folder.path()), Cluster::start(folder.path(), "second", 1));
    let (a, b, root) = (&first.nodes[0], &second.nodes[0], first.root.as_str());
    for user in ["coffer", "before", "after"] {
        iam(&moto, "CreateUser", user);
    }
    let (key, url) = (iam(&moto, "CreateAccessKey", "coffer"), format!("http://{}", moto.address));
    let config = json!({ "access_key": between(&key, "<AccessKeyId>", "<"), "secret_key": between(&key, "<SecretAccessKey>", "<"),
        "iam_endpoint": url, "sts_endpoint": url });
    a.put_ok("sys/mounts/aws", root, &json!({"type": "aws"}));
    a.put_ok("aws/config/root", root, &config);
    let tester = activate(a, root, &second, "second");
    let keys = |user: &str| texts(&iam(&moto, "ListAccessKeys", user), "AccessKeyId");
    let create = |node: &Node, token: &str, user: &str| {
        node.put(&format!("aws/static-roles/{user}"), token, &json!({"username": user, "rotation_period": "24h"})).unwrap().0
    };
    let check_only_key = |user: &str| {
        let (_, response) = b.get(&format!("aws/static-creds/{user}"), &tester).unwrap();
        assert_eq!(json!(keys(user)), json!([response["data"]["access_key"]]), "{response}");
    };
    assert_eq!(create(b, &tester, "before"), 200);
    wait_until_equal(a, b);
    check_only_key("before");

    replication_put(b, &tester, "secondary/promote", &json!({}));
    wait_for_role(b, "primary");
    wait_until("the former primary is fenced", TIMEOUT, || status(a)["fenced_by_generation"] == 2);
    assert_eq!((create(a, root, "after"), keys("after").len()), (503, 0));
    assert_eq!(a.call("DELETE", "aws/static-roles/before", root, None).unwrap().0, 503);
    check_only_key("before");

    assert_eq!(create(b, &tester, "after"), 200);
    check_only_key("after");
    sync_replication::check(b.call("DELETE", "aws/static-roles/before", &tester, None), 200, "No performance secondary has confirmed");
    assert_eq!(keys("before").len(), 0);
}
