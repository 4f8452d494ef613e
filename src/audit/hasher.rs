//! Options of an audit device, and hashing of values with the device's key.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::AuditError;
use coffer_crypto::mac::MacKey;

/// Options that all types of devices share.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Options {
    /// Write values as plain text. For debugging only.
    pub log_raw: bool,
    /// Hash accessors as well.
    pub hmac_accessor: bool,
    /// Write the length of a listing instead of the keys.
    pub elide_list_responses: bool,
}

impl Options {
    /// Parses the options.
    ///
    /// # Errors
    /// If one is invalid or not supported on purpose: formats other than JSON, and prefixes, which have let a device write bytes of an
    /// attacker's choice.
    pub fn parse(options: &BTreeMap<String, String>) -> Result<Self, AuditError> {
        let flag = |name: &str, default: bool| super::flag(options, name, default);
        if options.get("format").is_some_and(|format| !format.is_empty() && format != "json") {
            return Err(AuditError::Options("option format must be json".to_owned()));
        }
        if options.get("prefix").is_some_and(|prefix| !prefix.is_empty()) {
            return Err(AuditError::Options("option prefix is not supported: records are plain JSON".to_owned()));
        }
        Ok(Self {
            log_raw: flag("log_raw", false)?,
            hmac_accessor: flag("hmac_accessor", true)?,
            elide_list_responses: flag("elide_list_responses", false)?,
        })
    }
}

/// Hashes values with a device's own key.
#[derive(Clone, Debug)]
pub struct Hasher {
    key: MacKey,
    pub(super) options: Options,
}

impl Hasher {
    /// A hasher with the device's key.
    pub fn new(salt: &[u8], options: Options) -> Self {
        Self { key: MacKey::new(salt), options }
    }

    /// A hasher without `log_raw`: for values such as unseal shares.
    pub(super) fn strict(&self) -> Self {
        Self { key: self.key.clone(), options: Options { log_raw: false, ..self.options.clone() } }
    }

    /// The form `hmac-sha256:ab…`, also the response of `sys/audit-hash`.
    pub fn hash(&self, text: &str) -> String {
        format!("hmac-sha256:{}", self.key.sign_hex(text.as_bytes()))
    }

    pub(super) fn text(&self, text: &str) -> Value {
        if self.options.log_raw { text.into() } else { self.hash(text).into() }
    }

    pub(super) fn accessor(&self, accessor: &str) -> Value {
        if self.options.hmac_accessor { self.text(accessor) } else { accessor.into() }
    }

    /// Hashes all strings at any depth. Keys, numbers and booleans stay, and so do the strings of fields in `plain`.
    pub(super) fn map(&self, map: &Map<String, Value>, plain: &[String]) -> Value {
        Value::Object(map.iter().map(|(key, value)| (key.clone(), self.field(key, value, plain))).collect())
    }

    /// As [`Self::map`], and hashes numbers too: a secret such as a PIN may be one.
    pub(super) fn request_data(&self, data: &Map<String, Value>, plain: &[String]) -> Value {
        Value::Object(data.iter().map(|(key, value)| (key.clone(), self.request_field(key, value, plain))).collect())
    }

    fn request_field(&self, name: &str, value: &Value, plain: &[String]) -> Value {
        match value {
            Value::Number(number) if !self.options.log_raw && !plain.iter().any(|plain| plain == name) => self.text(&number.to_string()),
            Value::Array(values) => values.iter().map(|value| self.request_field(name, value, plain)).collect(),
            Value::Object(map) => self.request_data(map, plain),
            other => self.field(name, other, plain),
        }
    }

    pub(super) fn field(&self, name: &str, value: &Value, plain: &[String]) -> Value {
        match value {
            Value::String(text) if plain.iter().any(|plain| plain == name) => text.as_str().into(),
            Value::String(text) => self.text(text),
            Value::Array(values) => values.iter().map(|value| self.field(name, value, plain)).collect(),
            Value::Object(map) => self.map(map, plain),
            other => other.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_invalid_option() {
        let parse = |name: &str, value: &str| Options::parse(&[(name.to_owned(), value.to_owned())].into());
        assert!(parse("log_raw", "yes please").is_err());
        assert!(parse("prefix", "x").is_err());
        assert!(parse("format", "jsonx").is_err());
        assert!(parse("hmac_accessor", "false").is_ok_and(|options| !options.hmac_accessor));
    }
}
