//! Reduces a response to what both servers must agree on: its values, without order, empty values and random ids.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex::{Captures, Regex};
use serde_json::Value;

use super::documents;
use super::timeline::Timeline;

/// Seconds by which times and TTLs may differ. Small numbers are counters, and must be equal.
const TOLERANCE: u64 = 10;
const COUNTER_MAX: i64 = 100;

static RANDOM_ID: LazyLock<Regex> = LazyLock::new(|| {
    let uuid = r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}";
    let serial_number = r"[0-9a-f]{2}([:-][0-9a-f]{2}){15,}";
    Regex::new(&format!(r"{uuid}|{serial_number}|hv[sb]\.[\w.-]+|\w+_[0-9a-f]{{8}}(\.root)?\b|\b[A-Za-z0-9]{{24}}\b")).unwrap()
});

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fact {
    Number(i64),
    Text(String),
    /// Unix time, with the request during which it passed, if the [`Timeline`] has one.
    Time(i64, Option<usize>),
}

impl Fact {
    fn agrees_with(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Number(one), Self::Number(other)) if *one.min(other) > COUNTER_MAX => one.abs_diff(*other) <= TOLERANCE,
            (Self::Time(_, Some(one)), Self::Time(_, Some(other))) => one == other,
            (Self::Time(one, _), Self::Time(other, _)) => one.abs_diff(*other) <= TOLERANCE,
            _ => self == other,
        }
    }
}

/// Values by JSON pointer. The elements of a list have the pointer of the list.
pub struct Facts<'a> {
    values: BTreeMap<String, Vec<Fact>>,
    /// Names of the ids that earlier responses had.
    names: &'a BTreeMap<String, String>,
    random: &'a [Regex],
    timeline: &'a Timeline,
}

impl<'a> Facts<'a> {
    pub fn new(response: &Value, names: &'a BTreeMap<String, String>, random: &'a [Regex], timeline: &'a Timeline) -> Self {
        let mut facts = Self { values: BTreeMap::new(), names, random, timeline };
        let of_oidc = ["expires_in", "groups", "id_token", "state", "sub"];
        for field in ["auth", "data", "lease_duration", "lease_id", "renewable", "wrap_info"].into_iter().chain(of_oidc) {
            facts.add(&format!("/{field}"), &response[field]);
        }
        facts.values.values_mut().for_each(|values| values.sort());
        facts
    }

    fn mask(&self, text: &str) -> String {
        RANDOM_ID.replace_all(text, |id: &Captures<'_>| self.names.get(&id[0]).map_or("ID", String::as_str)).into_owned()
    }

    fn add(&mut self, pointer: &str, value: &Value) {
        let fact = match value {
            Value::Object(fields) => {
                return fields.iter().for_each(|(name, field)| self.add(&format!("{pointer}/{}", self.mask(name)), field));
            }
            Value::Array(elements) => return elements.iter().for_each(|element| self.add(pointer, element)),
            Value::Null | Value::Bool(false) => return,
            _ if value == "" || value == 0 || value == "0001-01-01T00:00:00Z" => return,
            _ if self.random.iter().any(|pattern| pattern.is_match(pointer)) => Fact::Text("RANDOM".to_owned()),
            Value::String(text) => match (documents::decode(text), text.parse::<jiff::Timestamp>()) {
                (Some(document), _) => return self.add(pointer, &document),
                (None, Ok(time)) => Fact::Time(time.as_second(), self.timeline.request_at(time)),
                (None, Err(_)) => Fact::Text(self.mask(text)),
            },
            other => other.as_i64().map_or_else(|| Fact::Text(other.to_string()), Fact::Number),
        };
        self.values.entry(pointer.to_owned()).or_default().push(fact);
    }

    fn at(&self, pointer: &str) -> &[Fact] {
        self.values.get(pointer).map_or(&[], Vec::as_slice)
    }

    fn text_at(&self, pointer: &str) -> String {
        let texts = self.at(pointer).iter().map(|fact| match fact {
            Fact::Number(number) | Fact::Time(number, None) => number.to_string(),
            Fact::Time(_, Some(request)) => format!("time of request {request}"),
            Fact::Text(text) => format!("{text:?}"),
        });
        format!("[{}]", texts.collect::<Vec<_>>().join(","))
    }

    /// Returns a line for each field that differs.
    pub fn compare(vault: &Self, coffer: &Self) -> Vec<String> {
        let mut pointers: BTreeSet<&String> = vault.values.keys().chain(coffer.values.keys()).collect();
        pointers.retain(|pointer| {
            let (expected, actual) = (vault.at(pointer), coffer.at(pointer));
            expected.len() != actual.len() || !expected.iter().zip(actual).all(|(expected, actual)| expected.agrees_with(actual))
        });
        pointers.iter().map(|pointer| format!("{pointer}: Vault {}, Coffer {}", vault.text_at(pointer), coffer.text_at(pointer))).collect()
    }
}

#[test]
fn effects_differ_but_ids_order_and_delays_do_not() {
    use serde_json::json;

    let names = BTreeMap::from([("hvs.a".to_owned(), "$t1".to_owned())]);
    let timeline = Timeline::default();
    let facts = |data| Facts::new(&json!({ "data": data }), &names, &[], &timeline);
    let vault = facts(json!({"id": "hvs.b", "policies": ["a", "b"], "ttl": 3600, "uses": 2, "meta": null}));
    assert_eq!(Facts::compare(&vault, &facts(json!({"id": "hvs.c", "policies": ["b", "a"], "ttl": 3598, "uses": 2}))), [""; 0]);
    let other = facts(json!({"id": "hvs.a", "policies": ["a"], "ttl": 3570, "uses": 1, "meta": {"a": "b"}}));
    assert_eq!(Facts::compare(&vault, &other).len(), 5);
}
