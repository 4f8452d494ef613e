//! Constraints of a policy rule on request fields and on response wrapping. Pure.

use std::collections::{BTreeMap, HashSet};

use serde_json::Value;

use super::factor::RuleFactor;
use crate::base::text_bytes;
use coffer_sdk::{Field, FieldData, FieldType, Fields};
use coffer_types::Ttl;
use coffer_types::text::glob;

/// Lists of values by field name. An empty list matches any value.
pub(super) type Values = BTreeMap<String, Vec<Value>>;

/// Constraints of one rule. Field names are in lower case.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Constraints {
    pub(super) allowed: Values,
    pub(super) denied: Values,
    pub(super) required: Vec<String>,
    pub(super) min_wrapping_ttl: Ttl,
    pub(super) max_wrapping_ttl: Ttl,
    /// Patterns of the event types that the capability `subscribe` is for.
    pub(super) event_types: Vec<String>,
    pub(super) factors: Vec<RuleFactor>,
}

impl Constraints {
    /// Merges the constraints that another policy has for the same path.
    pub(super) fn merge(&mut self, other: &Self) {
        for (mine, theirs) in [(&mut self.allowed, &other.allowed), (&mut self.denied, &other.denied)] {
            for (name, values) in theirs {
                match mine.get_mut(name) {
                    None => {
                        mine.insert(name.clone(), values.clone());
                    }
                    Some(existing) if existing.is_empty() || values.is_empty() => existing.clear(),
                    Some(existing) => {
                        let there: HashSet<String> = existing.iter().map(Value::to_string).collect();
                        existing.extend(values.iter().filter(|value| !there.contains(&value.to_string())).cloned());
                    }
                }
            }
        }
        self.event_types.extend(other.event_types.iter().cloned());
        self.factors.extend(other.factors.iter().cloned());
        self.required.extend(other.required.iter().filter(|name| !self.required.contains(name)).cloned().collect::<Vec<_>>());
        for (mine, theirs) in [(&mut self.min_wrapping_ttl, other.min_wrapping_ttl), (&mut self.max_wrapping_ttl, other.max_wrapping_ttl)] {
            if theirs.0 > 0 && (mine.0 == 0 || theirs < *mine) {
                *mine = theirs;
            }
        }
    }

    /// Returns the estimated memory of the lists.
    pub(super) fn heap_bytes(&self) -> usize {
        let values = self.allowed.values().chain(self.denied.values()).flatten();
        let value_bytes: usize = values.map(|value| size_of::<Value>() + value.as_str().map_or(0, str::len)).sum();
        let names = self.allowed.keys().chain(self.denied.keys()).chain(&self.required).chain(&self.event_types);
        value_bytes + text_bytes(names) + size_of_val(self.factors.as_slice())
    }

    /// Reports whether a response may be wrapped for `requested`, or stay unwrapped with `None`.
    pub(super) fn admit_wrapping(&self, requested: Option<Ttl>) -> bool {
        match requested.filter(|ttl| ttl.0 > 0) {
            None => self.min_wrapping_ttl.0 == 0 && self.max_wrapping_ttl.0 == 0,
            Some(ttl) => ttl >= self.min_wrapping_ttl && (self.max_wrapping_ttl.0 == 0 || ttl <= self.max_wrapping_ttl),
        }
    }

    /// Reports whether a request may have these fields. A value matches as it was sent, or in its `declared` type.
    pub(super) fn admit_fields(&self, data: &FieldData, declared: Fields) -> bool {
        if self.admits_any_fields() {
            return true;
        }
        // Check every spelling of a field: a client can send it in several, and the engine reads only one of them.
        let sent: Vec<(String, &Value)> = data.0.iter().map(|(name, value)| (name.to_lowercase(), value)).collect();
        let field = |name: &str| declared.declared().find(|field| field.name.eq_ignore_ascii_case(name));
        // Engines read fields in lower case and ignore null.
        if self.required.iter().any(|name| data.get(name).is_none_or(|value| field(name).is_some_and(|field| is_empty(field, value)))) {
            return false;
        }
        if sent.is_empty() {
            return true;
        }
        if self.denied.contains_key("*") {
            return false;
        }
        let matches = |matcher: fn(&[Value], &Value) -> bool, name: &str, values: &[Value], value: &Value| {
            let typed = || in_type(field(name)?, values, value);
            matcher(values, value) || typed().is_some_and(|(values, value)| matcher(&values, &value))
        };
        let is_denied =
            |(name, value): &(String, &Value)| self.denied.get(name).is_some_and(|values| matches(matches_any, name, values, value));
        if sent.iter().any(is_denied) {
            return false;
        }
        if self.allowed.is_empty() {
            return true;
        }
        let is_open = self.allowed.contains_key("*");
        sent.iter().all(|(name, value)| match self.allowed.get(name) {
            Some(values) => matches(matches_all, name, values, value),
            None => is_open,
        })
    }

