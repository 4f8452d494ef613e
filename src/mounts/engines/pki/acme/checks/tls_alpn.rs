//! `tls-alpn-01` (RFC 8737): the server has a self-signed certificate with the digest of the key authorization, for the protocol
//! `acme-tls/1`.

use x509_cert::der::Decode;
use x509_cert::der::asn1::{ObjectIdentifier, OctetString};

use super::Check;
use crate::pki::acme::problem::{CONNECTION, INCORRECT_RESPONSE, Problem, TLS};
use crate::pki::x509::alt_names::AltNames;
use crate::pki::x509::certificate::ParsedCertificate;
use coffer_crypto::mac::sha256;

const PROTOCOL: &str = "acme-tls/1";
const PORT: u16 = 443;
/// `id-pe-acmeIdentifier`.
const ACME_IDENTIFIER: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.1.31");

/// Checks that `certificate` has `digest` for `host`, and no other names.
fn shows(certificate: &ParsedCertificate, host: &str, digest: &[u8]) -> bool {
    let names = AltNames::of(certificate.extensions());
    let is_for_host =
        matches!(&names.dns[..], [name] if name.eq_ignore_ascii_case(host)) && AltNames { dns: Vec::new(), ..names } == AltNames::default();
    let mut output = certificate.extensions().iter().filter(|extension| extension.extn_id == ACME_IDENTIFIER);
    let (first, second) = (output.next(), output.next());
    let is_shown = first.is_some_and(|extension| {
        extension.critical && OctetString::from_der(extension.extn_value.as_bytes()).is_ok_and(|output| output.as_bytes() == digest)
    });
    is_for_host && is_shown && second.is_none() && certificate.is_self_issued() && certificate.is_issued_by(certificate)
}

impl Check<'_> {
    pub(super) async fn tls_alpn(&self) -> Result<(), Problem> {
        let (host, digest) = (self.identifier.text(), sha256(self.key_authorization.as_bytes()));
        let mut last = Problem::new(CONNECTION, "there is no address");
        for address in self.addresses(self.identifier).await? {
            let stream = match self.connector.connect(&address.to_string(), PORT).await {
                Ok(stream) => stream,
                Err(error) => {
                    last = Problem::new(CONNECTION, error.0);
                    continue;
                }
            };
            let output = self.connector.shown_certificate(stream, &host, PROTOCOL).await.map_err(|error| Problem::new(TLS, error.0))?;
            let is_met = ParsedCertificate::new(output).is_ok_and(|certificate| shows(&certificate, &host, &digest));
            let text = || format!("the certificate that {host} shows for {PROTOCOL} is not the one for this challenge");
            return if is_met { Ok(()) } else { Err(Problem::new(INCORRECT_RESPONSE, text())) };
        }
        Err(last)
    }
}
