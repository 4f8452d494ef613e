//! Fields of a certificate that people check, as text. Verifies nothing.

use std::net::IpAddr;

use x509_parser::extensions::GeneralName;

use coffer_types::Timestamp;

/// Decoded fields of an X.509 certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateSummary {
    /// Common name of the subject; empty if there is none.
    pub common_name: String,
    /// Distinguished name of the subject.
    pub subject: String,
    /// Distinguished name of the issuer.
    pub issuer: String,
    /// Subject alternative names: hosts, e-mail addresses, URIs and IP addresses.
    pub alt_names: Vec<String>,
    /// Serial number in the format of the API: `1a:2b`.
    pub serial: String,
    /// Start of the validity.
    pub not_before: Timestamp,
    /// End of the validity.
    pub not_after: Timestamp,
}

impl CertificateSummary {
    /// Decodes DER. Returns `None` if it is not a certificate.
    pub fn parse(der: &[u8]) -> Option<Self> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        let alt_names = certificate.subject_alternative_name().ok().flatten();
        let common_name = certificate.subject().iter_common_name().next().and_then(|name| name.as_str().ok());
        let time = |secs: i64| Timestamp::from_secs(u64::try_from(secs).unwrap_or(0));
        Some(Self {
            common_name: common_name.unwrap_or_default().to_owned(),
            subject: certificate.subject().to_string(),
            issuer: certificate.issuer().to_string(),
            alt_names: alt_names.iter().flat_map(|names| &names.value.general_names).map(alt_name).collect(),
            serial: certificate.serial.to_bytes_be().iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(":"),
            not_before: time(certificate.validity().not_before.timestamp()),
            not_after: time(certificate.validity().not_after.timestamp()),
        })
    }
}

fn alt_name(name: &GeneralName<'_>) -> String {
    match name {
        GeneralName::DNSName(text) | GeneralName::RFC822Name(text) | GeneralName::URI(text) => (*text).to_owned(),
        GeneralName::IPAddress(bytes) => {
            let address = <[u8; 4]>::try_from(*bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
            address.map_or_else(|_| name.to_string(), |address| address.to_string())
        }
        other => other.to_string(),
    }
}