    pub(super) fn admits_any_fields(&self) -> bool {
        self.required.is_empty() && self.denied.is_empty() && self.allowed.is_empty()
    }
}

/// Reports whether a handler reads `value` as empty, and so may use the default of `field`.
fn is_empty(field: &Field, value: &Value) -> bool {
    let is_blank = |value: &Value| value.as_str().is_some_and(|text| text.trim().is_empty());
    is_blank(value)
        || match field.convert(value) {
            Some(Value::Array(elements)) => elements.iter().all(is_blank),
            Some(Value::Object(members)) => members.is_empty(),
            _ => false,
        }
}

/// Converts a rule's `values` and the request's `value` as the handler converts `field`. Those of a rule for a list are its elements.
fn in_type(field: &Field, values: &[Value], value: &Value) -> Option<(Vec<Value>, Value)> {
    let convert = |listed: &Value| match field.field_type {
        FieldType::List if !listed.is_array() => Field::new(field.name, FieldType::Text, "").convert(listed),
        _ => field.convert(listed),
    };
    let converted = values.iter().map(|listed| convert(listed).unwrap_or_else(|| listed.clone()));
    Some((converted.collect(), field.convert(value)?))
}

/// Splits a text as handlers split lists. A handler may split a field of any type, so rules treat every text as a list.
fn parts(text: &str) -> impl Iterator<Item = Value> {
    text.split(',').map(|part| Value::from(part.trim()))
}

/// Reports whether `value` is in `values`, ignoring case, or is a list with such an element.
fn matches_any(values: &[Value], value: &Value) -> bool {
    let is_one = |value: &Value| values.iter().any(|denied| is_like(denied, value, str::to_lowercase));
    values.is_empty()
        || is_one(value)
        || match value {
            Value::Array(list) => list.iter().any(|element| matches_any(values, element)),
            Value::String(text) => parts(text).any(|part| is_one(&part)),
            _ => false,
        }
}

/// Reports whether `value` is in `values`, or is a list of such elements only. A pattern with a comma is for the complete text.
fn matches_all(values: &[Value], value: &Value) -> bool {
    let is_one = |value: &Value| values.iter().any(|allowed| is_like(allowed, value, str::to_owned));
    let has_comma = |allowed: &&Value| allowed.as_str().is_some_and(|pattern| pattern.contains(','));
    values.is_empty()
        || values.contains(value)
        || values.iter().filter(has_comma).any(|allowed| is_like(allowed, value, str::to_owned))
        || match value {
            Value::Array(list) => list.iter().all(|element| matches_all(values, element)),
            Value::String(text) => parts(text).all(|part| is_one(&part)),
            value => is_one(value),
        }
}

