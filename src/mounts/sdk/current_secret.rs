//! The secrets of a mount as a read returns them, for copies in other systems.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use coffer_types::{ExactNumbers, Secret, Timestamp};

/// Prefixes of rows, each followed by the path of a secret. Every change of a secret writes or deletes one of them.
pub const SECRET_ROWS: [&str; 2] = ["metadata/", "plain/"];

/// The newest version of a secret.
#[derive(Clone, Debug)]
pub struct CurrentSecret {
    /// Number of the version.
    pub version: u64,
    /// A JSON object, with the digits that its client has sent.
    pub json: Secret<Vec<u8>>,
    /// Custom metadata.
    pub custom_metadata: BTreeMap<String, String>,
    /// Time of a scheduled deletion.
    pub expires: Option<Timestamp>,
}

impl CurrentSecret {
    /// Returns the text of each field: a string without its quotes, and any other value as JSON.
    ///
    /// # Errors
    /// If the secret is no JSON object.
    pub fn fields(&self) -> serde_json::Result<BTreeMap<String, Secret<String>>> {
        let object: Map<String, Value> = serde_json::from_slice(self.json.expose())?;
        let exact = ExactNumbers::find(self.json.expose(), &object);
        let text_of = |name: &str, value: Value| match (value, &exact) {
            (Value::String(text), _) => text,
            (value, Some(exact)) => exact.render_field(name, &value),
            (value, None) => value.to_string(),
        };
        Ok(object.into_iter().map(|(name, value)| (name.clone(), Secret::new(text_of(&name, value)))).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_keep_their_digits() {
        let json = Secret::new(br#"{"a":"x\"y","b":1.10,"c":{"d":[12345678901234567890123,null]}}"#.to_vec());
        let fields = CurrentSecret { version: 1, json, custom_metadata: BTreeMap::new(), expires: None }.fields().unwrap();
        assert_eq!(Vec::from_iter(fields.values().map(Secret::expose)), ["x\"y", "1.10", r#"{"d":[12345678901234567890123,null]}"#]);
    }
}
