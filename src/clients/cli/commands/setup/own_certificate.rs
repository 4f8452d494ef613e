//! The certificate and key of the operator's own authority.

use std::path::Path;
use std::process::{Command, Stdio};

use rustls::server::ParsedCertificate;
use rustls_pki_types::{CertificateDer, ServerName};

use crate::failure::Failure;
use crate::input;
use coffer_authority::NodeAddress;
use coffer_types::pem;

/// The unit's `PrivateTmp` and `ProtectHome` hide these folders from the server.
const HIDDEN: [&str; 5] = ["/tmp", "/var/tmp", "/home", "/root", "/run/user"];

/// Checks that the files belong together, and that clients accept them for `address`.
pub(super) fn check(cert: &Path, key: &Path, address: &NodeAddress) -> Result<(), Failure> {
    coffer_tls::server_config(cert, key, None, &coffer_tls::CipherSuites::default()).map_err(Failure::local)?;
    let invalid = |error: &dyn std::fmt::Display| Failure::local(format!("{}: {error}", cert.display()));
    let chain = pem::certificates(&input::read_bytes(&cert.to_string_lossy()).map_err(Failure::local)?).map_err(|error| invalid(&error))?;
    let leaf = CertificateDer::from(chain.first().map_or(&[][..], |der| der.as_ref()));
    let name = ServerName::try_from(address.host()).map_err(|error| invalid(&error))?;
    ParsedCertificate::try_from(&leaf).and_then(|leaf| rustls::client::verify_server_name(&leaf, &name)).map_err(|error| invalid(&error))
}

/// Reports whether a server that runs as another `user` than the caller can read `file`.
pub(super) fn is_readable(file: &Path, user: &str) -> bool {
    let is_hidden =
        file.canonicalize().is_ok_and(|target| HIDDEN.iter().any(|folder| file.starts_with(folder) || target.starts_with(folder)));
    // Only a process of that user has its groups and access lists.
    let test = || Command::new("runuser").args(["-u", user, "--", "test", "-r"]).arg(file).stdin(Stdio::null()).status();
    !is_hidden && test().is_ok_and(|status| status.success())
}
