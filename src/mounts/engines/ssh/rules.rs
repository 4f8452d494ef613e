//! The content of a certificate: the requested values, checked against the role. Pure.
//!
//! Templates have values of the caller's identity entity. Without a value, a template allows nothing.

use std::collections::{BTreeMap, BTreeSet};

use ssh_key::certificate::CertType;

use super::key::Kind;
use super::role::{CaRole, parts};
use coffer_sdk::entity::{fill_name, render_template};
use coffer_sdk::{EngineError, Entity, FieldData};

/// Warning if extensions are left out because the caller has no identity entity.
pub(super) const WITHOUT_ENTITY: &str = "default_extension templating enabled with at least one extension requiring identity templating. \
     However, this request lacked identity entity information, causing one or more extensions to be skipped from the generated certificate.";

fn refused<T>(text: impl Into<String>) -> Result<T, EngineError> {
    Err(EngineError::Invalid(text.into()))
}

fn is_template(text: &str) -> bool {
    text.contains("{{")
}

/// Reason why a role rejects a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum KeyRejection {
    /// The type of the key, by its name.
    Kind(&'static str),
    /// The length of the key in bits.
    Length(u32),
}

impl CaRole {
    /// Checks the type and length of a key.
    pub(super) fn check_key(&self, Kind { names, bits }: Kind) -> Result<(), KeyRejection> {
        let allowed = &self.allowed_user_key_lengths;
        let lengths: Vec<_> = names.iter().filter_map(|name| Some((name, allowed.get(*name)?))).collect();
        // The name of a curve contains its length.
        let is_long_enough =
            |(name, lengths): &(&&str, &Vec<u32>)| name.contains("nistp") || bits.is_none_or(|bits| lengths.contains(&bits));
        if allowed.is_empty() || lengths.iter().any(is_long_enough) {
            return Ok(());
        }
        Err(if lengths.is_empty() { KeyRejection::Kind(names[0]) } else { KeyRejection::Length(bits.unwrap_or(0)) })
    }

    pub(super) fn cert_type(&self, data: &FieldData) -> Result<CertType, EngineError> {
        match data.text("cert_type")?.as_deref().unwrap_or("user") {
            "user" if self.allow_user_certificates => Ok(CertType::User),
            "host" if self.allow_host_certificates => Ok(CertType::Host),
            known @ ("user" | "host") => refused(format!("cert_type '{known}' is not allowed by role")),
            _ => refused("cert_type must be either 'user' or 'host'"),
        }
    }

    /// Returns the users or hosts that the certificate is valid for; empty for all.
    pub(super) fn principals(&self, data: &FieldData, of: CertType, entity: Option<&Entity>) -> Result<BTreeSet<String>, EngineError> {
        let (allowed, has_templates) = match of {
            CertType::User => (&self.allowed_users, self.allowed_users_template),
            CertType::Host => (&self.allowed_domains, self.allowed_domains_template),
        };
        let mut requested: BTreeSet<String> =
            data.texts("valid_principals")?.into_iter().flatten().filter(|name| !name.is_empty()).collect();
        if requested.is_empty() && of == CertType::User {
            requested = self.default_principals(entity)?;
        }
        if requested.is_empty() {
            return match self.allow_empty_principals {
                true => Ok(requested),
                false => refused(
                    "refusing to issue unsafe, globally-valid certificate with no principals specified; set valid_principals or default_user",
                ),
            };
        }
        if allowed.trim() == "*" {
            return Ok(requested);
        }
        let has_comma = |name: &&str| !is_list_placeholder(name) && fill_name(name, entity).is_some_and(|value| value.contains(','));
        let hint = parts(allowed).find(has_comma).filter(|_| has_templates);
        let hint = hint.map(|name| format!(": {name} allows nothing, because its value has a comma")).unwrap_or_default();
        let allowed: Vec<String> = names(allowed, has_templates, entity).collect();
        if allowed.is_empty() {
            return refused(format!("role is not configured to allow any principals{hint}"));
        }
        let is_allowed = |name: &str| match of {
            CertType::User => allowed.iter().any(|user| user == name),
            CertType::Host => allowed.iter().any(|domain| self.is_host_of(domain, name)),
        };
        match requested.iter().find(|name| !is_allowed(name)) {
            Some(name) => refused(format!("{name} is not a valid value for valid_principals{hint}")),
            None => Ok(requested),
        }
    }

