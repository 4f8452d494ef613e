//! `seal "awskms"`.

use std::sync::Arc;

use super::settings::Settings;
use super::{Config, ConfigError, aws_credentials};
use crate::server::connector::Network;
use coffer_core::node::seal::{AwsKms, Unsealer};
use coffer_sdk::external::aws::default_endpoint;
use coffer_sdk::external::credentials::CredentialCache;
use coffer_types::SystemClock;

pub(super) const KEYS: &[&str] = &[
    "region",
    "access_key",
    "secret_key",
    "session_token",
    "web_identity_token_file",
    "role_arn",
    "role_session_name",
    "kms_key_id",
    "endpoint",
];

const KEY_ID: &str = "VAULT_AWSKMS_SEAL_KEY_ID";
const DEFAULT_REGION: &str = "us-east-1";

pub(super) fn unsealer(settings: &Settings<'_>, _: &Config) -> Result<Arc<dyn Unsealer>, ConfigError> {
    Ok(Arc::new(aws_kms(settings)?))
}

pub(super) fn aws_kms(settings: &Settings<'_>) -> Result<AwsKms, ConfigError> {
    let region = settings.own_first("region", &["AWS_REGION", "AWS_DEFAULT_REGION"]).unwrap_or_else(|| DEFAULT_REGION.to_owned());
    let region = settings.word("region", &region)?;
    let endpoint = settings.own_first("endpoint", &["AWS_KMS_ENDPOINT", "AWS_ENDPOINT_URL_KMS"]);
    let is_fips = aws_credentials::uses_fips(settings)?;
    let endpoint = endpoint.unwrap_or_else(|| default_endpoint("kms", &region, is_fips));
    Ok(AwsKms {
        credentials: CredentialCache::new(aws_credentials::source(settings, &region)?),
        endpoint: settings.origin("endpoint", &endpoint)?,
        region,
        key_id: settings.needed(settings.env_first("kms_key_id", &[KEY_ID]), "kms_key_id", KEY_ID)?,
        clock: Arc::new(SystemClock),
        connector: Arc::new(Network::default()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::config::seal::testing::{parsed, with_settings};
    use coffer_sdk::external::credentials::AwsSource;

    /// Environment with all variables.
    fn all(name: &str) -> Option<String> {
        let value = match name {
            "AWS_REGION" => "eu-west-1",
            "AWS_ACCESS_KEY_ID" => "env-id",
            "AWS_SECRET_ACCESS_KEY" => "env-secret",
            "AWS_SESSION_TOKEN" => "env-session",
            "AWS_KMS_ENDPOINT" => "https://env:1/",
            KEY_ID => "env-key",
            _ => return None,
        };
        Some(value.to_owned())
    }

    #[track_caller]
    fn check(stanza: &str, env: fn(&str) -> Option<String>, expected: [&str; 6]) {
        with_settings("awskms", stanza, &env, |settings| {
            let kms = aws_kms(settings).unwrap();
            let AwsSource::AccessKey(key) = kms.credentials.source() else { panic!("{:?}", kms.credentials) };
            let session = key.session_token.as_ref().map_or("", |token| token.expose().as_str());
            assert_eq!([&kms.endpoint, &kms.region, &kms.key_id, &key.access_key, key.secret_key.expose(), session], expected);
        });
    }

    #[test]
    fn values_come_from_the_stanza_and_the_environment() {
        const KEYS: &str = "access_key = \"id\" secret_key = \"secret\" kms_key_id = \"key\"";
        let none = |_: &str| None;
        check("", all, ["https://env:1", "eu-west-1", "env-key", "env-id", "env-secret", "env-session"]);
        check(KEYS, none, ["https://kms.us-east-1.amazonaws.com", "us-east-1", "key", "id", "secret", ""]);
        check(
            &format!("{KEYS} region = \"cn-north-1\""),
            none,
            ["https://kms.cn-north-1.amazonaws.com.cn", "cn-north-1", "key", "id", "secret", ""],
        );
        check(KEYS, all, ["https://env:1", "eu-west-1", "env-key", "id", "secret", ""]);
    }

    #[test]
    fn fips_endpoints_are_selected_unless_an_endpoint_is_configured() {
        let keys = "access_key = \"id\" secret_key = \"secret\" kms_key_id = \"key\" role_arn = \"arn:role\"";
        let endpoints = |stanza: &str, value: &str| {
            let kms = parsed("awskms", &format!("{keys} {stanza}"), &format!("AWS_USE_FIPS_ENDPOINT={value}"), aws_kms)?;
            let AwsSource::AssumedRole { role, .. } = kms.credentials.source() else { panic!("{:?}", kms.credentials) };
            Ok::<_, String>(format!("{} {}", kms.endpoint, role.sts.url))
        };
        for (stanza, value, expected) in [
            ("", "true", "https://kms-fips.us-east-1.amazonaws.com https://sts-fips.us-east-1.amazonaws.com"),
            ("", "false", "https://kms.us-east-1.amazonaws.com https://sts.us-east-1.amazonaws.com"),
            ("region = \"us-gov-west-1\"", "true", "https://kms-fips.us-gov-west-1.amazonaws.com https://sts.us-gov-west-1.amazonaws.com"),
            ("endpoint = \"https://vpc\"", "true", "https://vpc https://sts-fips.us-east-1.amazonaws.com"),
        ] {
            assert_eq!(endpoints(stanza, value).unwrap(), expected);
        }
        assert!(endpoints("", "maybe").unwrap_err().contains("AWS_USE_FIPS_ENDPOINT must be true or false"));
    }

    #[test]
    fn errors_name_missing_and_invalid_values() {
        for (stanza, part) in [
            ("access_key = \"a\"", "needs both access_key and secret_key"),
            ("access_key = \"a\" secret_key = \"b\"", "needs kms_key_id, there or in VAULT_AWSKMS_SEAL_KEY_ID"),
            ("region = \"a.example/\"", "region \"a.example/\" has invalid characters"),
            ("access_key = \"a\" secret_key = \"b\" kms_key_id = \"c\" endpoint = \"kms\"", "must start with http"),
            ("access_key = \"a\" secret_key = \"b\" kms_key_id = \"c\" endpoint = \"https://kms/path\"", "without a path"),
        ] {
            with_settings("awskms", stanza, &|_| None, |settings| {
                let error = aws_kms(settings).unwrap_err().to_string();
                assert!(error.contains(part), "{error}: {part}");
            });
        }
    }
}
