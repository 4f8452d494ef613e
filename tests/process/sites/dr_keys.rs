//! Activation of secondaries by public key, and a DR primary that becomes a performance secondary and gets new keys.

use serde_json::json;

use crate::support::dr::operation_token;
use crate::support::roles::{TIMEOUT, put, read};
use coffer_testkit::cluster::dr::{DR, add_dr_secondary, status, wait_until_equal};
use coffer_testkit::cluster::performance::{API, wait_for_role};
use coffer_testkit::cluster::{Cluster, Node, performance};
use coffer_testkit::wait_until;

/// Returns an activation token that is encrypted to a public key of `secondary`.
fn activation_token(primary: &Node, root: &str, secondary: &Node, own: &str, api: &str) -> String {
    let public_key = secondary.put_ok(&format!("{api}/secondary/generate-public-key"), own, &json!({}));
    let body = json!({ "id": "by-key", "secondary_public_key": public_key["data"]["secondary_public_key"] });
    let response = primary.put_ok(&format!("{api}/primary/secondary-token"), root, &body);
    assert!(response["wrap_info"].is_null(), "{response}");
    response["data"]["token"].as_str().expect("a token").to_owned()
}

#[test]
fn a_secondary_is_activated_by_its_public_key_without_the_api_of_its_primary() {
    let folder = tempfile::tempdir().unwrap();
    let first = performance::start_primary(folder.path());
    let (second, third) = (Cluster::start(folder.path(), "second", 1), Cluster::start(folder.path(), "third", 1));
    let (a, b, c, root) = (&first.nodes[0], &second.nodes[0], &third.nodes[0], first.root.as_str());
    a.put_ok(&format!("{DR}/primary/enable"), root, &json!({}));
    for (api, node, own) in [(API, b, &second.root), (DR, c, &third.root)] {
        let token = activation_token(a, root, node, own, api);
        let enable = format!("{api}/secondary/enable");
        let body = json!({ "token": token });
        if api == API {
            let (code, response) = c.put(&enable, &third.root, &body).unwrap();
            assert!(code == 400 && response.to_string().contains("for another public key"), "{code} {response}");
        }
        let dry = node.put_ok(&enable, own, &json!({ "token": token, "dry_run": true }));
        assert!(dry["data"]["ready"] == true && dry["data"]["check_primary_api"].to_string().contains("skipped"), "{dry}");
        node.put_ok(&enable, own, &body);
        wait_until("the secondary streams", TIMEOUT, || {
            let status = if api == API { performance::status(node) } else { status(node) };
            status["state"] == "stream-wals" && status["secondary_id"] == "by-key"
        });
    }
    put(a, root, "new", "new");
    performance::wait_until_equal(a, b);
    wait_until_equal(a, c);
}

/// The DR secondary receives the new keys and data, and can take over the new role.
#[test]
fn a_dr_primary_becomes_a_performance_secondary() {
    let folder = tempfile::tempdir().unwrap();
    let main = performance::start_primary(folder.path());
    let (mut site, dr_secondary) = (Cluster::start(folder.path(), "site", 1), Cluster::start(folder.path(), "copy", 1));
    let (a, root) = (&main.nodes[0], main.root.as_str());
    add_dr_secondary(&site.nodes[0], &site.root, &dr_secondary, "copy");
    let tester = performance::activate(a, root, &site, "site");
    let (b, c) = (&site.nodes[0], &dr_secondary.nodes[0]);
    wait_until("the DR secondary has the new keys and data", TIMEOUT * 2, || c.health() == 472 && status(c)["state"] == "stream-wals");
    b.put_ok("cubbyhole/mine", &tester, &json!({"v": "secret"}));
    put(a, root, "new", "new");
    performance::wait_until_equal(a, b);
    wait_until_equal(b, c);

    site.nodes[0].kill();
    c.put_ok(&format!("{DR}/secondary/promote"), "", &json!({ "dr_operation_token": operation_token(c, &main.keys) }));
    wait_for_role(c, "secondary");
    assert_eq!(c.get("cubbyhole/mine", &tester).unwrap().1["data"]["v"], "secret");
    put(a, root, "after", "after");
    wait_until("the promoted cluster follows the performance primary", TIMEOUT, || read(c, &tester, "after").as_deref() == Some("after"));
    put(c, &tester, "forwarded", "forwarded");
    assert_eq!(read(a, root, "forwarded").as_deref(), Some("forwarded"));
}
