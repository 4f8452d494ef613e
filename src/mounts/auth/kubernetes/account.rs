//! Service account in a token's claims. Pure.
//!
//! Tokens of pods have the claim `kubernetes.io`. The older tokens in secrets have one claim for each value.

use serde_json::Value;

use coffer_crypto::jws::{Claims, JwtError};

/// A service account.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Account {
    pub(super) namespace: String,
    pub(super) name: String,
    pub(super) uid: String,
    /// Name of the secret that contains the token, or empty.
    pub(super) secret: String,
}

impl Account {
    /// Reads the service account from claims.
    ///
    /// # Errors
    /// If a claim is missing.
    pub(super) fn of(claims: &Claims) -> Result<Self, JwtError> {
        let text = |value: Option<&Value>| value.and_then(Value::as_str).unwrap_or_default().to_owned();
        let old = |name: &str| text(claims.get(&format!("kubernetes.io/serviceaccount/{name}")));
        let account = match claims.get("kubernetes.io") {
            Some(new) => Self {
                namespace: text(new.get("namespace")),
                name: text(new.pointer("/serviceaccount/name")),
                uid: text(new.pointer("/serviceaccount/uid")),
                secret: String::new(),
            },
            None => Self {
                namespace: old("namespace"),
                name: old("service-account.name"),
                uid: old("service-account.uid"),
                secret: old("secret.name"),
            },
        };
        match [&account.namespace, &account.name, &account.uid].iter().any(|text| text.is_empty()) {
            true => Err(JwtError::new("it has no claims of a service account")),
            false => Ok(account),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn accounts_are_read_from_both_token_formats() {
        let of = |claims: Value| Account::of(claims.as_object().unwrap()).ok();
        let account = |secret: &str| {
            let [namespace, name, uid] = ["ns", "app", "u1"].map(str::to_owned);
            Some(Account { namespace, name, uid, secret: secret.to_owned() })
        };
        let new =
            json!({ "kubernetes.io": { "namespace": "ns", "serviceaccount": { "name": "app", "uid": "u1" }, "pod": { "name": "p" } } });
        let old = json!({
            "kubernetes.io/serviceaccount/namespace": "ns",
            "kubernetes.io/serviceaccount/service-account.name": "app",
            "kubernetes.io/serviceaccount/service-account.uid": "u1",
            "kubernetes.io/serviceaccount/secret.name": "app-token",
        });
        assert_eq!((of(new), of(old)), (account(""), account("app-token")));
        assert_eq!(of(json!({ "kubernetes.io": { "namespace": "ns" } })), None);
        assert_eq!(of(json!({ "sub": "system:serviceaccount:ns:app" })), None);
    }
}
