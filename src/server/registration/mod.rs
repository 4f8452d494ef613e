//! `service_registration`: reports the state of this node to a service registry, so that clients find the active node and no sealed ones.
//!
//! No request waits for a registry. A failed update is retried until it succeeds. Not here: the configuration (`config`).

pub mod consul;
mod endpoint;
pub mod kubernetes;

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use metrics::gauge;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub use endpoint::RegistryClient;

use coffer_core::node::health::NodeHealth;
use coffer_telemetry::LogRateLimit;
use coffer_types::Backoff;

/// Whether the registry has the current state of this node. Asks: do clients still find the right node? Labels: `registry`, bounded by the
/// configuration.
const UP_TO_DATE: &str = "coffer_service_registration_up_to_date";

const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// How long shutdown may wait for a registry.
const DEREGISTER_TIMEOUT: Duration = Duration::from_secs(3);

/// A service registry.
#[async_trait]
pub trait Registry: Send + Sync + 'static {
    /// Returns the name in the configuration.
    fn name(&self) -> &'static str;
    /// Returns after which time an update must be repeated, because it expires or may have been overwritten.
    fn refresh_interval(&self) -> Duration;
    /// Updates the registry. `known` is the last successful update.
    ///
    /// # Errors
    /// With a text for the operator.
    async fn update(&self, last_reported: Option<NodeHealth>, now: NodeHealth) -> Result<(), String>;
    /// Deregisters this node, which is shutting down.
    ///
    /// # Errors
    /// With a text for the operator.
    async fn deregister(&self) -> Result<(), String>;
}

/// Keeps `registry` up to date until `stop`.
pub async fn run(registry: Arc<dyn Registry>, mut health: watch::Receiver<NodeHealth>, stop: CancellationToken) {
    let name = registry.name();
    let (mut last_reported, mut backoff, log_limit) = (None, RETRY_BACKOFF, LogRateLimit::default());
    loop {
        let now = *health.borrow_and_update();
        let result = registry.update(last_reported, now).await;
        gauge!(UP_TO_DATE, "registry" => name).set(f64::from(u8::from(result.is_ok())));
        let pause = match result {
            Ok(()) => {
                if last_reported.is_none() {
                    tracing::info!(registry = name, "registered this node");
                }
                last_reported = Some(now);
                backoff.reset();
                registry.refresh_interval()
            }
            Err(why) => {
                if let Some(unsaid) = log_limit.check(Instant::now()) {
                    tracing::warn!(registry = name, why, unsaid, "failed to update the service registry");
                }
                last_reported = None;
                backoff.next_delay()
            }
        };
        tokio::select! {
            () = stop.cancelled() => break,
            () = tokio::time::sleep(pause) => {}
            Ok(()) = health.changed() => {}
        }
    }
    match tokio::time::timeout(DEREGISTER_TIMEOUT, registry.deregister()).await {
        Ok(Ok(())) => tracing::info!(registry = name, "deregistered this node"),
        Ok(Err(why)) => tracing::warn!(registry = name, why, "failed to deregister this node"),
        Err(_) => tracing::warn!(registry = name, "timed out deregistering this node"),
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;
    use coffer_core::node::health::HealthKind;

    /// Fails the first call. Records all updates, and whether each was new.
    #[derive(Default)]
    struct FlakyRegistry(Mutex<Vec<(Option<NodeHealth>, Option<NodeHealth>)>>);

    #[async_trait]
    impl Registry for FlakyRegistry {
        fn name(&self) -> &'static str {
            "moody"
        }
        fn refresh_interval(&self) -> Duration {
            Duration::from_secs(3600)
        }
        async fn update(&self, last_reported: Option<NodeHealth>, now: NodeHealth) -> Result<(), String> {
            let mut updates = self.0.lock();
            updates.push((last_reported, Some(now)));
            if updates.len() == 1 { Err("not today".to_owned()) } else { Ok(()) }
        }
        async fn deregister(&self) -> Result<(), String> {
            self.0.lock().push((None, None));
            Ok(())
        }
    }

    #[tokio::test]
    async fn updates_are_retried_until_they_succeed_and_shutdown_deregisters() {
        let (registry, stop) = (Arc::new(FlakyRegistry::default()), CancellationToken::new());
        let health = watch::Sender::new(HealthKind::Sealed.into());
        let keeping = tokio::spawn(run(registry.clone(), health.subscribe(), stop.clone()));
        let updates = async |count: usize| {
            let limit = Instant::now() + Duration::from_secs(20);
            while registry.0.lock().len() < count {
                assert!(Instant::now() < limit, "{:?}", registry.0.lock());
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        updates(2).await;
        health.send_replace(HealthKind::Active.into());
        updates(3).await;
        stop.cancel();
        keeping.await.unwrap();
        let (sealed, active) = (Some(HealthKind::Sealed.into()), Some(HealthKind::Active.into()));
        assert_eq!(*registry.0.lock(), [(None, sealed), (None, sealed), (sealed, active), (None, None)]);
    }
}
