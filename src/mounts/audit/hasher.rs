//! Options of an audit device, and hashing of values with the device's key.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Map, Value};

use super::AuditError;
use super::json::JsonWriter;
use super::listing_cache::{CACHED_NAMES_MIN, ListingCache};
use coffer_crypto::mac::MacKey;

const PREFIX: &str = "hmac-sha256:";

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

/// A string as a device records it.
#[derive(Clone, Copy)]
pub(super) enum Redacted<'t> {
    Plain(&'t str),
    /// Hexadecimal digits.
    Hashed([u8; 64]),
}

impl Redacted<'_> {
    pub fn write(&self, json: &mut JsonWriter) {
        match self {
            Self::Plain(text) => json.value(text),
            Self::Hashed(digits) => json.ascii([PREFIX.as_bytes(), digits]),
        }
    }
}

/// Selects the values of a request or response that are hashed.
#[derive(Clone, Copy)]
pub(super) struct DataRules<'a> {
    /// Fields that are never hashed.
    pub plain: &'a [String],
    /// Set for requests: a secret such as a PIN may be a number.
    pub hashes_numbers: bool,
}

/// Hashes values with a device's own key.
#[derive(Clone, Debug)]
pub struct Hasher {
    key: Arc<MacKey>,
    listings: Arc<ListingCache>,
    pub(super) options: Options,
}

impl Hasher {
    /// A hasher with the device's key.
    pub fn new(salt: &[u8], options: Options) -> Self {
        Self { key: Arc::new(MacKey::new(salt)), listings: Arc::new(ListingCache::new()), options }
    }

    /// A hasher without `log_raw`: for values such as unseal shares.
    pub(super) fn strict(&self) -> Self {
        Self { options: Options { log_raw: false, ..self.options.clone() }, ..self.clone() }
    }

    pub(super) fn is_clone_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.key, &other.key) && self.options == other.options
    }

    /// The form `hmac-sha256:ab…`, also the response of `sys/audit-hash`.
    pub fn hash(&self, text: &str) -> String {
        format!("{PREFIX}{}", self.key.sign_hex(text.as_bytes()))
    }

    pub(super) fn text<'t>(&self, text: &'t str) -> Redacted<'t> {
        if self.options.log_raw { Redacted::Plain(text) } else { Redacted::Hashed(self.key.sign_hex_digits(text.as_bytes())) }
    }

    pub(super) fn accessor<'t>(&self, accessor: &'t str) -> Redacted<'t> {
        if self.options.hmac_accessor { self.text(accessor) } else { Redacted::Plain(accessor) }
    }

    /// Hashes all strings at any depth. Keys and booleans stay.
    pub(super) fn write_map(&self, json: &mut JsonWriter, map: &Map<String, Value>, rules: DataRules<'_>) {
        json.object(|json| {
            for (key, value) in map {
                json.key(key);
                self.write_value(json, key, value, rules);
            }
        });
    }

    /// As [`Self::write_map`], for the value of the field `name`.
    pub(super) fn write_value(&self, json: &mut JsonWriter, name: &str, value: &Value, rules: DataRules<'_>) {
        match value {
            Value::Array(values) => json.array(values, |json, value| self.write_value(json, name, value, rules)),
            Value::Object(map) => self.write_map(json, map, rules),
            _ if self.is_plain(name, rules) => json.value(value),
            Value::String(text) => self.text(text).write(json),
            Value::Number(number) if rules.hashes_numbers => self.text(&number.to_string()).write(json),
            _ => json.value(value),
        }
    }

    /// As [`Self::write_value`], for the field `keys` in the listing of `path`.
    pub(super) fn write_listing(&self, json: &mut JsonWriter, path: &str, keys: &Value, rules: DataRules<'_>) {
        let is_cacheable = keys.as_array().is_some_and(|names| names.len() >= CACHED_NAMES_MIN && names.iter().all(Value::is_string));
        if !is_cacheable || self.is_plain("keys", rules) {
            return self.write_value(json, "keys", keys, rules);
        }
        // With the path, the time of a hit tells nothing about other folders.
        let digest = self.key.sign(&serde_json::to_vec(&(path, keys)).expect("strings are JSON"));
        match self.listings.get(&digest) {
            Some(hashed) => json.splice(&hashed),
            None => self.listings.insert(digest, json.capture(|json| self.write_value(json, "keys", keys, rules))),
        }
    }

    fn is_plain(&self, name: &str, rules: DataRules<'_>) -> bool {
        self.options.log_raw || rules.plain.iter().any(|plain| plain == name)
    }

    /// Returns what [`Self::write_value`] writes.
    pub(super) fn to_value(&self, name: &str, value: &Value, plain: &[String]) -> Value {
        let line = JsonWriter::line(|json| self.write_value(json, name, value, DataRules { plain, hashes_numbers: false }));
        serde_json::from_slice(&line).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cached_listing_equals_an_uncached_one() {
        let options = Options::parse(&BTreeMap::new()).unwrap();
        let raw = Hasher::new(b"salt", Options { log_raw: true, ..options.clone() });
        for hasher in [raw.clone(), raw.strict(), raw, Hasher::new(b"other", options)] {
            for (last, plain) in [(["a", "bc"], "keys"), (["a", "bc"], ""), (["a", "bc"], ""), (["ab", "c"], ""), (["ab", "c"], "keys")] {
                let keys: Value = ["name"; CACHED_NAMES_MIN].into_iter().chain(last).collect();
                let rules = DataRules { plain: &[plain.to_owned()], hashes_numbers: false };
                let expected = JsonWriter::line(|json| hasher.write_value(json, "keys", &keys, rules));
                assert_eq!(JsonWriter::line(|json| hasher.write_listing(json, "kv/", &keys, rules)), expected);
            }
        }
    }

    #[test]
    fn errors_name_the_invalid_option() {
        let parse = |name: &str, value: &str| Options::parse(&[(name.to_owned(), value.to_owned())].into());
        assert!(parse("log_raw", "yes please").is_err());
        assert!(parse("prefix", "x").is_err());
        assert!(parse("format", "jsonx").is_err());
        assert!(parse("hmac_accessor", "false").is_ok_and(|options| !options.hmac_accessor));
    }
}
