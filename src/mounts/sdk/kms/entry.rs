//! Entries of `sys/managed-keys`: where a key is, and who may use it for what.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{Device, DeviceContext, KeySpec, Mechanism, aws, azure, gcp, pkcs11};
use crate::FieldType::{Flag, List, Text};
use crate::toolkit::parse_fields;
use crate::{EngineError, Field, FieldData};
use coffer_types::object;

/// Fields of all types.
pub const COMMON_FIELDS: &[Field] = &[
    Field::new("allow_generate_key", Flag, "Whether Coffer creates the key if the device lacks it.").with_default("false"),
    Field::new("allow_replace_key", Flag, "Permits replacing the key, which no operation does.").with_default("false"),
    Field::new("allow_store_key", Flag, "Permits importing a key, which no operation does.").with_default("false"),
    Field::new("any_mount", Flag, "Whether all mounts of the namespace may use the key, without allowed_managed_keys.")
        .with_default("false"),
    Field::new("usages", List, "Allowed operations: sign, verify, encrypt, decrypt, wrap, unwrap, mac, generate_random.")
        .with_default("sign,verify"),
];
pub(super) const KEY_BITS: Field = Field::new("key_bits", Text, "Size of a generated RSA key: 2048, 3072 or 4096.");
pub(super) const CURVE: Field = Field::new("curve", Text, "Curve of a generated ECDSA key: P256, P384 or P521.");

/// In the order of Vault's numbers, which begin at 1.
const USAGES: [&str; 8] = ["encrypt", "decrypt", "sign", "verify", "wrap", "unwrap", "generate_random", "mac"];
const CREDENTIALS: [&str; 5] = ["pin", "access_key", "secret_key", "client_secret", "credentials"];
const REDACTED: &str = "redacted";
const VALUE_BYTES_MAX: usize = 16 * 1024;

/// The usages that engines need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names suffice")]
pub enum Usage {
    Encrypt,
    Decrypt,
    Sign,
    Verify,
}

/// A kind of device.
pub struct KeyType {
    /// Name in API paths.
    pub name: &'static str,
    /// Fields besides [`COMMON_FIELDS`].
    pub fields: &'static [Field],
    /// The fields that select the key.
    pub(super) location: &'static [&'static str],
    /// Validates an entry. Opens no connection.
    pub(super) open: fn(&KeyEntry, &DeviceContext) -> Result<Arc<dyn Device>, String>,
}

/// All kinds of devices.
pub const KEY_TYPES: [&KeyType; 4] = [&pkcs11::TYPE, &aws::TYPE, &azure::TYPE, &gcp::TYPE];

impl KeyType {
    /// Finds a type by its name.
    ///
    /// # Errors
    /// With the text that Terraform's provider expects.
    pub fn named(name: &str) -> Result<&'static Self, EngineError> {
        let unknown =
            || EngineError::Invalid(format!("unsupported managed key type {name:?}: use {}", KEY_TYPES.map(|kind| kind.name).join(", ")));
        KEY_TYPES.into_iter().find(|kind| kind.name == name).ok_or_else(unknown)
    }
}

/// Stored entry.
#[derive(Clone, Serialize, Deserialize)]
pub struct KeyEntry {
    /// UUID.
    pub id: String,
    /// Name, in lower case.
    pub name: String,
    /// Name of the [`KeyType`].
    pub kind: String,
    /// Random text that changes with the settings.
    pub version: String,
    /// The declared fields.
    pub settings: Map<String, Value>,
}

impl KeyEntry {
    /// Sets the fields that `data` contains. Empty ones get their defaults.
    ///
    /// # Errors
    /// If a value has the wrong type or is too long.
    pub fn update(&mut self, data: &FieldData) -> Result<(), EngineError> {
        let fields = KeyType::named(&self.kind)?.fields.iter().chain(COMMON_FIELDS);
        for (name, value) in parse_fields(fields.clone(), data)? {
            if value.to_string().len() > VALUE_BYTES_MAX {
                return Err(EngineError::Invalid(format!("{name} has more than {VALUE_BYTES_MAX} bytes")));
            }
            // A client may write back what it has read.
            if value != REDACTED || !CREDENTIALS.contains(&name.as_str()) {
                self.settings.insert(name, value);
            }
        }
        self.settings.retain(|_, value| *value != "" && *value != 0 && *value != json!([]));
        let missing = fields.clone().filter(|field| !field.default.is_empty() && !self.settings.contains_key(field.name));
        let defaults = FieldData(missing.map(|field| (field.name.to_owned(), field.default.into())).collect());
        self.settings.extend(parse_fields(fields, &defaults)?);
        let usage = |text: &str| {
            let text = if text == "random" { "generate_random" } else { text };
            let known = USAGES.into_iter().zip(1..).find(|(name, number)| name.eq_ignore_ascii_case(text) || text.parse() == Ok(*number));
            known
                .map(|(name, _): (_, u8)| name)
                .ok_or_else(|| EngineError::Invalid(format!("usages has {text:?}: use {}", USAGES.join(", "))))
        };
        let usages = self.usages().map(usage).collect::<Result<Value, _>>()?;
        self.settings.insert("usages".to_owned(), usages);
        Ok(())
    }

