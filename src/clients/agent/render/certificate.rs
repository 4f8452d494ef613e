//! Certificates for templates, from a response or from rendered files.

use std::time::Duration;

use rustls::InconsistentKeys;
use rustls::sign::CertifiedKey;
use serde_json::{Map, Value, json};
use x509_parser::prelude::{FromDer, X509Certificate};

use coffer_types::pem::{self, Block};

/// A certificate with its key and lifetime.
pub struct IssuedCertificate {
    /// Value for the template.
    pub value: Value,
    /// Complete lifetime.
    pub lifetime: Duration,
    /// Remaining lifetime.
    pub left: Duration,
}

impl IssuedCertificate {
    /// Returns the time until `threshold` of the lifetime is over. `None`: the certificate must be replaced.
    pub fn valid_for(&self, threshold: f64) -> Option<Duration> {
        self.left.checked_sub(self.lifetime.mul_f64(1.0 - threshold)).filter(|time| !time.is_zero())
    }

    /// Reports whether key and authority are present.
    pub fn is_complete(&self) -> bool {
        self.value["Key"] != "" && self.value["CA"] != ""
    }
}

/// Reads the response to `pki/issue/…`.
pub fn of_answer(response: &Map<String, Value>, now: u64) -> Option<IssuedCertificate> {
    let data = response.get("data")?;
    let text = |name: &str| data.get(name).and_then(Value::as_str).unwrap_or_default();
    let chain: Vec<&str> = data.get("ca_chain").and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str).collect();
    issued(text("certificate"), text("private_key"), text("issuing_ca"), &chain, now)
}

/// Reads the first certificate for `common_name`, with its key and its authorities as far as the files contain them.
pub fn of_files(texts: &[String], common_name: Option<&str>, now: u64) -> Option<IssuedCertificate> {
    let blocks: Vec<Block> = texts.iter().filter_map(|text| pem::blocks(text.as_bytes()).ok()).flatten().collect();
    let certificates = blocks.iter().filter_map(|block| Some((block, X509Certificate::from_der(&block.der).ok()?.1)));
    let (mut authorities, leaves): (Vec<_>, Vec<_>) = certificates.partition(|(_, certificate)| certificate.is_ca());
    let has_name = |certificate: &X509Certificate<'_>, name: &str| {
        certificate.subject().iter_common_name().any(|other| other.as_str().is_ok_and(|other| other.eq_ignore_ascii_case(name)))
    };
    let leaf = leaves.into_iter().find(|(_, certificate)| common_name.is_none_or(|name| has_name(certificate, name)))?;
    let key = blocks.iter().find(|block| block.label.ends_with("PRIVATE KEY") && !is_other_key(leaf.0, block));
    let mut path = vec![leaf];
    while let Some(parent) = authorities.iter().position(|(_, parent)| path.iter().any(|(_, child)| child.issuer() == parent.subject())) {
        let parent = authorities.remove(parent);
        authorities.retain(|(block, _)| *block != parent.0);
        path.push(parent);
    }
    let path: Vec<String> = path.iter().map(|(block, _)| written(block)).collect();
    let chain: Vec<&str> = path[1..].iter().map(String::as_str).collect();
    issued(&path[0], &key.map(written).unwrap_or_default(), chain.first().unwrap_or(&""), &chain, now)
}

/// Reports whether a key belongs to another certificate, as after a crash between two files.
fn is_other_key(certificate: &Block, key: &Block) -> bool {
    let Ok(key) = pem::private_key(written(key).as_bytes()) else { return true };
    let pair = CertifiedKey::from_der(vec![certificate.der.clone().into()], key, &coffer_tls::PROVIDER);
    matches!(pair, Err(rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch)))
}

fn written(block: &Block) -> String {
    pem::encode(&block.label, &block.der)
}

fn issued(certificate: &str, key: &str, authority: &str, chain: &[&str], now: u64) -> Option<IssuedCertificate> {
    let block = pem::first_block(certificate.as_bytes()).ok()?;
    let (_, parsed) = X509Certificate::from_der(&block.der).ok()?;
    let secs = |time: i64| u64::try_from(time).unwrap_or(0);
    let (from, to) = (secs(parsed.validity().not_before.timestamp()), secs(parsed.validity().not_after.timestamp()));
    // Each PEM block ends with a line end, so that blocks can follow each other.
    let line = |text: &str| if text.is_empty() { String::new() } else { format!("{}\n", text.trim()) };
    let chain: Vec<String> = chain.iter().map(|text| line(text)).collect();
    let mut value = json!({ "Cert": line(certificate), "Key": line(key), "CA": line(authority), "CAChain": chain });
    let data = value.clone();
    value["Data"] = data;
    Some(IssuedCertificate {
        value,
        lifetime: Duration::from_secs(to.saturating_sub(from)),
        left: Duration::from_secs(to.saturating_sub(now)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_reused_from_its_rendered_file() {
        let created = rcgen::generate_simple_self_signed(vec!["h".to_owned()]).unwrap();
        let (certificate, key) = (created.cert.pem(), created.signing_key.serialize_pem());
        let mut params = rcgen::CertificateParams::new(vec!["ca".to_owned()]).unwrap();
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let authority = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().pem();
        let response = json!({"data": {"certificate": certificate, "private_key": key, "issuing_ca": authority, "ca_chain": [authority]}});
        let first = of_answer(response.as_object().unwrap(), 0).unwrap();
        let text = |name: &str| first.value[name].as_str().unwrap();
        let read = |texts: &[&str], name, now| of_files(&texts.iter().map(|text| format!("# app\n{text}")).collect::<Vec<_>>(), name, now);
        let other_key = rcgen::KeyPair::generate().unwrap().serialize_pem();
        let again = read(&[&other_key, text("Key"), text("CA"), text("Cert"), text("CA")], None, 0).unwrap();
        assert!(again.is_complete() && again.valid_for(0.9).is_some());
        assert_eq!((again.value, again.left), (first.value.clone(), first.left));
        let alone = read(&[text("Cert"), &other_key], Some("RCGEN self signed cert"), 0).unwrap();
        assert!(!alone.is_complete() && alone.value["Cert"] == text("Cert") && alone.value["Key"] == "");
        assert!(read(&[text("Cert")], Some("other"), 0).is_none() && read(&[text("CA")], None, 0).is_none());
        assert_eq!(read(&[text("Cert")], None, u64::MAX).unwrap().valid_for(0.9), None);
    }
}
