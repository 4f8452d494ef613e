//! `custom_response_headers`: lists of values, by status and name.

use serde_json::Value;

use super::ConfigError;
use coffer_config_file::Warnings;
use coffer_http::CustomHeaders;

/// Adds the headers of the stanza.
///
/// # Errors
/// The first invalid header.
pub fn read(headers: &mut CustomHeaders, warnings: &mut Warnings, file: &str, line: usize, stanza: &Value) -> Result<(), ConfigError> {
    let invalid = |text: &str| ConfigError::at(file, line, format!("custom_response_headers: {text}"));
    let malformed = || invalid(r#"expected lists of values by status, such as "default" = { "Pragma" = ["no-cache"] }"#);
    for (statuses, by_name) in members(stanza).ok_or_else(malformed)? {
        for (name, values) in members(by_name).ok_or_else(malformed)? {
            let values: Option<Vec<&str>> = values.as_array().and_then(|values| values.iter().map(Value::as_str).collect());
            let values = Vec::from_iter(values.ok_or_else(malformed)?.into_iter().map(str::trim).filter(|value| !value.is_empty()));
            if values.is_empty() || !headers.insert(statuses, name, &values.join("; ")).map_err(|text| invalid(&text))? {
                warnings.push(format!("custom_response_headers: {name} has no effect at {file}:{line}: it is empty or reserved"));
            }
        }
    }
    Ok(())
}

/// Returns the members of an object, or of a list of objects.
fn members(value: &Value) -> Option<Vec<(&String, &Value)>> {
    let objects = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    let objects: Option<Vec<_>> = objects.iter().map(Value::as_object).collect();
    Some(objects?.into_iter().flatten().collect())
}

#[cfg(test)]
mod tests {
    use super::super::{Config, SHAPE, read::merge};
    use super::*;
    use coffer_config_file::parse;

    fn load(text: &str) -> Result<(CustomHeaders, usize), ConfigError> {
        let mut config = Config::default();
        merge(&mut config, "c", &parse("c", text, &SHAPE)?)?;
        Ok((config.listeners.remove(0).custom_headers, config.warnings.len()))
    }

    #[test]
    fn all_notations_are_equivalent() {
        let hcl = |headers: &str| format!("listener \"tcp\" {{ tls_disable = true\ncustom_response_headers {headers} }}");
        let json = |headers: &str| format!(r#"{{"listener": {{"tcp": {{"tls_disable": true, "custom_response_headers": {headers}}}}}}}"#);
        let mut expected = CustomHeaders::default();
        expected.insert("4xx", "A", "b; c").unwrap();
        for text in [
            hcl(r#"{ "4xx" = { "A" = ["b", "c"] } }"#),
            hcl(r#""4xx" { A = ["b", "c"] }"#),
            json(r#"{"4xx": {"A": ["b", "c"]}}"#),
            json(r#"[{"4xx": [{"A": ["b", "c"]}]}]"#),
        ] {
            assert_eq!(load(&text), Ok((expected.clone(), 0)), "{text}");
        }
        assert_eq!(load(&hcl(r#"{ default { "X-Vault-A" = ["b"] "C" = [""] } }"#)), Ok((CustomHeaders::default(), 2)));
        for headers in [r#"{ "A" = ["b"] }"#, r#"{ default { "A" = "b" } }"#, r#"{ "soon" { "A" = ["b"] } }"#] {
            assert!(load(&hcl(headers)).unwrap_err().to_string().starts_with("c:2: custom_response_headers: "), "{headers}");
        }
    }
}
