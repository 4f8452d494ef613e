//! Distinguished names (RFC 5280, 4.1.2.4) from fields of the API.

use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::der::asn1::{Any, ObjectIdentifier, SetOfVec};
use x509_cert::der::oid::db::rfc4519;
use x509_cert::der::{self, Tag, Tagged};
use x509_cert::name::{Name, RdnSequence, RelativeDistinguishedName};

pub const COMMON_NAME: ObjectIdentifier = rfc4519::COMMON_NAME;
pub const SERIAL_NUMBER: ObjectIdentifier = rfc4519::SERIAL_NUMBER;

/// The subject of a certificate. Empty attributes are left out.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Subject {
    pub common_name: String,
    /// The `serialNumber` attribute, which is not the serial number of the certificate.
    pub serial_number: String,
    pub country: Vec<String>,
    pub organization: Vec<String>,
    pub ou: Vec<String>,
    pub locality: Vec<String>,
    pub province: Vec<String>,
    pub street_address: Vec<String>,
    pub postal_code: Vec<String>,
    pub user_ids: Vec<String>,
}

impl Subject {
    /// Returns the distinguished name, with its attributes in Vault's order: the same fields must result in the same name.
    ///
    /// # Errors
    /// If a text is too long.
    pub fn name(&self) -> der::Result<Name> {
        let one = std::slice::from_ref;
        let parts: [(ObjectIdentifier, &[String]); 10] = [
            (rfc4519::COUNTRY_NAME, &self.country),
            (rfc4519::ST, &self.province),
            (rfc4519::LOCALITY_NAME, &self.locality),
            (rfc4519::STREET, &self.street_address),
            (rfc4519::POSTAL_CODE, &self.postal_code),
            (rfc4519::ORGANIZATION_NAME, &self.organization),
            (rfc4519::ORGANIZATIONAL_UNIT_NAME, &self.ou),
            (COMMON_NAME, one(&self.common_name)),
            (SERIAL_NUMBER, one(&self.serial_number)),
            (rfc4519::UID, &self.user_ids),
        ];
        let parts = parts.into_iter().map(|(oid, values)| set(oid, values)).filter(|set| !matches!(set, Ok(set) if set.0.is_empty()));
        parts.collect::<der::Result<Vec<_>>>().map(RdnSequence)
    }
}

/// Returns an attribute with `values`, sorted and without duplicates.
fn set(oid: ObjectIdentifier, values: &[String]) -> der::Result<RelativeDistinguishedName> {
    let mut values: Vec<&String> = values.iter().filter(|value| !value.is_empty()).collect();
    values.sort_unstable();
    values.dedup();
    let values = values.into_iter().map(|value| Ok(AttributeTypeAndValue { oid, value: string(value)? }));
    SetOfVec::try_from(values.collect::<der::Result<Vec<_>>>()?).map(RelativeDistinguishedName)
}

/// Returns a `PrintableString` if its characters suffice, else a `UTF8String`.
fn string(text: &str) -> der::Result<Any> {
    let is_printable = |byte: u8| byte.is_ascii_alphanumeric() || b" '()+,-./:=?".contains(&byte);
    let tag = if text.bytes().all(is_printable) { Tag::PrintableString } else { Tag::Utf8String };
    Any::new(tag, text.as_bytes())
}

/// Returns the first value of the attribute `oid` in `name`; empty if there is none.
pub fn part(name: &Name, oid: ObjectIdentifier) -> String {
    parts(name, oid).next().unwrap_or_default()
}

/// Returns all values of the attribute `oid` in `name`.
pub fn parts(name: &Name, oid: ObjectIdentifier) -> impl Iterator<Item = String> {
    name.0.iter().flat_map(|set| set.0.iter()).filter(move |part| part.oid == oid).map(|part| text(&part.value))
}

/// Returns the text of an ASN.1 string. Microsoft's tools write `BMPString` (UTF-16), old ones `TeletexString`, which is read as Latin-1 everywhere.
pub fn text(string: &Any) -> String {
    let bytes = string.value();
    match string.tag() {
        Tag::BmpString => {
            let units: Vec<u16> = bytes.chunks(2).map(|pair| pair.iter().fold(0, |unit, byte| unit << 8 | u16::from(*byte))).collect();
            String::from_utf16_lossy(&units)
        }
        Tag::TeletexString => bytes.iter().copied().map(char::from).collect(),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subject_attributes_are_ordered_and_unique() {
        let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
        let subject = Subject {
            common_name: "example.com".to_owned(),
            organization: texts(&["Müller", ""]),
            ou: texts(&["b", "a", "b"]),
            ..Subject::default()
        };
        let name = subject.name().unwrap();
        assert_eq!(name.to_string(), "CN=example.com,OU=a+OU=b,O=Müller");
        assert_eq!((part(&name, COMMON_NAME), part(&name, SERIAL_NUMBER)), ("example.com".to_owned(), String::new()));
        assert!(Subject::default().name().unwrap().is_empty());
    }

    #[test]
    fn strings_of_all_types_are_read() {
        for (tag, bytes, expected) in [
            (Tag::Utf8String, "Müller".as_bytes(), "Müller"),
            (Tag::BmpString, b"\0M\0\xfc\0l\0l\0e\0r", "Müller"),
            (Tag::TeletexString, b"M\xfcller", "Müller"),
            (Tag::PrintableString, b"Muller", "Muller"),
        ] {
            assert_eq!(text(&Any::new(tag, bytes).unwrap()), expected, "{tag}");
        }
    }
}
