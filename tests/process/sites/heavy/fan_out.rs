//! Log shipping in rounds, to more than four secondaries.

use std::collections::BTreeSet;

use serde_json::json;

use crate::support::roles::TIMEOUT;
use crate::support::switchover::{switch_over, wait_until_healthy};
use coffer_testkit::cluster::Cluster;
use coffer_testkit::cluster::performance::{API, activate, start_primary, wait_until_equal};
use coffer_testkit::wait_until;

const SECONDARIES: usize = 6;
const WRITERS: usize = 21;
const SECRET: &str = "team/kv/data/contended";

#[test]
fn writes_of_one_secret_from_all_sites_reach_all_sites_across_a_switchover() {
    let folder = tempfile::tempdir().unwrap();
    let first = start_primary(folder.path());
    let (primary, root) = (&first.nodes[0], first.root.clone());
    primary.put_ok("sys/namespaces/team", &root, &json!({}));
    primary.put_ok("team/sys/mounts/kv", &root, &json!({"type": "kv-v2"}));
    primary.put_ok("sys/mounts/payroll", &root, &json!({"type": "kv"}));
    primary.put_ok(&format!("{API}/primary/paths-filter/site{SECONDARIES}"), &root, &json!({"mode": "deny", "paths": "payroll/"}));
    let secondaries: Vec<_> = (1..=SECONDARIES).map(|n| Cluster::start(folder.path(), &format!("site{n}"), 1)).collect();
    let mut sites = vec![(primary, root.clone())];
    sites.extend(secondaries.iter().zip(1..).map(|(site, n)| (&site.nodes[0], activate(primary, &root, site, &format!("site{n}")))));

    let write_everywhere = |last_version: usize| {
        wait_until_healthy(primary, &root, "performance", sites.len());
        primary.put_ok("payroll/x", &root, &json!({"v": last_version}));
        let versions: BTreeSet<_> = std::thread::scope(|scope| {
            let writers = sites.iter().cycle().take(WRITERS);
            let writers: Vec<_> = writers.map(|(node, token)| scope.spawn(|| node.put_ok(SECRET, token, &json!({"data": {}})))).collect();
            writers.into_iter().map(|writer| writer.join().unwrap()["data"]["version"].as_u64().unwrap()).collect()
        });
        assert_eq!(versions.len(), WRITERS);
        for (node, token) in &sites {
            let is_current = || node.get(SECRET, token).is_some_and(|(_, secret)| secret["data"]["metadata"]["version"] == last_version);
            wait_until("the site has the last version", TIMEOUT, is_current);
        }
        sites[1..SECONDARIES].iter().for_each(|(node, _)| wait_until_equal(primary, node));
        let (filtered, token) = &sites[SECONDARIES];
        assert_eq!(filtered.get("payroll/x", token).unwrap().0, 404);
    };
    write_everywhere(WRITERS);
    switch_over(primary, &root, &["-to=site1"]);
    write_everywhere(2 * WRITERS);
}
