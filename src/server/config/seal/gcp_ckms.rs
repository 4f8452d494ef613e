//! `seal "gcpckms"`.

use std::sync::Arc;

use super::settings::Settings;
use super::{Config, ConfigError};
use crate::server::connector::Network;
use coffer_core::node::seal::{GcpCkms, Unsealer};
use coffer_sdk::external::credentials::{CredentialCache, GoogleSource};
use coffer_sdk::external::oauth::ServiceAccount;
use coffer_types::SystemClock;

pub(super) const KEYS: &[&str] = &["credentials", "project", "region", "key_ring", "crypto_key"];

const KEY_RING: &str = "VAULT_GCPCKMS_SEAL_KEY_RING";
const CRYPTO_KEY: &str = "VAULT_GCPCKMS_SEAL_CRYPTO_KEY";
const METADATA_HOST: &str = "GCE_METADATA_HOST";
/// Address of `metadata.google.internal`. Unlike the name, it does not depend on the resolver.
const DEFAULT_METADATA_HOST: &str = "169.254.169.254";

pub(super) fn unsealer(settings: &Settings<'_>, _: &Config) -> Result<Arc<dyn Unsealer>, ConfigError> {
    Ok(Arc::new(gcp_ckms(settings)?))
}

fn gcp_ckms(settings: &Settings<'_>) -> Result<GcpCkms, ConfigError> {
    let value = |name: &str, value: Option<String>, variable: &str| {
        let value = settings.needed(value, name, variable)?;
        settings.word(name, &value)
    };
    let key = format!(
        "projects/{}/locations/{}/keyRings/{}/cryptoKeys/{}",
        value("project", settings.own_first("project", &["GOOGLE_PROJECT"]), "GOOGLE_PROJECT")?,
        value("region", settings.own_first("region", &["GOOGLE_REGION"]), "GOOGLE_REGION")?,
        value("key_ring", settings.env_first("key_ring", &[KEY_RING]), KEY_RING)?,
        value("crypto_key", settings.env_first("crypto_key", &[CRYPTO_KEY]), CRYPTO_KEY)?,
    );
    Ok(GcpCkms {
        key,
        credentials: CredentialCache::new(source(settings)?),
        clock: Arc::new(SystemClock),
        connector: Arc::new(Network::default()),
    })
}

/// Selects the key file, or else the metadata server. Opens no connection.
pub(super) fn source(settings: &Settings<'_>) -> Result<GoogleSource, ConfigError> {
    let Some(credentials) = settings.own_first("credentials", &["GOOGLE_CREDENTIALS", "GOOGLE_APPLICATION_CREDENTIALS"]) else {
        return Ok(GoogleSource::MetadataServer { origin: metadata_origin(settings)? });
    };
    // Vault expects the path of the file. Some tools set the variable to its content.
    let is_path = !credentials.trim_start().starts_with('{') && !credentials.contains("://");
    let text = settings.text_of("credentials", &if is_path { format!("file://{credentials}") } else { credentials })?;
    let account = ServiceAccount::parse(text.expose()).map_err(|reason| settings.wrong(format!("credentials: {reason}")))?;
    Ok(GoogleSource::KeyFile(account))
}

pub(super) fn metadata_origin(settings: &Settings<'_>) -> Result<String, ConfigError> {
    let host = settings.variable(&[METADATA_HOST]).unwrap_or_else(|| DEFAULT_METADATA_HOST.to_owned());
    settings.origin(METADATA_HOST, &format!("http://{host}"))
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use serde_json::json;

    use super::*;
    use crate::server::config::seal::testing::{parsed, with_settings};
    use coffer_crypto::jws::{Algorithm, SigningKey};

    #[test]
    fn credentials_are_a_path_or_the_content_of_the_file() {
        let (_, pkcs8) = SigningKey::generate(Algorithm::Rs256).unwrap();
        let pem = format!("-----BEGIN PRIVATE KEY-----\n{}\n-----END PRIVATE KEY-----\n", STANDARD.encode(pkcs8.expose()));
        let file = json!({ "client_email": "c@p", "private_key_id": "1", "token_uri": "https://t/", "private_key": pem }).to_string();
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("key.json");
        std::fs::write(&path, &file).unwrap();
        let path = path.to_str().unwrap().to_owned();
        for credentials in [file, format!("file://{path}"), path] {
            let env = |name: &str| match name {
                "GOOGLE_APPLICATION_CREDENTIALS" => Some(credentials.clone()),
                "GOOGLE_REGION" => Some("europe-west1".to_owned()),
                KEY_RING => Some("env-ring".to_owned()),
                _ => None,
            };
            with_settings("gcpckms", "project = \"p\" key_ring = \"r\" crypto_key = \"k\"", &env, |settings| {
                let seal = gcp_ckms(settings).unwrap();
                assert_eq!(seal.key, "projects/p/locations/europe-west1/keyRings/env-ring/cryptoKeys/k");
                assert!(matches!(seal.credentials.source(), GoogleSource::KeyFile(account) if account.client_email == "c@p"));
            });
        }
    }

    #[test]
    fn without_credentials_the_metadata_server_is_selected() {
        let origin = |variables| match parsed("gcpckms", "", variables, source)? {
            GoogleSource::MetadataServer { origin } => Ok::<_, String>(origin),
            GoogleSource::KeyFile(account) => panic!("{account:?}"),
        };
        assert_eq!(origin("").unwrap(), "http://169.254.169.254");
        assert_eq!(origin("GCE_METADATA_HOST=127.0.0.1:1").unwrap(), "http://127.0.0.1:1");
        assert!(origin("GCE_METADATA_HOST=host/path").unwrap_err().contains("without a path"));
    }

    #[test]
    fn errors_name_missing_and_invalid_values() {
        const KEY: &str = "project = \"p\" region = \"global\" key_ring = \"r\" crypto_key = \"k\"";
        for (stanza, part) in [
            ("", "needs project, there or in GOOGLE_PROJECT"),
            ("project = \"a/b\"", "project \"a/b\" has invalid characters"),
            (&format!("{KEY} credentials = \"/not/there\""), "credentials: cannot read /not/there"),
            (&format!("{KEY} credentials = \"{{}}\""), "credentials: client_email or token_uri is missing"),
        ] {
            with_settings("gcpckms", stanza, &|_| None, |settings| {
                let error = gcp_ckms(settings).unwrap_err().to_string();
                assert!(error.contains(part), "{error}: {part}");
            });
        }
    }
}
