//! Key usages and extended key usages (RFC 5280, 4.2.1.3 and 4.2.1.12) with their names in the API.

use x509_cert::der::asn1::ObjectIdentifier;
use x509_cert::der::flagset::FlagSet;
use x509_cert::der::oid::db::rfc5280;
use x509_cert::ext::pkix::{KeyUsage, KeyUsages};

const KEY_USAGES: [(&str, KeyUsages); 9] = [
    ("DigitalSignature", KeyUsages::DigitalSignature),
    ("ContentCommitment", KeyUsages::NonRepudiation),
    ("KeyEncipherment", KeyUsages::KeyEncipherment),
    ("DataEncipherment", KeyUsages::DataEncipherment),
    ("KeyAgreement", KeyUsages::KeyAgreement),
    ("CertSign", KeyUsages::KeyCertSign),
    ("CRLSign", KeyUsages::CRLSign),
    ("EncipherOnly", KeyUsages::EncipherOnly),
    ("DecipherOnly", KeyUsages::DecipherOnly),
];

const fn oid(text: &str) -> ObjectIdentifier {
    ObjectIdentifier::new_unwrap(text)
}

const EXTENDED: [(&str, ObjectIdentifier); 14] = [
    ("Any", rfc5280::ANY_EXTENDED_KEY_USAGE),
    ("ServerAuth", rfc5280::ID_KP_SERVER_AUTH),
    ("ClientAuth", rfc5280::ID_KP_CLIENT_AUTH),
    ("CodeSigning", rfc5280::ID_KP_CODE_SIGNING),
    ("EmailProtection", rfc5280::ID_KP_EMAIL_PROTECTION),
    ("TimeStamping", rfc5280::ID_KP_TIME_STAMPING),
    ("OCSPSigning", rfc5280::ID_KP_OCSP_SIGNING),
    ("IPSECEndSystem", oid("1.3.6.1.5.5.7.3.5")),
    ("IPSECTunnel", oid("1.3.6.1.5.5.7.3.6")),
    ("IPSECUser", oid("1.3.6.1.5.5.7.3.7")),
    ("MicrosoftServerGatedCrypto", oid("1.3.6.1.4.1.311.10.3.3")),
    ("NetscapeServerGatedCrypto", oid("2.16.840.1.113730.4.1")),
    ("MicrosoftCommercialCodeSigning", oid("1.3.6.1.4.1.311.2.1.22")),
    ("MicrosoftKernelCodeSigning", oid("1.3.6.1.4.1.311.61.1.1")),
];

/// Finds `name` in `known`, case-insensitively, and with or without the prefix of Go's constants.
fn find<T: Copy>(known: &[(&str, T)], prefix: &str, name: &str) -> Result<T, String> {
    let starts = name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix));
    let bare = if starts { &name[prefix.len()..] } else { name };
    let result = known.iter().find(|(known, _)| known.eq_ignore_ascii_case(bare)).map(|(_, value)| *value);
    let names = || known.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
    result.ok_or_else(|| format!("unknown key usage {name:?}; there are: {}", names()))
}

/// Parses `key_usage`; `None` if it is empty.
///
/// # Errors
/// With a text for the client.
pub fn key_usage(names: &[String]) -> Result<Option<KeyUsage>, String> {
    let mut all = FlagSet::default();
    for name in names {
        all |= find(&KEY_USAGES, "KeyUsage", name)?;
    }
    Ok((!all.is_empty()).then_some(KeyUsage(all)))
}

/// Parses `ext_key_usage` and `ext_key_usage_oids`.
///
/// # Errors
/// With a text for the client.
pub fn extended(names: &[String], oids: &[String]) -> Result<Vec<ObjectIdentifier>, String> {
    let names = names.iter().map(|name| find(&EXTENDED, "ExtKeyUsage", name));
    let invalid = |oid: &String| format!("{oid:?} could not be parsed as a valid oid for an extended key usage");
    names.chain(oids.iter().map(|oid| super::oid::parse(oid).ok_or_else(|| invalid(oid)))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attribute_names_are_parsed_with_prefix_and_in_any_case() {
        let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
        let usage = key_usage(&texts(&["digitalsignature", "KeyUsageCertSign"])).unwrap().unwrap();
        assert!(usage.digital_signature() && usage.key_cert_sign() && !usage.key_agreement());
        assert_eq!(key_usage(&[]), Ok(None));
        assert!(key_usage(&texts(&["CertSing"])).unwrap_err().contains("CertSign"));
        let both = extended(&texts(&["ExtKeyUsageServerAuth"]), &texts(&["1.2.3"])).unwrap();
        assert_eq!(both, [rfc5280::ID_KP_SERVER_AUTH, ObjectIdentifier::new_unwrap("1.2.3")]);
        assert!(extended(&[], &texts(&["1,2"])).is_err());
    }
}
