//! `config` of the methods `aws`, `gcp` and `azure`.
//!
//! A key that would have no effect is an error: the agent could log in with another identity than the configured one.

use coffer_config_file::{ConfigError, StanzaReader};
use coffer_sdk::external::oauth::ServiceAccount;
use coffer_types::{Secret, Ttl};

/// Default and maximum of `jwt_exp`, in minutes. The auth method accepts no JWT that is valid for longer.
const JWT_MINUTES: u64 = 15;
const JWT_MINUTES_MAX: u64 = 60;

/// Login with a cloud identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CloudMethod {
    /// The role to log in as.
    pub role: String,
    /// Credentials of the login.
    pub proof: IdentityProof,
}

/// Proof of a cloud identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IdentityProof {
    /// A signed request to the Security Token Service.
    AwsIam { key: Option<AccessKey>, region: Option<String>, server_id: Option<String> },
    /// The instance identity document.
    AwsEc2 { nonce: Option<ConfigSecret> },
    /// A JWT that Google signs with the key of a service account.
    GcpIam { key_file: Option<ConfigSecret>, service_account: Option<String>, ttl: Ttl },
    /// The identity token of the instance.
    GcpGce { service_account: Option<String> },
    /// An access token of the virtual machine. `selector` is the query parameter that names a user-assigned identity.
    AzureInstance { resource: String, selector: Option<(&'static str, String)> },
    /// An access token of the identity that the environment selects.
    AzureEnvironment { resource: String, client_id: Option<String> },
}

/// Configured key for AWS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessKey {
    pub id: String,
    pub secret: ConfigSecret,
    pub session_token: Option<ConfigSecret>,
}

/// Secret that a reload can compare with its former value.
#[derive(Clone, Debug)]
pub struct ConfigSecret(pub Secret<String>);

impl PartialEq for ConfigSecret {
    fn eq(&self, other: &Self) -> bool {
        self.0.ct_eq(other.0.expose().as_bytes())
    }
}

impl Eq for ConfigSecret {}

/// Creates the error for a requirement that the stanza does not meet.
type RequirementError<'n> = &'n dyn Fn(&str) -> ConfigError;

/// Reads the keys of the method `kind`.
pub fn read(kind: &str, config: &mut StanzaReader<'_>, needs: RequirementError<'_>) -> Result<CloudMethod, ConfigError> {
    let role = config.text("role")?.ok_or_else(|| needs("role"))?;
    let proof = match kind {
        "aws" => aws(config, needs)?,
        "gcp" => gcp(config, needs)?,
        _ => azure(config, needs)?,
    };
    Ok(CloudMethod { role, proof })
}

fn aws(config: &mut StanzaReader<'_>, needs: RequirementError<'_>) -> Result<IdentityProof, ConfigError> {
    config.refuse(&["credential_poll_interval"], "remove it, because each login reads the current credentials")?;
    match config.text("type")?.as_deref() {
        Some("iam") => {
            config.refuse(&["nonce"], "it needs type = \"ec2\"")?;
            let key = match (config.text("access_key")?, secret(config, "secret_key")?, secret(config, "session_token")?) {
                (Some(id), Some(secret), session_token) => Some(AccessKey { id, secret, session_token }),
                (None, None, None) => None,
                _ => return Err(needs("both access_key and secret_key, or no credentials")),
            };
            let region =
                config.known_text("region", |text| name(text, "-").filter(|name| name.contains('-')), "a region such as eu-west-1")?;
            Ok(IdentityProof::AwsIam { key, region, server_id: config.text("header_value")? })
        }
        Some("ec2") => {
            config.refuse(&["access_key", "secret_key", "session_token", "region", "header_value"], "it needs type = \"iam\"")?;
            Ok(IdentityProof::AwsEc2 { nonce: secret(config, "nonce")? })
        }
        _ => Err(needs("type = \"iam\" or \"ec2\"")),
    }
}

fn gcp(config: &mut StanzaReader<'_>, needs: RequirementError<'_>) -> Result<IdentityProof, ConfigError> {
    config.refuse(&["project"], "remove it, because the service account determines the project")?;
    let service_account = config.known_text("service_account", |text| name(text, "-_.@"), "an email address or a unique id")?;
    let service_account = service_account.filter(|account| account != "default");
    match config.text("type")?.as_deref() {
        Some("iam") => {
            let key_file = |text: &str| ServiceAccount::parse(text).ok().map(|_| ConfigSecret(text.to_owned().into()));
            let key_file = config.known_text("credentials", key_file, "the content of a service account's key file")?;
            let minutes = config.number("jwt_exp")?.filter(|minutes| *minutes > 0).unwrap_or(JWT_MINUTES);
            if minutes > JWT_MINUTES_MAX {
                return Err(needs(&format!("a jwt_exp of at most {JWT_MINUTES_MAX} minutes")));
            }
            Ok(IdentityProof::GcpIam { key_file, service_account, ttl: Ttl(minutes * 60) })
        }
        Some("gce") => {
            config.refuse(&["credentials", "jwt_exp"], "it needs type = \"iam\"")?;
            Ok(IdentityProof::GcpGce { service_account })
        }
        _ => Err(needs("type = \"iam\" or \"gce\"")),
    }
}

