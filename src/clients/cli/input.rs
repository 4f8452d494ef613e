//! Data in arguments: `k=v`, `k=@file`, `k=\@literal`, `k=-`, `-` and `@file`; and text files.
//!
//! Values are texts; only JSON can contain numbers and booleans. Standard input can be read once. `=` has priority over `@`, so that keys
//! may begin with `@`.
//! Not here: flags (`args`).

use std::io::Read;

use serde_json::{Map, Value};

use super::failure::Failure;
use super::output::digits;
use coffer_types::{json_object, text};

/// Above the largest request that a server accepts by default.
const INPUT_BYTES_MAX: u64 = 64 << 20;

/// Parses key-value arguments into a JSON object.
///
/// # Errors
/// If an argument is invalid or cannot be read, or uses standard input a second time.
pub fn data(args: &[String], stdin: &mut dyn Read) -> Result<Map<String, Value>, Failure> {
    let mut members = Map::new();
    let mut stdin = Some(stdin);
    for arg in args {
        let invalid = |reason: String| Failure::local(format!("Failed to parse K=V data: invalid key/value pair {arg:?}: {reason}"));
        let Some((key, value)) = arg.split_once('=') else {
            let json = match arg.strip_prefix('@') {
                Some(path) => read_file(path),
                None if arg == "-" => read_all(&mut stdin),
                None => Err("format must be key=value".to_owned()),
            };
            merge(&mut members, &json.map_err(invalid)?).map_err(invalid)?;
            continue;
        };
        let value = if value == "-" {
            read_all(&mut stdin).map_err(invalid)?
        } else if let Some(path) = value.strip_prefix('@') {
            read_file(path).map_err(|error| invalid(format!("error reading file: {error}")))?
        } else if value.starts_with("\\@") {
            value[1..].to_owned()
        } else {
            value.to_owned()
        };
        add(&mut members, key, Value::String(value));
    }
    Ok(members)
}

/// Parses key-value arguments as query parameters: all values are texts, and repeated keys stay separate.
///
/// # Errors
/// See [`data`].
pub fn query(args: &[String], stdin: &mut dyn Read) -> Result<Vec<(String, String)>, Failure> {
    let mut parameters = Vec::new();
    for (key, value) in data(args, stdin)? {
        match value {
            Value::Array(values) => parameters.extend(values.into_iter().map(|value| (key.clone(), plain(&value)))),
            value => parameters.push((key, plain(&value))),
        }
    }
    Ok(parameters)
}

fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| digits::in_json(&value.to_string()), |text| digits::of(text).unwrap_or(text).to_owned())
}

fn add(members: &mut Map<String, Value>, key: &str, value: Value) {
    match members.get_mut(key) {
        None => {
            members.insert(key.to_owned(), value);
        }
        Some(Value::Array(several)) => several.push(value),
        Some(first) => *first = Value::Array(vec![first.take(), value]),
    }
}

fn merge(members: &mut Map<String, Value>, text: &str) -> Result<(), String> {
    if text.trim().is_empty() {
        return Err("expected JSON, but the input is empty".to_owned());
    }
    match serde_json::from_str(text) {
        Ok(Value::Object(_)) => {
            // Use the server's parser, so that no digit and no duplicate key is lost.
            let object = json_object::parse(text.as_bytes()).map_err(|error| error.to_string())?;
            members.extend(digits::marked(text.as_bytes(), object));
            Ok(())
        }
        Ok(_) => Err("the JSON is not an object".to_owned()),
        Err(error) => Err(text::explain_unparsable(text, error.line()).unwrap_or_else(|| error.to_string())),
    }
}

fn read_all(stdin: &mut Option<&mut dyn Read>) -> Result<String, String> {
    read_text(stdin.take().ok_or_else(|| "stdin already consumed".to_owned())?)
}

/// Reads all text of `source`.
pub fn read_text(source: &mut dyn Read) -> Result<String, String> {
    text::decode(read_bounded(source).map_err(|error| error.to_string())?).map_err(|error| error.to_string())
}

fn read_bounded(source: &mut dyn Read) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if source.take(INPUT_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > INPUT_BYTES_MAX {
        return Err(std::io::Error::other(format!("the input is larger than the limit of {} MiB", INPUT_BYTES_MAX >> 20)));
    }
    Ok(bytes)
}

