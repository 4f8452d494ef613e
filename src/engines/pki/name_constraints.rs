//! Name constraints of an authority (RFC 5280, 4.2.1.10), from the fields `permitted_…` and `excluded_…`.

use x509_cert::der::asn1::{Ia5String, OctetString};
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::NameConstraints;
use x509_cert::ext::pkix::constraints::name::GeneralSubtree;
use x509_cert::ext::pkix::name::GeneralName;

use super::idna::to_ascii;
use super::x509::extensions::extension;
use coffer_sdk::{EngineError, FieldData};
use coffer_types::Cidr;

type ParseFn = fn(&str) -> Option<GeneralName>;

/// Suffixes of the fields, with the parser of their values.
const KINDS: [(&str, ParseFn); 4] = [
    ("dns_domains", |text| ascii(text).map(GeneralName::DnsName)),
    ("ip_ranges", |text| OctetString::new(text.parse::<Cidr>().ok()?.address_and_mask()).ok().map(GeneralName::IpAddress)),
    ("email_addresses", |text| ascii(text).map(GeneralName::Rfc822Name)),
    ("uri_domains", |text| ascii(text).map(GeneralName::UniformResourceIdentifier)),
];

fn ascii(text: &str) -> Option<Ia5String> {
    Ia5String::new(&*to_ascii(text)).ok()
}

fn subtrees(data: &FieldData, prefix: &str) -> Result<Option<Vec<GeneralSubtree>>, EngineError> {
    let mut subtrees = Vec::new();
    for (suffix, parse) in KINDS {
        let field = format!("{prefix}_{suffix}");
        for text in data.texts(&field)?.unwrap_or_default().iter().filter(|text| !text.is_empty()) {
            let base = parse(text).ok_or_else(|| EngineError::invalid(format!("invalid {field} value: {text:?}")))?;
            subtrees.push(GeneralSubtree { base, minimum: 0, maximum: None });
        }
    }
    Ok((!subtrees.is_empty()).then_some(subtrees))
}

/// Returns the extension; `None` without constraints.
pub(super) fn name_constraints(data: &FieldData) -> Result<Option<Extension>, EngineError> {
    match (subtrees(data, "permitted")?, subtrees(data, "excluded")?) {
        (None, None) => Ok(None),
        (permitted_subtrees, excluded_subtrees) => Ok(Some(extension(true, &NameConstraints { permitted_subtrees, excluded_subtrees })?)),
    }
}
