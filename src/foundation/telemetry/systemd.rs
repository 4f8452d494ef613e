//! Notifications for systemd. Units of `Type=notify`, such as Vault's, wait for them, and systemd stops a service that sends none.

use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Sends a state such as `READY=1` to the socket from `NOTIFY_SOCKET`. Does nothing without a socket.
pub fn notify_systemd(socket: Option<&str>, text: &str) {
    if let Some(Err(error)) = socket.map(|socket| send(socket, text)) {
        tracing::warn!(%error, text, "failed to notify systemd");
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
        for socket in [path, format!("@coffer-{}", std::process::id())] {
            let systemd = UnixDatagram::bind_addr(&address(&socket).unwrap()).unwrap();
            notify_systemd(Some(&socket), "READY=1");
            let mut received = [0; 32];
            let length = systemd.recv(&mut received).unwrap();
            assert_eq!(&received[..length], b"READY=1", "{socket}");
        }
    }
}
