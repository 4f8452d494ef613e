//! Sources, conversions and the keys of `request`.

use serde_json::json;

use super::{PASSWORD, log, login, single};

const STANZAS: &str = r#"
initialize "skipped" {
  when = { eval_source = "env" eval_type = "bool" env_var = "UNSET" }
  request "a" { operation = "read" path = { eval_source = "file" eval_type = "string" path = "missing" } }
}
initialize "a" {
  request "kv" { operation = "create" path = "/sys/mounts/kv" data = { type = "kv" } }
  request "absent" { operation = "read" path = "kv/absent" }
  request "skipped" { operation = "update" path = "kv/skipped" data = { a = 1 } when = false }
  request "denied" { operation = "update" path = "kv/denied" data = { a = 1 } token = "" allow_failure = true }
  request "old" { operation = "update" path = "kv/old" data = { a = 1 } }
  request "delete" { operation = "delete" path = "kv/old" }
  request "root" { operation = "read" path = "auth/token/lookup-self" }
  request "wrapped" { operation = "list" path = "sys/policies/acl" headers = { X-Vault-Wrap-TTL = ["60"] } }
  request "login" {
    operation = "update" path = "auth/userpass/login/admin" token = ""
    data = { password = { eval_source = "request" eval_type = "string" initialize_name = "login" request_name = "user" field_selector = ["data", "password"] } }
  }
  request "admin" {
    operation = "read" path = "auth/token/lookup-self"
    token = { eval_source = "response" eval_type = "string" initialize_name = "a" response_name = "login" field_selector = ["auth", "client_token"] }
  }
  request "values" {
    operation = "update" path = "kv/values"
    data = {
      storage = "literal"
      root = { eval_source = "response" eval_type = "string" initialize_name = "a" response_name = "root" field_selector = ["data", "id"] }
      list = [{ eval_source = "env" eval_type = "int" env_var = "NUMBER" }, { eval_source = "env" eval_type = "[]string" env_var = "NUMBER" }]
      text = {
        eval_source = "template" eval_type = "string"
        template = "{{ .responses.a.admin.data.display_name | uppercase }} {{ .responses.a.wrapped.wrap_info.ttl }} {{ .number }}"
        data = { number = { eval_source = "env" eval_type = "string" env_var = "NUMBER" } }
      }
    }
  }
  request "revoke" { operation = "update" path = "auth/token/revoke-self" }
}"#;

#[test]
fn requests_use_inputs_and_earlier_requests_without_logging_them() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = single(folder.path(), STANZAS);
    node.configure("\"info\"", "\"trace\"");
    node.env.push(("NUMBER", "7".to_owned()));
    node.start();
    let token = login(&node);
    let read = |path| node.get(path, &token).unwrap().1["data"].clone();
    let values = read("kv/values");
    let root = values["root"].as_str().unwrap();
    assert_eq!(values, json!({"storage": "literal", "root": root, "list": [7, ["7"]], "text": "USERPASS-ADMIN 60 7"}));
    assert_eq!(read("kv?list=true")["keys"], json!(["values"]));
    assert_eq!(node.get("sys/mounts", root).unwrap().0, 403);
    for text in [log(&node), read("sys/config/state/sanitized").to_string()] {
        assert!(text.contains("self-init") && !text.contains(PASSWORD) && !text.contains(root));
    }
}
