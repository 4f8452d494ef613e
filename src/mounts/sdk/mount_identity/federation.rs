//! Settings of workload identity federation in the configuration of a mount.

use std::fmt::Display;

use serde::{Deserialize, Serialize};

use crate::FieldType::{Duration, Text};
use crate::{EngineError, Field, FieldData, Reply};
use coffer_types::Ttl;

const DEFAULT_TTL: Ttl = Ttl(3600);
const AUDIENCE_BYTES_MAX: usize = 1024;

const AUDIENCE: Field =
    Field::new("identity_token_audience", Text, "Audience of the tokens for workload identity federation, instead of a stored key.");
const TTL: Field = Field::new("identity_token_ttl", Duration, "Lifetime of these tokens.").with_default("1h");
const ROLE: Field = Field::new("role_arn", Text, "ARN of the IAM role that trusts these tokens. Required with identity_token_audience.");
const ACCOUNT: Field =
    Field::new("service_account_email", Text, "Service account that these tokens may impersonate. Required with identity_token_audience.");

/// Names of the settings for one cloud.
#[derive(Debug)]
pub struct CloudFields {
    /// Fields of the configuration's endpoint.
    pub declared: &'static [Field],
    key: &'static str,
    principal: Option<&'static str>,
}

/// Amazon Web Services.
pub const AWS: CloudFields = CloudFields { declared: &[AUDIENCE, TTL, ROLE], key: "access_key", principal: Some(ROLE.name) };
/// Microsoft Azure, where `client_id` names the principal.
pub const AZURE: CloudFields = CloudFields { declared: &[AUDIENCE, TTL], key: "client_secret", principal: None };
/// Google Cloud.
pub const GOOGLE: CloudFields = CloudFields { declared: &[AUDIENCE, TTL, ACCOUNT], key: "credentials", principal: Some(ACCOUNT.name) };

/// Stored settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Federation {
    pub(super) audience: String,
    ttl: Ttl,
    /// IAM role or service account.
    pub(super) principal: String,
}

impl Federation {
    /// Reports whether the mount logs in with identity tokens.
    pub fn is_enabled(&self) -> bool {
        !self.audience.is_empty()
    }

    /// Reports whether no setting was made.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the error of a request whose mount has no key, and got no credentials. `hint` tells how to store a key.
    ///
    /// Such a request must store no lease or task: outside a cloud, they could never be completed.
    pub fn login_error(&self, hint: &str, error: impl Display) -> EngineError {
        if self.is_enabled() { EngineError::Unavailable(error.to_string()) } else { EngineError::Invalid(format!("{hint} ({error})")) }
    }

    pub(super) fn ttl(&self) -> Ttl {
        if self.ttl == Ttl::ZERO { DEFAULT_TTL } else { self.ttl }
    }

    /// Updates the fields that `data` contains, and returns the reply of the write. `has_key`: the configuration has a stored key.
    ///
    /// # Errors
    /// If the settings are incomplete, or conflict with the key.
    pub fn update(&mut self, cloud: &CloudFields, data: &FieldData, has_key: bool) -> Result<Reply, EngineError> {
        self.audience = data.text(AUDIENCE.name)?.unwrap_or_else(|| self.audience.clone());
        self.ttl = data.ttl(TTL.name)?.unwrap_or(self.ttl);
        if self.audience.len() > AUDIENCE_BYTES_MAX {
            return Err(EngineError::Invalid(format!("identity_token_audience may have {AUDIENCE_BYTES_MAX} bytes")));
        }
        if self.is_enabled() && has_key {
            let key = cloud.key;
            return Err(EngineError::Invalid(format!("only one of '{key}' or 'identity_token_audience' can be set: clear the other")));
        }
        if let Some(field) = cloud.principal {
            self.principal = data.text(field)?.unwrap_or_else(|| self.principal.clone());
            if self.principal.is_empty() == self.is_enabled() {
                return Err(EngineError::Invalid(format!("'{field}' and 'identity_token_audience' must be set together")));
            }
        }
        let reply = Reply { needs_identity_key: self.is_enabled(), ..Reply::empty() };
        // No error: Terraform keeps sending the lifetime after a switch to a key.
        let has_unused_ttl = !self.is_enabled() && data.ttl(TTL.name)?.is_some_and(|ttl| ttl != Ttl::ZERO);
        Ok(if has_unused_ttl { reply.warn("identity_token_ttl applies only with identity_token_audience.") } else { reply })
    }

    /// Returns the reply of a read, with the other settings in `data`.
    pub fn to_reply(&self, cloud: &CloudFields, mut data: serde_json::Value) -> Reply {
        data[AUDIENCE.name] = self.audience.as_str().into();
        data[TTL.name] = self.ttl.0.into();
        if let Some(field) = cloud.principal {
            data[field] = self.principal.as_str().into();
        }
        Reply::json(data)
    }
}
