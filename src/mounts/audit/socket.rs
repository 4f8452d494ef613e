//! Audit device `socket`: a log collector that is reached by TCP, UDP or a Unix socket.
//!
//! A record counts as written once the system has it. If a connection breaks, the last records may be lost, which no sender can detect: the
//! log contains a warning, and a device `file` beside this one has all records.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Write};
use std::mem::MaybeUninit;
use std::net::ToSocketAddrs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use socket2::{Domain, SockAddr, Socket, Type};

use super::queue::{Sink, queued};
use super::{AuditDevice, AuditDeviceKind, AuditError, option};
use coffer_telemetry::LogRateLimit;
use coffer_types::Ttl;

/// The device type `socket`.
pub(super) static KIND: AuditDeviceKind = AuditDeviceKind { name: "socket", open };

/// Default time limit for a record.
const WRITE_MAX: Duration = Duration::from_secs(2);
/// A collector whose machine doesn't respond for this time is disconnected.
#[cfg(target_os = "linux")]
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The address of a collector.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Address {
    /// As in `logs.example.com:9090`; resolved for each connection.
    Host(String),
    /// A Unix socket.
    Path(PathBuf),
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Host(host) => f.write_str(host),
            Self::Path(path) => path.display().fmt(f),
        }
    }
}

/// Sends records to an address. Connects when needed.
pub(super) struct SocketSink {
    address: Address,
    /// A stream, or one message for each record.
    flow: Type,
    write_max: Duration,
    socket: Option<Socket>,
    broken: LogRateLimit,
}

fn open(options: &BTreeMap<String, String>) -> Result<Arc<dyn AuditDevice>, AuditError> {
    queued("audit-socket", parse(options)?)
}

fn parse(options: &BTreeMap<String, String>) -> Result<SocketSink, AuditError> {
    let invalid = |text: &str| AuditError::Options(text.to_owned());
    let address = option(options, "address").ok_or_else(|| invalid("address is required"))?;
    let has_port = || address.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok());
    let (address, flow) = match option(options, "socket_type").unwrap_or("tcp") {
        "unix" => (Address::Path(address.into()), Type::STREAM),
        "tcp" | "udp" if !has_port() => return Err(invalid("address must be a host and a port, as in 10.0.0.5:9090")),
        "tcp" => (Address::Host(address.to_owned()), Type::STREAM),
        "udp" => (Address::Host(address.to_owned()), Type::DGRAM),
        _ => return Err(invalid("socket_type must be tcp, udp or unix")),
    };
    let write_max = match option(options, "write_timeout").map(Ttl::parse) {
        None | Some(Ok(Ttl::ZERO)) => WRITE_MAX,
        Some(Ok(ttl)) => ttl.duration(),
        Some(Err(error)) => return Err(AuditError::Options(format!("write_timeout: {error}"))),
    };
    Ok(SocketSink::new(address, flow, write_max))
}

impl SocketSink {
    /// Not connected.
    pub(super) fn new(address: Address, flow: Type, write_max: Duration) -> Self {
        Self { address, flow, write_max, socket: None, broken: LogRateLimit::default() }
    }

    /// A Unix datagram socket.
    pub(super) fn messages(path: &str) -> Self {
        Self::new(Address::Path(path.into()), Type::DGRAM, WRITE_MAX)
    }

    fn connect(&self) -> Result<Socket, AuditError> {
        let failed = |error: io::Error| match &self.address {
            _ if is_slow(&error) => AuditError::Hangs,
            address => AuditError::Connect(format!("{address}: {error}")),
        };
        let addresses: Vec<SockAddr> = match &self.address {
            Address::Host(host) => host.to_socket_addrs().map_err(failed)?.map(SockAddr::from).collect(),
            Address::Path(path) => vec![SockAddr::unix(path).map_err(failed)?],
        };
        let mut last = io::Error::other("the host has no address");
        for address in addresses {
            match self.connect_to(&address) {
                Ok(socket) => return Ok(socket),
                Err(error) => last = error,
            }
        }
        Err(failed(last))
    }

    fn connect_to(&self, address: &SockAddr) -> io::Result<Socket> {
        let socket = Socket::new(address.domain(), self.flow, None)?;
        socket.connect_timeout(address, self.write_max)?;
        socket.set_write_timeout(Some(self.write_max))?;
        #[cfg(target_os = "linux")]
        if self.flow == Type::STREAM && address.domain() != Domain::UNIX {
            socket.set_tcp_user_timeout(Some(SILENCE_MAX))?;
        }
        Ok(socket)
    }

    fn send(&self, mut socket: &Socket, lines: &[Bytes]) -> io::Result<()> {
        if self.flow == Type::STREAM {
            return socket.write_all(&lines.concat());
        }
        lines.iter().try_for_each(|line| socket.send(line).map(|_| ()))
    }

    /// Reports whether the collector has closed the connection. The system would still accept one more write, and lose it.
    fn is_closed(&self, socket: &Socket) -> bool {
        if self.flow != Type::STREAM {
            return false;
        }
        // Data from the collector are discarded, so that they don't fill the buffer.
        let mut buffer = [MaybeUninit::uninit(); 4096];
        match socket.recv_with_flags(&mut buffer, nix::libc::MSG_DONTWAIT) {
            Ok(count) => count == 0,
            Err(error) => !matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted),
        }
    }
}

