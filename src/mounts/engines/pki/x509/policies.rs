//! Certificate policies (RFC 5280, 4.2.1.4): an OID, or an object with more about it, as `{"oid": "1.2.3", "cps": "https://…", "notice": "…"}`.

use serde::{Deserialize, Deserializer, de};
use serde_json::Value;
use x509_cert::der::asn1::{Any, ObjectIdentifier};
use x509_cert::der::{self, Tag};
use x509_cert::ext::pkix::certpolicy::{DisplayText, PolicyInformation, PolicyQualifierInfo, UserNotice};

const CPS: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.2.1");
const NOTICE: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.2.2");

/// A policy with its qualifiers.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PolicyDescription {
    oid: String,
    #[serde(default)]
    cps: String,
    #[serde(default)]
    notice: String,
}

/// Parses one policy.
///
/// # Errors
/// With a text for the client.
pub fn parse(text: &str) -> Result<PolicyInformation, String> {
    let described = match text.starts_with('{') {
        true => serde_json::from_str(text).map_err(|error| format!("policy identifier {text} is no policy: {error}"))?,
        false => PolicyDescription { oid: text.to_owned(), cps: String::new(), notice: String::new() },
    };
    let policy_identifier =
        super::oid::parse(&described.oid).ok_or_else(|| format!("policy identifier {:?} is no valid OID", described.oid))?;
    let qualifiers = qualifiers(&described).map_err(|_| format!("the cps of policy {} must be ASCII", described.oid))?;
    Ok(PolicyInformation { policy_identifier, policy_qualifiers: (!qualifiers.is_empty()).then_some(qualifiers) })
}

fn qualifiers(PolicyDescription { cps, notice, .. }: &PolicyDescription) -> der::Result<Vec<PolicyQualifierInfo>> {
    let mut all = Vec::new();
    if !cps.is_empty() {
        if !cps.is_ascii() {
            return Err(Tag::Ia5String.value_error());
        }
        all.push(PolicyQualifierInfo { policy_qualifier_id: CPS, qualifier: Some(Any::new(Tag::Ia5String, cps.as_bytes())?) });
    }
    if !notice.is_empty() {
        let notice = UserNotice { notice_ref: None, explicit_text: Some(DisplayText::Utf8String(notice.clone())) };
        all.push(PolicyQualifierInfo { policy_qualifier_id: NOTICE, qualifier: Some(Any::encode_from(&notice)?) });
    }
    Ok(all)
}

/// Parses a list of policies in a request: OIDs and objects, or a text with them. Each becomes a text.
///
/// # Errors
/// If the list is invalid.
pub fn list<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    let invalid = || -> D::Error { de::Error::custom("policy_identifiers must be a list of OIDs, or of objects with an oid") };
    let items = match Value::deserialize(deserializer)? {
        Value::Array(items) => items,
        Value::String(text) if text.trim_start().starts_with('[') => serde_json::from_str(&text).map_err(|_| invalid())?,
        Value::String(text) => text.split(',').map(str::trim).filter(|part| !part.is_empty()).map(Value::from).collect(),
        _ => return Err(invalid()),
    };
    let text = |item: Value| match item {
        Value::String(text) => Ok(text),
        Value::Object(fields) => Ok(Value::Object(fields).to_string()),
        _ => Err(invalid()),
    };
    items.into_iter().map(text).collect()
}
