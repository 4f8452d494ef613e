//! `user_lockout` stanzas. Each applies to its auth method, and "all" to the others.

use std::collections::{BTreeMap, BTreeSet};

use super::read::set;
use super::{Config, ConfigError};
use coffer_config_file::{Stanza, StanzaReader};
use coffer_core::access::lockout::{LockoutConfig, LockoutConfigs};

const ALL: &str = "all";
/// Types of Vault, including those that this build doesn't support.
const LDAP: &str = "ldap";

/// Types of auth methods with user lockout.
fn kinds() -> BTreeSet<&'static str> {
    coffer_auth::ALL.iter().filter(|kind| kind.login.is_some()).map(|kind| kind.name).chain([LDAP]).collect()
}

/// A stanza.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct LockoutStanza {
    threshold: Option<u64>,
    duration_secs: Option<u64>,
    reset_secs: Option<u64>,
    is_disabled: Option<bool>,
}

/// All stanzas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserLockout {
    said: BTreeMap<&'static str, LockoutStanza>,
    /// Settings from the environment, which override the files.
    pub is_disabled: Option<bool>,
}

/// Parses a `user_lockout` stanza.
///
/// # Errors
/// The first invalid setting.
pub fn read(config: &mut Config, file: &str, block: &Stanza) -> Result<(), ConfigError> {
    let label = if block.label.is_empty() { ALL } else { block.label.as_str() };
    let Some(label) = kinds().into_iter().chain([ALL]).find(|kind| *kind == label) else {
        let names: Vec<String> = kinds().iter().map(|kind| format!("{kind:?}")).collect();
        let text = format!("user_lockout {label:?} is not known: \"all\", {}", names.join(", "));
        return Err(ConfigError::at(file, block.line, text));
    };
    let mut fields = StanzaReader::of(file, block);
    let said = config.user_lockout.said.entry(label).or_default();
    set(&mut said.threshold, fields.number("lockout_threshold")?);
    set(&mut said.duration_secs, fields.ttl("lockout_duration")?.map(|ttl| ttl.0));
    set(&mut said.reset_secs, fields.ttl("lockout_counter_reset")?.map(|ttl| ttl.0));
    set(&mut said.is_disabled, fields.flag("disable_lockout")?);
    fields.finish(&mut config.warnings);
    Ok(())
}

impl UserLockout {
    /// Returns the settings of each auth method.
    pub fn settings(&self) -> LockoutConfigs {
        let own = self.said.keys().filter(|label| **label != ALL);
        LockoutConfigs { all: self.of(ALL), kinds: own.map(|kind| ((*kind).to_owned(), self.of(kind))).collect() }
    }

    fn of(&self, label: &str) -> LockoutConfig {
        let [own, all] = [label, ALL].map(|label| self.said.get(label).copied().unwrap_or_default());
        let usual = LockoutConfig::default();
        let threshold = own.threshold.or(all.threshold).map_or(usual.threshold, |count| u32::try_from(count).unwrap_or(u32::MAX));
        LockoutConfig {
            threshold,
            is_disabled: self.is_disabled.or(own.is_disabled).or(all.is_disabled).unwrap_or(false),
            duration_secs: own.duration_secs.or(all.duration_secs).unwrap_or(usual.duration_secs),
            reset_secs: own.reset_secs.or(all.reset_secs).unwrap_or(usual.reset_secs),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{SHAPE, read::merge};
    use super::*;
    use coffer_config_file::parse;

    fn settings(text: &str) -> Result<LockoutConfigs, ConfigError> {
        let mut config = Config::default();
        merge(&mut config, "c.hcl", &parse("c.hcl", text, &SHAPE)?)?;
        assert_eq!(*config.warnings, [""; 0]);
        Ok(config.user_lockout.settings())
    }

    #[test]
    fn stanzas_apply_to_their_type_in_any_order() {
        let (all, ldap) = (
            r#"user_lockout "all" { lockout_threshold = "3" lockout_duration = "1m" }"#,
            r#"user_lockout "ldap" { disable_lockout = "true" } user_lockout "approle" { lockout_duration = 5 }"#,
        );
        for text in [format!("{all}\n{ldap}"), format!("{ldap}\n{all}")] {
            let settings = settings(&text).unwrap();
            let of = |kind: &str| (settings.of(kind).threshold, settings.of(kind).duration_secs, settings.of(kind).is_disabled);
            assert_eq!((of("userpass"), of("ldap"), of("approle")), ((3, 60, false), (3, 60, true), (3, 5, false)), "{text}");
        }
        assert_eq!(settings("").unwrap().of("userpass"), LockoutConfig::default());
        assert_eq!(settings(r#"{"user_lockout": {"all": {"lockout_threshold": 7}}}"#).unwrap().of("ldap").threshold, 7);
    }

    #[test]
    fn an_unknown_type_is_an_error() {
        let error = settings("\nuser_lockout \"usrpass\" { }").unwrap_err().to_string();
        assert!(error.starts_with("c.hcl:2: user_lockout \"usrpass\" is not known: \"all\", \"approle\", "), "{error}");
    }

    #[test]
    fn the_environment_wins() {
        let said = BTreeMap::from([("ldap", LockoutStanza { is_disabled: Some(false), ..LockoutStanza::default() })]);
        let settings = UserLockout { said, is_disabled: Some(true) }.settings();
        assert!(settings.of("ldap").is_disabled && settings.of("userpass").is_disabled);
    }
}
