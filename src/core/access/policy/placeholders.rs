//! The values of an entity that may be inserted into the path of a templated rule. Pure.

use std::collections::BTreeSet;

use super::Policy;
use coffer_sdk::Entity;
use coffer_sdk::entity::placeholders;

/// Reports whether the value of the placeholder `name` matches only itself in a path. With a slash, a user who chooses a name could enter
/// the folder of another, so only a claim that a provider has signed may have one.
pub(super) fn fits_in_path(name: &str, value: &str) -> bool {
    let is_literal = |segment: &str| !matches!(segment, "+" | "..") && !segment.contains('*');
    if !value.contains('/') {
        return is_literal(value);
    }
    is_claim(name) && value.split('/').all(|segment| is_literal(segment) && !matches!(segment, "" | "."))
}

/// Reports whether a placeholder is the name or the metadata of an alias at the method `jwt` or `oidc`.
fn is_claim(name: &str) -> bool {
    let Some((accessor, field)) = name.strip_prefix("identity.entity.aliases.").and_then(|rest| rest.split_once('.')) else { return false };
    (accessor.starts_with("auth_jwt_") || accessor.starts_with("auth_oidc_")) && (field == "name" || field.starts_with("metadata."))
}

impl Policy {
    /// Returns the placeholders whose values users or operators choose.
    pub(crate) fn chosen_placeholders(&self) -> BTreeSet<&str> {
        let is_generated = |name: &str| name.ends_with(".id") && !name.contains("metadata.");
        self.rules.iter().flat_map(|rule| placeholders(&rule.pattern)).filter(|name| !is_generated(name)).collect()
    }

    /// Returns a warning if a value of `entity` can't be inserted.
    pub(crate) fn find_refused_value(&self, entity: &Entity) -> Option<String> {
        let is_refused = |name: &&str| entity.named(name).is_some_and(|value| !fits_in_path(name, value));
        let name = self.chosen_placeholders().into_iter().find(is_refused)?;
        Some(format!("rules with {{{{{name}}}}} grant nothing to the entity {:?}, whose value has /, *, + or ..", entity.name))
    }

    /// Returns the placeholders whose values may have a slash in Vault, but not in Coffer.
    pub(crate) fn placeholders_without_slash(&self) -> impl Iterator<Item = &str> {
        self.chosen_placeholders().into_iter().filter(|name| !is_claim(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_signed_claim_may_have_a_slash() {
        for (name, is_allowed) in [
            ("aliases.auth_jwt_1.metadata.project", true),
            ("aliases.auth_oidc_1.name", true),
            ("aliases.auth_jwt_1.custom_metadata.project", false),
            ("aliases.auth_userpass_1.name", false),
            ("metadata.project", false),
            ("name", false),
        ] {
            let name = format!("identity.entity.{name}");
            assert_eq!(fits_in_path(&name, "g/app"), is_allowed, "{name}");
            assert!(fits_in_path(&name, "a+b.c"), "{name}");
            for value in ["*", "+", "..", "g/*", "g/+", "g/../h", "g/./h", "/g", "g/", "g//h"] {
                assert!(!fits_in_path(&name, value), "{name} {value}");
            }
        }
    }
}
