//! All metrics, sorted by number. To add one, create a file here and add it to [`all`].

mod applications;
mod breadth;
mod bulk;
mod certificates;
mod cliffs;
mod distant_write;
mod failover;
mod fairness;
mod fan_out;
mod growth;
mod headline;
mod history;
mod kv_disk;
mod kv_latency;
mod kv_write;
mod lag;
mod millions;
mod namespaces;
mod operator;
mod peer_lag;
mod protected;
mod recommended;
mod restart;
mod shipping;
mod sites;
mod steady_sites;
mod transit;

use crate::metric::Metric;

/// Returns all metrics.
pub fn all() -> Vec<Box<dyn Metric>> {
    vec![
        Box::new(kv_write::Throughput),
        Box::new(kv_latency::Latency),
        Box::new(kv_disk::Disk),
        Box::new(transit::Encryption),
        Box::new(lag::Lag),
        Box::new(shipping::Shipping),
        Box::new(failover::Failover),
        Box::new(restart::Restart),
        Box::new(namespaces::Namespaces),
        Box::new(growth::Growth),
        Box::new(sites::Sites),
        Box::new(headline::Headline),
        Box::new(fairness::Fairness),
        Box::new(fan_out::FanOut),
        Box::new(cliffs::Cliffs),
        Box::new(applications::Applications),
        Box::new(history::History),
        Box::new(peer_lag::PeerLag),
        Box::new(bulk::Bulk),
        Box::new(millions::Millions),
        Box::new(recommended::Recommended),
        Box::new(distant_write::DistantWrite),
        Box::new(steady_sites::SteadySites),
        Box::new(protected::Protected),
        Box::new(breadth::Breadth),
    ]
}
