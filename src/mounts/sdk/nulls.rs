//! `null` in a write clears a field. Go encodes an empty list as `null`, so Terraform removes the last policy of a role that way.

use serde_json::{Map, Value};

use crate::{Field, FieldData, FieldType, Operation, Route};

/// Returns the value that `null` stands for; `None` if it counts as absent.
fn cleared(field: &Field, operation: Operation, is_stored: bool) -> Option<Value> {
    match field.null_type {
        FieldType::List => Some(Value::Array(Vec::new())),
        // In a merge patch, an empty map changes nothing: the handler reads the `null`.
        FieldType::Map => (operation != Operation::Patch).then(|| Map::new().into()),
        FieldType::Text => is_stored.then(|| field.default.into()),
        FieldType::Integer => is_stored.then(|| 0.into()),
        FieldType::Flag => is_stored.then(|| false.into()),
        // As in Vault: clients send `null` for durations that they don't set.
        FieldType::Duration | FieldType::Json => None,
    }
}

/// Replaces `null` by the zero value of each declared field, and by the default of a text.
///
/// `is_readable`: whether the path has a read too. Otherwise the request is an action such as a login, in which `null` selects the default
/// of a text, number or flag.
pub fn replace_nulls(route: &Route, operation: Operation, is_readable: bool, data: &mut FieldData) {
    let is_stored = is_readable || route.has_existence_check;
    for field in route.fields.declared().filter(|_| operation.is_write()) {
        if let Some(value) = data.0.get_mut(field.name).filter(|value| value.is_null()) {
            *value = cleared(field, operation, is_stored).unwrap_or_default();
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::FieldType::{Duration, Flag, Integer, List, Text};
    use crate::Fields;

    #[test]
    fn null_clears_stored_fields_and_selects_the_defaults_of_actions() {
        const FIELDS: &[Field] = &[
            Field::new("list", List, ""),
            Field::new("text", Text, ""),
            Field::new("type", Text, "").with_default("rsa"),
            Field::new("count", Integer, ""),
            Field::new("flag", Flag, "").with_default("true"),
            Field::new("ttl", Duration, ""),
        ];
        let route = Route { fields: Fields::Typed(&[FIELDS]), ..Route::new("x", &[Operation::Update], "") };
        let replaced = |is_readable| {
            let mut data = FieldData(FIELDS.iter().map(|field| (field.name.to_owned(), Value::Null)).collect());
            replace_nulls(&route, Operation::Update, is_readable, &mut data);
            data.0.retain(|_, value| !value.is_null());
            Value::Object(data.0)
        };
        assert_eq!(replaced(true), json!({ "list": [], "text": "", "type": "rsa", "count": 0, "flag": false }));
        assert_eq!(replaced(false), json!({ "list": [] }));
    }
}