    /// # Errors
    /// If templates leave no user: without principals, the certificate would be valid for all users.
    fn default_principals(&self, entity: Option<&Entity>) -> Result<BTreeSet<String>, EngineError> {
        let users: BTreeSet<String> = names(&self.default_user, self.default_user_template, entity).collect();
        if users.is_empty() && parts(&self.default_user).next().is_some() {
            return refused(format!(
                "the template {:?} in default_user is no user name for this caller: the identity has no such value, or one with a comma or *",
                self.default_user
            ));
        }
        Ok(users)
    }

    fn is_host_of(&self, domain: &str, name: &str) -> bool {
        let is_below = |name: &str| name.strip_suffix(domain).is_some_and(|host| host.len() > 1 && host.ends_with('.'));
        self.allow_bare_domains && name == domain || self.allow_subdomains && is_below(name)
    }

    /// Returns the key id: the requested one if the role allows that, else one in the role's format.
    pub(super) fn key_id(&self, data: &FieldData, (role, holder, key_hash): (&str, &str, &str)) -> Result<String, EngineError> {
        let requested = data.text("key_id")?.filter(|id| !id.is_empty());
        if let Some(id) = requested {
            return if self.allow_user_key_ids { Ok(id) } else { refused("setting key_id is not allowed by role") };
        }
        let format = match self.key_id_format.as_str() {
            "" if holder.is_empty() => "vault-{{public_key_hash}}",
            "" => "vault-{{token_display_name}}-{{public_key_hash}}",
            format => format,
        };
        let filled = format.replace("{{public_key_hash}}", key_hash).replace("{{role_name}}", role);
        Ok(filled.replace("{{token_display_name}}", holder))
    }

    /// Returns the validity in seconds. `usual` and `longest`: default and maximum of the mount.
    pub(super) fn ttl(&self, data: &FieldData, usual: u64, longest: u64) -> Result<u64, EngineError> {
        let longest = if self.max_ttl > 0 { self.max_ttl } else { longest };
        let requested = data.ttl("ttl")?.map(|ttl| ttl.0).filter(|ttl| *ttl > 0);
        match requested {
            Some(ttl) if ttl > longest => refused(format!("ttl is larger than maximum allowed {longest}")),
            Some(ttl) => Ok(ttl),
            None => Ok(if self.ttl > 0 { self.ttl } else { usual }.min(longest)),
        }
    }

    pub(super) fn critical_options(&self, data: &FieldData) -> Result<BTreeMap<String, String>, EngineError> {
        let requested = data.text_map("critical_options")?.unwrap_or_default();
        if requested.is_empty() {
            return Ok(self.default_critical_options.clone());
        }
        let is_any = self.allowed_critical_options.trim().is_empty();
        match beyond(&requested, &self.allowed_critical_options) {
            names if is_any || names.is_empty() => Ok(requested),
            names => refused(format!("critical options not on allowed list: [{}]", names.join(" "))),
        }
    }

    /// Returns the extensions, and whether some are left out because the caller has no identity entity.
    pub(super) fn extensions(&self, data: &FieldData, entity: Option<&Entity>) -> Result<(BTreeMap<String, String>, bool), EngineError> {
        let requested = data.text_map("extensions")?.unwrap_or_default();
        if requested.is_empty() {
            let mut extensions = self.default_extensions.clone();
            let is_filled = |value: &str| self.default_extensions_template && is_template(value);
            let Some(entity) = entity else {
                extensions.retain(|_, value| !is_filled(value));
                let lacks_some = extensions.len() < self.default_extensions.len();
                return Ok((extensions, lacks_some));
            };
            for value in extensions.values_mut().filter(|value| is_filled(value)) {
                let Some(filled) = render_template(value, entity, |_, _| true) else {
                    return refused(format!("template '{value}' could not be rendered: the caller's identity has not what it names"));
                };
                *value = filled;
            }
            return Ok((extensions, false));
        }
        match beyond(&requested, &self.allowed_extensions) {
            names if self.allowed_extensions.trim() == "*" || names.is_empty() => Ok((requested, false)),
            names => refused(format!("extensions [{}] are not on allowed list", names.join(" "))),
        }
    }
}

