//! Follows the primary: connects, runs an [`ApplySession`] for the stream, and reconnects with exponential back-off through all known
//! addresses.

use std::time::Duration;

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::applier::Phase;
use super::session::ApplySession;
use crate::status::ChannelState;
use crate::{ActiveServices, Shared, StreamDeps};
use coffer_state_machine::{ApplyOutcome, Batch, Command};
use coffer_types::Backoff;
use coffer_types::limits::FAILOVER_WAIT_MAX;

/// Delays of reconnects. They grow only after [`FAILOVER_WAIT_MAX`], because until then another node of the primary may be taking over.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), PAUSE_MAX);
/// Must stay short: a primary that returns after an outage accepts no shared writes before its secondaries have connected.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Follows the primary until `stop`.
pub(crate) async fn follow(shared: &Shared, services: &ActiveServices, stop: &CancellationToken) {
    let mut backoff = RETRY_BACKOFF;
    let mut lost: Option<Instant> = None;
    loop {
        let clock = &shared.parts.clock;
        let addrs = services.control.primary_addrs();
        shared.status.known_addrs(addrs.iter().map(|addr| coffer_types::url_of(addr)).collect());
        if addrs.is_empty() {
            // The cluster was demoted, or an operator disconnected it. `update-primary` reconnects it.
            let why = "this secondary has no primary: set one with secondary/update-primary";
            shared.status.connection(ChannelState::Idle, Some(why.to_owned()), clock.now());
            return stop.cancelled().await;
        }
        if shared.is_replaced() {
            let why = "this cluster was demoted or replaced in DR replication: its successor follows the primary";
            shared.status.connection(ChannelState::Idle, Some(why.to_owned()), clock.now());
            match stop.run_until_cancelled(tokio::time::sleep(PAUSE_MAX)).await {
                Some(()) => continue,
                None => return,
            }
        }
        shared.status.connection(ChannelState::Connecting, None, clock.now());
        let connected = tokio::select! {
            () = stop.cancelled() => return,
            connected = shared.parts.link.connect(&addrs) => connected,
        };
        let why = match connected {
            Err(error) => error.to_string(),
            Ok(stream) => {
                shared.status.connection(ChannelState::Ready, None, clock.now());
                let mut following = ApplySession::new(shared, services);
                let run = async {
                    let _applying = shared.applying.lock().await;
                    match settle_earlier(&shared.parts).await {
                        Ok(()) => following.run(stream).await,
                        Err(why) => why,
                    }
                };
                let why = tokio::select! {
                    () = stop.cancelled() => return,
                    why = run => why,
                };
                if following.streamed {
                    backoff.reset();
                    lost = None;
                }
                why
            }
        };
        let is_new = lost.is_none();
        let may_be_failover = lost.get_or_insert_with(Instant::now).elapsed() < FAILOVER_WAIT_MAX;
        let pause = if may_be_failover { backoff.peek() } else { backoff.next_delay() };
        if is_new || !may_be_failover {
            tracing::warn!(why, pause_ms = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX), "lost the link to the primary");
        } else {
            tracing::debug!(why, "failed to connect to the primary");
        }
        shared.status.phase(Phase::Idle, clock.now());
        shared.status.connection(ChannelState::TransientFailure, Some(why), clock.now());
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(pause) => {}
        }
    }
}

/// Waits until all proposals of earlier streams are settled. One that is committed late could change rows that a comparison has already
/// read, and so restore a row that the primary has deleted. This entry without changes is later in the log, so its commit proves that none
/// is left.
async fn settle_earlier(parts: &StreamDeps) -> Result<(), String> {
    let nothing = Command::Write(Batch { at: parts.clock.now(), ..Batch::default() });
    match parts.raft.propose(&nothing).await {
        Ok(ApplyOutcome::Committed(_)) => Ok(()),
        Ok(outcome) => Err(format!("failed to write an empty entry: {outcome:?}")),
        Err(error) => Err(error.to_string()),
    }
}
