//! Fills the disks of a set from `site create`, and follows the advice of `coffer health`.

use crate::support::advice::{advice, ends};
use crate::support::machines::{CREATE, NEW_SET};
use crate::support::operator::Operator;
use crate::support::small_disk::SmallDisk;

#[test]
fn the_advice_for_full_disks_works() {
    let operator = Operator::new(1);
    let (data, logs) =
        (SmallDisk::mount(&operator.machines[0].folder.join("data"), 1300), SmallDisk::mount(&operator.home.path().join("logs"), 8));
    operator.run(&format!("coffer {CREATE} {NEW_SET} -key-shares=1 eu $m0"));
    data.fill(1000);
    assert!(advice(&operator, "disk_full", "").starts_with("Enlarge the disk, or delete other files."));
    data.free();
    ends(&operator);

    operator.run("coffer secrets enable kv; coffer kv put kv/a v=served; head -c 100000 /dev/zero | tr '\\0' x >value");
    operator.run(
        "coffer audit enable -path=small file file_path=$HOME/logs/audit.log rotate_bytes=1MiB log_raw=true; coffer audit disable file",
    );
    let write = "for _ in {1..12}; do coffer kv put kv/large v=@value; done";
    operator.run(write);
    logs.fill(0);
    operator.prints(&format!("{write}; coffer kv get kv/a"), "served");
    assert!(advice(&operator, "audit_incomplete", "were deleted early").ends_with("send the node SIGHUP."));
    logs.free();
    operator.run("sh $MACHINES/unit $d0 reload");
    ends(&operator);
}
