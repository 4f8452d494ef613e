//! YAML output: sorted names, lists without indentation, quotes only if required.
//!
//! Own implementation, because scripts depend on the quoting of Go's library: `"8"` and not `'8'`.

use serde_json::Value;

use super::digits;

/// Formats a value as a YAML document, without the last line end.
pub fn document(value: &Value) -> String {
    let mut out = String::new();
    match value {
        Value::Object(members) if !members.is_empty() => write(value, 0, &mut out),
        Value::Array(items) if !items.is_empty() => write(value, 0, &mut out),
        scalar => out.push_str(&inline(scalar, 0)),
    }
    out.trim_end_matches('\n').to_owned()
}

fn write(value: &Value, depth: usize, out: &mut String) {
    let margin = "  ".repeat(depth);
    match value {
        Value::Object(members) => {
            let mut names: Vec<&String> = members.keys().collect();
            names.sort();
            for key in names {
                out.push_str(&format!("{margin}{}:", name(key)));
                member(&members[key], depth, out);
            }
        }
        Value::Array(items) => {
            for item in items {
                out.push_str(&format!("{margin}-"));
                match item {
                    Value::Object(members) if !members.is_empty() => {
                        let mut nested = String::new();
                        write(item, depth + 1, &mut nested);
                        out.push(' ');
                        out.push_str(nested.trim_start_matches(' '));
                    }
                    Value::Array(inner) if !inner.is_empty() => {
                        let mut nested = String::new();
                        write(item, depth + 1, &mut nested);
                        out.push(' ');
                        out.push_str(nested.trim_start_matches(' '));
                    }
                    scalar => out.push_str(&format!(" {}\n", inline(scalar, depth + 1))),
                }
            }
        }
        scalar => out.push_str(&format!("{margin}{}\n", inline(scalar, depth))),
    }
}

fn member(value: &Value, depth: usize, out: &mut String) {
    match value {
        Value::Object(members) if !members.is_empty() => {
            out.push('\n');
            write(value, depth + 1, out);
        }
        Value::Array(items) if !items.is_empty() => {
            out.push('\n');
            write(value, depth, out);
        }
        scalar => out.push_str(&format!(" {}\n", inline(scalar, depth + 1))),
    }
}

fn inline(value: &Value, depth: usize) -> String {
    match value {
        Value::Null => "null".to_owned(),
        Value::String(content) => digits::of(content).map_or_else(|| text(content, depth), str::to_owned),
        Value::Object(_) => "{}".to_owned(),
        Value::Array(_) => "[]".to_owned(),
        other => other.to_string(),
    }
}

fn text(content: &str, depth: usize) -> String {
    if content.is_empty() || reads_as_another_type(content) || !content.chars().all(is_printed) {
        return quoted(content);
    }
    if content.contains('\n') {
        // Block style would lose blanks at the beginning and line ends at the end.
        if content.starts_with([' ', '\n'])
            || content.ends_with("\n\n")
            || content.lines().last().is_some_and(|line| line.trim().is_empty())
        {
            return quoted(content);
        }
        let mark = if content.ends_with('\n') { "|" } else { "|-" };
        let margin = "  ".repeat(depth.max(1));
        let lines: Vec<String> = content
            .trim_end_matches('\n')
            .lines()
            .map(|line| if line.is_empty() { String::new() } else { format!("{margin}{line}") })
            .collect();
        return format!("{mark}\n{}", lines.join("\n"));
    }
    if is_plain(content) { content.to_owned() } else { format!("'{}'", content.replace('\'', "''")) }
}

/// Formats the name of a member on one line.
fn name(content: &str) -> String {
    if content.contains('\n') { quoted(content) } else { text(content, 0) }
}

/// Reports whether a character can appear unescaped. Some parsers treat other line ends as blanks.
fn is_printed(c: char) -> bool {
    let is_other = c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}');
    c == '\n' || !is_other
}

/// Quotes text with JSON escapes, which are valid in YAML, and escapes additional characters.
fn quoted(content: &str) -> String {
    let json = serde_json::to_string(content).unwrap_or_default();
    json.chars().map(|c| if is_printed(c) { c.to_string() } else { format!("\\u{:04x}", u32::from(c)) }).collect()
}

/// Reports whether a parser could read the text as another type, such as a number, boolean or time. YAML 1.1 has more of these forms.
fn reads_as_another_type(content: &str) -> bool {
    const WORDS: &[&str] = &["null", "~", "true", "false", "yes", "no", "on", "off", "y", "n", "<<", "=", ".nan", ".inf", "-.inf", "+.inf"];
    let lower = content.to_ascii_lowercase();
    let digits = content.trim_start_matches(['-', '+']).replace('_', "");
    let is_number = digits.starts_with(|c: char| c.is_ascii_digit() || c == '.') && digits.parse::<f64>().is_ok();
    let is_radix =
        ["0x", "0o", "0b"].iter().any(|start| digits.strip_prefix(start).is_some_and(|rest| u64::from_str_radix(rest, 16).is_ok()));
    WORDS.contains(&lower.as_str()) || is_number || is_radix || is_sexagesimal(&digits) || is_time(content)
}

