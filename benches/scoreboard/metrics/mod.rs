//! All metrics, sorted by number. To add one, create a file here and add it to [`all`].

mod anti_entropy;
mod applications;
mod approle;
mod audit;
mod bulk;
mod certificates;
mod cliffs;
mod distant_write;
mod dr;
mod durability;
mod edge;
mod failover;
mod fairness;
mod fan_out;
mod growth;
mod headline;
mod history;
mod identity;
mod kv_cpu;
mod kv_disk;
mod kv_latency;
mod kv_read;
mod kv_write;
mod lag;
mod listing;
mod logins;
mod millions;
mod move_in;
mod namespaces;
mod operator;
mod outage;
mod peer_lag;
mod recommended;
mod restart;
mod shipping;
mod sites;
mod standby_read;
mod steady;
mod steady_sites;
mod tls;
mod tokens;
mod transit;
mod userpass;
mod who_can;

use crate::metric::Metric;

/// Returns all metrics.
pub fn all() -> Vec<Box<dyn Metric>> {
    vec![
        Box::new(kv_write::Throughput),
        Box::new(kv_latency::Latency),
        Box::new(kv_disk::Disk),
        Box::new(kv_cpu::Processor),
        Box::new(kv_read::Reads),
        Box::new(identity::Identity),
        Box::new(standby_read::Reads),
        Box::new(tokens::Tokens),
        Box::new(approle::Logins),
        Box::new(transit::Encryption),
        Box::new(userpass::Logins),
        Box::new(logins::Logins),
        Box::new(tls::Handshakes),
        Box::new(audit::Audit),
        Box::new(lag::Lag),
        Box::new(shipping::Shipping),
        Box::new(outage::Outage),
        Box::new(anti_entropy::Comparison),
        Box::new(failover::Failover),
        Box::new(restart::Restart),
        Box::new(listing::Listing),
        Box::new(certificates::Certificates),
        Box::new(dr::DisasterRecovery),
        Box::new(edge::Edge),
        Box::new(namespaces::Namespaces),
        Box::new(growth::Growth::MILLION),
        Box::new(move_in::MoveIn),
        Box::new(durability::Durability),
        Box::new(sites::Sites),
        Box::new(headline::Headline),
        Box::new(fairness::Fairness),
        Box::new(fan_out::FanOut),
        Box::new(steady::SteadyState),
        Box::new(cliffs::Cliffs),
        Box::new(applications::Applications),
        Box::new(history::History),
        Box::new(peer_lag::PeerLag),
        Box::new(bulk::Bulk),
        Box::new(millions::Millions),
        Box::new(recommended::Recommended),
        Box::new(distant_write::DistantWrite),
        Box::new(who_can::WhoCan),
        Box::new(steady_sites::SteadySites),
        Box::new(growth::Growth::TEN_MILLION),
    ]
}
