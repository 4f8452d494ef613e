//! Names of new users, rendered from a template such as `{{ printf "v-%s-%s" (.DisplayName | truncate 8) (random 20) }}`.

use serde_json::json;

use super::NameTemplate;
use crate::Call;
use coffer_crypto::Entropy;
use coffer_types::Timestamp;

/// Minimum number of characters in which two names must differ that are created at the same time. With fewer, two users could get the same
/// name.
const DIFFERENT_MIN: usize = 6;

/// Data for a name.
#[derive(Clone, Copy)]
pub struct UsernameContext<'n> {
    /// `.DisplayName`: the caller's.
    pub display_name: &'n str,
    /// `.RoleName`; `aws` calls it `.PolicyName`.
    pub role_name: &'n str,
    /// `.Type`, which only `aws` has: `STS` for sessions, else `IAM`.
    pub kind: Option<&'static str>,
    /// Time of the request.
    pub now: Timestamp,
    /// Random numbers.
    pub entropy: &'n dyn Entropy,
}

impl<'n> UsernameContext<'n> {
    /// Creates the data for a user whom a request creates with the role `role_name`.
    pub fn new(call: &'n Call<'_>, role_name: &'n str) -> Self {
        Self { display_name: &call.caller.display_name, role_name, kind: None, now: call.now, entropy: call.mount.entropy.as_ref() }
    }
}

/// Returns a name of at most `max` characters that no other user has. Characters that a database would need quotes for become hyphens.
///
/// # Errors
/// If the template is invalid, or two users could get the same name.
pub fn generate(template: &str, max: usize, context: UsernameContext<'_>) -> Result<String, String> {
    generate_by("username_template", template, max, context)
}

/// [`generate`] for a template in another `field`.
///
/// # Errors
/// As [`generate`].
pub fn generate_by(field: &str, template: &str, max: usize, context: UsernameContext<'_>) -> Result<String, String> {
    let template = NameTemplate::parse(field, template)?;
    let mut data = json!({"DisplayName": context.display_name, "RoleName": context.role_name, "PolicyName": context.role_name});
    if let Some(kind) = context.kind {
        data["Type"] = kind.into();
    }
    let render = || {
        let name = template.render(&data, context.now, context.entropy)?;
        let is_simple = |c: char| c.is_ascii_alphanumeric() || "-_.@".contains(c);
        Ok::<_, String>(name.chars().map(|c| if is_simple(c) { c } else { '-' }).take(max).collect::<String>())
    };
    let (name, other) = (render()?, render()?);
    if name.chars().zip(other.chars()).filter(|(one, other)| one != other).count() < DIFFERENT_MIN {
        let text = "must have {{random 8}} or more in what becomes the first";
        return Err(format!("{field} {text} {max} characters, or two users would get the same name"));
    }
    Ok(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_crypto::entropy::SeededEntropy;

    const DEFAULT: &str =
        r#"{{ printf "v-%s-%s-%s-%s" (.DisplayName | truncate 8) (.RoleName | truncate 8) (random 20) (unix_time) | truncate 63 }}"#;

    fn name(template: &str, role_name: &str) -> Result<String, String> {
        let (now, entropy) = (Timestamp(1_714_550_400_123), SeededEntropy::new(2));
        generate(template, 63, UsernameContext { display_name: "token-o'neil", role_name, kind: None, now, entropy: &entropy })
    }

    #[test]
    fn generated_names_have_vaults_format() {
        let name = name(DEFAULT, "readonly-app").unwrap();
        assert!(name.starts_with("v-token-o--readonly-") && name.ends_with("-1714550400"), "{name}");
        assert_eq!(name.len(), 51);
    }

    #[test]
    fn two_users_never_get_the_same_name() {
        for template in [DEFAULT, "{{.RoleName}}-{{random 8}}", "{{uuid}}"] {
            assert!(name(template, "app").is_ok(), "{template}");
        }
        for template in ["", "{{.RoleName}}", "{{.RoleName}}-{{unix_time}}", "{{random 3}}"] {
            assert!(name(template, "app").unwrap_err().contains("the same name"), "{template}");
        }
        assert!(name("{{.RoleName}}-{{random 20}}", &"long".repeat(16)).is_err());
    }

    #[test]
    fn template_errors_name_the_field() {
        for (template, part) in [
            ("{{ random 8", "username_template:1:1: unclosed action"),
            ("{{ nope }}", "username_template:1:4: function \"nope\" not defined"),
            ("{{ .Type }}", "no entry for key \"Type\""),
            ("{{ printf \"%s\" }}{{ random 20 }}", "does not fit its values"),
        ] {
            let error = name(template, "app").unwrap_err();
            assert!(error.contains(part), "{template}: {error}");
        }
    }
}
