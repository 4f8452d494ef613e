//! Conditional writes through the command line, at a primary and its secondary.

use crate::support::command::run;
use crate::support::scripted_server::{ScriptedServer, json_response};
use coffer_testkit::cluster::Cluster;
use coffer_testkit::cluster::Set;

#[test]
fn a_tag_of_one_site_is_checked_at_any_other() {
    let folder = tempfile::tempdir().unwrap();
    let [primary, secondary] = Set::new(folder.path()).secondary("second").start();
    let user = "auth/userpass/users/ann";
    run(&secondary, &format!("write -if-absent {user} password=first"), 0);
    for (reader, writer) in [(&primary, &secondary), (&secondary, &primary), (&secondary, &secondary)] {
        assert!(run(writer, &format!("write -if-absent {user} password=other"), 2).contains("Code: 409"));
        let tag = run(reader, &format!("read -etag {user}"), 0).trim().to_owned();
        run(writer, &format!("write -all-sites -if-match={tag} {user} password=next"), 0);
        for command in [format!("write -if-match={tag} {user} password=other"), format!("delete -if-match={tag} {user}")] {
            assert!(run(writer, &command, 2).contains("was changed since it was read"));
        }
    }
    run(&primary, "write auth/userpass/login/ann password=next", 0);
    run(&primary, &format!("write -if-match= {user} password=other"), 1);
    assert!(run(&secondary, &format!("write -if-absent {user}/password password=other"), 2).contains("Code: 400"));
}

#[test]
fn settings_of_mounts_and_namespaces_take_conditions() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "settings", 1);
    run(&cluster, "secrets enable kv", 0);
    let tune = format!("write -if-match={} sys/mounts/kv/tune", run(&cluster, "read -etag sys/mounts/kv/tune", 0).trim());
    run(&cluster, &format!("{tune} description=first"), 0);
    assert!(run(&cluster, &format!("{tune} description=second"), 2).contains("was changed"));

    run(&cluster, "namespace create team", 0);
    let delete = format!("delete -if-match={} sys/namespaces/team", run(&cluster, "read -etag sys/namespaces/team", 0).trim());
    run(&cluster, "namespace patch -custom-metadata=owner=ann team", 0);
    assert!(run(&cluster, &delete, 2).contains("was changed"));
}

#[test]
fn a_server_that_would_ignore_a_condition_gets_no_write() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "unused", 1);
    let server = ScriptedServer::start(|_| json_response(200, &serde_json::json!({ "data": {} })));
    assert!(run(&cluster, &format!("write -address={} -if-absent kv/a v=1", server.url), 2).contains("nothing was written"));
    assert!(server.take_requests().iter().all(|request| request.starts_with("GET ")));
}
