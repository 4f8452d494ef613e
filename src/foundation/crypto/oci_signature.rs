//! Request signatures of Oracle Cloud: HTTP Signatures (draft-cavage-http-signatures-08) with RSA and SHA-256, for posted JSON. Pure.

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::KeyPair;
use aws_lc_rs::signature::RSA_PKCS1_SHA256;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::mac::sha256;
use coffer_types::pem;

/// API signing key of a user.
pub struct OciSigner {
    key_id: String,
    key: KeyPair,
}

impl std::fmt::Debug for OciSigner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "OciSigner({})", self.key_id)
    }
}

impl OciSigner {
    /// Parses an RSA key of at least 2048 bits in PEM, PKCS #8 or PKCS #1. `key_id` is `TENANCY/USER/FINGERPRINT`. `None` if the key is
    /// invalid or encrypted.
    pub fn parse(key_id: String, key: &[u8]) -> Option<Self> {
        let block = pem::first_block(key).ok()?;
        let key = KeyPair::from_pkcs8(&block.der).or_else(|_| KeyPair::from_der(&block.der)).ok()?;
        Some(Self { key_id, key })
    }

    /// Returns all headers of a signed request. `None` if the library fails.
    pub fn headers(&self, host: &str, path: &str, date: &str, body: &[u8]) -> Option<Vec<(&'static str, String)>> {
        let mut headers = vec![
            ("date", date.to_owned()),
            ("(request-target)", format!("post {path}")),
            ("host", host.to_owned()),
            ("content-length", body.len().to_string()),
            ("content-type", "application/json".to_owned()),
            ("x-content-sha256", STANDARD.encode(sha256(body))),
        ];
        let text = headers.iter().map(|(name, value)| format!("{name}: {value}")).collect::<Vec<_>>().join("\n");
        let names = headers.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(" ");
        let mut signature = vec![0; self.key.public_modulus_len()];
        self.key.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), text.as_bytes(), &mut signature).ok()?;
        let authorization = format!(
            "Signature version=\"1\",headers=\"{names}\",keyId=\"{}\",algorithm=\"rsa-sha256\",signature=\"{}\"",
            self.key_id,
            STANDARD.encode(signature)
        );
        headers.retain(|(name, _)| *name != "(request-target)");
        headers.push(("authorization", authorization));
        Some(headers)
    }
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::encoding::{AsDer as _, Pkcs8V1Der};
    use aws_lc_rs::rsa::KeySize;
    use aws_lc_rs::signature::{KeyPair as _, RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey};

    use super::*;

    #[test]
    fn a_signature_covers_the_headers_in_the_documented_order() {
        let key = KeyPair::generate(KeySize::Rsa2048).unwrap();
        let der: Pkcs8V1Der<'_> = key.as_der().unwrap();
        let text = format!("-----BEGIN PRIVATE KEY-----\n{}\n-----END PRIVATE KEY-----\n", STANDARD.encode(der.as_ref()));
        let signer = OciSigner::parse("tenancy/user/fingerprint".to_owned(), text.as_bytes()).unwrap();
        let date = "Thu, 01 Jan 2026 00:00:00 GMT";
        let headers = signer.headers("kms.example", "/20180608/encrypt", date, b"{}").unwrap();
        let authorization = &headers.iter().find(|(name, _)| *name == "authorization").unwrap().1;
        let (start, signature) = authorization.split_once(",signature=\"").unwrap();
        assert_eq!(
            start,
            "Signature version=\"1\",headers=\"date (request-target) host content-length content-type x-content-sha256\",\
             keyId=\"tenancy/user/fingerprint\",algorithm=\"rsa-sha256\""
        );
        let signed = format!(
            "date: {date}\n(request-target): post /20180608/encrypt\nhost: kms.example\ncontent-length: 2\ncontent-type: application/json\n\
             x-content-sha256: RBNvo1WzZ4oRRq0W9+hknpT7T8If536DEMBg9hyq/4o="
        );
        let public = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, key.public_key().as_ref());
        public.verify(signed.as_bytes(), &STANDARD.decode(signature.trim_end_matches('"')).unwrap()).unwrap();
    }
}
