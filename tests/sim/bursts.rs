//! Bursts of writes to the registers, whose writers share log entries.

use std::ops::Range;

use futures::future::join_all;

use crate::clients::Clients;
use crate::net::HostId;
use crate::rng::Rng;

/// Seeds whose clients write in bursts.
pub const SEEDS: Range<u64> = 300_000..400_000;
const WRITERS: usize = 6;

impl Clients {
    /// Sends concurrent writes to a host, some with check-and-set.
    pub async fn write_burst(&self, cluster: usize, host: HostId, rng: &mut Rng) {
        let write = async |mut rng: Rng| {
            let mut process = self.histories.process();
            if rng.permille(100) {
                self.cas(cluster, host, &mut rng, &mut process).await;
            } else {
                self.write(cluster, host, &mut rng, &mut process).await;
            }
        };
        join_all([(); WRITERS].map(|()| write(Rng::new(rng.number(), "burst")))).await;
    }
}
