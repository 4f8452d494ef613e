//! A copy into a new Vault, with objects of each type of mount.

use std::time::Duration;

use serde_json::json;

use crate::support::move_out::{Api, copy, run, start, subjects};
use crate::support::vault_server::Vault;
use coffer_testkit::wait_until;

const LOSSES: &str = "auth/radius/config aws/config/root consul/config/access identity/entity/ identity/group/ ldap/config nomad/config/access \
                      pki/config/issuers secret/app ssh/config/ca team/ totp/keys/k transit/keys/closed";

#[test]
fn clients_find_their_data_in_a_new_vault() {
    let folder = tempfile::tempdir().unwrap();
    let vault = Vault::start(folder.path());
    let cluster = start(folder.path(), "from");
    let (node, root, source, target) = (&cluster.nodes[0], cluster.root.as_str(), Api::of(&cluster), vault.api());
    source.fill(include_str!("objects.txt"));
    source.fill(
        r#"sys/mounts/secret {"type":"kv-v2"}
        sys/namespaces/team
        team/sys/mounts/inner {"type":"kv"}
        secret/metadata/app {"max_versions":4,"custom_metadata":{"owner":"a"}}
        secret/metadata/empty {"cas_required":true}
        secret/data/robot/own {"data":{"password":"s3cr3t"}}"#,
    );
    (1..=6).for_each(|version| drop(source.put("secret/data/app", json!({ "data": { "version": version } }))));
    source.fill("secret/destroy/app {\"versions\":[4]}\n secret/delete/app {\"versions\":[5]}\n transit/keys/open/rotate");
    let ciphertext = source.put("transit/encrypt/open", json!({ "plaintext": "YQ==" }))["data"]["ciphertext"].take();
    let signature = source.put("transit/sign/signing", json!({ "input": "YQ==" }))["data"]["signature"].take();

    let accessor = source.get("sys/auth")["approle/"]["accessor"].take();
    let path = format!("secret/data/{{{{identity.entity.aliases.{}.name}}}}/*", accessor.as_str().unwrap());
    source.put("sys/policies/acl/own", json!({ "policy": format!("path \"{path}\" {{ capabilities = [\"read\"] }}") }));
    let entity = source.put("identity/entity", json!({ "name": "robot", "metadata": { "a": "b" } }))["data"]["id"].take();
    source.put("identity/entity-alias", json!({ "name": "robot", "canonical_id": entity, "mount_accessor": accessor }));
    let inner = source.put("identity/group", json!({ "name": "inner", "member_entity_ids": [entity] }))["data"]["id"].take();
    source.put("identity/group", json!({ "name": "outer", "member_group_ids": [inner], "policies": ["of-group"] }));
    let external = source.put("identity/group", json!({ "name": "external", "type": "external" }))["data"]["id"].take();
    source.put("identity/group-alias", json!({ "name": "g", "canonical_id": external, "mount_accessor": accessor }));
    source.put("identity/oidc/assignment/a", json!({ "entity_ids": [entity], "group_ids": [inner] }));
    source.put("identity/oidc/client/c", json!({ "key": "k", "assignments": ["a"] }));
    source.put("identity/oidc/key/k", json!({ "allowed_client_ids": [source.get("identity/oidc/client/c")["client_id"]] }));

    let report = copy(node, root, target, &[], 2);
    let is_named = |subject: &&str| !subject.starts_with("pki/issuer/") && !subject.starts_with("pki/key/");
    assert_eq!(subjects(&report, "losses").into_iter().filter(is_named).collect::<Vec<_>>().join(" "), LOSSES);
    for subject in ["auth/approle/role/r/secret-id", "auth/userpass/users/ann", "database/config/d", "identity/oidc/client/c"] {
        assert!(subjects(&report, "credentials").contains(&subject), "{subject}: {report:#}");
    }
    let (code, output) = run(node, root, target, &["-dry-run", "-accept=all"]);
    assert!(code == 0 && output.contains("the target can't issue or revoke certificates of this CA"), "{output}");
    assert!(target.get("sys/mounts")["kv/"].is_null());

    // A rate limit only slows the copy down.
    target.put("sys/quotas/rate-limit/slow", json!({ "rate": 150 }));
    let written = copy(node, root, target, &["-accept=all"], 0);
    assert_eq!(subjects(&written, "losses"), subjects(&report, "losses"), "{written:#}");
    let is_deleted = || target.text("DELETE", "sys/quotas/rate-limit/slow", "").is_some_and(|(status, _)| status == 204);
    wait_until("the rate limit permits its deletion", Duration::from_secs(30), is_deleted);
    let again = copy(node, root, target, &["-accept=all"], 0);
    assert_eq!((&again["created"], &again["updated"], &again["only_in_target"]), (&json!([]), &json!([]), &json!([])));

    let login = target.put("auth/approle/login", json!({ "role_id": "robot" }))["auth"].take();
    assert_eq!(login["identity_policies"], json!(["of-group"]));
    assert_eq!(target.with(&login["client_token"]).get("secret/data/robot/own")["data"]["password"], "s3cr3t");
    assert_eq!(target.with(&login["client_token"]).status("secret/data/app"), 403);
    for path in ["kv/app", "kv/a%20b/%C3%A4%3F", "auth/approle/role/r/role-id", "rabbitmq/roles/r", "sys/policies/password/p"] {
        assert_eq!(target.get(path), source.get(path), "{path}");
    }
    assert_eq!(target.put("transit/decrypt/open", json!({ "ciphertext": ciphertext }))["data"]["plaintext"], "YQ==");
    assert_eq!(target.put("transit/verify/signing", json!({ "input": "YQ==", "signature": signature }))["data"]["valid"], true);
    assert_eq!(target.get("identity/oidc/key/k")["allowed_client_ids"][0], target.get("identity/oidc/client/c")["client_id"]);
    assert_eq!(
        (&target.get("pki/roles/r")["allow_localhost"], &target.get("sys/mounts/pki/tune")["max_lease_ttl"]),
        (&json!(false), &json!(31_536_000))
    );
    assert!(target.get("sys/mounts")["inner/"].is_null() && target.get("secret/metadata/empty")["cas_required"] == true);
    let version = |number: u64| target.get(&format!("secret/data/app?version={number}"))["data"]["version"].take();
    let metadata = target.get("secret/metadata/app");
    assert_eq!((version(3), version(6), &metadata["custom_metadata"]["owner"]), (json!(3), json!(6), &json!("a")));
    assert!(
        metadata["versions"]["2"].is_null()
            && metadata["versions"]["4"]["destroyed"] == true
            && metadata["versions"]["5"]["destroyed"] == true
    );

    source.put("pki/roles/hash", json!({ "signature_bits": 384 }));
    let written = copy(node, root, target, &["-accept=all", "-undelete", "-revoke=false"], 0);
    assert!(subjects(&written, "losses").contains(&"pki/roles/hash"), "{written:#}");
    copy(node, root, target, &["-verify", "-accept=all"], 0);
    assert_eq!((source.status("secret/data/app?version=5"), target.status("secret/data/app?version=5")), (404, 404));
    target.put("secret/undelete/app", json!({ "versions": [5] }));
    assert_eq!(version(5), 5);
    assert_eq!(subjects(&copy(node, root, target, &["-verify", "-accept=all"], 2), "updated"), ["secret/app"]);
}
