//! Audit device `syslog`: the log of this machine, at `/dev/log`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::queue::{Sink, queued};
use super::socket::SocketSink;
use super::{AuditDevice, AuditDeviceKind, AuditError, option};

/// The device type `syslog`.
pub(super) static KIND: AuditDeviceKind = AuditDeviceKind { name: "syslog", open };

const SOCKET: &str = "/dev/log";
/// The severity of all lines: informational.
const INFO: usize = 6;
/// Facilities of RFC 3164, by number. Those without a name aren't useful here.
const FACILITIES: [&str; 24] = [
    "KERN", "USER", "MAIL", "DAEMON", "AUTH", "SYSLOG", "LPR", "NEWS", "UUCP", "CRON", "AUTHPRIV", "FTP", "", "", "", "", "LOCAL0",
    "LOCAL1", "LOCAL2", "LOCAL3", "LOCAL4", "LOCAL5", "LOCAL6", "LOCAL7",
];

struct SyslogSink {
    /// Header of a message: priority, tag and process. The receiver adds the time, which the record contains too.
    head: String,
    socket: SocketSink,
}

fn open(options: &BTreeMap<String, String>) -> Result<Arc<dyn AuditDevice>, AuditError> {
    queued("audit-syslog", SyslogSink { head: head(options)?, socket: SocketSink::messages(SOCKET) })
}

fn head(options: &BTreeMap<String, String>) -> Result<String, AuditError> {
    let facility = option(options, "facility").unwrap_or("AUTH").to_ascii_uppercase();
    let number = FACILITIES.iter().position(|name| *name == facility);
    let number = number.ok_or_else(|| AuditError::Options("facility must be one of syslog's, as in AUTH or LOCAL0".to_owned()))?;
    let tag = option(options, "tag").unwrap_or("vault");
    if !tag.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_./".contains(letter)) {
        return Err(AuditError::Options("tag must consist of letters, digits and any of -_./".to_owned()));
    }
    Ok(format!("<{}>{tag}[{}]: ", number * 8 + INFO, std::process::id()))
}

impl Sink for SyslogSink {
    fn write(&mut self, lines: &[Bytes]) -> Result<(), AuditError> {
        let messages: Vec<_> = lines.iter().map(|line| Bytes::from([self.head.as_bytes(), line].concat())).collect();
        self.socket.write(&messages)
    }

    fn reopen(&mut self) -> Result<(), AuditError> {
        self.socket.reopen()
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixDatagram;

    use super::*;

    fn options(options: &[(&str, &str)]) -> BTreeMap<String, String> {
        options.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn headers_have_the_configured_priority() {
        let process = std::process::id();
        for (pairs, expected) in [
            (&[][..], "<38>vault"),
            (&[("facility", "local7"), ("tag", "coffer-eu")], "<190>coffer-eu"),
            (&[("facility", "KERN"), ("tag", "")], "<6>vault"),
        ] {
            assert_eq!(head(&options(pairs)), Ok(format!("{expected}[{process}]: ")));
        }
        assert!(head(&options(&[("facility", "LOCAL8")])).is_err());
        assert!(head(&options(&[("tag", "a\n<0>b")])).is_err());
    }

    #[test]
    fn each_record_is_a_message_also_after_a_restart_of_the_daemon() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log");
        let mut sink = SyslogSink { head: "<38>vault[1]: ".to_owned(), socket: SocketSink::messages(path.to_str().unwrap()) };
        for _ in 0..2 {
            let daemon = UnixDatagram::bind(&path).unwrap();
            sink.write(&[Bytes::from_static(b"{\"a\":1}\n"), Bytes::from_static(b"{}\n")]).unwrap();
            let mut message = [0; 64];
            for expected in [&b"<38>vault[1]: {\"a\":1}\n"[..], b"<38>vault[1]: {}\n"] {
                let count = daemon.recv(&mut message).unwrap();
                assert_eq!(&message[..count], expected);
            }
            std::fs::remove_file(&path).unwrap();
        }
        assert!(sink.write(&[Bytes::from_static(b"{}\n")]).is_err(), "nobody is there");
    }
}
