//! `seal`: how this node unseals, and how it did before a migration. The keys are those of Vault and OpenBao.
//!
//! Not here: the seals themselves (`core::node::seal`).

mod aws_credentials;
mod aws_kms;
mod azure_credentials;
mod azure_key_vault;
mod gcp_ckms;
mod oci_kms;
mod pkcs11;
mod server_identity;
mod settings;
mod static_key;
#[cfg(test)]
mod testing;
mod transit;

use std::sync::Arc;

use super::{Config, ConfigError};
use coffer_config_file::{Stanza, StanzaReader};
use coffer_core::node::seal::{GroupMember, SealGroup, Shamir, Unsealer, UnsealerSet};
use coffer_types::Secret;
pub use server_identity::ProcessIdentity;
use settings::Settings;

type Env<'e> = &'e dyn Fn(&str) -> Option<String>;

/// A type of seal, as in `seal "transit"`.
struct SealType {
    name: &'static str,
    keys: &'static [&'static str],
    unsealer: fn(&Settings<'_>, &Config) -> Result<Arc<dyn Unsealer>, ConfigError>,
}

const TYPES: &[SealType] = &[
    SealType { name: "transit", keys: transit::KEYS, unsealer: transit::unsealer },
    SealType { name: "awskms", keys: aws_kms::KEYS, unsealer: aws_kms::unsealer },
    SealType { name: "azurekeyvault", keys: azure_key_vault::KEYS, unsealer: azure_key_vault::unsealer },
    SealType { name: "gcpckms", keys: gcp_ckms::KEYS, unsealer: gcp_ckms::unsealer },
    SealType { name: "ocikms", keys: oci_kms::KEYS, unsealer: oci_kms::unsealer },
    SealType { name: "pkcs11", keys: pkcs11::KEYS, unsealer: pkcs11::unsealer },
    SealType { name: "static", keys: static_key::KEYS, unsealer: static_key::unsealer },
    SealType { name: "shamir", keys: &[], unsealer: |_, _| Ok(Arc::new(Shamir)) },
];
/// Keys with the values `true` and `false`.
const FLAGS: &[&str] = &["tls_skip_verify", "disable_renewal", "auth_type_api_key", "generate_key"];

fn seal_type(name: &str) -> Result<&'static SealType, String> {
    let known = || TYPES.iter().map(|known| format!("{:?}", known.name)).collect::<Vec<_>>().join(", ");
    TYPES.iter().find(|known| known.name == name).ok_or_else(|| format!("seal {name:?} is not supported, only {}", known()))
}

/// A stanza as written. The environment may contain missing values: see `build`.
#[derive(Clone)]
pub struct SealStanza {
    kind: String,
    /// Name among several enabled seals. Default: the type.
    name: String,
    /// The seal with the lowest number is tried first.
    priority: Option<u64>,
    position: (String, usize),
    is_disabled: bool,
    texts: Vec<(&'static str, Secret<String>)>,
}

impl std::fmt::Debug for SealStanza {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "seal {:?}", self.kind)
    }
}

/// Parses a stanza.
///
/// # Errors
/// If the type is unknown, or a value has the wrong type.
pub fn read(config: &mut Config, file: &str, block: &Stanza) -> Result<SealStanza, ConfigError> {
    let kind = seal_type(&block.label).map_err(|text| ConfigError::at(file, block.line, text))?;
    let mut fields = StanzaReader::of(file, block);
    let is_disabled = fields.flag("disabled")?.unwrap_or(false);
    let mut texts = Vec::new();
    for name in kind.keys {
        let value = if FLAGS.contains(name) { fields.flag(name)?.map(|flag| flag.to_string()) } else { fields.text(name)? };
        config.plugins.withheld.extend(value.as_deref().and_then(|value| value.strip_prefix("env://")).map(str::to_owned));
        texts.extend(value.map(|value| (*name, Secret::new(value))));
    }
    let name = fields.text("name")?.unwrap_or_else(|| block.label.clone());
    if name.contains(',') {
        return Err(ConfigError::at(file, block.line, format!("the name of a seal cannot contain a comma: {name:?}")));
    }
    let priority = fields.number("priority")?;
    fields.refuse(&["tls_ca_path"], "put the authorities into one file, and name it in tls_ca_cert")?;
    fields.finish(&mut config.warnings);
    Ok(SealStanza { kind: block.label.clone(), name, priority, position: (file.to_owned(), block.line), is_disabled, texts })
}

