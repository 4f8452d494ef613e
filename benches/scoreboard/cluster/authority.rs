//! TLS certificates for the servers: a certificate authority, and one P-256 certificate that all nodes present.

use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose};

/// Certificate authority, certificate and private key as PEM.
pub struct TestCertificate {
    pub authority: String,
    pub certificate: String,
    pub key: String,
}

/// Issues a certificate with a new key for `127.0.0.1`.
///
/// # Errors
/// If key or certificate cannot be created.
pub fn issue_certificate() -> anyhow::Result<TestCertificate> {
    let signing = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let mut root = CertificateParams::default();
    root.distinguished_name.push(DnType::CommonName, "Scoreboard");
    root.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    root.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let authority = root.self_signed(&signing)?.pem();

    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let mut server = CertificateParams::new(vec!["127.0.0.1".to_owned()])?;
    server.distinguished_name.push(DnType::CommonName, "bench");
    server.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    server.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let certificate = server.signed_by(&key, &Issuer::from_ca_cert_pem(&authority, signing)?)?.pem();
    Ok(TestCertificate { authority, certificate, key: key.serialize_pem() })
}
