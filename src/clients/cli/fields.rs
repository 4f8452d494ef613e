//! Reads fields of a response. A field that is missing, or has another type, is empty.

use serde_json::{Map, Value};

/// A JSON object.
pub trait Object {
    fn field(&self, name: &str) -> Option<&Value>;
}

impl Object for Value {
    fn field(&self, name: &str) -> Option<&Value> {
        self.get(name)
    }
}

impl Object for Map<String, Value> {
    fn field(&self, name: &str) -> Option<&Value> {
        self.get(name)
    }
}

pub fn text<'o>(object: &'o dyn Object, name: &str) -> &'o str {
    object.field(name).and_then(Value::as_str).unwrap_or_default()
}

pub fn number(object: &dyn Object, name: &str) -> u64 {
    object.field(name).and_then(Value::as_u64).unwrap_or_default()
}

pub fn items<'o>(object: &'o dyn Object, name: &str) -> &'o [Value] {
    object.field(name).and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default()
}

pub fn texts<'o>(object: &'o dyn Object, name: &str) -> impl Iterator<Item = &'o str> + use<'o> {
    items(object, name).iter().filter_map(Value::as_str)
}