fn is_like(existing: &Value, value: &Value, fold: impl Fn(&str) -> String) -> bool {
    match (existing, value) {
        (Value::String(pattern), Value::String(text)) => glob(&fold(pattern), &fold(text)),
        (existing, value) => existing == value,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn values(value: Value) -> Values {
        let object = value.as_object().unwrap();
        object.iter().map(|(name, list)| (name.clone(), list.as_array().unwrap().clone())).collect()
    }

    #[track_caller]
    fn check(allowed: Value, denied: Value, required: &[&str], sent: Value, expected: bool) {
        let constraints = Constraints {
            allowed: values(allowed.clone()),
            denied: values(denied.clone()),
            required: required.iter().map(|name| (*name).to_owned()).collect(),
            ..Constraints::default()
        };
        let data = FieldData(sent.as_object().unwrap().clone());
        assert_eq!(constraints.admit_fields(&data, Fields::Any), expected, "{allowed} {denied} {required:?} {sent}");
    }

    #[test]
    fn of_two_policies_the_one_that_demands_wrapping_counts() {
        let (free, wrapped) = (Constraints::default(), Constraints { min_wrapping_ttl: Ttl(60), ..Constraints::default() });
        for (first, second) in [(&free, &wrapped), (&wrapped, &free)] {
            let mut both = first.clone();
            both.merge(second);
            assert!(!both.admit_wrapping(None) && both.admit_wrapping(Some(Ttl(60))));
        }
    }

    #[test]
    fn fields_are_constrained_as_documented() {
        check(json!({}), json!({}), &[], json!({"a": 1}), true);
        check(json!({}), json!({}), &["a"], json!({}), false);
        check(json!({}), json!({}), &["a"], json!({"A": 1}), false);
        check(json!({}), json!({}), &["a"], json!({"a": null}), false);
        check(json!({"a": []}), json!({}), &[], json!({}), true);
        check(json!({"a": []}), json!({}), &[], json!({"a": "x"}), true);
        check(json!({"a": []}), json!({}), &[], json!({"b": "x"}), false);
        check(json!({"a": ["x", "y*"]}), json!({}), &[], json!({"a": "yes"}), true);
        check(json!({"a": ["x", "y*"]}), json!({}), &[], json!({"a": "z"}), false);
        check(json!({"a": ["x"], "*": []}), json!({}), &[], json!({"b": 1}), true);
        check(json!({"a": ["x"], "*": []}), json!({}), &[], json!({"a": "z"}), false);
        check(json!({"a": [1, true]}), json!({}), &[], json!({"a": true}), true);
        check(json!({"a": [1]}), json!({}), &[], json!({"a": 2}), false);
        check(json!({"a": ["x", "y"]}), json!({}), &[], json!({"a": ["x", "y"]}), true);
        check(json!({"a": ["x", "y"]}), json!({}), &[], json!({"a": ["x", "z"]}), false);
        check(json!({}), json!({"*": []}), &[], json!({"a": 1}), false);
        check(json!({}), json!({"*": []}), &[], json!({}), true);
        check(json!({}), json!({"a": []}), &[], json!({"a": 1}), false);
        check(json!({}), json!({"a": ["bad"]}), &[], json!({"a": "good"}), true);
        check(json!({}), json!({"a": ["bad"]}), &[], json!({"a": ["good", "bad"]}), false);
        check(json!({"*": []}), json!({"a": []}), &[], json!({"A": 1}), false);
        check(json!({"a": ["x"]}), json!({}), &[], json!({"a": "z", "A": "x"}), false);
        check(json!({"policies": ["x*"]}), json!({}), &[], json!({"policies": "x1, x2"}), true);
        check(json!({"policies": ["x*"]}), json!({}), &[], json!({"policies": "x1,y"}), false);
        check(json!({"policies": ["x*"]}), json!({}), &[], json!({"policies": ["x1,y"]}), false);
        check(json!({"a": ["x*"]}), json!({}), &[], json!({"a": "x1,y"}), false);
        check(json!({"a": ["cn=*,o=x"]}), json!({}), &[], json!({"a": "cn=ann,o=x"}), true);
        for value in [json!("BAD"), json!(" bad"), json!("good,bad"), json!(["good", "x,Bad,"])] {
            check(json!({}), json!({"token_policies": ["bad"]}), &[], json!({"token_policies": value}), false);
        }
        check(json!({}), json!({"a": ["bad"]}), &[], json!({"a": "good,bad"}), false);
        check(json!({}), json!({"a": ["bad"]}), &[], json!({"a": "bad", "A": "good"}), false);
    }

    #[test]
    fn values_are_compared_in_the_declared_type() {
        const FIELDS: &[Field] = &[
            Field::new("flag", FieldType::Flag, ""),
            Field::new("count", FieldType::Integer, ""),
            Field::new("ttl", FieldType::Duration, ""),
            Field::new("text", FieldType::Text, ""),
            Field::new("list", FieldType::List, ""),
            Field::new("map", FieldType::Map, ""),
        ];
        for (name, forms, other) in [
            ("flag", json!([true, "true", "T", " 1", 1]), json!("false")),
            ("count", json!([5, "5", "05", "+5"]), json!("6")),
            ("ttl", json!(["1h", 3600, "3600", "60m"]), json!("1m")),
            ("text", json!([5, "5"]), json!(6)),
            ("list", json!([5, "5", [5], ["5"]]), json!([6])),
            ("map", json!([{ "a": 1 }, { "a": "1" }, "a=1", ["a=1"]]), json!("a=2")),
        ] {
            let admits = |constraints: &Constraints, value: &Value| {
                constraints.admit_fields(&FieldData(coffer_types::object(json!({ name: value }))), Fields::Typed(&[FIELDS]))
            };
            let forms = forms.as_array().unwrap();
            for listed in &forms[..2] {
                let denying = Constraints { denied: values(json!({ name: [listed] })), ..Constraints::default() };
                let allowing = Constraints { allowed: values(json!({ name: [listed] })), ..Constraints::default() };
                for sent in forms.iter().filter(|sent| name != "list" || !sent.is_number()) {
                    assert!(!admits(&denying, sent) && admits(&allowing, sent), "{name}: {listed} and {sent}");
                }
                assert!(admits(&denying, &other) && !admits(&allowing, &other), "{name}: {listed} and {other}");
            }
        }
    }

    #[test]
    fn a_required_field_is_not_empty_in_its_declared_type() {
        for (field_type, empty, present) in [
            (FieldType::List, json!([null, "", ",", " , ", [], [""]]), json!(["a", ["a"], ["", "a"]])),
            (FieldType::Text, json!([null, "", " "]), json!([",", 0])),
            (FieldType::Map, json!([{}, []]), json!([{ "a": "" }])),
            (FieldType::Duration, json!([""]), json!([0, "1h"])),
            (FieldType::Flag, json!([""]), json!([false])),
        ] {
            let fields = Fields::Typed(Vec::leak(vec![&*Vec::leak(vec![Field::new("a", field_type, "")])]));
            let constraints = Constraints { required: vec!["a".to_owned()], ..Constraints::default() };
            for (values, expected) in [(empty, false), (present, true)] {
                for value in values.as_array().unwrap() {
                    let data = FieldData(coffer_types::object(json!({ "a": value })));
                    assert_eq!(constraints.admit_fields(&data, fields), expected, "{field_type:?} {value}");
                }
            }
        }
        check(json!({}), json!({}), &["a"], json!({"a": ""}), true);
    }

    #[test]
    fn wrapping_ttls_are_bounds() {
        let constraints = |min, max| Constraints { min_wrapping_ttl: Ttl(min), max_wrapping_ttl: Ttl(max), ..Constraints::default() };
        assert!(constraints(0, 0).admit_wrapping(None));
        assert!(constraints(0, 0).admit_wrapping(Some(Ttl(5))));
        assert!(!constraints(1, 0).admit_wrapping(None));
        assert!(!constraints(0, 9).admit_wrapping(None));
        assert!(constraints(5, 9).admit_wrapping(Some(Ttl(5))) && constraints(5, 9).admit_wrapping(Some(Ttl(9))));
        assert!(!constraints(5, 9).admit_wrapping(Some(Ttl(4))) && !constraints(5, 9).admit_wrapping(Some(Ttl(10))));
    }

    #[test]
    fn merging_takes_the_union_and_the_smallest_bounds() {
        let mut one = Constraints { allowed: values(json!({"a": ["x"], "b": ["x"]})), max_wrapping_ttl: Ttl(9), ..Constraints::default() };
        let two = Constraints { allowed: values(json!({"a": ["y"], "b": []})), max_wrapping_ttl: Ttl(5), ..Constraints::default() };
        one.merge(&two);
        assert_eq!(one.allowed, values(json!({"a": ["x", "y"], "b": []})));
        assert_eq!(one.max_wrapping_ttl, Ttl(5));
    }
}