/// Reports whether the time limit has expired.
fn is_slow(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut)
}

impl Sink for SocketSink {
    /// Reconnects a broken connection once. A timeout isn't retried, because the next record would wait as long.
    fn write(&mut self, lines: &[Bytes]) -> Result<(), AuditError> {
        if let Some(socket) = self.socket.take() {
            let sent = if self.is_closed(&socket) { Err(io::ErrorKind::ConnectionReset.into()) } else { self.send(&socket, lines) };
            match sent {
                Ok(()) => {
                    self.socket = Some(socket);
                    return Ok(());
                }
                Err(error) if is_slow(&error) => return Err(AuditError::Hangs),
                Err(error) => {
                    if let Some(unsaid) = self.broken.check(Instant::now()) {
                        tracing::warn!(address = %self.address, %error, unsaid, "lost the connection of an audit device, which may lack the last records");
                    }
                }
            }
        }
        let socket = self.connect()?;
        let sent = self.send(&socket, lines);
        sent.map_err(|error| if is_slow(&error) { AuditError::Hangs } else { AuditError::Write(error.to_string()) })?;
        self.socket = Some(socket);
        Ok(())
    }

    fn reopen(&mut self) -> Result<(), AuditError> {
        self.socket = Some(self.connect()?);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::net::{TcpListener, UdpSocket};
    use std::os::unix::net::UnixListener;

    use super::*;

    fn options(options: &[(&str, &str)]) -> BTreeMap<String, String> {
        options.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    fn record(sink: &mut SocketSink, line: &'static str) -> Result<(), AuditError> {
        sink.write(&[Bytes::from_static(line.as_bytes())])
    }

    fn first_line(stream: impl io::Read) -> String {
        let mut line = String::new();
        BufReader::new(stream).read_line(&mut line).unwrap();
        line
    }

    #[test]
    fn invalid_options_are_rejected_without_a_connection() {
        let invalid = |pairs: &[(&str, &str)]| parse(&options(pairs)).err().map(|error| error.to_string()).unwrap_or_default();
        assert_eq!(invalid(&[]), "address is required");
        assert_eq!(invalid(&[("address", " ")]), "address is required");
        for address in ["10.0.0.5", "10.0.0.5:", ":9090", "10.0.0.5:90909", "tcp://10.0.0.5"] {
            assert!(invalid(&[("address", address)]).contains("as in 10.0.0.5:9090"), "{address}");
        }
        assert!(invalid(&[("address", "h:1"), ("socket_type", "http")]).contains("tcp, udp or unix"));
        assert!(invalid(&[("address", "h:1"), ("write_timeout", "soon")]).starts_with("write_timeout: "));
        let sink = parse(&options(&[("address", "/run/collector"), ("socket_type", "unix"), ("write_timeout", "500ms")])).unwrap();
        assert_eq!((sink.address, sink.write_max), (Address::Path("/run/collector".into()), Duration::from_secs(1)));
        assert_eq!(parse(&options(&[("address", "[::1]:9090")])).unwrap().write_max, WRITE_MAX);
    }

    #[test]
    fn reconnecting_loses_no_accepted_record() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let mut sink = parse(&options(&[("address", &address)])).unwrap();
        for line in ["one\n", "two\n", "three\n"] {
            record(&mut sink, line).unwrap();
            assert_eq!(first_line(listener.accept().unwrap().0), line, "it closes after each");
        }
        drop(listener);
        let refused = record(&mut sink, "four\n").unwrap_err().to_string();
        assert!(refused.starts_with(&format!("connect to {address}: ")), "{refused}");
        let listener = TcpListener::bind(&address).unwrap();
        record(&mut sink, "five\n").unwrap();
        assert_eq!(first_line(listener.accept().unwrap().0), "five\n");
    }

    #[test]
    fn a_collector_that_does_not_read_is_detected() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = Address::Host(listener.local_addr().unwrap().to_string());
        let mut sink = SocketSink::new(address, Type::STREAM, Duration::from_millis(50));
        let lines = vec![Bytes::from(vec![b'x'; 1 << 20]); 64];
        assert_eq!(sink.write(&lines), Err(AuditError::Hangs), "64 MiB are more than a system keeps for a connection");
    }

    #[test]
    fn supports_unix_sockets_and_datagrams() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("collector");
        let listener = UnixListener::bind(&path).unwrap();
        let mut sink = parse(&options(&[("address", path.to_str().unwrap()), ("socket_type", "unix")])).unwrap();
        record(&mut sink, "one\n").unwrap();
        assert_eq!(first_line(listener.accept().unwrap().0), "one\n");

        let receiver = UdpSocket::bind("127.0.0.1:0").unwrap();
        let mut sink = parse(&options(&[("address", &receiver.local_addr().unwrap().to_string()), ("socket_type", "udp")])).unwrap();
        sink.write(&[Bytes::from_static(b"one\n"), Bytes::from_static(b"two\n")]).unwrap();
        let mut message = [0; 64];
        for line in [&b"one\n"[..], b"two\n"] {
            let count = receiver.recv(&mut message).unwrap();
            assert_eq!(&message[..count], line, "a message each");
        }
    }
}
