//! Client certificate in a header, for clients whose TLS connection ends at a proxy. `forwarded_for` decides which proxies are trusted.

use std::str::FromStr;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, HeaderName};
use percent_encoding::percent_decode_str;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::response::HttpResponse;
use coffer_sdk::base64;
use coffer_types::pem;

/// Maximum number of certificates of one client.
const CERTS_MAX: usize = 10;

/// `x_forwarded_for_client_cert_header` of a listener, and its encoding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardedCert {
    /// Name of the header.
    pub header: HeaderName,
    /// Steps that decode the header's value to DER, in order.
    pub decoders: Vec<Decoder>,
}

/// One decoding step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decoder {
    /// Percent-encoding, with `+` for a space.
    Url,
    /// Base64.
    Base64,
    /// PEM. Configurations name the result of this step: `DER`.
    Pem,
}

impl FromStr for Decoder {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name.to_ascii_uppercase().as_str() {
            "URL" => Ok(Self::Url),
            "BASE64" => Ok(Self::Base64),
            "DER" => Ok(Self::Pem),
            _ => Err(format!("{name:?} is not known: URL, BASE64 or DER")),
        }
    }
}

impl Decoder {
    fn decode(self, value: Vec<u8>) -> Option<Vec<u8>> {
        match self {
            Self::Url => Some(percent_decode_str(&String::from_utf8(value).ok()?.replace('+', " ")).collect()),
            Self::Base64 => base64::decode(std::str::from_utf8(&value).ok()?).ok(),
            Self::Pem => pem::first_block(&value).ok().map(|block| block.der),
        }
    }
}

impl ForwardedCert {
    /// Returns the client's certificate, then the authorities that the client presented. Empty if the client presented none.
    ///
    /// A proxy that appends to a header instead of replacing it would let clients send a certificate of another client first. So the header may
    /// occur only once, and each further certificate must have issued the one before.
    ///
    /// # Errors
    /// Returns the response for the client if the header is ambiguous or can't be decoded.
    pub fn read(&self, headers: &HeaderMap) -> Result<Arc<[Bytes]>, HttpResponse> {
        let wrong = |why: &str| HttpResponse::error(400, format!("the client certificate in the header {} {why}", self.header));
        let mut lines = headers.get_all(&self.header).iter();
        let line = lines.next().map(|line| line.as_bytes()).unwrap_or_default();
        if lines.next().is_some() {
            return Err(wrong("occurs more than once: the proxy must replace the header that a client sends"));
        }
        let values: Vec<&[u8]> = line.split(|byte| *byte == b',').map(<[u8]>::trim_ascii).filter(|value| !value.is_empty()).collect();
        if values.len() > CERTS_MAX {
            return Err(wrong(&format!("is one of more than {CERTS_MAX}")));
        }
        let decode = |value: &[u8]| self.decoders.iter().try_fold(value.to_vec(), |value, decoder| decoder.decode(value));
        let is_one = |der: &Vec<u8>| X509Certificate::from_der(der).is_ok_and(|(rest, _)| rest.is_empty());
        let decoded = values.into_iter().map(|value| decode(value).filter(is_one).map(Bytes::from)).collect::<Option<Arc<[Bytes]>>>();
        let chain = decoded.ok_or_else(|| {
            wrong("can't be decoded: set x_forwarded_for_client_cert_header_decoders to the encoding that the proxy uses")
        })?;
        match chain.windows(2).all(|pair| has_issued(&pair[1], &pair[0])) {
            true => Ok(chain),
            false => Err(wrong("is followed by one that has not issued it: the proxy must replace the header that a client sends")),
        }
    }
}

/// Reports whether the key of `issuer` signed `certificate`. Both are DER.
fn has_issued(issuer: &[u8], certificate: &[u8]) -> bool {
    let (Ok((_, issuer)), Ok((_, certificate))) = (X509Certificate::from_der(issuer), X509Certificate::from_der(certificate)) else {
        return false;
    };
    issuer.subject().as_raw() == certificate.issuer().as_raw() && certificate.verify_signature(Some(issuer.public_key())).is_ok()
}

#[cfg(test)]
mod tests {
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

    use super::*;

    #[test]
    fn certificates_are_decoded_as_proxies_encode_them() {
        let made = rcgen::generate_simple_self_signed(vec!["a.example".to_owned()]).unwrap().cert;
        let (pem, plain) = (made.pem(), base64::encode(made.der()));
        let escaped = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
        let check = |decoders: &str, line: &str, expected: Option<usize>| {
            let decoders = decoders.split(',').map(|name| name.parse().unwrap()).collect();
            let rules = ForwardedCert { header: HeaderName::from_static("x-client"), decoders };
            let headers: HeaderMap = [(rules.header.clone(), line.parse().unwrap())].into_iter().collect();
            let read = rules.read(&headers).ok();
            assert_eq!(read.as_ref().map(|read| read.len()), expected, "{line}");
            assert!(read.unwrap_or_default().iter().all(|der| der == made.der().as_ref()), "{line}");
        };
        check("URL,DER", &escaped(&pem), Some(1));
        check("url,der", &escaped(&pem).replace("%20", "+"), Some(1));
        check("URL,BASE64", &escaped(&plain), Some(1));
        check("BASE64", &format!("{plain}, {plain}"), Some(2));
        check("BASE64", "", Some(0));
        check("BASE64", &escaped(&pem), None);
        check("BASE64", "AAAA", None);
        check("BASE64", &[plain.as_str(); CERTS_MAX + 1].join(","), None);
        let other = base64::encode(rcgen::generate_simple_self_signed(vec!["a.example".to_owned()]).unwrap().cert.der());
        check("BASE64", &format!("{plain}, {other}"), None);
        let rules = ForwardedCert { header: HeaderName::from_static("x-client"), decoders: vec![Decoder::Base64] };
        let mut twice = HeaderMap::new();
        for _ in 0..2 {
            twice.append(rules.header.clone(), plain.parse().unwrap());
        }
        assert_eq!(rules.read(&twice).unwrap_err().status, 400);
        assert!("PEM".parse::<Decoder>().unwrap_err().contains("URL, BASE64 or DER"));
    }
}
