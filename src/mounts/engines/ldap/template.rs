//! LDIF of an operator as a template: `{{.Username}}`, `{{ printf "%q" .Password | utf16le | base64 }}`.
//!
//! Values are inserted after the LDIF is parsed (`sdk::toolkit::marked_text`).

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use coffer_crypto::entropy::OsEntropy;
use coffer_sdk::toolkit::marked_text::{MarkedText, TextPart};
use coffer_template::Host;
use coffer_template::credentials::CredentialHost;
use coffer_types::Timestamp;

/// The values for one account.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct TemplateValues {
    pub(super) username: String,
    /// `None` once the account is created: nothing needs it then.
    pub(super) password: Option<String>,
    pub(super) display_name: String,
    pub(super) role_name: String,
    /// In seconds since the epoch, as the next one.
    pub(super) issued: u64,
    pub(super) expires: u64,
    /// Results of `random` and other functions that differ each time. A repeated task gets the same ones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) generated: Vec<Value>,
}

impl TemplateValues {
    /// Values to check an operator's LDIF with.
    pub(super) fn example(password: Option<&str>) -> Self {
        let [username, display_name, role_name] = ["v_example", "token-app", "app"].map(str::to_owned);
        Self { username, password: password.map(str::to_owned), display_name, role_name, issued: 0, expires: 0, generated: Vec::new() }
    }

    /// Renders LDIF.
    ///
    /// # Errors
    /// The first mistake in the template.
    pub(super) fn render(&self, ldif: &str) -> Result<RenderedLdif, String> {
        let time = |secs| Timestamp::from_secs(secs).rfc3339();
        let mut data = json!({
            "Username": self.username, "DisplayName": self.display_name, "RoleName": self.role_name,
            "IssueTime": time(self.issued), "IssueTimeSeconds": self.issued,
            "ExpirationTime": time(self.expires), "ExpirationTimeSeconds": self.expires,
        });
        if let Some(password) = &self.password {
            data["Password"] = password.as_str().into();
        }
        let credentials = CredentialHost { now: Timestamp::from_secs(self.issued), entropy: &OsEntropy };
        let mut host = LdifHost { credentials, generated: self.generated.clone(), called: 0 };
        let marked = MarkedText::render(ldif, &mut host, &data)?;
        Ok(RenderedLdif { marked, generated: host.generated })
    }
}

struct LdifHost {
    credentials: CredentialHost<'static>,
    generated: Vec<Value>,
    called: usize,
}

impl Host for LdifHost {
    fn call(&mut self, name: &str, arguments: &[Value]) -> Result<Value, String> {
        self.called += 1;
        if let Some(value) = self.generated.get(self.called - 1) {
            return Ok(value.clone());
        }
        let value = self.credentials.call(name, arguments)?;
        self.generated.push(value.clone());
        Ok(value)
    }
}

/// Rendered LDIF, whose values are inserted later.
pub(super) struct RenderedLdif {
    pub(super) marked: MarkedText,
    /// For [`TemplateValues::generated`].
    pub(super) generated: Vec<Value>,
}

impl RenderedLdif {
    /// Inserts the values into a part of the text.
    pub(super) fn fill(&self, part: &str, escape: fn(&str) -> String) -> Vec<u8> {
        let mut filled = Vec::new();
        for part in self.marked.parts(part) {
            match part {
                TextPart::Text(text) => filled.extend_from_slice(text.as_bytes()),
                TextPart::Value(value) => match std::str::from_utf8(value) {
                    Ok(text) => filled.extend_from_slice(escape(text).as_bytes()),
                    Err(_) => filled.extend_from_slice(value),
                },
            }
        }
        filled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(text: &str) -> Result<String, String> {
        let rendered = TemplateValues::example(Some("a{{.Username}}\n")).render(text)?;
        Ok(String::from_utf8(rendered.fill(rendered.marked.text(), str::to_owned)).unwrap())
    }

    #[test]
    fn values_are_inserted_once() {
        for (text, expected) in [
            ("cn={{.Username}},{{ .RoleName }}", "cn=v_example,app"),
            ("{{.Password}}", "a{{.Username}}\n"),
            ("{{.ExpirationTimeSeconds}} {{.IssueTime}}", "0 1970-01-01T00:00:00.000Z"),
            ("{{ .RoleName | base64 }}", "YXBw"),
            ("{{ printf \"%q\" .RoleName | utf16le | base64 }}", "IgBhAHAAcAAiAA=="),
            ("{{.RoleName | utf16le | base64}} {{ .Username | uppercase }}", "YQBwAHAA V_EXAMPLE"),
            ("{{ if .Password }}{{ random 5 | len }}{{ end }}", "5"),
        ] {
            assert_eq!(fill(text).as_deref(), Ok(expected), "{text}");
        }
        assert!(fill("{{.Name}}").unwrap_err().contains("{{.Name}} is not a placeholder here") && fill("{{.Username").is_err());
    }

    #[test]
    fn a_repeated_task_gets_the_same_random_values() {
        let mut values = TemplateValues::example(None);
        let first = values.render("{{ random 20 }} {{ uuid }}").unwrap();
        values.generated = first.generated.clone();
        let second = values.render("{{ random 20 }} {{ uuid }}").unwrap();
        let filled = |rendered: &RenderedLdif| rendered.fill(rendered.marked.text(), str::to_owned);
        assert_eq!(filled(&second), filled(&first));
    }
}
