//! Certificates of `-dev-tls`: a new certificate authority, and a certificate for the names of this machine.
//!
//! Stored in three files with Vault's file names, which are removed at shutdown. Not here: the TLS listener (`http::tls`).

use std::fs::OpenOptions;
use std::io::Write;
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::Context;
use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose};

/// Names of this machine in the certificate of dev mode, besides the listener's address.
const NAMES: [&str; 4] = ["localhost", "localhost.localdomain", "127.0.0.1", "::1"];

/// Certificate files. Removed on drop.
#[derive(Debug)]
pub struct DevTls {
    /// PEM: certificate authority.
    pub ca_file: PathBuf,
    /// PEM: certificate of the listener.
    pub cert_file: PathBuf,
    /// PEM: key of the certificate, with private permissions.
    pub key_file: PathBuf,
}

impl DevTls {
    /// Creates the certificates and writes them into `folder`.
    ///
    /// # Errors
    /// If the folder is missing or cannot be written.
    pub fn make(folder: &Path, listen_address: &str, further_names: &[String]) -> anyhow::Result<Self> {
        let ca_key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let mut ca = CertificateParams::default();
        ca.distinguished_name.push(DnType::CommonName, "Coffer dev mode");
        ca.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        ca.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let ca = ca.self_signed(&ca_key)?;

        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let mut leaf = CertificateParams::new([&names(listen_address), further_names].concat())
            .context("invalid listen address or -dev-tls-san for a certificate")?;
        leaf.distinguished_name.push(DnType::CommonName, "localhost");
        leaf.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        leaf.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        leaf.use_authority_key_identifier_extension = true;
        let cert_pem = leaf.signed_by(&key, &Issuer::from_ca_cert_der(ca.der(), ca_key)?)?.pem();

        let certificates =
            Self { ca_file: folder.join("vault-ca.pem"), cert_file: folder.join("vault-cert.pem"), key_file: folder.join("vault-key.pem") };
        write(&certificates.ca_file, &ca.pem(), 0o644)?;
        write(&certificates.cert_file, &cert_pem, 0o644)?;
        write(&certificates.key_file, &key.serialize_pem(), 0o600)?;
        Ok(certificates)
    }
}

impl Drop for DevTls {
    fn drop(&mut self) {
        for file in [&self.ca_file, &self.cert_file, &self.key_file] {
            let _ = std::fs::remove_file(file);
        }
    }
}

fn names(listen_address: &str) -> Vec<String> {
    let host = listen_address.rsplit_once(':').map_or(listen_address, |(host, _)| host).trim_matches(['[', ']']);
    let mut names: Vec<String> = NAMES.map(str::to_owned).to_vec();
    let is_everywhere = host.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified());
    if !host.is_empty() && !is_everywhere && !names.iter().any(|name| name == host) {
        names.push(host.to_owned());
    }
    names
}

/// Replaces the file of an earlier start, so that the new one has private permissions.
fn write(path: &Path, text: &str, mode: u32) -> anyhow::Result<()> {
    let error_context = || format!("cannot write {}", path.display());
    if path.exists() {
        std::fs::remove_file(path).with_context(error_context)?;
    }
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path).with_context(error_context)?;
    file.write_all(text.as_bytes()).with_context(error_context)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_are_removed_with_the_server() {
        use std::os::unix::fs::PermissionsExt;
        let folder = tempfile::tempdir().unwrap();
        let certificates = DevTls::make(folder.path(), "127.0.0.1:8200", &["dev.example.com".to_owned()]).unwrap();
        let chain = coffer_tls::certificates(&certificates.cert_file).unwrap();
        assert!(String::from_utf8_lossy(&chain[0]).contains("dev.example.com"));
        assert_eq!(certificates.key_file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        drop(certificates);
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
        let missing = folder.path().join("missing");
        assert!(format!("{:#}", DevTls::make(&missing, "a:1", &[]).unwrap_err()).contains("missing/vault-ca.pem: No such file"));
    }

    #[test]
    fn the_certificate_contains_the_name_of_the_listener() {
        for (address, last) in [("dev.example:1", "dev.example"), ("10.0.0.1:1", "10.0.0.1"), ("[::1]:1", "::1"), ("0.0.0.0:1", "::1")] {
            assert_eq!(names(address).last().map(String::as_str), Some(last), "{address}");
        }
    }
}
