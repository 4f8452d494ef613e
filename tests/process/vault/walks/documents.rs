//! Decodes signed and encrypted documents in responses, whose bytes differ between servers although their contents must not.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Map, Value, json};
use x509_parser::prelude::{FromDer as _, ParsedExtension, X509Certificate, X509CertificationRequest, X509Name};

/// Returns the contents of `text`, if it is such a document.
pub fn decode(text: &str) -> Option<Value> {
    if text.starts_with("-----BEGIN") {
        pem::parse_many(text).ok()?.iter().map(pem_block).collect()
    } else if text.contains("-cert-v01@openssh.com ") {
        ssh_certificate(text)
    } else if text.contains("&response_type=") {
        let parameters = url::form_urlencoded::parse(text.split_once('?')?.1.as_bytes());
        Some(Value::Object(parameters.map(|(name, value)| (name.into_owned(), json!(value))).collect()))
    } else if text.starts_with("eyJ") {
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(text.split('.').nth(1)?).ok()?).ok()
    } else {
        Some(json!({ "key_version": text.strip_prefix("vault:")?.split_once(':')?.0 }))
    }
}

fn pem_block(block: &pem::Pem) -> Option<Value> {
    Some(match block.tag() {
        "CERTIFICATE" => certificate(&X509Certificate::from_der(block.contents()).ok()?.1),
        "CERTIFICATE REQUEST" => {
            let (_, request) = X509CertificationRequest::from_der(block.contents()).ok()?;
            json!({ "subject": attributes(&request.certification_request_info.subject) })
        }
        "X509 CRL" => {
            let (_, list) = x509_parser::parse_x509_crl(block.contents()).ok()?;
            let revoked: Vec<String> = list.iter_revoked_certificates().map(|entry| entry.raw_serial_as_string()).collect();
            let revoked: Vec<&str> = revoked.iter().map(|serial| serial.trim_start_matches("00:")).collect();
            json!({ "issuer": attributes(list.issuer()), "revoked": revoked })
        }
        tag => json!(tag),
    })
}

fn attributes(name: &X509Name<'_>) -> Vec<String> {
    name.iter_attributes().map(|attribute| format!("{}={}", attribute.attr_type(), attribute.as_str().unwrap_or("?"))).collect()
}

fn certificate(certificate: &X509Certificate<'_>) -> Value {
    let mut extensions = Map::new();
    for extension in certificate.extensions() {
        let value = match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(_) | ParsedExtension::AuthorityKeyIdentifier(_) => json!(true),
            ParsedExtension::SubjectAlternativeName(names) => names.general_names.iter().map(|name| format!("{name:?}")).collect(),
            ParsedExtension::UnsupportedExtension { .. } => json!(extension.value.escape_ascii().to_string()),
            other => json!(format!("{other:?}")),
        };
        extensions.insert(extension.oid.to_string(), json!({ "critical": extension.critical, "value": value }));
    }
    json!({
        "subject": attributes(certificate.subject()),
        "issuer": attributes(certificate.issuer()),
        "not_before": certificate.validity().not_before.timestamp(),
        "not_after": certificate.validity().not_after.timestamp(),
        "key": format!("{} of {} bytes", certificate.public_key().algorithm.algorithm, certificate.public_key().raw.len()),
        "signature_algorithm": certificate.signature_algorithm.algorithm.to_string(),
        "extensions": extensions,
    })
}

fn ssh_certificate(text: &str) -> Option<Value> {
    let certificate = ssh_key::Certificate::from_openssh(text.trim()).ok()?;
    Some(json!({
        "is_host": certificate.cert_type().is_host(),
        "key_id": certificate.key_id(),
        "principals": certificate.valid_principals(),
        "valid_after": certificate.valid_after(),
        "valid_before": certificate.valid_before(),
        "critical_options": format!("{:?}", certificate.critical_options()),
        "extensions": format!("{:?}", certificate.extensions()),
    }))
}
