//! `seal "ocikms"`. The credentials are those of Oracle's command line: `~/.oci/config`.

use std::sync::Arc;

use super::settings::Settings;
use super::{Config, ConfigError};
use crate::server::connector::Network;
use coffer_core::node::seal::{OciKms, Unsealer};
use coffer_crypto::oci_signature::OciSigner;
use coffer_types::SystemClock;

pub(super) const KEYS: &[&str] = &["key_id", "crypto_endpoint", "auth_type_api_key"];

const KEY_ID: &str = "VAULT_OCIKMS_SEAL_KEY_ID";
const ENDPOINT: &str = "VAULT_OCIKMS_CRYPTO_ENDPOINT";

pub(super) fn unsealer(settings: &Settings<'_>, _: &Config) -> Result<Arc<dyn Unsealer>, ConfigError> {
    Ok(Arc::new(oci_kms(settings)?))
}

fn oci_kms(settings: &Settings<'_>) -> Result<OciKms, ConfigError> {
    if !settings.flag(settings.own("auth_type_api_key"), "auth_type_api_key")? {
        return Err(settings.wrong("seal \"ocikms\" needs auth_type_api_key = \"true\": instance principals are not supported"));
    }
    let endpoint = settings.needed(settings.env_first("crypto_endpoint", &[ENDPOINT]), "crypto_endpoint", ENDPOINT)?;
    Ok(OciKms {
        endpoint: settings.origin("crypto_endpoint", &endpoint)?,
        key_id: settings.needed(settings.env_first("key_id", &[KEY_ID]), "key_id", KEY_ID)?,
        signer: Arc::new(signer(settings)?),
        clock: Arc::new(SystemClock),
        connector: Arc::new(Network::default()),
    })
}

/// Reads user and key from the profile `DEFAULT`.
fn signer(settings: &Settings<'_>) -> Result<OciSigner, ConfigError> {
    let home = (settings.env)("HOME").unwrap_or_default();
    let in_home = |path: &str| path.strip_prefix("~/").map_or_else(|| path.to_owned(), |path| format!("{home}/{path}"));
    let path = in_home(&(settings.env)("OCI_CONFIG_FILE").unwrap_or_else(|| "~/.oci/config".to_owned()));
    let text = settings.text_of("auth_type_api_key", &format!("file://{path}"))?;
    let needed = |name: &str| {
        let value = profile_value(text.expose(), name);
        value.ok_or_else(|| settings.wrong(format!("{path} has no {name} in the profile DEFAULT")))
    };
    let key_id = format!("{}/{}/{}", needed("tenancy")?, needed("user")?, needed("fingerprint")?);
    let key_file = in_home(needed("key_file")?);
    let key = settings.looked_up("key_file", &format!("file://{key_file}"))?;
    let signer = OciSigner::parse(key_id, &key);
    signer.ok_or_else(|| settings.wrong(format!("{key_file} has no RSA key of at least 2048 bits without a passphrase")))
}

fn profile_value<'t>(text: &'t str, name: &str) -> Option<&'t str> {
    let profile = text.lines().map(str::trim).skip_while(|line| *line != "[DEFAULT]").skip(1).take_while(|line| !line.starts_with('['));
    profile.filter_map(|line| line.split_once('=')).find(|(key, _)| key.trim() == name).map(|(_, value)| value.trim())
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

    use super::*;
    use crate::server::config::seal::testing::with_settings;
    use coffer_crypto::jws::{Algorithm, SigningKey};

    #[test]
    fn user_and_key_come_from_the_configuration_of_oracles_command_line() {
        let (_, pkcs8) = SigningKey::generate(Algorithm::Rs256).unwrap();
        let pem = format!("-----BEGIN PRIVATE KEY-----\n{}\n-----END PRIVATE KEY-----\n", STANDARD.encode(pkcs8.expose()));
        let home = tempfile::tempdir().unwrap();
        let profile = "[OTHER]\nuser=x\n[DEFAULT]\nuser = u\nfingerprint=aa:bb\ntenancy=t\nregion=r\nkey_file=~/key.pem\n[LAST]\nuser=y\n";
        std::fs::write(home.path().join("config"), profile).unwrap();
        std::fs::write(home.path().join("key.pem"), pem).unwrap();
        let env = |name: &str| match name {
            "HOME" => Some(home.path().to_str().unwrap().to_owned()),
            "OCI_CONFIG_FILE" => Some("~/config".to_owned()),
            KEY_ID => Some("env-key".to_owned()),
            _ => None,
        };
        let stanza = "auth_type_api_key = \"true\" key_id = \"k\" crypto_endpoint = \"https://v-crypto.example/\"";
        with_settings("ocikms", stanza, &env, |settings| {
            let seal = oci_kms(settings).unwrap();
            assert_eq!((seal.endpoint.as_str(), seal.key_id.as_str()), ("https://v-crypto.example", "env-key"));
            assert_eq!(format!("{:?}", seal.signer), "OciSigner(t/u/aa:bb)");
        });
    }

    #[test]
    fn errors_name_missing_values() {
        const KEYS: &str = "auth_type_api_key = \"true\" key_id = \"k\" crypto_endpoint = \"https://e\"";
        for (stanza, part) in [
            ("", "instance principals are not supported"),
            ("auth_type_api_key = \"true\"", "needs crypto_endpoint, there or in VAULT_OCIKMS_CRYPTO_ENDPOINT"),
            (KEYS, "cannot read /nowhere/.oci/config"),
        ] {
            let env = |name: &str| (name == "HOME").then(|| "/nowhere".to_owned());
            with_settings("ocikms", stanza, &env, |settings| {
                let error = oci_kms(settings).unwrap_err().to_string();
                assert!(error.contains(part), "{error}: {part}");
            });
        }
    }
}
