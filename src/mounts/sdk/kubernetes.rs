//! Kubernetes label selectors (`LabelSelector`), for the auth method and the secrets engine `kubernetes`.

use std::collections::BTreeMap;

use serde::Deserialize;

/// Kubernetes labels.
pub type Labels = BTreeMap<String, String>;

/// Label selector: all conditions must match.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Selector {
    #[serde(default)]
    match_labels: Labels,
    #[serde(default)]
    match_expressions: Vec<Expression>,
}

#[derive(Deserialize)]
struct Expression {
    key: String,
    operator: Operator,
    #[serde(default)]
    values: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
enum Operator {
    In,
    NotIn,
    Exists,
    DoesNotExist,
}

impl Selector {
    /// Parses JSON or YAML. Returns `None` if the text is not a selector, or if the selector is empty, which would match everything.
    pub fn parse(text: &str) -> Option<Self> {
        let selector: Self = serde_yaml_ng::from_str(text).ok()?;
        let names_values = |one: &Expression| matches!(one.operator, Operator::In | Operator::NotIn) != one.values.is_empty();
        let says_something = !selector.match_labels.is_empty() || !selector.match_expressions.is_empty();
        (says_something && selector.match_expressions.iter().all(names_values)).then_some(selector)
    }

    /// Reports whether the selector matches these labels.
    pub fn selects(&self, labels: &Labels) -> bool {
        let holds = |one: &Expression| {
            let label = labels.get(&one.key);
            match one.operator {
                Operator::In => label.is_some_and(|label| one.values.contains(label)),
                Operator::NotIn => label.is_none_or(|label| !one.values.contains(label)),
                Operator::Exists => label.is_some(),
                Operator::DoesNotExist => label.is_none(),
            }
        };
        self.match_labels.iter().all(|(name, value)| labels.get(name) == Some(value)) && self.match_expressions.iter().all(holds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(selector: &str, expected: Option<bool>) {
        let labels = [("env", "prod"), ("team", "blue")].map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        assert_eq!(Selector::parse(selector).map(|selector| selector.selects(&labels)), expected, "{selector}");
    }

    #[test]
    fn a_label_selector_must_match_all_requirements() {
        check(r#"{"matchLabels": {"env": "prod"}}"#, Some(true));
        check("matchLabels:\n  env: prod\n  team: red\n", Some(false));
        check(r#"{"matchExpressions": [{"key": "env", "operator": "In", "values": ["dev", "prod"]}]}"#, Some(true));
        check(r#"{"matchExpressions": [{"key": "env", "operator": "NotIn", "values": ["prod"]}]}"#, Some(false));
        check(r#"{"matchExpressions": [{"key": "none", "operator": "NotIn", "values": ["prod"]}]}"#, Some(true));
        check(r#"{"matchExpressions": [{"key": "env", "operator": "Exists"}, {"key": "x", "operator": "DoesNotExist"}]}"#, Some(true));
        for wrong in ["x", "{}", "[]", "matchLabel: {a: b}", r#"{"matchExpressions": [{"key": "env", "operator": "In"}]}"#] {
            check(wrong, None);
        }
    }
}
