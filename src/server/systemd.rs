//! Notifies systemd of the state of the server. Units of `Type=notify`, such as Vault's, wait for that, and systemd stops a server that
//! sends nothing.

use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};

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
    let Some(socket) = socket else { return };
    let text = match state {
        State::Ready => "READY=1",
        State::Status(kind) => status(kind),
        State::Stopping => "STOPPING=1",
    };
    if let Err(error) = send(socket, text) {
        tracing::warn!(%error, text, "failed to notify systemd");
    }
}

fn status(kind: HealthKind) -> &'static str {
    match kind {
        HealthKind::Uninitialized => "STATUS=not initialized: waiting for `operator init`, or to join a cluster",
        HealthKind::Removed => "STATUS=removed from its cluster",
        HealthKind::Sealed => "STATUS=sealed: waiting for `operator unseal`",
        HealthKind::Unhealthy => "STATUS=standby, without an active node",
        HealthKind::Closed => "STATUS=replica of another cluster or replaced by one, not ready",
        HealthKind::Unaudited => "STATUS=rejecting requests: all audit devices have failed",
        HealthKind::Standby => "STATUS=standby",
        HealthKind::Active => "STATUS=active",
    }
}

fn send(socket: &str, text: &str) -> io::Result<()> {
    UnixDatagram::unbound()?.send_to_addr(text.as_bytes(), &address(socket)?).map(|_| ())
}

/// A name that begins with `@` is an abstract socket.
fn address(socket: &str) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = socket.strip_prefix('@') {
        return <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name);
    }
    SocketAddr::from_pathname(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sockets_may_have_a_path_or_an_abstract_name() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("notify").display().to_string();
        for socket in [path, format!("@coffer-{}", uuid::Uuid::new_v4())] {
            let systemd = UnixDatagram::bind_addr(&address(&socket).unwrap()).unwrap();
            notify(Some(&socket), State::Ready);
            let mut received = [0; 32];
            let length = systemd.recv(&mut received).unwrap();
            assert_eq!(&received[..length], b"READY=1", "{socket}");
        }
    }
}