/// `12:30:45` is the base-60 number 45045.
fn is_sexagesimal(digits: &str) -> bool {
    let are_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let Some((first, rest)) = whole.split_once(':') else { return false };
    !first.is_empty() && are_digits(first) && are_digits(fraction) && rest.split(':').all(|part| part.parse::<u8>().is_ok_and(|n| n < 60))
}

/// A date such as `2026-11-25`, with an optional time: `2026-1-5 10:00:00`.
fn is_time(content: &str) -> bool {
    let (day, time) = content.split_once(['T', 't', ' ']).map_or((content, None), |(day, time)| (day, Some(time)));
    let mut parts = day.split('-').map(|part| if part.bytes().all(|byte| byte.is_ascii_digit()) { part.len() } else { 0 });
    let is_day = parts.next() == Some(4)
        && parts.next().is_some_and(|len| matches!(len, 1 | 2))
        && parts.next().is_some_and(|len| matches!(len, 1 | 2));
    is_day && parts.next().is_none() && time.is_none_or(|time| time.trim_start().starts_with(|c: char| c.is_ascii_digit()))
}

fn is_plain(content: &str) -> bool {
    let first = content.chars().next().unwrap_or(' ');
    let second_blank = content.chars().nth(1).is_none_or(|c| c == ' ');
    let bad_first = "#,[]{}&*!|>'\"%@`".contains(first) || (matches!(first, '-' | '?' | ':') && second_blank);
    !bad_first
        && !content.starts_with(' ')
        && !content.ends_with(' ')
        && !content.ends_with(':')
        && !content.contains(": ")
        && !content.contains(" #")
        && !content.starts_with("---")
        && !content.starts_with("...")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn documents_match_gos_library() {
        let value = json!({
            "t": 1, "n": 1, "empty": "", "list": ["default", "8"], "none": null, "map": {}, "yes": true,
            "time": "2026-11-25T00:20:46.683846135Z", "nested": {"dsn": "postgres://db1", "pool": "8", "l": [{"b": 1, "a": "x"}]},
            "text": "a\nb\n", "odd": "a: b", "kv/": "x"
        });
        let expected = "empty: \"\"\nkv/: x\nlist:\n- default\n- \"8\"\nmap: {}\n\"n\": 1\nnested:\n  dsn: postgres://db1\n  l:\n  - a: x\n    b: 1\n  pool: \"8\"\nnone: null\nodd: 'a: b'\nt: 1\ntext: |\n  a\n  b\ntime: \"2026-11-25T00:20:46.683846135Z\"\n\"yes\": true";
        assert_eq!(document(&value), expected);
        assert_eq!(document(&json!(["a", "b"])), "- a\n- b");
        assert_eq!(document(&json!({})), "{}");
    }

    #[test]
    fn documents_round_trip() {
        let value = json!({"a": "it's \"q\"", "b": "- x", "c": " lead", "d": "x\n\ny", "e": ["", "~", "0x1f", "1e3", "multi\nline"], "f": [[1, 2], {"k": {"z": []}}], "g": "\u{1b}[0m"});
        let back: Value = serde_yaml_ng::from_str(&document(&value)).unwrap();
        assert_eq!(back, value);
    }

    #[test]
    fn ambiguous_texts_are_quoted() {
        for (text, expected) in [
            ("12:30:45", "\"12:30:45\""),
            ("-190:20:30.15", "\"-190:20:30.15\""),
            ("2026-1-5 10:00:00", "\"2026-1-5 10:00:00\""),
            ("2026-11-25", "\"2026-11-25\""),
            ("=", "\"=\""),
            ("+.Inf", "\"+.Inf\""),
            ("a\u{2028}b\u{7f}\u{85}\u{9b}\u{feff}", "\"a\\u2028b\\u007f\\u0085\\u009b\\ufeff\""),
            ("127.0.0.1:8200", "127.0.0.1:8200"),
            ("1234-56-78-9", "1234-56-78-9"),
            ("2026-11-25 was a day", "2026-11-25 was a day"),
            ("12:30 h", "12:30 h"),
            ("😀 ü", "😀 ü"),
        ] {
            assert_eq!(document(&json!(text)), expected, "{text:?}");
        }
    }

    proptest::proptest! {
        #[test]
        fn any_text_round_trips(text in "[ -~\n\t\r\u{7f}-\u{a0}\u{2028}\u{2029}\u{feff}😀ü]{0,12}", name in "[ -~\n\u{85}]{0,6}") {
            let value = json!({ name: { "a": text, "b": [text, [text]] } });
            let back: Value = serde_yaml_ng::from_str(&format!("{}\n", document(&value))).unwrap();
            proptest::prop_assert_eq!(back, value);
        }
    }
}
