//! Statements that operators write, with placeholders for values: `CREATE ROLE "{{name}}" …`.

use std::borrow::Cow;

use serde_json::Value;

use super::plugin::DatabaseError;
use coffer_sdk::{EngineError, FieldData, base64};
use coffer_types::Secret;

/// Reads a field with statements: a list, or one text. Unlike other lists it is not split at commas, which SQL is full of.
pub(super) fn read(data: &FieldData, field: &str) -> Result<Option<Vec<String>>, EngineError> {
    let failure = || EngineError::invalid(format!("{field} must be a list of statements"));
    let Some(value) = data.get(field) else { return Ok(None) };
    let statements = match value {
        Value::String(one) => vec![one.clone()],
        Value::Array(all) => all.iter().map(|one| one.as_str().map(str::to_owned).ok_or_else(failure)).collect::<Result<_, _>>()?,
        _ => return Err(failure()),
    };
    // No statement begins like that.
    if statements.iter().map(|text| decode(text)).any(|text| text.trim_start().starts_with('[') && json_list(&text).is_none()) {
        return Err(EngineError::invalid(format!("{field} is no list of texts in JSON, though it begins with [")));
    }
    Ok(Some(statements.into_iter().filter(|one| !one.trim().is_empty()).collect()))
}

/// Returns the text itself, or what it is the base64 of.
pub(super) fn decode(text: &str) -> Cow<'_, str> {
    let is_plain = |decoded: &String| !decoded.contains(|c: char| c.is_control() && !c.is_whitespace());
    let decoded = base64::decode(text.trim()).ok().and_then(|bytes| String::from_utf8(bytes).ok()).filter(is_plain);
    decoded.map_or(Cow::Borrowed(text), Cow::Owned)
}

fn json_list(text: &str) -> Option<Vec<String>> {
    serde_json::from_str(text).ok()
}

/// Returns the statements that a text holds, in any of the forms that Vault documents: plain, as a list in JSON, or either of them in base64.
pub(super) fn expand(text: &str) -> Vec<String> {
    let text = decode(text);
    json_list(&text).unwrap_or_else(|| vec![text.into_owned()])
}

/// Reports whether a literal has other characters beside the placeholder, as in `'{{password}} '`.
pub(super) fn alters_password(texts: &[String]) -> bool {
    const PLACEHOLDER: &str = "{{password}}";
    const QUOTES: [char; 2] = ['\'', '"'];
    let is_altered = |before: &str, after: &str| {
        // PostgreSQL's MD5 hash covers the password and the name.
        let is_hashed = before.to_lowercase().ends_with("md5('");
        let is_closed = after.trim_start_matches('\\').starts_with(QUOTES);
        match (before.ends_with(QUOTES), is_closed) {
            (true, true) => false,
            (true, false) => !is_hashed,
            (false, true) => true,
            (false, false) => before.trim_end().ends_with(QUOTES) && after.trim_start().starts_with(QUOTES),
        }
    };
    let mut statements = texts.iter().flat_map(|text| expand(text));
    statements.any(|text| text.match_indices(PLACEHOLDER).any(|(at, _)| is_altered(&text[..at], &text[at + PLACEHOLDER.len()..])))
}

/// Returns the statements of texts one by one: splits them at semicolons outside of quotes.
pub(super) fn split(texts: &[String]) -> Vec<String> {
    let mut statements = Vec::new();
    for text in texts.iter().flat_map(|text| expand(text)) {
        let mut quote = None;
        let is_end = |c: char| {
            match quote {
                None if c == '\'' || c == '"' => quote = Some(c),
                Some(open) if open == c => quote = None,
                _ => {}
            }
            c == ';' && quote.is_none()
        };
        statements.extend(text.split(is_end).map(str::trim).filter(|one| !one.is_empty()).map(str::to_owned));
    }
    statements
}

/// Returns an operator's statements, or the default.
pub(super) fn or_default(statements: &[String], usual: &str) -> Vec<String> {
    if statements.is_empty() { vec![usual.to_owned()] } else { statements.to_vec() }
}

/// Returns whether a value cannot end the quotes, of any kind, that a statement has around its placeholder.
pub(super) fn is_safe_in_quotes(value: &str) -> bool {
    let ends_dollar_quotes = value.contains("$$") || value.starts_with('$') || value.ends_with('$');
    !ends_dollar_quotes && !value.chars().any(|c| c.is_control() || "'\"`\\".contains(c))
}

