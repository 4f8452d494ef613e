//! The backups in `tests/migrate`, and comparisons with what the API of their server returned.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use coffer_testkit::cluster::Node;
use coffer_testkit::{free_ports, wait_until};

/// Fields with another value: settings and times without an equivalent in Coffer, a default that OpenBao writes out, an older name, and an integer that it rounds.
const OTHER_FIELDS: &[&str] =
    &["big", "current_metadata_version", "namespace_id", "not_before_bound", "period", "revocation_signature_algorithm"];

pub fn sample(name: &str) -> String {
    format!("{}/tests/migrate/{name}", coffer_testkit::checkout().display())
}

pub fn json_of(name: &str) -> Value {
    serde_json::from_slice(&fs::read(sample(name)).unwrap()).unwrap()
}

pub fn shares(name: &str) -> Vec<String> {
    let keys = json_of(&format!("{name}.keys.json"));
    keys["shares_hex"].as_array().unwrap().iter().take(2).map(|key| key.as_str().unwrap().to_owned()).collect()
}

/// Writes a file with the unseal keys of a backup, and returns the flag for it.
pub fn keys_file(folder: &Path, name: &str) -> String {
    let path = folder.join(format!("{name}.txt"));
    fs::write(&path, shares(name).join("\n")).unwrap();
    format!("-keys-file={}", path.display())
}

/// Starts a cluster of one node, and moves a backup into it without accepting a loss.
pub fn moved(folder: &Path, name: &str, backup: &str) -> Node {
    let mut node = Node::new(folder, name, name, free_ports(), &[]);
    node.start();
    let (code, output) = node.coffer(&["operator", "migrate", &keys_file(folder, backup), &sample(&format!("{backup}.snap"))], &[]);
    assert_eq!(code, 0, "{output}");
    wait_until("the node is active", Duration::from_secs(30), || node.health() == 200);
    node
}

pub fn root_token(backup: &str) -> String {
    json_of(&format!("{backup}.keys.json"))["root_token"].as_str().unwrap().to_owned()
}

/// Returns the flag with a command that responds like the auto-unseal service of `transit-seal.snap`.
pub fn unwrap_command() -> String {
    let keys = json_of("transit-seal.keys.json");
    let [ciphertext, recovery_key, root_key] =
        ["recovery_key_ciphertext", "recovery_key_base64", "stored_keys_json"].map(|name| keys[name].as_str().unwrap());
    format!("-unwrap-command=case $(cat) in '{ciphertext}') echo '{recovery_key}';; *) echo '{root_key}';; esac")
}

#[track_caller]
pub fn data(node: &Node, path: &str, token: &str) -> Value {
    let (status, response) = node.get(path, token).unwrap();
    assert_eq!(status, 200, "{path}: {response}");
    response["data"].clone()
}

fn is_empty(value: &Value) -> bool {
    [json!([]), json!({}), json!(""), json!(0), json!(false), Value::Null].contains(value)
}

/// Checks that `actual` contains what the old server returned. Times are compared by millisecond.
#[track_caller]
pub fn check_equal(expected: &Value, actual: &Value, path: &str) {
    match (expected, actual) {
        (Value::Object(expected), Value::Object(_)) => {
            for (name, value) in expected.iter().filter(|(name, _)| !OTHER_FIELDS.contains(&name.as_str())) {
                check_equal(value, &actual[name], &format!("{path}.{name}"));
            }
        }
        (Value::Array(expected), Value::Array(actual)) if expected.len() == actual.len() => {
            expected.iter().zip(actual).for_each(|(expected, actual)| check_equal(expected, actual, path));
        }
        (one, Value::Null) | (Value::Null, one) if is_empty(one) => {}
        (Value::String(expected), Value::String(actual)) if expected.starts_with('2') && expected.ends_with('Z') && expected.len() > 20 => {
            let milliseconds =
                |time: &str| time.trim_end_matches('Z').chars().take(23).collect::<String>().trim_end_matches('0').to_owned();
            assert_eq!(milliseconds(expected), milliseconds(actual), "{path}");
        }
        _ => assert_eq!(expected, actual, "{path}"),
    }
}