fn azure(config: &mut StanzaReader<'_>, needs: RequirementError<'_>) -> Result<IdentityProof, ConfigError> {
    let resource = config.text("resource")?.ok_or_else(|| needs("resource"))?;
    let client_id = config.text("client_id")?;
    if config.flag("authenticate_from_environment")?.unwrap_or(false) {
        config.refuse(&["object_id"], "use client_id with authenticate_from_environment")?;
        // Applications and managed identities can request no other form of scope.
        let of_scope = |scope: &str| scope.strip_suffix("/.default").map(str::to_owned);
        let resource = config.known_text("scope", of_scope, "a resource followed by /.default")?.unwrap_or(resource);
        return Ok(IdentityProof::AzureEnvironment { resource, client_id });
    }
    config.refuse(&["scope"], "it needs authenticate_from_environment = true")?;
    match (config.text("object_id")?.map(|id| ("object_id", id)), client_id.map(|id| ("client_id", id))) {
        (Some(_), Some(_)) => Err(needs("at most one of object_id and client_id")),
        (object_id, client_id) => Ok(IdentityProof::AzureInstance { resource, selector: object_id.or(client_id) }),
    }
}

fn secret(config: &mut StanzaReader<'_>, name: &str) -> Result<Option<ConfigSecret>, ConfigError> {
    Ok(config.text(name)?.map(|text| ConfigSecret(text.into())))
}

/// Checks a name that becomes part of a URL.
fn name(text: &str, punctuation: &str) -> Option<String> {
    text.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c)).then(|| text.to_owned())
}

#[cfg(test)]
mod tests {
    use crate::config::{Config, SHAPE};

    #[test]
    fn incomplete_methods_and_keys_without_effect_are_refused() {
        for (kind, keys, expected) in [
            ("aws", "", "needs type = \"iam\" or \"ec2\""),
            ("aws", "type = 'iam' secret_key = 'hunter2'", "needs both access_key and secret_key"),
            ("aws", "type = 'iam' session_token = 'hunter2'", "needs both access_key and secret_key"),
            ("aws", "type = 'iam' nonce = 'hunter2'", "nonce is not supported"),
            ("aws", "type = 'iam' region = 'auto'", "region must be"),
            ("aws", "type = 'iam' credential_poll_interval = 60", "credential_poll_interval is not supported"),
            ("aws", "type = 'ec2' header_value = 'a'", "header_value is not supported"),
            ("gcp", "type = 'ec2'", "needs type = \"iam\" or \"gce\""),
            ("gcp", "type = 'iam' project = 'a'", "project is not supported"),
            ("gcp", "type = 'iam' credentials = 'hunter2'", "credentials must be"),
            ("gcp", "type = 'iam' jwt_exp = 61", "at most 60 minutes"),
            ("gcp", "type = 'gce' jwt_exp = 5", "jwt_exp is not supported"),
            ("gcp", "type = 'gce' service_account = 'a/b'", "service_account must be"),
            ("azure", "", "needs resource"),
            ("azure", "resource = 'a' object_id = 'o' client_id = 'c'", "at most one of"),
            ("azure", "resource = 'a' scope = 'b/.default'", "scope is not supported"),
            ("azure", "resource = 'a' authenticate_from_environment = true scope = 'b'", "scope must be"),
            ("azure", "resource = 'a' authenticate_from_environment = true object_id = 'o'", "object_id is not supported"),
        ] {
            let text = format!("auto_auth {{\nmethod '{kind}' {{\nconfig {{ role = 'r' {keys} }}\n}}\n}}").replace('\'', "\"");
            let root = coffer_config_file::parse("a.hcl", &text, &SHAPE).unwrap();
            let error = Config::default().merge("a.hcl", &root).unwrap_err().to_string();
            assert!(error.starts_with("a.hcl:3: ") && error.contains(expected) && !error.contains("hunter2"), "{keys}: {error}");
        }
    }
}
