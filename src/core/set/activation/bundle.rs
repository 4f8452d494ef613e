//! Activation tokens and the bundle that a token is exchanged for. A token is parsed before it can be verified.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::set::record::PromotionRecord;
use coffer_crypto::cert::PeerCredentials;
use coffer_state_machine::WalLog;
use coffer_types::Secret;

/// Everything that a secondary needs for its first call to the primary's cluster port. The primary wraps it in the activation token.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ActivationBundle {
    /// The name under which the primary knows the secondary.
    pub secondary_id: String,
    /// The replication set.
    pub set: String,
    /// The secondary's certificate and key.
    pub identity: PeerCredentials,
    /// `https://host:port` of each node of the primary.
    pub cluster_addrs: Vec<String>,
    /// Promotions that the primary knows.
    #[serde(default)]
    pub promotions: Vec<PromotionRecord>,
    /// Whether it admits a DR secondary.
    #[serde(default)]
    pub is_dr: bool,
}

impl ActivationBundle {
    /// The log that the secondary follows.
    pub fn log(&self) -> WalLog {
        if self.is_dr { WalLog::Dr } else { WalLog::Performance }
    }

    /// Converts the bundle to response data.
    pub fn into_data(self) -> Map<String, Value> {
        match serde_json::to_value(self) {
            Ok(Value::Object(map)) => map,
            _ => Map::new(),
        }
    }

    /// Reads the bundle from the response of unwrapping.
    pub fn of_envelope(envelope: &Value) -> Option<Self> {
        serde_json::from_value(envelope.get("data")?.clone()).ok()
    }
}

/// A parsed activation token. Only the primary can verify it, when it is unwrapped.
#[derive(Clone, Debug)]
pub struct ActivationToken {
    /// The complete text, which is sent for unwrapping: the primary verifies its signature.
    pub whole: Secret<String>,
    /// The wrapping token inside.
    pub token: Secret<String>,
    /// URL of the primary's API; empty if the token does not contain it.
    pub api_addr: String,
}

/// Maximum length of an activation token, in bytes.
const TOKEN_BYTES_MAX: usize = 16 * 1024;

impl ActivationToken {
    /// Parses a JWT, or accepts a plain wrapping token. `None` for anything else.
    pub fn read(text: &str) -> Option<Self> {
        let text = text.trim();
        if text.is_empty() || text.len() > TOKEN_BYTES_MAX || text.contains(char::is_whitespace) {
            return None;
        }
        if !text.starts_with("eyJ") {
            let token = Secret::new(text.to_owned());
            return Some(Self { whole: token.clone(), token, api_addr: String::new() });
        }
        let claims = URL_SAFE_NO_PAD.decode(text.split('.').nth(1)?).ok()?;
        let claims: Value = serde_json::from_slice(&claims).ok()?;
        let claim = |name: &str| claims.get(name).and_then(Value::as_str).unwrap_or_default().to_owned();
        let token = claim("jti");
        (!token.is_empty()).then(|| Self { whole: Secret::new(text.to_owned()), token: Secret::new(token), api_addr: claim("addr") })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, expected: Option<(&str, &str)>) {
        let read = ActivationToken::read(text);
        assert_eq!(read.as_ref().map(|read| (read.token.expose().as_str(), read.api_addr.as_str())), expected, "{text}");
        assert!(read.is_none_or(|read| read.whole.expose() == text.trim()), "{text}");
    }

    #[test]
    fn a_token_tells_where_to_unwrap_it() {
        let claims = |json: &str| format!("eyJhIjoxfQ.{}.c2ln", URL_SAFE_NO_PAD.encode(json));
        check(&claims(r#"{"addr":"http://p:8200","jti":"hvs.A","type":"wrapping"}"#), Some(("hvs.A", "http://p:8200")));
        check(&claims(r#"{"jti":"hvs.A"}"#), Some(("hvs.A", "")));
        check(" hvs.A\n", Some(("hvs.A", "")));
        check(&claims(r#"{"addr":"x"}"#), None);
        check("eyJ.x", None);
        check("eyJ", None);
        check("", None);
        check("a b", None);
    }
}
