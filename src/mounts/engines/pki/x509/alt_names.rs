//! Subject alternative names (RFC 5280, 4.2.1.6).

use std::net::IpAddr;

use x509_cert::der::asn1::{Any, AnyRef, Ia5String, ObjectIdentifier};
use x509_cert::der::oid::AssociatedOid;
use x509_cert::der::{self, Decode, Encode, Reader, SliceReader, Tag, TagNumber, Tagged};
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::{GeneralName, OtherName};

use super::{oid, subject};

/// Tag of an `otherName`, and of the value in it.
const OTHER_NAME: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber::N0 };

/// A name whose type is an OID, as `1.3.6.1.4.1.311.20.2.3;utf8:user@example.com`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Utf8OtherName {
    pub oid: ObjectIdentifier,
    pub value: String,
}

/// The subject alternative names of a certificate.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AltNames {
    pub dns: Vec<String>,
    pub emails: Vec<String>,
    pub ips: Vec<IpAddr>,
    pub uris: Vec<String>,
    pub others: Vec<Utf8OtherName>,
}

impl Utf8OtherName {
    /// Parses a name in the format of the API.
    ///
    /// # Errors
    /// With a text for the client.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (oid, typed) = text.split_once(';').ok_or_else(|| format!("expected a semicolon in other SAN {text:?}"))?;
        let (kind, value) = typed.split_once(':').ok_or_else(|| format!("expected a colon in other SAN {text:?}"))?;
        if !["utf8", "utf-8"].contains(&kind.trim().to_ascii_lowercase().as_str()) {
            return Err(format!("only utf8 other SANs are supported; found non-supported type in other SAN {text:?}"));
        }
        let oid = oid::parse(oid.trim()).ok_or_else(|| format!("{:?} in other SAN is no OID", oid.trim()))?;
        Ok(Self { oid, value: value.trim().to_owned() })
    }
}

impl AltNames {
    /// Returns the names in a certificate or a signing request whose types the API supports.
    pub fn of(extensions: &[Extension]) -> Self {
        let mut all = Self::default();
        for name in &find(extensions).unwrap_or_default().0 {
            match name {
                GeneralName::DnsName(name) => all.dns.push(name.to_string()),
                GeneralName::Rfc822Name(name) => all.emails.push(name.to_string()),
                GeneralName::UniformResourceIdentifier(name) => all.uris.push(name.to_string()),
                GeneralName::IpAddress(bytes) => all.ips.extend(ip(bytes.as_bytes())),
                GeneralName::OtherName(name) => {
                    all.others.push(Utf8OtherName { oid: name.type_id, value: subject::text(&name.value) });
                }
                GeneralName::DirectoryName(_) | GeneralName::EdiPartyName(_) | GeneralName::RegisteredId(_) => {}
            }
        }
        all
    }

    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Encodes the names, without duplicates.
    ///
    /// # Errors
    /// If a name is not ASCII.
    pub fn encoded(&self) -> der::Result<SubjectAltName> {
        let mut names: Vec<GeneralName> = Vec::new();
        let mut add = |name: GeneralName| {
            if !names.contains(&name) {
                names.push(name);
            }
        };
        self.dns.iter().try_for_each(|name| Ia5String::new(name).map(GeneralName::DnsName).map(&mut add))?;
        self.emails.iter().try_for_each(|name| Ia5String::new(name).map(GeneralName::Rfc822Name).map(&mut add))?;
        self.ips.iter().copied().map(GeneralName::from).for_each(&mut add);
        self.uris.iter().try_for_each(|name| Ia5String::new(name).map(GeneralName::UniformResourceIdentifier).map(&mut add))?;
        for Utf8OtherName { oid, value } in &self.others {
            let value = Any::new(Tag::Utf8String, value.as_bytes())?;
            add(GeneralName::OtherName(OtherName { type_id: *oid, value }));
        }
        Ok(SubjectAltName(names))
    }
}

/// Returns the names among `extensions`, which may be none.
///
/// # Errors
/// If they cannot be parsed.
pub fn find(extensions: &[Extension]) -> der::Result<SubjectAltName> {
    let extension = extensions.iter().find(|extension| extension.extn_id == SubjectAltName::OID);
    let names = extension.map(|extension| Vec::<Any>::from_der(extension.extn_value.as_bytes())).transpose()?;
    names.iter().flatten().map(general_name).collect::<der::Result<_>>().map(SubjectAltName)
}

/// Decodes a name. `x509-cert` rejects an `otherName` with a short OID.
fn general_name(name: &Any) -> der::Result<GeneralName> {
    if name.tag() != OTHER_NAME {
        return GeneralName::from_der(&name.to_der()?);
    }
    let mut reader = SliceReader::new(name.value())?;
    let (id, value) = (AnyRef::decode(&mut reader)?, AnyRef::decode(&mut reader)?);
    id.tag().assert_eq(Tag::ObjectIdentifier)?;
    value.tag().assert_eq(OTHER_NAME)?;
    let type_id = oid::decode(id.value()).ok_or_else(|| Tag::ObjectIdentifier.value_error())?;
    reader.finish(GeneralName::OtherName(OtherName { type_id, value: Any::from_der(value.value())? }))
}

fn ip(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_survive_their_encoding() {
        let names = AltNames {
            dns: vec!["a.example.com".to_owned(), "*.example.com".to_owned()],
            emails: vec!["a@example.com".to_owned()],
            ips: vec!["10.0.0.1".parse().unwrap(), "::1".parse().unwrap()],
            uris: vec!["spiffe://a/b".to_owned()],
            others: vec![Utf8OtherName::parse("1.3.6.1.4.1.311.20.2.3;UTF8:me@example.com").unwrap()],
        };
        let doubled = AltNames { dns: [names.dns.clone(), names.dns.clone()].concat(), ..names.clone() };
        assert_eq!(AltNames::of(&[super::super::extensions::extension(false, &doubled.encoded().unwrap()).unwrap()]), names);
        assert!(AltNames { dns: vec!["ü.example".to_owned()], ..AltNames::default() }.encoded().is_err());
        for invalid in ["1.2.3", "1.2.3;utf8", "1.2.3;int:4", "x;utf8:4"] {
            assert!(Utf8OtherName::parse(invalid).is_err(), "{invalid}");
        }
    }
}
