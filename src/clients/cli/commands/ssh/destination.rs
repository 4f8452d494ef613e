//! Resolves user, host and port of an SSH login. OpenSSH applies its arguments and configuration files, which may contain aliases.

use std::net::{IpAddr, ToSocketAddrs};
use std::process::{Command, Stdio};

use crate::failure::Failure;

/// Used whatever program logs in afterwards: another program might log in immediately.
const OPENSSH: &str = "ssh";

/// Default port.
pub const PORT: u16 = 22;

/// Destination of an SSH login.
#[derive(Debug, PartialEq, Eq)]
pub struct Destination {
    pub user: String,
    /// Name or address.
    pub host: String,
    pub port: u16,
}

impl Destination {
    /// Resolves the destination of a login with `args`, without logging in.
    ///
    /// # Errors
    /// If OpenSSH is not installed, or rejects the arguments.
    pub fn read(args: &[String]) -> Result<Self, Failure> {
        let output = Command::new(OPENSSH).arg("-G").args(args).stdin(Stdio::null()).output();
        let output = output.map_err(|error| Failure::local(format!("cannot run {OPENSSH}: {error}")))?;
        Self::parse(&String::from_utf8_lossy(&output.stdout)).filter(|_| output.status.success()).ok_or_else(|| {
            let reason = String::from_utf8_lossy(&output.stderr);
            Failure::local(format!("{OPENSSH} reported no destination: {}", reason.trim()))
        })
    }

    fn parse(output: &str) -> Option<Self> {
        let option = |name: &str| output.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).map(str::to_owned);
        Some(Self { user: option("user")?, host: option("hostname")?, port: option("port")?.parse().ok()? })
    }

    /// Returns the address of the host.
    ///
    /// # Errors
    /// If the name cannot be resolved.
    pub fn address(&self) -> Result<IpAddr, Failure> {
        let bare = self.host.trim_start_matches('[').trim_end_matches(']');
        if let Ok(address) = bare.parse() {
            return Ok(address);
        }
        let addresses = (bare, self.port).to_socket_addrs();
        let addresses = addresses.map_err(|error| Failure::local(format!("failed to resolve {bare:?}: {error}")))?;
        let mut addresses: Vec<IpAddr> = addresses.map(|address| address.ip()).collect();
        // Prefer IPv4, because the allowed networks of roles are mostly IPv4.
        addresses.sort_by_key(IpAddr::is_ipv6);
        addresses.first().copied().ok_or_else(|| Failure::local(format!("{bare:?} has no address")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_the_output_of_openssh() {
        let output = "host web\nuser joe\nhostname 10.0.0.7\nport 2222\nuserknownhostsfile /x\n";
        let expected = Destination { user: "joe".into(), host: "10.0.0.7".into(), port: 2222 };
        assert_eq!(Destination::parse(output), Some(expected));
        assert_eq!(Destination::parse("user joe\nhostname h\n"), None);
    }
}
