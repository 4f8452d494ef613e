//! Fields of a stored secret, with the digits of its numbers.

use serde_json::{Map, Value};

use coffer_sdk::{EngineError, ExactNumbers, Storage};
use coffer_types::Secret;

/// A secret of version 1, or a version of a secret.
#[derive(Default, PartialEq)]
pub(super) struct SecretData {
    pub(super) fields: Map<String, Value>,
    pub(super) exact_numbers: Option<ExactNumbers>,
}

impl SecretData {
    pub(super) fn load(storage: &mut Storage<'_>, row: &str) -> Result<Option<Self>, EngineError> {
        storage.get(row)?.as_ref().map(Self::parse).transpose()
    }

    pub(super) fn parse(json: &Secret<Vec<u8>>) -> Result<Self, EngineError> {
        let fields = serde_json::from_slice(json.expose()).map_err(|_| EngineError::Internal("a stored secret is damaged".to_owned()))?;
        Ok(Self { exact_numbers: ExactNumbers::find(json.expose(), &fields), fields })
    }

    /// Applies a JSON merge patch (RFC 7396).
    pub(super) fn patch(&mut self, change: &Self) {
        let mut spelled = self.spelled().clone();
        merge(&mut spelled, change.spelled());
        merge(&mut self.fields, &change.fields);
        self.exact_numbers = (spelled != self.fields).then(|| ExactNumbers(Box::new(spelled)));
    }

    /// Replaces all fields. A field whose value stays the same keeps the digits of its numbers, unless `new` has its own.
    pub(super) fn replace(&mut self, new: Self) {
        let spelled = |(name, value): (&String, &Value)| {
            let kept = self.spelled().get(name).filter(|_| self.fields.get(name) == Some(value));
            (name.clone(), kept.unwrap_or(value).clone())
        };
        self.exact_numbers = Some(ExactNumbers(Box::new(new.spelled().iter().map(spelled).collect())));
        self.fields = new.fields;
    }

    /// Returns the fields with each number that a float can't hold as its text.
    pub(super) fn spelled(&self) -> &Map<String, Value> {
        self.exact_numbers.as_ref().map_or(&self.fields, |exact| &exact.0)
    }

    /// Returns the content of the row.
    pub(super) fn into_row(self) -> Result<Secret<Vec<u8>>, EngineError> {
        row_of(&self.fields, self.exact_numbers)
    }
}

/// Returns the content of the row of a secret.
pub(super) fn row_of(fields: &Map<String, Value>, exact_numbers: Option<ExactNumbers>) -> Result<Secret<Vec<u8>>, EngineError> {
    let json = match exact_numbers {
        Some(exact) => exact.render(fields).map(String::into_bytes),
        None => serde_json::to_vec(fields),
    };
    json.map(Secret::new).map_err(|_| EngineError::Internal("a secret cannot be serialized".to_owned()))
}

fn merge(target: &mut Map<String, Value>, change: &Map<String, Value>) {
    for (key, value) in change {
        match value {
            Value::Null => {
                target.remove(key);
            }
            Value::Object(change) => {
                let slot = target.entry(key.clone()).or_insert(Value::Null);
                if !slot.is_object() {
                    *slot = Value::Object(Map::new());
                }
                if let Value::Object(inner) = slot {
                    merge(inner, change);
                }
            }
            other => {
                target.insert(key.clone(), other.clone());
            }
        }
    }
}
