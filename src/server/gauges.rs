//! Measures certificates and disk space for the gauges and the health report, on every node, sealed or not.
//!
//! Not here: resource usage of the process (`telemetry`), requests and records (each folder's `metrics.rs`).

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use coffer_core::health::HealthReporter;
use coffer_crypto::cert::PeerCredentials;
use coffer_health::{Expiry, Machine};
use coffer_http::TlsIdentity;
use coffer_pool::run_blocking;
use coffer_telemetry::FileSystemUsage;
use coffer_types::to_f64;
use coffer_types::{Clock, Timestamp};

/// Seconds until a certificate of this node expires. Negative after the expiration. Asks: will others reject this node soon? Labels:
/// `certificate` (`cluster`, `listener`); for listeners also `address`, bounded by the configuration.
const CERTIFICATE: &str = "coffer_certificate_seconds_left";
/// Free bytes on the disk of the data folder.
const DISK: &str = "coffer_disk_free_bytes";

const MEASURE_EVERY: Duration = Duration::from_secs(10);

/// Sources of the metrics.
pub struct Gauges {
    /// The data folder.
    pub folder: PathBuf,
    /// Certificate of this node in its cluster.
    pub identity: watch::Receiver<Option<Arc<PeerCredentials>>>,
    /// Certificates of the listeners that use TLS.
    pub listeners: Vec<(SocketAddr, Arc<TlsIdentity>)>,
    /// Clock for the remaining validity.
    pub clock: Arc<dyn Clock>,
    /// The facts that don't change.
    pub machine: Machine,
    /// Receives the measurements.
    pub health: Arc<HealthReporter>,
}

impl Gauges {
    /// Updates the gauges until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        let mut tick = tokio::time::interval(MEASURE_EVERY);
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                _ = tick.tick() => {}
            }
            let mut machine = Machine { certificates: self.certificates(), ..self.machine.clone() };
            let folder = self.folder.clone();
            // This call can block for a long time on a faulty disk.
            let free = run_blocking(move || FileSystemUsage::read(&folder).map(|usage| usage.writable()));
            tokio::select! {
                () = stop.cancelled() => return,
                free = free => match free {
                    Ok(Ok(bytes)) => {
                        metrics::gauge!(DISK).set(to_f64(bytes));
                        machine.disk_free_bytes = Some(bytes);
                    }
                    Ok(Err(error)) => tracing::debug!(%error, "failed to read the free disk space"),
                    Err(error) => tracing::debug!(%error, "measuring the free disk space was aborted"),
                },
            }
            self.health.set_machine(machine);
        }
    }

    fn certificates(&self) -> Vec<Expiry> {
        let now = self.clock.now();
        let mut certificates = Vec::new();
        let own = self.identity.borrow().as_ref().and_then(|identity| identity.describe().ok());
        if let Some(own) = own {
            metrics::gauge!(CERTIFICATE, "certificate" => "cluster").set(seconds_left(own.not_after, now));
            certificates.push(Expiry { name: "cluster".to_owned(), expires_ms: own.not_after.0 });
        }
        for (address, tls) in &self.listeners {
            if let Some(end) = tls.good_until() {
                metrics::gauge!(CERTIFICATE, "certificate" => "listener", "address" => address.to_string()).set(seconds_left(end, now));
                certificates.push(Expiry { name: "listener".to_owned(), expires_ms: end.0 });
            }
        }
        certificates
    }
}

fn seconds_left(end: Timestamp, now: Timestamp) -> f64 {
    (to_f64(end.0) - to_f64(now.0)) / 1000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expired_certificate_has_negative_seconds() {
        assert_eq!(seconds_left(Timestamp(5000), Timestamp(3500)), 1.5);
        assert_eq!(seconds_left(Timestamp(5000), Timestamp(65_000)), -60.0);
    }
}
