//! Shared audit devices: secondaries test a device before it is enabled in all clusters, and report failing ones.
//!
//! Both are part of heartbeats.
//!
//! Not here: opening devices, handling the results (`core`).

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use tokio::sync::{broadcast, mpsc};
use tokio::time::timeout;

use coffer_types::limits::SECONDARIES_MAX;

/// Time limit for all secondaries together. A test that hangs has a shorter time limit, so the secondary reports it in time.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);
/// Number of tests that may wait for a stream. More are not run there.
const QUEUED_TESTS_MAX: usize = 16;

/// An audit device to test before it is enabled in all clusters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditTrial {
    /// Identifies the test on its stream.
    pub id: u64,
    /// Type of the device, such as `file`.
    pub kind: String,
    /// The operator's options.
    pub options: BTreeMap<String, String>,
}

/// State of a secondary's audit devices, sent with each heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditReport {
    /// The failing devices, by path, with the reason.
    pub failing: BTreeMap<String, String>,
    /// Whether no device works, so that the secondary rejects requests.
    pub is_blocked: bool,
    /// Result of a test: its id, and the reason if the device cannot be enabled there.
    pub tried: Option<(u64, Option<String>)>,
}

/// Result of a test on one node or secondary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuditTrialResult {
    /// The device can be enabled.
    Works,
    /// The device cannot be enabled, with the reason.
    Fails(String),
    /// The device was not tested, with the reason.
    Unknown(String),
}

/// The audit devices of a secondary.
#[async_trait::async_trait]
pub trait AuditProbe: Send + Sync + 'static {
    /// Returns the state of the enabled devices.
    fn report(&self) -> AuditReport;
    /// Checks whether a device could be enabled in this cluster.
    async fn run_trial(&self, trial: &AuditTrial) -> AuditTrialResult;
}

/// Sends tests to all connected secondaries.
#[derive(Debug)]
pub(super) struct AuditTrialBroadcast(broadcast::Sender<AuditTrialRequest>);

/// A device to test, with a channel for results. A stream that drops it has no result.
#[derive(Clone, Debug)]
pub(super) struct AuditTrialRequest {
    kind: String,
    options: BTreeMap<String, String>,
    results: mpsc::Sender<(String, AuditTrialResult)>,
}

impl Default for AuditTrialBroadcast {
    fn default() -> Self {
        Self(broadcast::Sender::new(QUEUED_TESTS_MAX))
    }
}

impl AuditTrialBroadcast {
    /// Returns a receiver of new tests, for one stream.
    pub fn subscribe(&self) -> broadcast::Receiver<AuditTrialRequest> {
        self.0.subscribe()
    }

    /// Tests a device on all connected secondaries. Returns the results that arrive in time, by secondary.
    pub async fn run(&self, kind: &str, options: &BTreeMap<String, String>) -> BTreeMap<String, AuditTrialResult> {
        let (results, mut received) = mpsc::channel(SECONDARIES_MAX);
        let mut all = BTreeMap::new();
        if self.0.send(AuditTrialRequest { kind: kind.to_owned(), options: options.clone(), results }).is_ok() {
            let collect = async {
                while let Some((secondary, result)) = received.recv().await {
                    all.insert(secondary, result);
                }
            };
            // Secondaries without a result in time are left out.
            let _ = timeout(RESPONSE_TIMEOUT, collect).await;
        }
        all
    }
}

/// Tests that one secondary has received and not completed.
#[derive(Debug, Default)]
pub(super) struct PendingAuditTrials {
    last_id: u64,
    open: HashMap<u64, AuditTrialRequest>,
}

impl PendingAuditTrials {
    /// Registers a test. Returns the message for the secondary.
    pub fn register(&mut self, request: AuditTrialRequest) -> AuditTrial {
        self.open.retain(|_, request| !request.results.is_closed());
        self.last_id += 1;
        let trial = AuditTrial { id: self.last_id, kind: request.kind.clone(), options: request.options.clone() };
        self.open.insert(trial.id, request);
        trial
    }

    /// Handles a response to a heartbeat.
    pub fn handle_report(&mut self, secondary: &str, report: &AuditReport) {
        let Some((id, problem)) = &report.tried else { return };
        let Some(request) = self.open.remove(id) else { return };
        let result = problem.clone().map_or(AuditTrialResult::Works, AuditTrialResult::Fails);
        // The channel has capacity for a result of each secondary. The receiver may have stopped waiting.
        let _ = request.results.try_send((secondary.to_owned(), result));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tests a device on two streams with these responses; `None` ends the stream.
    async fn run(responses: [Option<AuditReport>; 2]) -> BTreeMap<String, AuditTrialResult> {
        let broadcast = AuditTrialBroadcast::default();
        let streams = responses.into_iter().zip(["a", "b"]).map(|(response, name)| {
            let mut requests = broadcast.subscribe();
            async move {
                let mut pending = PendingAuditTrials::default();
                let trial = pending.register(requests.recv().await.unwrap());
                assert_eq!((trial.id, trial.kind.as_str()), (1, "file"));
                // A report without a result.
                pending.handle_report(name, &AuditReport::default());
                if let Some(report) = response {
                    pending.handle_report(name, &report);
                }
            }
        });
        let streams = futures::future::join_all(streams.collect::<Vec<_>>());
        let options = BTreeMap::new();
        let (results, _) = tokio::join!(broadcast.run("file", &options), streams);
        results
    }

    #[tokio::test]
    async fn results_are_per_secondary_and_missing_ones_are_left_out() {
        let report = |problem: Option<&str>| Some(AuditReport { tried: Some((1, problem.map(str::to_owned))), ..AuditReport::default() });
        let name = |name: &str, tried| (name.to_owned(), tried);
        let both = run([report(None), report(Some("no such folder"))]).await;
        assert_eq!(both, [name("a", AuditTrialResult::Works), name("b", AuditTrialResult::Fails("no such folder".to_owned()))].into());
        assert_eq!(run([report(None), None]).await, [name("a", AuditTrialResult::Works)].into());
        assert!(AuditTrialBroadcast::default().run("file", &BTreeMap::new()).await.is_empty(), "no secondary is connected");
    }
}
