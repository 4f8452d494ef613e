//! `operator migrate -verify`: names each object that differs between two servers.

use serde_json::json;

use crate::support::migrate::{moved, root_token};

#[test]
fn differences_between_servers_are_named() {
    let folder = tempfile::tempdir().unwrap();
    // Any server with the API can be the old one.
    let (mut old, new) = (moved(folder.path(), "old", "long-lived"), moved(folder.path(), "new", "long-lived"));
    let root = root_token("long-lived");
    let source = format!("-source=http://127.0.0.1:{}", old.port);
    let verify = || new.coffer(&["operator", "migrate", "-verify", &source], &[("VAULT_TOKEN", &root)]);
    let (code, output) = verify();
    assert!(code == 0 && output.contains("no differences"), "{output}");

    new.put_ok("secret/data/app/db", &root, &json!({ "data": { "password": "other" } }));
    old.put_ok("kv1/a", &root, &json!({ "k": "other", "removed": 1 }));
    new.put_ok("kv1/a", &root, &json!({ "k": "other " }));
    new.put_ok("auth/approle/role/app", &root, &json!({ "token_ttl": 60 }));
    old.put_ok("sys/policies/acl/newer", &root, &json!({ "policy": "path \"kv1/*\" { capabilities = [\"read\"] }" }));
    old.put_ok("transit/keys/ed25519/rotate", &root, &json!({}));
    old.put_ok("sys/quotas/rate-limit/slow", &root, &json!({ "path": "kv1/", "rate": 2 }));
    let (code, output) = verify();
    assert_eq!(code, 2, "{output}");
    for (path, text) in [
        ("secret/metadata/app/db", "different: current_version"),
        ("kv1/a", "different: k, removed"),
        ("auth/approle/role/app", "different: token_ttl"),
        ("sys/policies/acl/newer", "missing on the new server"),
        ("transit/keys/ed25519", "the new server doesn't accept signatures of the old one"),
    ] {
        assert!(output.lines().any(|line| line.contains(path) && line.contains(text)), "{path}: {output}");
    }
    assert!(!output.contains("other\n"), "values are not printed: {output}");
    assert!(!output.contains("rejects the request"), "a rate limit is not a difference: {output}");

    old.put_ok("sys/quotas/rate-limit/slow", &root, &json!({ "path": "kv1/", "rate": 10_000 }));
    let sampled = |size: &str| new.coffer(&["operator", "migrate", "-verify", &source, size, "-format=json"], &[("VAULT_TOKEN", &root)]);
    for node in [&old, &new] {
        for number in 0..30 {
            node.put_ok(&format!("kv1/many/{}/{number}", number % 3), &root, &json!({ "port": node.port }));
        }
    }
    new.put_ok("kv1/many/0/extra", &root, &json!({ "k": "v" }));
    let report = |size| serde_json::from_str::<serde_json::Value>(&sampled(size).1).unwrap();
    let of_many = |report: &serde_json::Value| {
        let differences = report["differences"].as_array().unwrap().iter();
        differences.filter(|difference| difference["path"].as_str().unwrap().starts_with("kv1/many/")).count()
    };
    let (all, one) = (report("-sample=1000"), report("-sample=1"));
    assert_eq!((of_many(&all), &all["secrets_outside_sample"]), (31, &json!(0)));
    assert!((1..=2).contains(&of_many(&one)) && one["secrets_outside_sample"].as_u64() >= Some(29), "all names are compared: {one}");
    assert_eq!(sampled("-sample=0"), (1, "-sample must be at least 1\n".to_owned()));

    old.put_ok("sys/quotas/rate-limit/slow", &root, &json!({ "path": "kv1/", "rate": 2, "interval": "1h" }));
    let (code, output) = sampled("-rate-limit-wait=3s");
    assert_eq!(code, 2, "{output}");
    for text in ["Waiting up to 3 s for a rate limit", "not compared: raise its rate limit", "sys/policies/acl/newer"] {
        assert!(output.contains(text), "{text}: {output}");
    }

    old.kill();
    let (code, output) = verify();
    assert!(code == 1 && output.contains("connection refused"), "{output}");
}
