//! The destinations of `operator raft snapshot save`.

use std::os::unix::fs::symlink;

use crate::support::snapshots::snapshot;
use coffer_testkit::cluster::Cluster;

#[test]
fn a_snapshot_is_saved_into_a_pipe_and_through_a_link() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "one", 1);
    // `/dev/stdout` is such a link.
    let [stdout, latest, file] = ["stdout", "latest", "backup.snap"].map(|name| folder.path().join(name));
    symlink("/proc/self/fd/1", &stdout).unwrap();
    symlink(&file, &latest).unwrap();
    let inspect = || snapshot(cluster.active(), "", &["inspect", file.to_str().unwrap()], 0);

    snapshot(cluster.active(), &cluster.root, &["save", latest.to_str().unwrap()], 0);
    inspect();

    let mut save = cluster.active().command(&["operator", "raft", "snapshot", "save", stdout.to_str().unwrap()]);
    let output = save.env("VAULT_TOKEN", &cluster.root).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    std::fs::write(&file, output.stdout).unwrap();
    inspect();
    assert!(stdout.is_symlink() && latest.is_symlink());

    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    assert_eq!(save.stdout(writer).output().unwrap().status.code(), Some(2), "the pipe has no reader");
}
