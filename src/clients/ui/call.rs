//! API calls of the web interface, and the equivalent commands.

use percent_encoding::percent_encode_byte;
use serde_json::{Map, Value};

use super::browser::{self, in_query};
use coffer_types::condition::Condition;

/// Call of the API.
#[derive(Clone, Default, PartialEq)]
pub struct ApiCall {
    /// HTTP method.
    pub method: &'static str,
    /// Path without `/v1/`.
    pub path: String,
    /// Query parameters.
    pub query: Vec<(String, String)>,
    /// Fields of the body.
    pub data: Map<String, Value>,
    /// TTL of the wrapped response, if the response is to be wrapped.
    pub wrap: Option<String>,
    /// Fields whose values are omitted from commands.
    pub hidden: Vec<String>,
    /// Path of the namespace; empty for root. `None`: the one of the page.
    pub namespace: Option<String>,
    /// Reason for approvers. Without one, a call that needs approval is denied: opening a page must not create requests.
    pub reason: Option<String>,
    /// Condition of a write.
    pub condition: Option<Condition>,
}

/// Error response of the API.
#[derive(Clone, Debug, Default)]
pub struct ApiError {
    /// HTTP status.
    pub status: u16,
    /// Error texts.
    pub errors: Vec<String>,
    /// Path of the request.
    pub path: String,
    /// Complete body: for a deleted secret it contains the deletion time.
    pub body: Value,
}

impl ApiError {
    /// Creates an error of the web interface itself.
    pub fn because(text: impl Into<String>) -> Self {
        Self { status: 400, errors: vec![text.into()], ..Self::default() }
    }
    /// Reports whether the condition of a write has failed.
    pub fn is_conflict(&self) -> bool {
        self.status == 409
    }
    /// Returns all error texts as one.
    pub fn text(&self) -> String {
        let texts: Vec<&str> = self.errors.iter().flat_map(|error| causes(error)).filter(|error| !error.is_empty()).collect();
        match (texts.is_empty(), self.status) {
            (false, _) => texts.join("; "),
            (true, 404) => format!("nothing found at {}", self.path),
            (true, 301 | 307) => format!("a path can't have an empty part, as in {}", self.path),
            (true, status) => format!("the server returned status {status}"),
        }
    }
    /// Returns the text for a form, which names the path that the user's policies lack.
    pub fn text_with_path(&self) -> String {
        match self.text() {
            text if text == "permission denied" => format!("You don't have permission for this request to {}.", self.path),
            text => text,
        }
    }
}

/// Splits an error text of the API that begins like `2 errors occurred:` into its causes.
fn causes(error: &str) -> Vec<&str> {
    match error.split_once(" occurred:\n\t* ") {
        Some((count, list)) if count.starts_with(|c: char| c.is_ascii_digit()) => list.split("\n\t* ").map(str::trim).collect(),
        _ => vec![error.trim()],
    }
}

impl ApiCall {
    fn new(method: &'static str, path: impl Into<String>) -> Self {
        Self { method, path: path.into(), ..Self::default() }
    }
    /// Reports whether the call reads or lists.
    pub fn is_read(&self) -> bool {
        matches!(self.method, "GET" | "LIST")
    }
    /// Creates a read call.
    pub fn read(path: impl Into<String>) -> Self {
        Self::new("GET", path)
    }
    /// Creates a list call.
    pub fn list(path: impl Into<String>) -> Self {
        Self::new("LIST", path)
    }
    /// Creates a write call with the fields of an object.
    pub fn write(path: impl Into<String>, data: Value) -> Self {
        let data = if let Value::Object(data) = data { data } else { Map::new() };
        Self { data, ..Self::new("POST", path) }
    }
    /// Creates a delete call.
    pub fn delete(path: impl Into<String>) -> Self {
        Self::new("DELETE", path)
    }
    /// Adds a query parameter, unless its value is empty.
    #[must_use]
    pub fn with(mut self, name: &str, value: impl Into<String>) -> Self {
        let value = value.into();
        if !value.is_empty() {
            self.query.push((name.to_owned(), value));
        }
        self
    }
    /// Sets the condition of a write.
    #[must_use]
    pub fn only_if(self, condition: Option<Condition>) -> Self {
        Self { condition, ..self }
    }
    /// Omits the values of these fields from commands.
    #[must_use]
    pub fn hiding(mut self, names: impl IntoIterator<Item = String>) -> Self {
        self.hidden.extend(names);
        self
    }

    /// Returns the path with the query.
    pub fn uri(&self) -> String {
        let query = self.query.iter().map(|(name, value)| format!("{name}={}", in_query(value))).collect::<Vec<_>>().join("&");
        let mark = if query.is_empty() { "" } else { "?" };
        format!("/v1/{}{mark}{query}", browser::in_path(&self.path))
    }

    /// Returns the namespace as clients name it; `None` for root.
    fn named_namespace(&self) -> Option<&str> {
        self.namespace.as_deref().map(|path| path.trim_end_matches('/')).filter(|name| !name.is_empty())
    }

