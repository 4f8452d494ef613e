//! Service account and instance in a token's claims. Pure.
//!
//! | Signed by | Trusted claims |
//! | --- | --- |
//! | Google (`iss`) | the service account, and the instance that the token was issued to |
//! | a service account's key | `sub`: email address or unique id of that account |

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use coffer_crypto::jws::{Claims, JwtError};
use coffer_types::limits::LOGIN_NAME_BYTES_MAX;

/// Values of `iss` in Google's tokens.
const GOOGLE: [&str; 2] = ["https://accounts.google.com", "accounts.google.com"];

/// Service account. Unknown values are empty.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Account {
    pub(super) email: String,
    pub(super) unique_id: String,
    pub(super) project_id: String,
    pub(super) disabled: bool,
}

/// Compute Engine instance.
#[derive(Clone, Default, PartialEq, Eq, Debug, Deserialize)]
#[serde(default)]
pub(super) struct Instance {
    pub(super) project_id: String,
    project_number: u64,
    pub(super) zone: String,
    pub(super) instance_id: String,
    pub(super) instance_name: String,
    instance_creation_timestamp: u64,
}

fn text<'c>(claims: &'c Claims, name: &str) -> &'c str {
    claims.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// Reports whether a token claims to be signed by Google.
pub(super) fn is_of_google(claims: &Claims) -> bool {
    GOOGLE.contains(&text(claims, "iss"))
}

/// Returns `sub`: the email address or unique id of a service account.
///
/// # Errors
/// If `sub` has another format.
pub(super) fn subject(claims: &Claims) -> Result<&str, JwtError> {
    let subject = text(claims, "sub");
    let is_number = !subject.is_empty() && subject.chars().all(|c| c.is_ascii_digit());
    let is_email = subject
        .strip_suffix(".gserviceaccount.com")
        .is_some_and(|rest| rest.matches('@').count() == 1 && rest.chars().all(|c| c.is_ascii_alphanumeric() || "-_.@".contains(c)));
    match subject.len() <= LOGIN_NAME_BYTES_MAX && (is_number || is_email) {
        true => Ok(subject),
        false => Err(JwtError::new("sub is neither the email address nor the unique id of a service account")),
    }
}

/// Returns the project of an account if the email address contains the project.
fn project_of(email: &str) -> &str {
    let (name, domain) = email.split_once('@').unwrap_or_default();
    if domain == "appspot.gserviceaccount.com" { name } else { domain.strip_suffix(".iam.gserviceaccount.com").unwrap_or_default() }
}

impl Account {
    /// Reads the service account from claims.
    ///
    /// # Errors
    /// If the claims contain none.
    pub(super) fn of(claims: &Claims) -> Result<Self, JwtError> {
        let subject = subject(claims)?;
        let is_verified = is_of_google(claims) && claims.get("email_verified") == Some(&Value::Bool(true));
        let email = if subject.contains('@') {
            subject
        } else if is_verified {
            text(claims, "email")
        } else {
            ""
        };
        let unique_id = if subject.contains('@') { "" } else { subject };
        let [email, unique_id, project_id] = [email, unique_id, project_of(email)].map(str::to_owned);
        Ok(Self { email, unique_id, project_id, disabled: false })
    }

    /// Compares a name with email address and unique id.
    pub(super) fn is(&self, name: &str) -> bool {
        !name.is_empty() && (self.email == name || self.unique_id == name)
    }

    /// Returns the email address, else the unique id.
    pub(super) fn name(&self) -> &str {
        if self.email.is_empty() { &self.unique_id } else { &self.email }
    }
}

impl Instance {
    /// Reads the instance from the claims of Google's tokens.
    pub(super) fn of(claims: &Claims) -> Option<Self> {
        let claim = claims.get("google").and_then(|google| google.get("compute_engine")).filter(|_| is_of_google(claims))?;
        Self::deserialize(claim).ok().filter(|instance| !instance.instance_id.is_empty())
    }

    /// Returns the region of the zone: `europe-west1` for `europe-west1-b`.
    pub(super) fn region(&self) -> &str {
        self.zone.rsplit_once('-').map_or("", |(region, _)| region)
    }
}

/// Returns the metadata of a login.
pub(super) fn metadata(role: &str, account: &Account, instance: Option<&Instance>) -> BTreeMap<&'static str, String> {
    let mut metadata: BTreeMap<&str, String> = [
        ("role", role.to_owned()),
        ("service_account_email", account.email.clone()),
        ("service_account_id", account.unique_id.clone()),
        ("project_id", account.project_id.clone()),
    ]
    .into();
    if let Some(instance) = instance {
        metadata.extend([
            ("project_id", instance.project_id.clone()),
            ("project_number", instance.project_number.to_string()),
            ("zone", instance.zone.clone()),
            ("instance_id", instance.instance_id.clone()),
            ("instance_name", instance.instance_name.clone()),
            ("instance_creation_timestamp", instance.instance_creation_timestamp.to_string()),
        ]);
    }
    metadata
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const EMAIL: &str = "web@shop-1.iam.gserviceaccount.com";

    fn claims(value: Value) -> Claims {
        value.as_object().unwrap().clone()
    }

    #[test]
    fn a_service_account_has_an_email_address_or_unique_id() {
        let of =
            |value: Value| Account::of(&claims(value)).ok().map(|account| [account.email, account.unique_id, account.project_id].join(" "));
        assert_eq!(of(json!({ "sub": EMAIL })), Some(format!("{EMAIL}  shop-1")));
        assert_eq!(of(json!({ "sub": "123" })), Some(" 123 ".to_owned()));
        let google = json!({ "iss": GOOGLE[0], "sub": "123", "email": EMAIL, "email_verified": true });
        assert_eq!(of(google), Some(format!("{EMAIL} 123 shop-1")));
        // Other claims of a token that an account signed itself are not trusted.
        assert_eq!(of(json!({ "sub": "123", "email": EMAIL, "email_verified": true })), Some(" 123 ".to_owned()));
        assert_eq!(project_of("shop-1@appspot.gserviceaccount.com"), "shop-1");
        for invalid in ["", "bob@example.com", "a/../b@x.iam.gserviceaccount.com", "a@b@c.iam.gserviceaccount.com", "a.gserviceaccount.com"]
        {
            assert_eq!(of(json!({ "sub": invalid })), None, "{invalid}");
        }
    }

    #[test]
    fn instances_are_read_from_googles_tokens_only() {
        let with = |issuer: &str| {
            let instance = json!({ "project_id": "shop-1", "project_number": 7, "zone": "europe-west1-b", "instance_id": "42",
                "instance_name": "web", "instance_creation_timestamp": 1 });
            Instance::of(&claims(json!({ "iss": issuer, "sub": "123", "google": { "compute_engine": instance } })))
        };
        assert_eq!(with(GOOGLE[0]).unwrap().region(), "europe-west1");
        assert_eq!(with(EMAIL), None);
    }
}
