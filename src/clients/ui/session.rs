//! Session of a user, in an encrypted cookie. All unsealed nodes of the cluster have its key, so sessions survive a failover, and nodes
//! store nothing.
//!
//! The cookie is valid for the web interface only: the API ignores cookies, and the encrypted value is not a token. Scripts cannot read it,
//! and other sites cannot make the browser send it.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};

use super::Node;
use super::browser::Request;
use coffer_types::{Secret, Timestamp};

/// Maximum length of the cookie's value. Browsers accept 4096 bytes with name and attributes.
const COOKIE_BYTES_MAX: usize = 3900;

/// Session of a user.
#[derive(Clone)]
pub struct Session {
    /// Token for API requests.
    pub token: Secret<String>,
    /// Display name, as in the audit log.
    pub name: String,
    /// Whether the sign-in created the token: signing out then revokes it.
    pub is_own: bool,
    /// Namespace of the token: its complete path, empty for root. The token is valid there and in the namespaces below.
    pub namespace: String,
    /// Time of the next token renewal, if the user is still active.
    pub renew_at: Option<Timestamp>,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    token: String,
    name: String,
    own: bool,
    renew: Option<u64>,
    #[serde(default)]
    namespace: String,
}

/// Returns the cookie's name, which differs for each cluster: one host may serve several.
fn name(cluster_id: &str) -> String {
    format!("coffer-{}", cluster_id.split('-').next().unwrap_or_default())
}

impl Session {
    /// Returns the time of the next renewal: after half of the `ttl`, which is in seconds.
    pub fn renewal(now: Timestamp, ttl: u64, is_renewable: bool) -> Option<Timestamp> {
        (is_renewable && ttl > 0).then(|| Timestamp(now.0 + ttl * 500))
    }

    /// Returns the session from the request's cookie.
    pub fn of(node: &dyn Node, request: &Request, cluster_id: &str) -> Option<Self> {
        let encrypted = URL_SAFE_NO_PAD.decode(request.cookie(&name(cluster_id))?).ok()?;
        let plain = Secret::new(node.decrypt(&encrypted)?);
        let stored: Stored = serde_json::from_slice(plain.expose()).ok()?;
        Some(Self {
            token: stored.token.into(),
            name: stored.name,
            is_own: stored.own,
            namespace: stored.namespace,
            renew_at: stored.renew.map(Timestamp),
        })
    }

    /// Returns the `Set-Cookie` header. `None` while sealed, or if the token is too long for a cookie.
    pub fn cookie(&self, node: &dyn Node, request: &Request, cluster_id: &str) -> Option<String> {
        let stored = Stored {
            token: self.token.expose().clone(),
            name: self.name.clone(),
            own: self.is_own,
            renew: self.renew_at.map(|renew_at| renew_at.0),
            namespace: self.namespace.clone(),
        };
        let plain = Secret::new(serde_json::to_vec(&stored).ok()?);
        let value = URL_SAFE_NO_PAD.encode(node.encrypt(plain.expose())?);
        (value.len() <= COOKIE_BYTES_MAX).then(|| cookie(&name(cluster_id), &value, request))
    }

    /// Returns the `Set-Cookie` header that deletes the cookie.
    pub fn forget(request: &Request, cluster_id: &str) -> String {
        format!("{}; Max-Age=0", cookie(&name(cluster_id), "", request))
    }
}

/// Creates a cookie that scripts cannot read and other sites cannot send.
pub fn cookie(name: &str, value: &str, request: &Request) -> String {
    let secure = if request.is_encrypted() { "; Secure" } else { "" };
    format!("{name}={value}; Path=/ui/; HttpOnly; SameSite=Strict{secure}")
}
