//! Certificates and keys in files.

use std::path::{Path, PathBuf};

use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use coffer_types::pem::{self, PemError};

/// Where operating systems keep the authorities that they trust.
const SYSTEM_AUTHORITIES: [&str; 5] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
];

/// A file that can't be read, or isn't the expected PEM. The text contains nothing of the file.
#[derive(Debug, thiserror::Error)]
#[error("cannot read {}: {reason}", path.display())]
pub struct FileError {
    path: PathBuf,
    reason: String,
}

/// All certificates in a PEM file, at least one.
///
/// # Errors
/// See [`FileError`].
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, FileError> {
    read(path, pem::certificates)
}

/// The private key in a PEM file.
///
/// # Errors
/// See [`FileError`].
pub fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, FileError> {
    read(path, pem::private_key)
}

/// Returns the certificate authorities that the operating system trusts, or those in `SSL_CERT_FILE`, and those in the folders of
/// `SSL_CERT_DIR`. `None` if there are none.
///
/// # Errors
/// See [`FileError`].
pub fn system_authorities() -> Result<Option<Vec<CertificateDer<'static>>>, FileError> {
    let configured = std::env::var_os("SSL_CERT_FILE").map(PathBuf::from);
    let mut files = configured.into_iter().chain(SYSTEM_AUTHORITIES.map(PathBuf::from));
    let mut authorities = files.find(|file| file.exists()).map(|file| certificates(&file)).transpose()?.unwrap_or_default();
    let folders = std::env::var_os("SSL_CERT_DIR").unwrap_or_default();
    authorities.extend(std::env::split_paths(&folders).flat_map(|folder| certificates_in(&folder)));
    Ok((!authorities.is_empty()).then_some(authorities))
}

/// Skips all other files, because such a folder also has revocation lists and indexes.
fn certificates_in(folder: &Path) -> Vec<CertificateDer<'static>> {
    let files = std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    files.filter(|file| file.is_file()).flat_map(|file| certificates(&file).unwrap_or_default()).collect()
}

fn read<T>(path: &Path, parse: fn(&[u8]) -> Result<T, PemError>) -> Result<T, FileError> {
    let error = |reason: String| FileError { path: path.to_owned(), reason };
    let text = std::fs::read(path).map_err(|cause| error(cause.to_string()))?;
    parse(&zeroize::Zeroizing::new(text)).map_err(|cause| error(cause.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_of_authorities_may_have_other_files() {
        let folder = tempfile::tempdir().unwrap();
        let authority = rcgen::generate_simple_self_signed(["ca.example".to_owned()]).unwrap().cert;
        std::fs::write(folder.path().join("company.pem"), authority.pem()).unwrap();
        std::fs::write(folder.path().join("README"), "no certificate").unwrap();
        assert_eq!(certificates_in(folder.path()), [authority.der().clone()]);
        assert_eq!(certificates_in(&folder.path().join("missing")), []);
    }
}
