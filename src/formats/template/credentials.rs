//! Templates of secrets engines: names of new users, and LDIF. The functions are those of Vault's "Username Templating" page, and `utf16le`
//! for Active Directory.

use serde_json::Value;

use super::bytes::text_of;
use super::functions::{self, Function, amount, builtin, bytes, strings, text};
use super::{Delimiters, Dialect, Host, Limits, Template, TemplateError};
use coffer_crypto::Entropy;
use coffer_crypto::entropy::{random_base62, random_uuid};
use coffer_crypto::hash::Hash;
use coffer_types::Timestamp;

/// Most characters of one `random`.
const RANDOM_MAX: usize = 1000;
/// Characters of the hash in a name that `truncate_sha256` shortens.
const HASH_CHARS: usize = 8;

/// The functions of these templates. A request renders them, so the limits are narrow.
pub static DIALECT: Dialect = Dialect {
    functions: &[TABLE, builtin::TABLE],
    sprig: &[],
    has_scratch: false,
    why_missing: |_| None,
    limits: Limits { template_bytes: 64 * 1024, output_bytes: 256 * 1024, steps: 20_000 },
};

const TABLE: &[Function] = &[
    Function { name: "random", takes: (1, 1), run: |host, args| host.call("random", args) },
    Function { name: "uuid", takes: (0, 0), run: |host, args| host.call("uuid", args) },
    Function { name: "unix_time", takes: (0, 0), run: |host, args| host.call("unix_time", args) },
    Function { name: "unix_time_millis", takes: (0, 0), run: |host, args| host.call("unix_time_millis", args) },
    Function { name: "timestamp", takes: (1, 1), run: |host, args| host.call("timestamp", args) },
    Function { name: "truncate", takes: (2, 2), run: |_, args| Ok(first(&text(&args[1])?, amount(&args[0])?).into()) },
    Function { name: "truncate_sha256", takes: (2, 2), run: truncate_sha256 },
    Function { name: "uppercase", takes: (1, 1), run: |_, args| Ok(text(&args[0])?.to_uppercase().into()) },
    Function { name: "lowercase", takes: (1, 1), run: |_, args| Ok(text(&args[0])?.to_lowercase().into()) },
    Function { name: "replace", takes: (3, 3), run: strings::replace_all },
    Function { name: "sha256", takes: (1, 1), run: |_, args| Ok(sha256(&bytes(&args[0])?).into()) },
    Function { name: "base64", takes: (1, 1), run: strings::base64_encode },
    Function { name: "utf16le", takes: (1, 1), run: utf16le },
];

fn first(text: &str, chars: usize) -> String {
    text.chars().take(chars).collect()
}

fn sha256(bytes: &[u8]) -> String {
    hex::encode(Hash::Sha2_256.digest(bytes))
}

fn truncate_sha256(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let (max, text) = (amount(&args[0])?, text(&args[1])?);
    if text.chars().count() <= max {
        return Ok(text.into());
    }
    let prefix_len = max.checked_sub(HASH_CHARS).ok_or_else(|| format!("needs a length of at least {HASH_CHARS}"))?;
    Ok((first(&text, prefix_len) + &first(&sha256(text.as_bytes()), HASH_CHARS)).into())
}

fn utf16le(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let bytes: Vec<u8> = text(&args[0])?.encode_utf16().flat_map(u16::to_le_bytes).collect();
    Ok(text_of(&bytes).into())
}

/// Parses a template of this dialect.
///
/// # Errors
/// The first mistake.
pub fn parse(text: &str) -> Result<Template, TemplateError> {
    Template::parse(text, &Delimiters::default(), &DIALECT)
}

/// Time and randomness for these templates.
#[derive(Clone, Copy)]
pub struct CredentialHost<'h> {
    /// The time of the request.
    pub now: Timestamp,
    /// The source of `random` and `uuid`.
    pub entropy: &'h dyn Entropy,
}

impl Host for CredentialHost<'_> {
    fn call(&mut self, name: &str, arguments: &[Value]) -> Result<Value, String> {
        Ok(match (name, arguments) {
            ("random", [len]) => {
                let len = amount(len)?;
                if len > RANDOM_MAX {
                    return Err(format!("needs a number up to {RANDOM_MAX}"));
                }
                random_base62(self.entropy, len).into()
            }
            ("uuid", _) => random_uuid(self.entropy).into(),
            ("unix_time", _) => self.now.secs().to_string().into(),
            ("unix_time_millis", _) => self.now.0.to_string().into(),
            ("timestamp", [layout]) => functions::time::in_layout(self.now, &text(layout)?).into(),
            _ => return Err("is not available here".to_owned()),
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use coffer_crypto::entropy::SeededEntropy;

    fn render(text: &str) -> Result<String, String> {
        let entropy = SeededEntropy::new(1);
        let mut host = CredentialHost { now: Timestamp(1_714_550_400_123), entropy: &entropy };
        let template = parse(text).map_err(|error| error.to_string())?;
        template
            .render_text(&mut host, &json!({"RoleName": "readonly-app", "Type": "STS"}), crate::OnMissingKey::Fail)
            .map_err(|error| error.to_string())
    }

    #[test]
    fn documented_functions_exist() {
        for (template, expected) in [
            ("{{.RoleName}}", "readonly-app"),
            ("a_{{ .RoleName | replace \"-\" \"_\" | uppercase }}", "a_READONLY_APP"),
            ("{{unix_time}} {{unix_time_millis}}.{{ truncate 4 .RoleName }}", "1714550400 1714550400123.read"),
            ("{{ .RoleName | truncate_sha256 10 }}", "re1e9e6a73"),
            ("{{ .RoleName | truncate_sha256 12 }}", "readonly-app"),
            ("{{ printf `%s b` .RoleName }}", "readonly-app b"),
            ("{{ timestamp \"2006-01-02\" }}", "2024-05-01"),
            ("{{ sha256 \"a\" | truncate 6 }}", "ca9781"),
            ("{{ \"ä\" | utf16le | base64 }}", "5AA="),
            ("{{ printf \"%q\" \"a\" | utf16le | base64 }}", "IgBhACIA"),
            (r#"{{ if (eq .Type "STS") }}{{ random 20 | len }}{{ else }}b{{ end }}"#, "20"),
            ("{{ uuid | len }}", "36"),
        ] {
            assert_eq!(render(template).as_deref(), Ok(expected), "{template}");
        }
    }

    #[test]
    fn invalid_and_excessive_input_is_rejected() {
        let loops = "{{ range 9999 }}{{ range 9999 }}{{ end }}{{ end }}";
        for (template, part) in [
            ("{{ random }}", "1:4: random: wrong number of arguments"),
            ("{{ random 99999999 }}", "exceeds the limit"),
            ("{{ random 1001 }}", "up to 1000"),
            ("{{ .Nothing }}", "no entry for key \"Nothing\""),
            ("{{ secret \"a\" }}", "function \"secret\" not defined"),
            (loops, "steps"),
            ("{{ $x := \"aaaaaaaa\" }}{{ range 999 }}{{ $x = print $x $x }}{{ end }}", "exceeds"),
            ("{{ printf \"%9999s\" \"\" | replace \" \" (printf \"%9999s\" \"\") }}", "would be longer"),
        ] {
            let error = render(template).unwrap_err();
            assert!(error.contains(part), "{template}: {error}");
        }
    }
}
