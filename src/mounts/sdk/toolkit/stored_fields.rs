//! Structs whose fields are those of the API: a request updates them by the declared fields, and responses contain them as they are stored.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::{EngineError, Field, FieldData, FieldError};
use coffer_types::{explain_json_error, fields_of};

/// Returns the request's values for `fields`, converted to their types.
///
/// # Errors
/// With the first field whose type is wrong.
pub fn parse_fields<'f>(fields: impl IntoIterator<Item = &'f Field>, data: &FieldData) -> Result<Map<String, Value>, FieldError> {
    let mut values = Map::new();
    for field in fields {
        values.extend(field.parse(data)?.map(|value| (field.name.to_owned(), value)));
    }
    Ok(values)
}

/// Returns `existing` with the request's values for `fields`. Omitted fields keep their values.
///
/// # Errors
/// If a field has a wrong type or an invalid value.
pub fn with_fields<'f, T: Serialize + DeserializeOwned>(
    existing: &T,
    fields: impl IntoIterator<Item = &'f Field>,
    data: &FieldData,
) -> Result<T, EngineError> {
    let mut values = fields_of(existing);
    values.extend(parse_fields(fields, data)?);
    serde_json::from_value(Value::Object(values)).map_err(|error| EngineError::invalid(explain_json_error(&error)))
}
