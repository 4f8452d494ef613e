//! States of the server that systemd is notified of.

use coffer_core::node::health::HealthKind;

/// State changes that systemd is notified of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The server serves, sealed or not.
    Ready,
    /// Status text for `systemctl status`.
    Status(HealthKind),
    /// The server is shutting down.
    Stopping,
}

/// Sends the state to the socket in `NOTIFY_SOCKET`. Does nothing without systemd.
pub fn notify(socket: Option<&str>, state: State) {
    let text = match state {
        State::Ready => "READY=1",
        State::Status(kind) => status(kind),
        State::Stopping => "STOPPING=1",
    };
    coffer_telemetry::notify_systemd(socket, text);
}

fn status(kind: HealthKind) -> &'static str {
    match kind {
        HealthKind::Uninitialized => "STATUS=not initialized: waiting for `operator init`, or to join a cluster",
        HealthKind::Removed => "STATUS=removed from its cluster",
        HealthKind::Sealed => "STATUS=sealed: waiting for `operator unseal`",
        HealthKind::Unhealthy => "STATUS=standby, without an active node",
        HealthKind::Closed => "STATUS=replica of another cluster or replaced by one, not ready",
        HealthKind::Unaudited => "STATUS=rejecting requests: all audit devices have failed",
        HealthKind::Draining => "STATUS=draining before the stop",
        HealthKind::Standby => "STATUS=standby",
        HealthKind::Active => "STATUS=active",
    }
}
