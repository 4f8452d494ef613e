//! Prints a call instead of sending it: as a `curl` command, or as the policy that permits it.
//!
//! Not here: the decision (`client`).

use serde_json::Value;

use super::call::ApiCall;
use coffer_types::sudo;

/// Output instead of the call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OutputOnly {
    /// The `curl` command.
    Curl,
    Policy,
}

/// Returns the `curl` command for a call. The command runs `program` to get the token.
pub fn curl(call: &ApiCall, url: &str, headers: &[(String, String)], skips_verify: bool, program: &str) -> String {
    let mut line = "curl".to_owned();
    if skips_verify {
        line.push_str(" --insecure");
    }
    if call.method != "GET" {
        line.push_str(&format!(" -X {}", call.method));
    }
    line.push_str(" -H \"X-Vault-Request: true\"");
    line.push_str(&format!(" -H \"X-Vault-Token: $({program} print token)\""));
    for (name, value) in headers {
        line.push_str(&format!(" -H {}", quoted(&format!("{name}: {value}"))));
    }
    if let Some(body) = call.body_text() {
        line.push_str(&format!(" -d {}", single_quoted(&body)));
    }
    let is_plain = url.chars().all(|c| c.is_ascii_alphanumeric() || "-_.~/:%@+,=".contains(c));
    format!("{line} {}", if is_plain { url.to_owned() } else { quoted(url) })
}

/// Quotes a word for a shell: in double quotes, unless the shell would interpret the contents.
pub fn quoted(text: &str) -> String {
    if text.contains(['"', '$', '`', '\\', '!']) { single_quoted(text) } else { format!("\"{text}\"") }
}

fn single_quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "'\"'\"'"))
}

/// Returns the policy that permits a call.
pub fn policy(call: &ApiCall) -> String {
    let is_list = call.query.iter().any(|(name, value)| name == "list" && value == "true");
    let mut capabilities = match call.method {
        "GET" if is_list => vec!["list"],
        "GET" => vec!["read"],
        "PATCH" => vec!["patch"],
        "DELETE" => vec!["delete"],
        _ => vec!["create", "update"],
    };
    if sudo::requires_sudo(&call.path) {
        capabilities.push("sudo");
    }
    let list: Vec<String> = capabilities.iter().map(|capability| format!("{capability:?}")).collect();
    format!("path {} {{\n  capabilities = [{}]\n}}", Value::from(call.path.as_str()), list.join(", "))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn calls_are_printed_as_curl_command() {
        let call = ApiCall::put("auth/token/create", json!({"ttl": "1h'"}));
        let line = curl(&call, "https://127.0.0.1:8200/v1/auth/token/create", &[], false, "vault");
        assert_eq!(
            line,
            "curl -X PUT -H \"X-Vault-Request: true\" -H \"X-Vault-Token: $(vault print token)\" -d '{\"ttl\":\"1h'\"'\"'\"}' \
             https://127.0.0.1:8200/v1/auth/token/create"
        );
    }

    #[test]
    fn shells_execute_nothing_in_printed_calls() {
        for (path, expected) in [
            ("a,b:c=d@e+f%20g", "http://h/a,b:c=d@e+f%20g"),
            ("a;id", "\"http://h/a;id\""),
            ("x?list=true&a=b", "\"http://h/x?list=true&a=b\""),
            ("$HOME", "'http://h/$HOME'"),
            ("$(id)'", "'http://h/$(id)'\"'\"''"),
        ] {
            let line = curl(&ApiCall::get(""), &format!("http://h/{path}"), &[], false, "vault");
            assert!(line.ends_with(&format!("print token)\" {expected}")), "{line}");
        }
        let headers = ["team", "`id`", "a\"b"].map(|value| ("X".to_owned(), value.to_owned()));
        let line = curl(&ApiCall::get(""), "http://h", &headers, false, "vault");
        assert!(line.contains(" -H \"X: team\" -H 'X: `id`' -H 'X: a\"b' "), "{line}");
    }

    #[test]
    fn calls_are_printed_as_policy() {
        assert_eq!(policy(&ApiCall::put("secret/x", json!({}))), "path \"secret/x\" {\n  capabilities = [\"create\", \"update\"]\n}");
        assert_eq!(policy(&ApiCall::list("secret/x")), "path \"secret/x\" {\n  capabilities = [\"list\"]\n}");
        assert_eq!(
            policy(&ApiCall::put("sys/audit/f", json!({}))),
            "path \"sys/audit/f\" {\n  capabilities = [\"create\", \"update\", \"sudo\"]\n}"
        );
    }
}