/// Reads a file. Errors have Go's texts.
pub fn read_bytes(path: &str) -> Result<Vec<u8>, String> {
    std::fs::File::open(path).and_then(|mut file| read_bounded(&mut file)).map_err(|error| match error.kind() {
        std::io::ErrorKind::NotFound => format!("open {path}: no such file or directory"),
        std::io::ErrorKind::PermissionDenied => format!("open {path}: permission denied"),
        _ => format!("open {path}: {error}"),
    })
}

/// Reads a text file. Errors have Go's texts.
pub fn read_file(path: &str) -> Result<String, String> {
    text::decode(read_bytes(path)?).map_err(|error| format!("{path}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(args: &[&str], stdin: &str, expected: &str) {
        let args: Vec<String> = args.iter().map(|&arg| arg.to_owned()).collect();
        let result = match data(&args, &mut stdin.as_bytes()) {
            Ok(members) => Value::Object(members).to_string(),
            Err(failure) => failure.text,
        };
        assert_eq!(result, expected, "{args:?}");
    }

    #[test]
    fn parses_all_forms_of_input() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("v");
        std::fs::write(&file, "line\n").unwrap();
        let json = folder.path().join("j");
        std::fs::write(&json, r#"{"n":1}"#).unwrap();
        check(&["a=b", "c=d=e", "empty="], "", r#"{"a":"b","c":"d=e","empty":""}"#);
        check(&["a=1", "a=2", "a=3"], "", r#"{"a":["1","2","3"]}"#);
        check(&["a=\\@x"], "", r#"{"a":"@x"}"#);
        check(&["a=\u{feff}x"], "", "{\"a\":\"\u{feff}x\"}");
        check(&["a=-"], "in\n", r#"{"a":"in\n"}"#);
        check(&["-"], r#"{"n":1,"b":true}"#, r#"{"n":1,"b":true}"#);
        check(&[&format!("a=@{}", file.display())], "", r#"{"a":"line\n"}"#);
        check(&[&format!("@{}", json.display()), "k=v"], "", r#"{"n":1,"k":"v"}"#);
        check(&["@home=b", "-=c"], "", r#"{"@home":"b","-":"c"}"#);
    }

    #[test]
    fn files_may_have_byte_order_marks_and_other_encodings() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("v");
        let (json, value) = (format!("@{}", file.display()), format!("a=@{}", file.display()));
        let wide: Vec<u8> = "\u{feff}{\"a\": \"ü\"}\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in ["\u{feff}{\"a\": \"ü\"}".as_bytes(), b"{\r\"a\":\r\"\xc3\xbc\"}\r", &wide] {
            std::fs::write(&file, bytes).unwrap();
            check(&[&json], "", r#"{"a":"ü"}"#);
        }
        std::fs::write(&file, "\u{feff}-----BEGIN\r\n").unwrap();
        check(&[&value], "", r#"{"a":"-----BEGIN\r\n"}"#);
        for (bytes, why) in [
            (&b"{\"a\":\n\"M\xfcller\"}"[..], "line 2 is not UTF-8"),
            (b"```json\n{}\n```\n", "this is Markdown"),
            (b"\r\n", "the input is empty"),
            (b"{\0", "UTF-16 without a byte-order mark"),
            (b"{\"a\": 1, \"a\": 2}", "duplicate"),
            (b"{\"id\": 123456789012345678901234567890}", "more than 64 bits"),
        ] {
            std::fs::write(&file, bytes).unwrap();
            let error = data(std::slice::from_ref(&json), &mut std::io::empty()).unwrap_err().text;
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn errors_name_the_argument() {
        check(&["b"], "", "Failed to parse K=V data: invalid key/value pair \"b\": format must be key=value");
        check(&["a=-", "b=-"], "x", "Failed to parse K=V data: invalid key/value pair \"b=-\": stdin already consumed");
        check(&["-"], "", "Failed to parse K=V data: invalid key/value pair \"-\": expected JSON, but the input is empty");
        check(
            &["a=@/no/such/file"],
            "",
            "Failed to parse K=V data: invalid key/value pair \"a=@/no/such/file\": error reading file: open /no/such/file: no such file or directory",
        );
    }
}
