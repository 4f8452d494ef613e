//! Selects the source of credentials for `seal "awskms"`, with the order and the variables of AWS's SDKs. Opens no connection.

use super::ConfigError;
use super::settings::Settings;
use coffer_sdk::external::aws::{AwsService, USE_FIPS, default_endpoint};
use coffer_sdk::external::credentials::{AwsCredentials, AwsRole, AwsSource, ContainerToken};
use coffer_types::Secret;

const ROLE_ARN: &str = "AWS_ROLE_ARN";
const STS_ENDPOINT: &str = "AWS_ENDPOINT_URL_STS";
const RELATIVE_URI: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const FULL_URI: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const METADATA_DISABLED: &str = "AWS_EC2_METADATA_DISABLED";
const METADATA_ENDPOINT: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT";
const METADATA_MODE: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE";

const ECS_AGENT: &str = "http://169.254.170.2";
const METADATA_IPV4: &str = "http://169.254.169.254";
const METADATA_IPV6: &str = "http://[fd00:ec2::254]";
const DEFAULT_SESSION_NAME: &str = "coffer";

pub(super) fn source(settings: &Settings<'_>, region: &str) -> Result<AwsSource, ConfigError> {
    let key = if settings.own("web_identity_token_file").is_some() { None } else { access_key(settings)? };
    let source = match (key, settings.own_first("web_identity_token_file", &["AWS_WEB_IDENTITY_TOKEN_FILE"])) {
        (Some(key), _) => AwsSource::AccessKey(key),
        (None, Some(token_file)) => {
            let arn = settings.needed(settings.own_first("role_arn", &[ROLE_ARN]), "role_arn", ROLE_ARN)?;
            return Ok(AwsSource::WebIdentity { role: role(settings, region, arn)?, token_file: token_file.into() });
        }
        (None, None) => container(settings)?.map_or_else(|| instance(settings), Ok)?,
    };
    let Some(arn) = settings.own("role_arn") else { return Ok(source) };
    Ok(AwsSource::AssumedRole { role: role(settings, region, arn)?, external_id: String::new(), caller: Box::new(source) })
}

/// Reports whether the default endpoints are those with FIPS 140 validation.
pub(super) fn uses_fips(settings: &Settings<'_>) -> Result<bool, ConfigError> {
    settings.flag(settings.variable(&[USE_FIPS]), USE_FIPS)
}

fn access_key(settings: &Settings<'_>) -> Result<Option<AwsCredentials>, ConfigError> {
    // A key of the stanza never mixes with a secret of the environment.
    let is_own = settings.own("access_key").is_some() || settings.own("secret_key").is_some();
    let credential = |name: &str, variable: &str| {
        let value = if is_own { settings.own(name) } else { settings.own_first(name, &[variable]) };
        value.map(|value| settings.text_of(name, &value)).transpose()
    };
    match (credential("access_key", "AWS_ACCESS_KEY_ID")?, credential("secret_key", "AWS_SECRET_ACCESS_KEY")?) {
        (None, None) => Ok(None),
        (Some(access_key), Some(secret_key)) => {
            let session_token = credential("session_token", "AWS_SESSION_TOKEN")?;
            Ok(Some(AwsCredentials { access_key: access_key.expose().clone(), secret_key, session_token }))
        }
        _ => Err(settings.wrong(format!(
            "{} needs both access_key and secret_key, there or in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither",
            settings.subject()
        ))),
    }
}

fn role(settings: &Settings<'_>, region: &str, arn: String) -> Result<AwsRole, ConfigError> {
    let endpoint = settings.variable(&[STS_ENDPOINT]).map(|url| settings.origin(STS_ENDPOINT, &url)).transpose()?;
    let is_fips = uses_fips(settings)?;
    let endpoint = endpoint.unwrap_or_else(|| default_endpoint("sts", region, is_fips));
    let session_name =
        settings.own_first("role_session_name", &["AWS_ROLE_SESSION_NAME"]).unwrap_or_else(|| DEFAULT_SESSION_NAME.to_owned());
    Ok(AwsRole { arn, session_name, sts: AwsService::sts(region, &endpoint) })
}

fn container(settings: &Settings<'_>) -> Result<Option<AwsSource>, ConfigError> {
    let url = match (settings.variable(&[RELATIVE_URI]), settings.variable(&[FULL_URI])) {
        (Some(path), _) => settings.private_url(RELATIVE_URI, &format!("{ECS_AGENT}/{}", path.trim_start_matches('/')))?,
        (None, Some(url)) => settings.private_url(FULL_URI, &url)?,
        (None, None) => return Ok(None),
    };
    let file = settings.variable(&["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"]).map(|path| ContainerToken::File(path.into()));
    let token = file.or_else(|| settings.variable(&["AWS_CONTAINER_AUTHORIZATION_TOKEN"]).map(Secret::new).map(ContainerToken::Value));
    Ok(Some(AwsSource::Container { url, token }))
}