/// Reports whether `name` is one placeholder for metadata that only operators write, and may therefore stand for a list.
fn is_list_placeholder(name: &str) -> bool {
    let placeholder = name.strip_prefix("{{").and_then(|rest| rest.strip_suffix("}}")).filter(|rest| !rest.contains("{{"));
    let Some(rest) = placeholder.and_then(|rest| rest.trim().strip_prefix("identity.entity.")) else { return false };
    matches!(rest.split('.').collect::<Vec<_>>()[..], ["metadata", ..] | ["aliases", _, "custom_metadata", ..])
}

/// Returns the names in a comma-separated list, with templates filled in. Other values with a comma than those of [`is_list_placeholder`]
/// are left out: as several names, they would allow more than the role means.
fn names(list: &str, has_templates: bool, entity: Option<&Entity>) -> impl Iterator<Item = String> {
    let filled = move |name: &str| fill_name(name, entity).filter(|value| !value.contains(',') || is_list_placeholder(name));
    let values = parts(list).filter_map(move |name| if has_templates { filled(name) } else { Some(name.to_owned()) });
    values.flat_map(|value| parts(&value).map(str::to_owned).collect::<Vec<_>>())
}

/// Returns the names of `requested` that are not in the list `allowed`.
fn beyond<'a>(requested: &'a BTreeMap<String, String>, allowed: &str) -> Vec<&'a str> {
    requested.keys().map(String::as_str).filter(|name| !parts(allowed).any(|known| known == *name)).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::ssh::key::KeyType;

    fn role(settings: Value) -> CaRole {
        serde_json::from_value(settings).unwrap()
    }

    fn data(value: &Value) -> FieldData {
        FieldData(value.as_object().unwrap().clone())
    }

    fn anna() -> Entity {
        let metadata = BTreeMap::from([("logins".to_owned(), "ada,deploy".to_owned())]);
        Entity { name: "anna".to_owned(), metadata, ..Entity::default() }
    }

    #[test]
    fn a_role_limits_types_and_lengths_of_keys() {
        #[track_caller]
        fn check(lengths: Value, (name, bits): (&str, i64), expected: Result<(), KeyRejection>) {
            let key_type = KeyType::parse(name, bits).unwrap();
            assert_eq!(
                role(json!({ "allowed_user_key_lengths": lengths })).check_key(key_type.into()),
                expected,
                "{lengths} {name} {bits}"
            );
        }
        check(json!({}), ("rsa", 2048), Ok(()));
        check(json!({ "rsa": [2048, 4096] }), ("rsa", 4096), Ok(()));
        check(json!({ "ssh-rsa": [4096] }), ("rsa", 2048), Err(KeyRejection::Length(2048)));
        check(json!({ "ssh-rsa": [4096], "rsa": [2048] }), ("rsa", 2048), Ok(()));
        check(json!({ "rsa": [2048] }), ("ed25519", 0), Err(KeyRejection::Kind("ed25519")));
        check(json!({ "ed25519": [0] }), ("ed25519", 0), Ok(()));
        check(json!({ "ec": [256] }), ("ec", 384), Err(KeyRejection::Length(384)));
        check(json!({ "ecdsa-sha2-nistp384": [0] }), ("ec", 384), Ok(()));
        check(json!({ "ecdsa-sha2-nistp384": [0] }), ("ec", 256), Err(KeyRejection::Kind("ecdsa")));
    }

    #[test]
    fn only_allowed_principals_are_accepted() {
        #[track_caller]
        fn check(of: CertType, settings: Value, requested: Option<&str>, expected: Result<&[&str], &str>) {
            let sent = requested.map_or(json!({}), |names| json!({ "valid_principals": names }));
            match (role(settings).principals(&data(&sent), of, Some(&anna())), expected) {
                (Ok(names), Ok(expected)) => assert_eq!(names.iter().collect::<Vec<_>>(), expected),
                (Err(error), Err(part)) => assert!(error.to_string().contains(part), "{error}"),
                (got, expected) => panic!("{got:?}, expected {expected:?}"),
            }
        }
        let users = json!({ "allowed_users": "a, b", "default_user": "b" });
        check(CertType::User, users.clone(), None, Ok(&["b"]));
        check(CertType::User, users.clone(), Some("b,a,b"), Ok(&["a", "b"]));
        check(CertType::User, users.clone(), Some("a,root"), Err("root is not a valid value"));
        check(CertType::User, users, Some(""), Ok(&["b"]));
        check(CertType::User, json!({ "allowed_users": "a" }), Some(""), Err("no principals"));
        check(CertType::User, json!({ "allowed_users": "a", "default_user": "a", "allow_empty_principals": true }), Some(""), Ok(&["a"]));
        check(CertType::User, json!({ "allowed_users": "*" }), Some("root"), Ok(&["root"]));
        check(CertType::User, json!({ "allowed_users": "*,a" }), Some("root"), Err("root is not a valid value"));
        check(CertType::User, json!({}), Some("root"), Err("not configured to allow any"));
        check(CertType::User, json!({ "allow_empty_principals": true }), None, Ok(&[]));
        let of_entity = |template: &str| json!({ "allowed_users": template, "allowed_users_template": true, "default_user": template, "default_user_template": true });
        check(CertType::User, of_entity("{{identity.entity.name}}"), None, Ok(&["anna"]));
        check(CertType::User, of_entity("{{identity.entity.name}}, web"), Some("anna,web"), Ok(&["anna", "web"]));
        check(CertType::User, of_entity("{{identity.entity.name}}"), Some("root"), Err("root is not a valid value"));
        // The text of a template is not a name.
        let lacking = "{{identity.entity.metadata.login}}";
        check(CertType::User, of_entity(lacking), Some(lacking), Err("not configured to allow any"));
        check(CertType::User, of_entity(lacking), None, Err("is no user name for this caller"));
        let mut for_all = of_entity(lacking);
        for_all["allow_empty_principals"] = json!(true);
        check(CertType::User, for_all, None, Err("is no user name for this caller"));
        let list = "{{identity.entity.metadata.logins}}";
        check(CertType::User, of_entity(list), None, Ok(&["ada", "deploy"]));
        check(CertType::User, of_entity(list), Some("deploy"), Ok(&["deploy"]));
        check(CertType::User, of_entity(list), Some("ada,root"), Err("root is not a valid value"));
        assert!(is_list_placeholder("{{ identity.entity.aliases.a.custom_metadata.b }}"));
        assert!(!is_list_placeholder("{{identity.entity.aliases.a.metadata.custom_metadata.b}}"));
        assert!(!is_list_placeholder("{{identity.entity.metadata.a}}-{{identity.entity.name}}"));
        // The second name would lack the prefix.
        let list = "dev-{{identity.entity.metadata.logins}}";
        check(CertType::User, of_entity(list), None, Err("is no user name for this caller"));
        check(CertType::User, of_entity(list), Some("deploy"), Err("its value has a comma"));
        check(
            CertType::User,
            json!({ "allowed_users": "*", "default_user": list, "default_user_template": true }),
            None,
            Err("is no user name"),
        );
        check(
            CertType::Host,
            json!({ "allowed_domains": list, "allowed_domains_template": true, "allow_bare_domains": true }),
            Some("ada"),
            Err("not configured"),
        );

        let hosts = |bare: bool, below: bool| json!({ "allowed_domains": "example.com", "allow_bare_domains": bare, "allow_subdomains": below, "default_user": "u" });
        check(CertType::Host, hosts(true, false), Some("example.com"), Ok(&["example.com"]));
        check(CertType::Host, hosts(true, false), Some("a.example.com"), Err("a.example.com is not"));
        check(CertType::Host, hosts(false, true), Some("a.b.example.com"), Ok(&["a.b.example.com"]));
        check(CertType::Host, hosts(false, true), Some("example.com"), Err("example.com is not"));
        check(CertType::Host, hosts(true, true), Some("notexample.com"), Err("notexample.com is not"));
        check(CertType::Host, hosts(true, true), Some(".example.com"), Err(".example.com is not"));
        check(CertType::Host, hosts(true, true), None, Err("no principals"));
    }

    #[test]
    fn requested_options_are_used_only_if_the_role_allows_them() {
        let role = role(json!({
            "allowed_extensions": "permit-pty,permit-x", "default_extensions": { "permit-pty": "", "login": "{{identity.entity.name}}" },
            "default_extensions_template": true, "allowed_critical_options": "force-command", "default_critical_options": { "verify-required": "" },
        }));
        let map = |name: &str, value: &str| BTreeMap::from([(name.to_owned(), value.to_owned())]);
        let nothing = data(&json!({}));
        assert_eq!(role.extensions(&nothing, None).unwrap(), (map("permit-pty", ""), true));
        let of_anna = BTreeMap::from([("login", "anna"), ("permit-pty", "")].map(|(name, value)| (name.to_owned(), value.to_owned())));
        assert_eq!(role.extensions(&nothing, Some(&anna())).unwrap(), (of_anna, false));
        assert_eq!(role.critical_options(&nothing).unwrap(), map("verify-required", ""));
        let some = data(&json!({ "extensions": { "permit-x": "" }, "critical_options": { "force-command": "ls" } }));
        assert_eq!(role.extensions(&some, None).unwrap(), (map("permit-x", ""), false));
        assert_eq!(role.critical_options(&some).unwrap(), map("force-command", "ls"));
        let others = data(&json!({ "extensions": { "permit-pty": "", "a": "", "b": "" }, "critical_options": { "c": "" } }));
        assert_eq!(role.extensions(&others, None).unwrap_err().to_string(), "extensions [a b] are not on allowed list");
        assert_eq!(role.critical_options(&others).unwrap_err().to_string(), "critical options not on allowed list: [c]");
        // Vault's defaults: all critical options, which only restrict a certificate, and no extensions.
        let strict = super::tests::role(json!({}));
        assert!(strict.critical_options(&others).is_ok() && strict.extensions(&others, None).is_err());
        assert!(super::tests::role(json!({ "allowed_extensions": "*" })).extensions(&others, None).is_ok());
    }

    #[test]
    fn the_validity_is_limited_by_role_and_mount() {
        #[track_caller]
        fn check(settings: Value, sent: Value, expected: Option<u64>) {
            assert_eq!(role(settings).ttl(&data(&sent), 100, 1000).ok(), expected, "{sent}");
        }
        check(json!({}), json!({}), Some(100));
        check(json!({ "ttl": 50 }), json!({}), Some(50));
        check(json!({ "max_ttl": 70 }), json!({}), Some(70));
        check(json!({ "ttl": 50 }), json!({ "ttl": "15m" }), Some(900));
        check(json!({}), json!({ "ttl": 1001 }), None);
        check(json!({ "max_ttl": 2000 }), json!({ "ttl": 1001 }), Some(1001));
    }

    #[test]
    fn a_requested_key_id_is_used_only_if_the_role_allows_it() {
        let of = ("web", "token-a", "abc");
        let named =
            |settings: Value, id: &str| role(settings).key_id(&data(&json!({ "key_id": id })), of).map_err(|error| error.to_string());
        assert_eq!(named(json!({}), "").as_deref(), Ok("vault-token-a-abc"));
        assert_eq!(named(json!({ "key_id_format": "x-{{role_name}}-{{other}}" }), "").as_deref(), Ok("x-web-{{other}}"));
        assert_eq!(named(json!({ "allow_user_key_ids": true }), "mine").as_deref(), Ok("mine"));
        assert!(named(json!({}), "mine").is_err());
        assert_eq!(role(json!({})).key_id(&FieldData::default(), ("web", "", "abc")).unwrap(), "vault-abc");
    }
}