/// Creates the seals of all stanzas. Without stanzas, `VAULT_SEAL_TYPE` selects a seal.
///
/// # Errors
/// If several stanzas have no priorities, or a value is missing or invalid.
pub fn build(config: &Config, env: Env<'_>) -> Result<UnsealerSet, ConfigError> {
    let (disabled, enabled): (Vec<&SealStanza>, Vec<_>) = config.seal_stanzas.iter().partition(|stanza| stanza.is_disabled);
    if let Some(second) = disabled.get(1) {
        return Err(second.wrong("only one seal can be disabled"));
    }
    let named = env("VAULT_SEAL_TYPE").filter(|_| enabled.is_empty()).map(|kind| SealStanza {
        name: kind.clone(),
        kind,
        priority: None,
        position: ("VAULT_SEAL_TYPE".to_owned(), 0),
        is_disabled: false,
        texts: Vec::new(),
    });
    // Vault's variables describe a single enabled seal. Those of a cloud contain credentials for all.
    let of_cloud = |name: &str| env(name).filter(|_| !name.starts_with("VAULT_"));
    let current = match enabled.as_slice() {
        [] => named.as_ref().map(|stanza| group(&[stanza], config, env)).transpose()?.unwrap_or_else(|| Arc::new(Shamir)),
        [_] => group(&enabled, config, env)?,
        _ => group(&in_order(enabled)?, config, &of_cloud)?,
    };
    let former = disabled.first().map(|_| group(&disabled, config, &of_cloud)).transpose()?;
    Ok(UnsealerSet { current, former })
}

/// Sorts several enabled stanzas by priority.
fn in_order(mut stanzas: Vec<&SealStanza>) -> Result<Vec<&SealStanza>, ConfigError> {
    for (at, stanza) in stanzas.iter().enumerate() {
        let others = || stanzas[..at].iter();
        if stanza.kind == "shamir" {
            return Err(
                stanza.wrong("seal \"shamir\" cannot be combined with others: write disabled = \"true\" into the one to migrate away from")
            );
        }
        if stanza.priority.is_none() || others().any(|other| other.priority == stanza.priority) {
            return Err(stanza.wrong(
                "several enabled seals need a different priority each, such as priority = \"1\". To migrate, write disabled = \"true\" into the \
                 one to migrate away from",
            ));
        }
        if others().any(|other| other.name == stanza.name) {
            return Err(stanza.wrong(format!("several enabled seals need different names: {:?} is used twice", stanza.name)));
        }
    }
    stanzas.sort_by_key(|stanza| stanza.priority);
    Ok(stanzas)
}

fn group(stanzas: &[&SealStanza], config: &Config, env: Env<'_>) -> Result<Arc<dyn Unsealer>, ConfigError> {
    let member = |stanza: &&SealStanza| Ok(GroupMember::new(stanza.name.clone(), stanza.unsealer(config, env)?));
    let members: Vec<_> = stanzas.iter().map(member).collect::<Result<_, ConfigError>>()?;
    let is_auto = members.iter().all(|member| member.unsealer.is_auto());
    let group = SealGroup::new(members).filter(|_| is_auto);
    Ok(group.map_or_else(|| Arc::new(Shamir) as Arc<dyn Unsealer>, |group| Arc::new(group)))
}

impl SealStanza {
    fn wrong(&self, text: impl Into<String>) -> ConfigError {
        ConfigError::at(&self.position.0, self.position.1, text)
    }

