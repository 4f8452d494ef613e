//! The line with which a plugin announces its socket: `1|5|unix|SOCKET|grpc|CERTIFICATE`. Pure.

use std::path::PathBuf;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use rustls_pki_types::CertificateDer;

use crate::StartError;

pub(super) const LINE_BYTES_MAX: u64 = 16 * 1024;

#[derive(Debug)]
pub(super) struct Handshake {
    pub socket: PathBuf,
    pub certificate: CertificateDer<'static>,
}

impl Handshake {
    pub fn parse(line: &str) -> Result<Self, StartError> {
        match line.trim().split('|').collect::<Vec<_>>()[..] {
            ["1", "5" | "6", "unix", socket, "grpc", certificate, ..] if !certificate.is_empty() => {
                let der = STANDARD_NO_PAD.decode(certificate).map_err(|error| StartError::new("decode its certificate", error))?;
                Ok(Self { socket: socket.into(), certificate: der.into() })
            }
            ["1", version @ ("1" | "2" | "3" | "4"), ..] => {
                Err(StartError(format!("it offers only protocol {version}: build it with a newer SDK, that of Vault 1.12 or later")))
            }
            _ => {
                let beginning: String = line.trim().chars().take(80).collect();
                Err(StartError(format!("expected a handshake for gRPC with mutual TLS on a Unix socket, got {beginning:?}")))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unix_sockets_with_certificates_are_accepted() {
        assert_eq!(Handshake::parse("1|5|unix|/s|grpc|AQI|true\n").unwrap().certificate.as_ref(), [1, 2]);
        for line in ["", "usage", "1|5|tcp|127.0.0.1:0|grpc|AQI", "1|5|unix|/s|grpc|", "1|5|unix|/s|netrpc|AQI", "1|5|unix|/s|grpc|?"] {
            assert!(Handshake::parse(line).is_err(), "{line}");
        }
        assert!(Handshake::parse("1|4|unix|/s|grpc|").unwrap_err().0.contains("newer SDK"));
    }
}
