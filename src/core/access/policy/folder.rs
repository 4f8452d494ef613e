//! Permissions on all paths below a folder, also those that don't exist yet. Pure.

use super::acl::Acl;
use super::capability::Capability;
use super::pattern::Pattern;
use super::rules::Rule;
use coffer_sdk::{FieldData, Fields};

impl Acl {
    /// Reports whether every path below `folder` may be read without a condition. In doubt it is false.
    pub fn reads_all_below(&self, folder: &str) -> bool {
        let allows = |rule: &Rule| {
            !rule.capabilities.is_denied()
                && rule.capabilities.has(Capability::Read)
                && rule.factors(Capability::Read).next().is_none()
                && rule.constraints.admit_wrapping(None)
                && rule.constraints.admit_fields(&FieldData::default(), Fields::Any)
        };
        let rules = Vec::from_iter(self.rules.all().map(|(path, rule)| (Pattern::parse(&path), path, rule)));
        let covering = rules.iter().filter(|(_, path, _)| path.ends_with('*')).filter_map(|(pattern, ..)| pattern.as_ref());
        let Some(base) = covering.filter(|pattern| pattern.matches(folder)).min_by(|one, other| one.by_priority(other)) else {
            return self.is_root();
        };
        let deciding = rules.iter().filter(|(pattern, path, _)| match pattern {
            Some(pattern) => pattern.reaches(folder) && pattern.by_priority(base).is_le(),
            None => path.starts_with(folder),
        });
        let limiting = self.unresolved.iter().filter(|(prefix, _)| prefix.starts_with(folder) || folder.starts_with(prefix));
        self.is_root() || deciding.map(|(.., rule)| *rule).chain(limiting.map(|(_, rule)| rule)).all(allows)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::access::policy::Policy;
    use coffer_sdk::Operation;

    fn acl(text: &str) -> Acl {
        Acl::compile([("p", &Policy::parse(text).unwrap())], None)
    }

    #[test]
    fn a_folder_needs_a_rule_for_all_of_it_and_none_against_a_part() {
        let reads = r#"path "kv/a/*" { capabilities = ["read"] }"#;
        for (more, expected) in [
            ("", true),
            (r#"path "kv/*" { capabilities = ["deny"] }"#, true),
            (r#"path "kv/b/x" { capabilities = ["deny"] }"#, true),
            (r#"path "kv/a/x" { capabilities = ["list"] }"#, false),
            (r#"path "kv/a/+/x" { capabilities = ["deny"] }"#, false),
            (r#"path "kv/a/x*" { capabilities = ["read"] min_wrapping_ttl = "1s" }"#, false),
        ] {
            assert_eq!(acl(&format!("{reads}\n{more}")).reads_all_below("kv/a/"), expected, "{more}");
        }
        assert!(!acl(reads).reads_all_below("kv/") && !acl(r#"path "kv/+" { capabilities = ["read"] }"#).reads_all_below("kv/"));
        assert!(Acl::root().reads_all_below("kv/"));
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn no_path_below_a_readable_folder_is_denied(rules in prop::collection::vec(("([ab+]/){0,3}([ab+]|a?\\*)", any::<bool>()), 1..5)) {
            let rule = |(path, is_read): &(String, bool)| {
                format!("path \"{path}\" {{ capabilities = [\"{}\"] }}\n", if *is_read { "read" } else { "deny" })
            };
            let acl = acl(&String::from_iter(rules.iter().map(rule)));
            for path in ["a", "b", "ab", "a/a", "a/b", "b/a", "b/ab", "a/a/a", "b/b/a"] {
                let is_allowed = acl.decide(Operation::Read, &format!("a/{path}"), &FieldData::default(), None).is_allowed;
                prop_assert!(is_allowed || !acl.reads_all_below("a/"), "{path}");
            }
        }
    }
}
