//! Constraints of a role on names and extensions of the client's certificate. An empty list is no constraint.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::identity::{self, ClientCertificate};
use coffer_sdk::{EngineError, FieldData};
use coffer_types::text::glob;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Constraints {
    allowed_names: Vec<String>,
    allowed_common_names: Vec<String>,
    allowed_dns_sans: Vec<String>,
    allowed_email_sans: Vec<String>,
    allowed_uri_sans: Vec<String>,
    #[serde(default)]
    allowed_organizations: Vec<String>,
    allowed_organizational_units: Vec<String>,
    required_extensions: Vec<String>,
    allowed_metadata_extensions: Vec<String>,
}

impl Constraints {
    fn lists(&mut self) -> [(&'static str, &mut Vec<String>); 9] {
        [
            ("allowed_names", &mut self.allowed_names),
            ("allowed_common_names", &mut self.allowed_common_names),
            ("allowed_dns_sans", &mut self.allowed_dns_sans),
            ("allowed_email_sans", &mut self.allowed_email_sans),
            ("allowed_uri_sans", &mut self.allowed_uri_sans),
            ("allowed_organizations", &mut self.allowed_organizations),
            ("allowed_organizational_units", &mut self.allowed_organizational_units),
            ("required_extensions", &mut self.required_extensions),
            ("allowed_metadata_extensions", &mut self.allowed_metadata_extensions),
        ]
    }

    /// Updates the fields that `data` contains.
    pub(super) fn update(&mut self, data: &FieldData) -> Result<(), EngineError> {
        for (name, list) in self.lists() {
            if let Some(given) = data.texts(name)? {
                *list = given;
            }
        }
        match self.required_extensions.iter().find(|condition| extension(condition).is_none()) {
            None => Ok(()),
            Some(invalid) => Err(EngineError::Invalid(format!(
                "required_extensions: {invalid:?} must be OID:GLOB or hex:OID:GLOB, such as 1.2.3.4:prod-*"
            ))),
        }
    }

    /// Returns the fields for a response.
    pub(super) fn show(&mut self) -> Map<String, Value> {
        let output = |list: &Vec<String>| if list.is_empty() { Value::Null } else { json!(list) };
        self.lists().into_iter().map(|(name, list)| (name.to_owned(), output(list))).collect()
    }

    /// Reports whether the certificate meets all constraints.
    pub(super) fn admit(&self, client: &ClientCertificate) -> bool {
        let common_name = std::slice::from_ref(&client.common_name);
        matches(&self.allowed_names, &[common_name, &client.dns_names, &client.emails])
            && matches(&self.allowed_common_names, &[common_name])
            && matches(&self.allowed_dns_sans, &[&client.dns_names])
            && matches(&self.allowed_email_sans, &[&client.emails])
            && matches(&self.allowed_uri_sans, &[&client.uris])
            && matches(&self.allowed_organizations, &[&client.organizations])
            && matches(&self.allowed_organizational_units, &[&client.units])
            && self.required_extensions.iter().all(|condition| has_extension(client, condition))
    }

    /// Returns the chosen extensions as metadata. Dots in an OID become dashes, because a dot ends a name in policy templates.
    pub(super) fn metadata(&self, client: &ClientCertificate) -> BTreeMap<String, String> {
        let oids = self.allowed_metadata_extensions.iter();
        oids.filter_map(|oid| Some((oid.replace('.', "-"), identity::text(client.extensions.get(oid)?)))).collect()
    }
}

/// Reports whether one of the patterns matches one of the names, or there are no patterns.
fn matches(patterns: &[String], names: &[&[String]]) -> bool {
    patterns.is_empty() || patterns.iter().any(|pattern| names.iter().copied().flatten().any(|name| glob(pattern, name)))
}

/// Splits an entry of `required_extensions`: whether the pattern is for the value in hex, the OID, and the pattern.
fn extension(condition: &str) -> Option<(bool, &str, &str)> {
    let (is_hex, rest) = condition.strip_prefix("hex:").map_or((false, condition), |rest| (true, rest));
    let (oid, pattern) = rest.split_once(':')?;
    let is_oid = oid.split('.').all(|part| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit()));
    is_oid.then_some((is_hex, oid, pattern))
}

fn has_extension(client: &ClientCertificate, condition: &str) -> bool {
    let Some((is_hex, oid, pattern)) = extension(condition) else { return false };
    let Some(value) = client.extensions.get(oid) else { return false };
    if is_hex { glob(&pattern.to_ascii_lowercase(), &hex::encode(value)) } else { glob(pattern, &identity::text(value)) }
}
