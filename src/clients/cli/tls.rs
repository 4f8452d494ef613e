//! TLS settings of the command line: trusted certificate authorities, and the client certificate.
//!
//! Without `VAULT_CACERT` or `VAULT_CAPATH`, the operating system's certificate authorities are trusted.
//! Not here: sending calls (`client`).

use std::fmt::Display;
use std::path::Path;

use rustls::ClientConfig;
use rustls_pki_types::CertificateDer;

use super::config::Connection;
use super::failure::Failure;
use super::named_file;
use coffer_tls::{self as tls, ClientIdentity, TrustedServers};
use coffer_types::pem;

/// Returns the TLS configuration for `url`, which may be the target of a redirect. `None` for plain HTTP.
///
/// # Errors
/// If a certificate or the key can't be read.
pub fn settings(connection: &Connection, url: &str) -> Result<Option<ClientConfig>, Failure> {
    (!url.starts_with("http://")).then(|| config(connection)).transpose()
}

/// Returns the TLS configuration of `connection`.
///
/// # Errors
/// If a certificate or the key can't be read.
pub fn config(connection: &Connection) -> Result<ClientConfig, Failure> {
    let servers = if connection.skip_verify {
        TrustedServers::Any
    } else {
        TrustedServers::Without(authorities(connection)?, connection.removals.all())
    };
    let identity = match &connection.client_cert {
        Some((cert, key)) => Some(ClientIdentity { chain: read_pem(cert, pem::certificates)?, key: read_pem(key, pem::private_key)? }),
        None => None,
    };
    tls::client_config(servers, identity, rustls::DEFAULT_VERSIONS).map_err(failure)
}

/// Returns the authorities that `connection` trusts.
pub fn authorities(connection: &Connection) -> Result<Vec<CertificateDer<'static>>, Failure> {
    if let Some(text) = &connection.ca_cert_text {
        return pem::certificates(text.as_bytes()).map_err(|error| Failure::local(format!("VAULT_CACERT_BYTES: {error}")));
    }
    if let Some(file) = &connection.ca_cert {
        return read_pem(file, pem::certificates);
    }
    if let Some(folder) = &connection.ca_path {
        return in_folder(Path::new(folder));
    }
    let missing = || Failure::local("no trusted certificate authorities found on this system: set VAULT_CACERT".to_owned());
    tls::system_authorities().map_err(failure)?.ok_or_else(missing)
}

fn read_pem<T>(file: &str, parse: fn(&[u8]) -> Result<T, pem::PemError>) -> Result<T, Failure> {
    let unreadable = |error: &dyn Display| Failure::local(format!("cannot read {file}: {error}"));
    parse(named_file::read(Path::new(file)).map_err(|error| unreadable(&error))?.expose()).map_err(|error| unreadable(&error))
}

fn in_folder(folder: &Path) -> Result<Vec<CertificateDer<'static>>, Failure> {
    let entries = std::fs::read_dir(folder).map_err(|error| Failure::local(format!("cannot read {}: {error}", folder.display())))?;
    let files = entries.filter_map(Result::ok).map(|entry| entry.path()).filter(|path| path.is_file());
    // The folder may contain keys and other files too.
    let certificates: Vec<_> = files.filter_map(|file| tls::certificates(&file).ok()).flatten().collect();
    if certificates.is_empty() {
        Err(Failure::local(format!("{} contains no certificate in PEM", folder.display())))
    } else {
        Ok(certificates)
    }
}

fn failure(error: impl Display) -> Failure {
    Failure::local(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Parsed;

    #[test]
    fn ca_certificates_may_have_several_formats() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("ca.pem");
        let pem = rcgen::generate_simple_self_signed(vec!["h".to_owned()]).unwrap().cert.pem();
        let mut connection = Connection::read(&Parsed::default()).unwrap();
        connection.address = "http://lb".to_owned();
        connection.ca_cert = Some(file.display().to_string());
        let wide: Vec<u8> = format!("\u{feff}{pem}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in [pem.as_bytes(), format!("\u{feff}{pem}").as_bytes(), pem.replace('\n', "\r").as_bytes(), &wide] {
            std::fs::write(&file, saved).unwrap();
            assert_eq!(authorities(&connection).unwrap().len(), 1);
            assert!(settings(&connection, "http://lb/v1/x").unwrap().is_none());
            assert!(settings(&connection, "https://node-1/v1/x").unwrap().is_some());
        }
    }
}
