//! Recovers single secrets and folders from a snapshot on the command line, through a standby.

use serde_json::json;

use coffer_testkit::cluster::Cluster;

#[test]
fn recovers_a_folder_and_leaves_other_secrets_unchanged() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("a.snap").display().to_string();
    let cluster = Cluster::start(folder.path(), "blue", 2);
    let (active, standby) = (cluster.active_index(), 1 - cluster.active_index());
    let (active, standby) = (&cluster.nodes[active], &cluster.nodes[standby]);
    let run = |args: &[&str], code: i32| {
        let (exit_code, output) = standby.coffer(args, &[("VAULT_TOKEN", &cluster.root)]);
        assert_eq!(exit_code, code, "{args:?}: {output}");
        output
    };
    active.put_ok("sys/mounts/kv", &cluster.root, &json!({ "type": "kv", "options": { "version": "2" } }));
    let write = |path: &str, n: u32| active.put_ok(&format!("kv/data/{path}"), &cluster.root, &json!({ "data": { "n": n } }));
    ["app/a", "app/deep/b", "other"].iter().for_each(|path| drop(write(path, 1)));
    run(&["operator", "raft", "snapshot", "save", &file], 0);
    write("app/a", 2);
    write("other", 2);
    assert_eq!(active.call("DELETE", "kv/metadata/app/deep/b", &cluster.root, None).unwrap().0, 204);

    let id = run(&["operator", "raft", "snapshot", "load", "-field=snapshot_id", &file], 0);
    let flag = format!("-snapshot-id={id}");
    assert!(run(&["read", &flag, "kv/data/app/a"], 0).contains("map[n:1]"));
    assert!(run(&["recover", "kv/app/"], 1).contains("Must supply -snapshot-id"));
    let output = run(&["recover", &flag, "kv/app/"], 0);
    assert!(output.contains("Recovered: kv/data/app/deep/b") && output.contains("Secrets recovered: 2"), "{output}");
    run(&["recover", &flag, "-from=kv/other", "kv/copy"], 0);
    let read = |path: &str| active.get(&format!("kv/data/{path}"), &cluster.root).unwrap().1["data"]["data"]["n"].clone();
    assert_eq!(["app/a", "app/deep/b", "other", "copy"].map(read), [json!(1), json!(1), json!(2), json!(1)]);
    run(&["operator", "raft", "snapshot", "unload", &id], 0);
    assert!(run(&["recover", &flag, "kv/app/a"], 2).contains("no loaded snapshot with this id"));
}
