//! Conditional writes through the command line, at a primary and its secondary.

use crate::support::command::run;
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
