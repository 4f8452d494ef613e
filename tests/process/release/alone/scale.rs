//! A set of many sites. `COFFER_TEST_SECONDARIES` selects their number: with more, a development build overloads two cores.

use std::time::{Duration, Instant};

use crate::support::large_set::LargeSet;
use coffer_testkit::cluster::program;
use coffer_types::limits::QUORUM_SITES_MAX;

const SECONDARIES: usize = 16;
/// Connections that a site outside of the quorum accepts: two from each hub, and those of a search.
const CONNECTIONS_MAX: f64 = (2 * QUORUM_SITES_MAX + 6) as f64;
/// Includes a round of each site's health monitor.
const IDLE_TIME: Duration = Duration::from_secs(30);

#[test]
fn a_large_set_forms_and_finds_its_next_primary_without_a_storm() {
    let secondaries = std::env::var("COFFER_TEST_SECONDARIES").map_or(SECONDARIES, |number| number.parse().unwrap());
    let folder = tempfile::tempdir().unwrap();
    let mut set = LargeSet::start(folder.path(), secondaries, &program());
    let check_connections = |set: &LargeSet, event: &str, began: Instant| {
        let (time, mut connections) = (began.elapsed(), set.metrics("coffer_cluster_connections_open"));
        connections.sort_by(f64::total_cmp);
        let (median, total) = (connections[connections.len() / 2], connections.iter().sum::<f64>());
        println!("{secondaries} secondaries: {event} after {time:.1?}, {total} connections, median {median}");
        assert!(median <= CONNECTIONS_MAX, "{connections:?}");
    };

    let began = Instant::now();
    set.connect();
    check_connections(&set, "all stream", began);

    let began = Instant::now();
    set.protect();
    set.wait_for_quorum(QUORUM_SITES_MAX.min(secondaries + 1));
    set.check_write(secondaries, "before");
    check_connections(&set, "protected", began);

    let counters = ["coffer_cluster_link_sent_bytes_total", "coffer_cluster_link_received_bytes_total"];
    let bytes = || counters.iter().flat_map(|counter| set.metrics(counter)).sum::<f64>();
    let (began, before) = (Instant::now(), bytes());
    std::thread::sleep(IDLE_TIME);
    let time = began.elapsed();
    println!("idle: {:.0} kB/s", (bytes() - before) / time.as_secs_f64() / 1000.0);
    check_connections(&set, "idle", began);

    // A machine that is too busy may have caused a failover already.
    let lost = set.wait_for_primary();
    let began = Instant::now();
    set.sites[lost].nodes[0].kill();
    let primary = set.wait_for_primary();
    println!("site{primary} has replaced site{lost} after {:.1?}", began.elapsed());
    set.check_write(secondaries, "after");
    check_connections(&set, "all have a write of the next primary", began);
    set.check_read("before");
}
