//! Congestion control of the connections between sites.
//!
//! CUBIC, the default of Linux, takes each lost packet for congestion. With 0.1 % of loss and a round trip of 40 ms, it carries less than
//! 2 MB/s. BBR sends at the rate that it measures. Buffers are left to the kernel: a fixed size would turn off their tuning, and let
//! heartbeats queue behind records on a thin line.

use std::io;

use socket2::{Domain, SockRef, Socket, Type};
use tokio::net::TcpStream;

/// Sends with BBR, if the kernel permits it.
pub(super) fn prefer_bbr(tcp: &TcpStream) {
    if let Err(error) = set_bbr(&SockRef::from(tcp)) {
        tracing::debug!(%error, "failed to select BBR for a connection between sites");
    }
}

/// Reports whether the kernel denies BBR to this process.
pub fn lacks_bbr() -> bool {
    Socket::new(Domain::IPV4, Type::STREAM, None).is_ok_and(|socket| set_bbr(&socket).is_err())
}

#[cfg(target_os = "linux")]
fn set_bbr(socket: &Socket) -> io::Result<()> {
    socket.set_tcp_congestion(b"bbr")
}

/// Other systems offer no choice.
#[cfg(not(target_os = "linux"))]
fn set_bbr(_: &Socket) -> io::Result<()> {
    Ok(())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_connection_uses_bbr_unless_the_node_reports_its_lack() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let tcp = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        SockRef::from(&tcp).set_tcp_congestion(b"reno").unwrap();
        prefer_bbr(&tcp);
        let expected: &[u8] = if lacks_bbr() { b"reno" } else { b"bbr" };
        assert!(SockRef::from(&tcp).tcp_congestion().unwrap().starts_with(expected));
    }
}