    /// Returns the fields of a read, without credentials.
    pub fn to_response_data(&self) -> Map<String, Value> {
        let mut data = self.settings.clone();
        data.iter_mut().filter(|(name, _)| CREDENTIALS.contains(&name.as_str())).for_each(|(_, value)| *value = REDACTED.into());
        data.extend(object(
            json!({ "name": self.name, "type": self.kind, "UUID": self.id, "usages": self.usages().collect::<Vec<_>>().join(",") }),
        ));
        data
    }

    /// Returns a field that makes `other` name another key.
    pub fn changed_location(&self, other: &Self) -> Option<&'static str> {
        KeyType::named(&self.kind).ok()?.location.iter().copied().find(|field| self.settings.get(*field) != other.settings.get(*field))
    }

    /// Returns a boolean field.
    pub fn flag(&self, field: &str) -> bool {
        self.settings.get(field).is_some_and(|value| *value == true)
    }

    /// Checks `usages`.
    ///
    /// # Errors
    /// If they lack `usage`.
    pub fn permit(&self, usage: Usage) -> Result<(), EngineError> {
        let name = USAGES[usage as usize];
        let refusal = || EngineError::Invalid(format!("the usages of managed key {:?} don't include {name}", self.name));
        self.usages().find(|allowed| *allowed == name).map(drop).ok_or_else(refusal)
    }

    fn usages(&self) -> impl Iterator<Item = &str> {
        self.settings.get("usages").and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str)
    }

    /// An RSA key of a cloud either signs or decrypts.
    pub(super) fn rsa_mechanism(&self) -> Mechanism {
        if self.permit(Usage::Sign).is_err() && self.permit(Usage::Decrypt).is_ok() { Mechanism::RsaOaep } else { Mechanism::Rsa }
    }

    pub(super) fn text(&self, field: &str) -> &str {
        self.settings.get(field).and_then(Value::as_str).unwrap_or_default()
    }

    pub(super) fn required(&self, field: &str) -> Result<&str, String> {
        Some(self.text(field)).filter(|text| !text.is_empty()).ok_or_else(|| format!("missing {field}"))
    }

    /// Returns a required text that becomes part of a URL.
    pub(super) fn word(&self, field: &str) -> Result<&str, String> {
        let text = self.required(field)?;
        let is_word = text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)) && !text.starts_with('.');
        if is_word { Ok(text) } else { Err(format!("{field} may only have letters, digits, hyphens, underscores and periods")) }
    }

    pub(super) fn choice<T: Copy>(&self, field: &str, choices: &[(&str, T)]) -> Result<T, String> {
        let chosen = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(self.text(field)));
        chosen
            .map(|(_, value)| *value)
            .ok_or_else(|| format!("{field} must be one of {}", choices.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ")))
    }

    /// Returns the size in `curve` or `key_bits`, which only generation needs.
    pub(super) fn key_spec(&self, mechanism: Mechanism) -> Result<Option<KeySpec>, String> {
        let (field, choices) = match mechanism {
            Mechanism::AesGcm => return self.choice("key_bits", &[("256", None), ("", None)]),
            Mechanism::Ecdsa => ("curve", [("P256", KeySpec::Ec(256)), ("P384", KeySpec::Ec(384)), ("P521", KeySpec::Ec(521))]),
            _ if !self.text("curve").is_empty() => return Err("curve is for ECDSA keys: use key_bits".to_owned()),
            _ => ("key_bits", [("2048", KeySpec::Rsa(2048)), ("3072", KeySpec::Rsa(3072)), ("4096", KeySpec::Rsa(4096))]),
        };
        if self.text(field).is_empty() && !self.flag("allow_generate_key") { Ok(None) } else { self.choice(field, &choices).map(Some) }
    }
}