    fn unsealer(&self, config: &Config, env: Env<'_>) -> Result<Arc<dyn Unsealer>, ConfigError> {
        let kind = seal_type(&self.kind).map_err(|text| self.wrong(text))?;
        (kind.unsealer)(&Settings { stanza: self, env }, config)
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

    use super::*;
    use crate::server::config::SHAPE;
    use coffer_config_file::parse;

    fn seals(text: &str, env: Env<'_>) -> Result<UnsealerSet, ConfigError> {
        let mut config = Config { api_addr: Some("https://own:8200".to_owned()), ..Config::default() };
        for block in &parse("c.hcl", text, &SHAPE)?.blocks {
            let stanza = read(&mut config, "c.hcl", block)?;
            config.seal_stanzas.push(stanza);
        }
        assert!(config.warnings.is_empty(), "{:?}", config.warnings);
        build(&config, env)
    }

    const TRANSIT: &str = "seal \"transit\" { address = \"https://t:8200/\" token = \"t\" key_name = \"k\" mount_path = \"transit/\" tls_skip_verify = \"false\" }";
    const HEX: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";

    #[test]
    fn stanzas_and_environment_select_the_seal() {
        let all = |name: &str| {
            let value = match name {
                "VAULT_SEAL_TYPE" => "transit",
                "VAULT_ADDR" => "http://e:1",
                "VAULT_TOKEN" => "e",
                "VAULT_TRANSIT_SEAL_KEY_NAME" => "ek",
                "VAULT_TRANSIT_SEAL_MOUNT_PATH" => "em/",
                _ => return None,
            };
            Some(value.to_owned())
        };
        let none = |_: &str| None;
        let key = format!("seal \"static\" {{ current_key_id = \"a\" current_key = \"{HEX}\" }}");
        let old = TRANSIT.replace("token", "disabled = \"true\" token");
        let cases: [(&str, Env<'_>, &str, Option<&str>); 9] = [
            ("", &none, "shamir", None),
            ("seal \"shamir\" {}", &all, "shamir", None),
            ("", &all, "http://e:1 em/ek", None),
            (TRANSIT, &none, "https://t:8200 transit/k", None),
            (TRANSIT, &all, "https://t:8200 em/ek", None),
            (&TRANSIT.replace("//t", "//ann:secret@t"), &none, "https://t:8200 transit/k", None),
            (&key, &none, "a", None),
            (&old, &none, "shamir", Some("https://t:8200 transit/k")),
            (&format!("{key}\n{old}"), &none, "a", Some("https://t:8200 transit/k")),
        ];
        for (text, env, current, former) in cases {
            let seals = seals(text, env).unwrap();
            let former_name = seals.former.as_ref().map(|former| former.name());
            assert_eq!((seals.current.name().as_str(), former_name.as_deref()), (current, former), "{text}");
        }
    }

    /// A server that is started from an operator's shell inherits the operator's token.
    #[test]
    fn the_token_of_the_stanza_has_priority_over_the_environment() {
        let env = |name: &str| (name == "VAULT_TOKEN").then(|| "of-the-shell".to_owned());
        for (text, expected) in [(TRANSIT.to_owned(), "t"), (TRANSIT.replace("token = \"t\"", ""), "of-the-shell")] {
            let mut config = Config::default();
            let stanza = read(&mut config, "c.hcl", &parse("c.hcl", &text, &SHAPE).unwrap().blocks[0]).unwrap();
            assert_eq!(transit::transit(&Settings { stanza: &stanza, env: &env }, &config).unwrap().token.expose(), expected);
        }
    }

    #[test]
    fn errors_explain_invalid_seals() {
        let cases: [(&str, &str); 14] = [
            (
                "seal \"kmip\" {}",
                "c.hcl:1: seal \"kmip\" is not supported, only \"transit\", \"awskms\", \"azurekeyvault\", \"gcpckms\", \"ocikms\", \"pkcs11\", \"static\", \"shamir\"",
            ),
            ("seal \"transit\" {}", "needs address, there or in VAULT_ADDR"),
            ("seal \"transit\" { address = \"ann:secret@t:8200\" }", "address \"t:8200\" must start with http:// or https://"),
            ("seal \"transit\" { address = \"https://own:8200\" }", "is this cluster itself"),
            ("seal \"transit\" { address = \"https://t\" }", "needs token, there or in VAULT_TOKEN"),
            (
                "seal \"transit\" { address = \"https://t\" token = \"env://NOT_SET_ANYWHERE\" }",
                "token: the variable NOT_SET_ANYWHERE is not set",
            ),
            ("seal \"transit\" { address = \"https://t\" token = \"t\" }", "needs key_name, there or in VAULT_TRANSIT_SEAL_KEY_NAME"),
            ("seal \"transit\" { address = \"https://t\" token = \"t\" key_name = \"a b\" mount_path = \"m\" }", "invalid URL"),
            (
                "seal \"transit\" { address = \"https://t\" token = \"t\" tls_ca_cert = \"/not/there\" }",
                "tls_ca_cert: cannot read /not/there",
            ),
            ("seal \"static\" {}", "needs current_key_id and current_key"),
            ("seal \"static\" { current_key = \"x\" }", "current_key_id and current_key must be set together"),
            ("seal \"static\" { current_key_id = \"a\" current_key = \"short\" }", "current_key must be a key of 32 bytes"),
            ("seal \"static\" { current_key_id = \"a\" current_key = \"file:///not/there\" }", "current_key: cannot read /not/there"),
            (&format!("{TRANSIT}\n{TRANSIT}"), "c.hcl:1: several enabled seals need a different priority"),
        ];
        for (text, part) in cases {
            let error = seals(text, &|_| None).unwrap_err().to_string();
            assert!(error.contains(part), "{error}: {part}");
        }
    }

    #[test]
    fn several_seals_are_tried_by_priority() {
        let seal = |name: &str, more: &str| {
            format!("seal \"static\" {{ name = \"{name}\" current_key_id = \"{name}\" current_key = \"{HEX}\" {more} }}\n")
        };
        let (second, first) = (seal("b", "priority = \"2\""), seal("a", "priority = 1"));
        let set = seals(&format!("{second}{first}{}", seal("c", "disabled = true")), &|_| None).unwrap();
        assert_eq!((set.current.kind(), set.current.name().as_str()), ("multiseal", "a, b"));
        assert_eq!(set.former.unwrap().kind(), "static");
        for (other, part) in [
            (seal("b", ""), "c.hcl:2: several enabled seals need a different priority each"),
            (seal("b", "priority = 1"), "c.hcl:2: several enabled seals need a different priority each"),
            (seal("a", "priority = 2"), "several enabled seals need different names: \"a\" is used twice"),
            (seal("a, b", "priority = 2"), "the name of a seal cannot contain a comma"),
            ("seal \"shamir\" { priority = 2 }".to_owned(), "seal \"shamir\" cannot be combined with others"),
        ] {
            let error = seals(&format!("{first}{other}"), &|_| None).unwrap_err().to_string();
            assert!(error.contains(part), "{error}: {part}");
        }
    }

    #[test]
    fn keys_may_be_raw_hexadecimal_or_base64() {
        let folder = tempfile::tempdir().unwrap();
        let bytes: Vec<u8> = (0..32).collect();
        for content in [bytes.clone(), HEX.as_bytes().to_vec(), format!("{}\n", STANDARD.encode(&bytes)).into_bytes()] {
            let file = folder.path().join("key");
            std::fs::write(&file, content).unwrap();
            let text = format!("seal \"static\" {{ current_key_id = \"a\" current_key = \"file://{}\" }}", file.display());
            assert_eq!(seals(&text, &|_| None).unwrap().current.kind(), "static");
        }
    }
}