    fn visible_data(&self) -> Map<String, Value> {
        let hide = |(name, value): (&String, &Value)| {
            let value = if self.hidden.contains(name) { Value::from("…") } else { value.clone() };
            (name.clone(), value)
        };
        self.data.iter().map(hide).collect()
    }

    /// Returns the equivalent command of the command line client.
    pub fn as_cli(&self) -> String {
        let path = quoted(&self.path);
        let query: String = self.query.iter().map(|(name, value)| format!(" {}", quoted(&format!("{name}={value}")))).collect();
        let namespace = self.named_namespace().map(|name| format!("{} ", quoted(&format!("-namespace={name}")))).unwrap_or_default();
        let wrap = self.wrap.as_ref().map(|ttl| format!("-wrap-ttl={ttl} ")).unwrap_or_default();
        let wrap = format!("{namespace}{wrap}");
        match self.method {
            "GET" => format!("coffer read {wrap}{path}{query}"),
            "LIST" => format!("coffer list {wrap}{path}{query}"),
            "DELETE" => format!("coffer delete {namespace}{path}"),
            _ if self.data.is_empty() => format!("coffer write {wrap}-f {path}"),
            _ if self.data.values().all(Value::is_string) => {
                let fields = self.visible_data();
                let fields = fields.iter().map(|(name, value)| quoted(&format!("{name}={}", value.as_str().unwrap_or_default())));
                format!("coffer write {wrap}{path} {}", fields.collect::<Vec<_>>().join(" "))
            }
            _ => format!("coffer write {wrap}{path} - <<< {}", quoted(&Value::Object(self.visible_data()).to_string())),
        }
    }

    /// Returns the equivalent `curl` command.
    pub fn as_curl(&self) -> String {
        let method = if self.method == "GET" { String::new() } else { format!(" -X {}", self.method) };
        let header = |name: &str, value: &str| format!(" -H {}", quoted(&format!("{name}: {value}")));
        let namespace = self.named_namespace().map(|name| header("X-Vault-Namespace", name)).unwrap_or_default();
        let wrap = self.wrap.as_ref().map(|ttl| header("X-Vault-Wrap-TTL", ttl)).unwrap_or_default();
        let body =
            if self.data.is_empty() { String::new() } else { format!(" -d {}", quoted(&Value::Object(self.visible_data()).to_string())) };
        format!("curl -H \"X-Vault-Token: $VAULT_TOKEN\"{method}{namespace}{wrap}{body} \"$VAULT_ADDR\"{}", quoted(&self.uri()))
    }
}

/// Quotes `text` for a shell.
pub fn quoted(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=@%+,…".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    // Line breaks are safe inside quotes, but other control characters would reach the terminal.
    let visible_data: String =
        text.chars().map(|c| if c.is_control() && c != '\n' { percent_encode_byte(c as u8).to_owned() } else { c.into() }).collect();
    format!("'{}'", visible_data.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[track_caller]
    fn check(call: &ApiCall, cli: &str, curl: &str) {
        assert_eq!(call.as_cli(), cli);
        assert_eq!(call.as_curl(), format!("curl -H \"X-Vault-Token: $VAULT_TOKEN\"{curl}"));
    }

    #[test]
    fn error_texts_have_only_their_causes() {
        for (error, expected) in [
            ("1 error occurred:\n\t* permission denied\n\n", "permission denied"),
            ("2 errors occurred:\n\t* permission denied\n\t* invalid token\n\n", "permission denied; invalid token"),
            ("an error occurred: a", "an error occurred: a"),
        ] {
            assert_eq!(ApiError::because(error).text(), expected);
        }
    }

    #[test]
    fn commands_are_quoted_for_a_shell() {
        check(&ApiCall::read("a/b"), "coffer read a/b", " \"$VAULT_ADDR\"/v1/a/b");
        check(&ApiCall::list("a/b c"), "coffer list 'a/b c'", " -X LIST \"$VAULT_ADDR\"/v1/a/b%20c");
        check(&ApiCall::read("it's").with("version", "2"), r"coffer read 'it'\''s' version=2", " \"$VAULT_ADDR\"'/v1/it%27s?version=2'");
        check(&ApiCall::write("sys/seal", json!({})), "coffer write -f sys/seal", " -X POST \"$VAULT_ADDR\"/v1/sys/seal");
        let secret = ApiCall::write("u/a", json!({ "password": "hunter2", "x": "$(rm)" })).hiding(["password".to_owned()]);
        check(&secret, "coffer write u/a password=… 'x=$(rm)'", r#" -X POST -d '{"password":"…","x":"$(rm)"}' "$VAULT_ADDR"/v1/u/a"#);
        let in_team = ApiCall { namespace: Some("team/dev/".to_owned()), ..ApiCall::read("a") };
        check(&in_team, "coffer read -namespace=team/dev a", " -H 'X-Vault-Namespace: team/dev' \"$VAULT_ADDR\"/v1/a");
        let typed = ApiCall::write("u/a", json!({ "n": 1 }));
        check(&typed, r#"coffer write u/a - <<< '{"n":1}'"#, r#" -X POST -d '{"n":1}' "$VAULT_ADDR"/v1/u/a"#);
    }
}
