//! Automatic failover of a primary with a full disk.

use serde_json::json;

use crate::support::failing_primary::{is_primary, start_sites};
use crate::support::roles::TIMEOUT;
use crate::support::small_disk::SmallDisk;
use crate::support::sync_replication::put_eventually;
use coffer_testkit::cluster::performance::wait_for_streaming;
use coffer_testkit::wait_until;

#[test]
fn a_primary_with_a_full_disk_is_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let disk = SmallDisk::mount(&folder.path().join("first-0"), 256);
    let [first, second, third] = start_sites(folder.path());
    disk.fill(0);

    wait_until("another site has taken over", TIMEOUT, || is_primary(&second) || is_primary(&third));
    put_eventually(&second.nodes[0], &second.token, "shared/after", &json!({"v": "the failover"}));
    disk.free();
    wait_for_streaming(&first.nodes[0]);
    wait_until("the former primary has the write", TIMEOUT, || matches!(first.nodes[0].get("shared/after", &first.root), Some((200, _))));
}