fn instance(settings: &Settings<'_>) -> Result<AwsSource, ConfigError> {
    if is_metadata_disabled(settings)? {
        return Err(settings.wrong(format!(
            "{} has no credentials: no access_key, web identity or container credentials are configured, and \
             {METADATA_DISABLED} excludes the instance role",
            settings.subject()
        )));
    }
    Ok(AwsSource::Instance { origin: metadata_origin(settings)? })
}

fn is_metadata_disabled(settings: &Settings<'_>) -> Result<bool, ConfigError> {
    settings.flag(settings.variable(&[METADATA_DISABLED]), METADATA_DISABLED)
}

pub(super) fn metadata_origin(settings: &Settings<'_>) -> Result<String, ConfigError> {
    if is_metadata_disabled(settings)? {
        return Err(settings.wrong(format!("{METADATA_DISABLED} excludes the instance metadata service")));
    }
    let default = match settings.variable(&[METADATA_MODE]).map(|mode| mode.to_ascii_lowercase()).as_deref() {
        None | Some("ipv4") => METADATA_IPV4,
        Some("ipv6") => METADATA_IPV6,
        Some(_) => return Err(settings.wrong(format!("{METADATA_MODE} must be IPv4 or IPv6"))),
    };
    let url = settings.variable(&[METADATA_ENDPOINT]).unwrap_or_else(|| default.to_owned());
    settings.origin(METADATA_ENDPOINT, &url)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::config::seal::testing::parsed;

    const KEY: &str = "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret";
    const WEB: &str = "AWS_WEB_IDENTITY_TOKEN_FILE=/token AWS_ROLE_ARN=arn:env";
    const POD: &str =
        "AWS_CONTAINER_CREDENTIALS_FULL_URI=http://169.254.170.23/v1/credentials AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=/token";

    fn describe(source: &AwsSource) -> String {
        let of = |role: &AwsRole| format!("{} {} at {}", role.arn, role.session_name, role.sts.url);
        match source {
            AwsSource::AccessKey(key) => format!("key {}", key.access_key),
            AwsSource::WebIdentity { role, token_file } => format!("{} with {}", of(role), token_file.display()),
            AwsSource::Container { url, token } => format!("{url} {token:?}"),
            AwsSource::Instance { origin } => origin.clone(),
            AwsSource::AssumedRole { role, caller, .. } => format!("{} with {}", of(role), describe(caller)),
        }
    }

    fn selected(stanza: &str, variables: &str) -> Result<String, String> {
        parsed("awskms", stanza, variables, |settings| source(settings, "eu-west-1")).map(|source| describe(&source))
    }

    #[test]
    fn the_first_configured_source_is_selected() {
        let own = "web_identity_token_file = \"/own\" role_arn = \"arn:own\" role_session_name = \"node\"";
        let cases: [(&str, &str, &str); 10] = [
            ("", &format!("{KEY} {WEB} {POD}"), "key id"),
            ("", &format!("{WEB} {POD}"), "arn:env coffer at https://sts.eu-west-1.amazonaws.com with /token"),
            (own, &format!("{KEY} {WEB} {STS_ENDPOINT}=https://vpc"), "arn:own node at https://vpc with /own"),
            ("role_arn = \"arn:own\"", KEY, "arn:own coffer at https://sts.eu-west-1.amazonaws.com with key id"),
            ("", POD, "http://169.254.170.23/v1/credentials Some(File(\"/token\"))"),
            ("", &format!("{RELATIVE_URI}=/v2/credentials/1"), "http://169.254.170.2/v2/credentials/1 None"),
            (
                "",
                &format!("{FULL_URI}=http://[fd00:ec2::23]/v1 AWS_CONTAINER_AUTHORIZATION_TOKEN=t"),
                "http://[fd00:ec2::23]/v1 Some(Value(Secret(***)))",
            ),
            ("", "AWS_ROLE_ARN=arn:env", "http://169.254.169.254"),
            ("", &format!("{METADATA_MODE}=IPv6"), "http://[fd00:ec2::254]"),
            ("", &format!("{METADATA_MODE}=IPv6 {METADATA_ENDPOINT}=http://127.0.0.1:1/"), "http://127.0.0.1:1"),
        ];
        for (stanza, variables, expected) in cases {
            assert_eq!(selected(stanza, variables).unwrap(), expected);
        }
    }

    #[test]
    fn incomplete_and_unsafe_sources_are_rejected() {
        let cases: [(&str, &str); 5] = [
            ("AWS_ACCESS_KEY_ID=id", "needs both access_key and secret_key"),
            ("AWS_WEB_IDENTITY_TOKEN_FILE=/token", "needs role_arn, there or in AWS_ROLE_ARN"),
            (&format!("{FULL_URI}=http://agent.example/v1"), "must start with https://, because agent.example is neither"),
            (&format!("{METADATA_DISABLED}=true"), "has no credentials: no access_key, web identity or container credentials"),
            (&format!("{METADATA_MODE}=both"), "must be IPv4 or IPv6"),
        ];
        for (variables, part) in cases {
            let error = selected("", variables).unwrap_err();
            assert!(error.contains(part), "{error}: {part}");
        }
    }
}
