//! Names and extensions of a client certificate.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use x509_parser::der_parser::der::parse_der;
use x509_parser::prelude::{GeneralName, ParsedExtension, X509Certificate};

use coffer_crypto::mac::sha256;
use coffer_types::object;

/// Field of a token's internal data.
const KEY_HASH: &str = "key_hash";

/// Subject, alternative names and extensions of a certificate.
#[derive(Debug, Default)]
pub(super) struct ClientCertificate {
    pub(super) common_name: String,
    pub(super) organizations: Vec<String>,
    pub(super) units: Vec<String>,
    pub(super) dns_names: Vec<String>,
    pub(super) emails: Vec<String>,
    pub(super) uris: Vec<String>,
    /// DER values by OID.
    pub(super) extensions: BTreeMap<String, Vec<u8>>,
    /// Serial number in decimal.
    serial: String,
    subject_key_id: String,
    authority_key_id: String,
    /// SHA-256 of the public key, in hexadecimal. Unlike `subject_key_id`, a requester can't choose it.
    key_hash: String,
}

impl ClientCertificate {
    pub(super) fn of(certificate: &X509Certificate<'_>) -> Self {
        let texts = |name: &x509_parser::x509::AttributeTypeAndValue<'_>| name.as_str().map(str::to_owned).ok();
        let mut client = Self {
            common_name: certificate.subject().iter_common_name().filter_map(texts).last().unwrap_or_default(),
            organizations: certificate.subject().iter_organization().filter_map(texts).collect(),
            units: certificate.subject().iter_organizational_unit().filter_map(texts).collect(),
            serial: certificate.tbs_certificate.serial.to_string(),
            key_hash: hex::encode(sha256(certificate.public_key().raw)),
            ..Self::default()
        };
        for extension in certificate.extensions() {
            client.extensions.insert(extension.oid.to_id_string(), extension.value.to_vec());
            match extension.parsed_extension() {
                ParsedExtension::SubjectAlternativeName(names) => names.general_names.iter().for_each(|name| client.add(name)),
                ParsedExtension::SubjectKeyIdentifier(id) => client.subject_key_id = with_colons(id.0),
                ParsedExtension::AuthorityKeyIdentifier(authority) => {
                    client.authority_key_id = authority.key_identifier.as_ref().map(|id| with_colons(id.0)).unwrap_or_default();
                }
                _ => {}
            }
        }
        client
    }

    fn add(&mut self, name: &GeneralName<'_>) {
        match name {
            GeneralName::DNSName(name) => self.dns_names.push((*name).to_owned()),
            GeneralName::RFC822Name(address) => self.emails.push((*address).to_owned()),
            GeneralName::URI(uri) => self.uris.push((*uri).to_owned()),
            _ => {}
        }
    }

    /// Returns the name of the entity alias: the common name or, as certificates of workloads often have none, an alternative name.
    pub(super) fn alias(&self) -> &str {
        let others = [&self.uris, &self.dns_names, &self.emails].into_iter().flatten();
        let named = [&self.common_name].into_iter().chain(others).find(|name| !name.is_empty());
        named.map_or("", String::as_str)
    }

    /// Returns the internal data of the issued token.
    pub(super) fn internal_data(&self) -> Map<String, Value> {
        object(json!({ KEY_HASH: self.key_hash }))
    }

    /// Reports whether this certificate has the key of a token's login.
    ///
    /// Stored by 0.2.0: tokens without the key. Only their metadata is compared.
    pub(super) fn has_key_of(&self, internal: &Map<String, Value>) -> bool {
        internal.get(KEY_HASH).is_none_or(|hash| *hash == self.key_hash)
    }

    /// Returns the metadata of the issued token.
    pub(super) fn metadata(&self) -> BTreeMap<String, String> {
        let pairs = [
            ("common_name", &self.common_name),
            ("serial_number", &self.serial),
            ("subject_key_id", &self.subject_key_id),
            ("authority_key_id", &self.authority_key_id),
        ];
        pairs.into_iter().map(|(name, value)| (name.to_owned(), value.clone())).collect()
    }

    /// Reports whether a token with this metadata was issued to this client: for the same certificate, or for one with the same name, key and
    /// authority.
    pub(super) fn is_of(&self, meta: &BTreeMap<String, String>) -> bool {
        let own = self.metadata();
        let is_same = |field: &str| own.get(field) == meta.get(field);
        is_same("common_name") && is_same("authority_key_id") && is_same("subject_key_id") && {
            !self.subject_key_id.is_empty() || is_same("serial_number")
        }
    }
}

/// Returns the string in an extension's value, or an empty string for other types.
pub(super) fn text(value: &[u8]) -> String {
    parse_der(value).ok().and_then(|(_, object)| object.as_str().map(str::to_owned).ok()).unwrap_or_default()
}

fn with_colons(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(":")
}