/// Fills in the placeholders of a statement. Other texts in braces stay as they are.
pub(super) fn fill(statement: &str, values: &[(&str, &str)]) -> Result<Secret<String>, DatabaseError> {
    if let Some((name, _)) = values.iter().find(|(_, value)| !is_safe_in_quotes(value)) {
        return Err(DatabaseError::Settings(format!(
            "the {name} has quotes, dollar signs or a backslash, which a statement cannot contain"
        )));
    }
    let (mut text, mut rest) = (String::with_capacity(statement.len() + 128), statement);
    while let Some((before, after)) = rest.split_once("{{") {
        text.push_str(before);
        let place = after
            .split_once("}}")
            .and_then(|(name, behind)| values.iter().find(|(known, _)| *known == name.trim()).map(|(_, value)| (*value, behind)));
        let (value, behind) = place.unwrap_or(("{{", after));
        text.push_str(value);
        rest = behind;
    }
    text.push_str(rest);
    Ok(Secret::new(text))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn characters_beside_a_quoted_password_alter_it() {
        let alters = |literal: &str| alters_password(&[format!("ALTER ROLE \"a\" PASSWORD {literal}")]);
        for literal in ["' {{password}}'", "'{{password}}}'", "'${{password}}'", "' {{password}} '", "\"{{password}}!\""] {
            assert!(alters(literal), "{literal}");
        }
        for literal in ["N'{{password}}'", "''{{password}}''", r"\'{{password}}\'", "$${{password}}$$", "MD5('{{password}}{{name}}')"] {
            assert!(!alters(literal), "{literal}");
        }
    }

    #[track_caller]
    fn check(statement: &str, expected: &str) {
        let filled = fill(statement, &[("name", "v-a"), ("password", "{{name}}")]).unwrap();
        assert_eq!(filled.expose(), expected);
    }

    #[test]
    fn placeholders_are_replaced_once() {
        check("CREATE ROLE \"{{name}}\" PASSWORD '{{ password }}'", "CREATE ROLE \"v-a\" PASSWORD '{{name}}'");
        check("SELECT '{{1,2},{3,4}}', '{{name}}'", "SELECT '{{1,2},{3,4}}', 'v-a'");
        check("SELECT '{{other}}' {{", "SELECT '{{other}}' {{");
    }

    #[test]
    fn no_value_can_close_its_quotes() {
        for value in ["a'; DROP TABLE b; --", "a\"b", "a\\", "$$", "$a", "a\nb"] {
            let error = fill("'{{name}}'", &[("name", value)]).unwrap_err().to_string();
            assert!(error.contains("the name") && !error.contains(value), "{error}");
        }
    }

    #[test]
    fn a_statement_may_have_commas() {
        let data = |value| FieldData(serde_json::Map::from_iter([("s".to_owned(), value)]));
        assert_eq!(read(&data(json!("GRANT a, b")), "s").unwrap(), Some(vec!["GRANT a, b".to_owned()]));
        assert_eq!(read(&data(json!(["a,b", "", "c"])), "s").unwrap(), Some(vec!["a,b".to_owned(), "c".to_owned()]));
        assert_eq!(read(&data(json!(null)), "s").unwrap(), None);
        assert!(read(&data(json!([1])), "s").is_err() && read(&data(json!("[CREATE")), "s").is_err());
    }

    #[test]
    fn a_semicolon_in_quotes_ends_no_statement() {
        assert_eq!(split(&[r#"A 'x;''"'; B "y;";;"#.to_owned(), r#"["C; D"]"#.to_owned()]), [r#"A 'x;''"'"#, r#"B "y;""#, "C", "D"]);
    }

    #[test]
    fn statements_come_in_four_forms() {
        let list = r#"["CREATE a;", "GRANT b"]"#;
        assert_eq!(expand("CREATE a; GRANT b"), ["CREATE a; GRANT b"]);
        assert_eq!(expand(&base64::encode(b"CREATE a; GRANT b")), ["CREATE a; GRANT b"]);
        assert_eq!(expand(list), ["CREATE a;", "GRANT b"]);
        assert_eq!(expand(&base64::encode(list.as_bytes())), ["CREATE a;", "GRANT b"]);
        // Valid base64, but not of a text.
        assert_eq!(expand("COMMIT12"), ["COMMIT12"]);
    }
}
