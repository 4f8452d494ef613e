//! Runtime settings, changed through the API: CORS rules and audited headers.
//!
//! The settings are rows (`sys/config/…`), cached until a row changes. Works on every unsealed node.
//! Not here: writing the settings (`api::config`).

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::Guard;
use serde::{Deserialize, Serialize};

use super::all_paths;
use crate::base::{NodeContext, RowValue, VersionedValue, keys};
use coffer_barrier::{BarrierError, Txn};

/// CORS rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cors {
    /// Always true: disabling deletes the row.
    pub enabled: bool,
    /// Allowed origins, or `*` alone.
    pub allowed_origins: Vec<String>,
    /// Allowed headers in addition to the default ones.
    pub allowed_headers: Vec<String>,
}

impl Cors {
    /// The headers that are allowed without being configured, in Vault's order.
    const STANDARD_HEADERS: [&str; 10] = [
        "Content-Type",
        "X-Requested-With",
        "X-Vault-AWS-IAM-Server-ID",
        "X-Vault-MFA",
        "X-Vault-No-Request-Forwarding",
        "X-Vault-Wrap-Format",
        "X-Vault-Wrap-TTL",
        "X-Vault-Policy-Override",
        "Authorization",
        "X-Vault-Token",
    ];

    /// Returns the standard headers, and then the configured ones.
    pub fn all_headers(&self) -> Vec<&str> {
        let is_custom = |name: &&str| !Self::STANDARD_HEADERS.iter().any(|standard| standard.eq_ignore_ascii_case(name));
        Self::STANDARD_HEADERS.into_iter().chain(self.allowed_headers.iter().map(String::as_str).filter(is_custom)).collect()
    }
}

/// Cached settings.
#[derive(Clone, Debug, Default)]
struct StoredSettings {
    cors: Option<Arc<Cors>>,
    audited_headers: Arc<BTreeMap<String, bool>>,
}

/// Runtime settings of this node.
pub struct RuntimeSettings {
    context: Arc<NodeContext>,
    stored: RowValue<StoredSettings>,
}

impl RuntimeSettings {
    /// Creates the cache, which is empty until the first access.
    pub fn new(context: Arc<NodeContext>) -> Self {
        Self { stored: RowValue::new(&context.caches, "settings", [keys::configs("").into()]), context }
    }

    /// Returns the CORS rules; `None` if CORS is disabled, or while the node is sealed.
    pub fn cors(&self) -> Option<Arc<Cors>> {
        self.stored().cors.clone()
    }

    /// Returns the audited headers, and whether they are hashed.
    pub fn audited_headers(&self) -> Arc<BTreeMap<String, bool>> {
        self.stored().audited_headers.clone()
    }

    fn stored(&self) -> Guard<Arc<VersionedValue<StoredSettings>>> {
        self.stored.get(|| {
            let read = read_all(&mut self.context.begin().ok()?);
            read.inspect_err(|error| tracing::error!(%error, "failed to read runtime settings")).ok()
        })
    }
}

/// Headers that audit records contain unless an operator removes them.
pub const DEFAULT_AUDITED_HEADERS: [&str; 3] = ["correlation-id", "x-correlation-id", "user-agent"];

/// Returns the request headers that audit records contain, and whether their values are hashed.
///
/// # Errors
/// If storage cannot be read.
pub fn read_audited_headers(txn: &mut Txn) -> Result<BTreeMap<String, bool>, BarrierError> {
    let prefix = keys::configs("audited-headers/");
    let mut headers = BTreeMap::new();
    for key in all_paths(txn, &prefix)? {
        let name = key.path[prefix.path.len()..].to_owned();
        headers.insert(name, txn.get_json(&key)?.unwrap_or(true));
    }
    for name in DEFAULT_AUDITED_HEADERS {
        if !txn.exists(&keys::unaudited_header(name))? {
            headers.entry(name.to_owned()).or_insert(false);
        }
    }
    Ok(headers)
}

fn read_all(txn: &mut Txn) -> Result<StoredSettings, BarrierError> {
    let headers = read_audited_headers(txn)?;
    let cors: Option<Cors> = txn.get_json(&keys::config("cors"))?;
    Ok(StoredSettings { cors: cors.filter(|cors| cors.enabled).map(Arc::new), audited_headers: Arc::new(headers) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestNode;

    /// A standby responds to browsers itself, and may become active.
    #[tokio::test]
    async fn a_standby_follows_changed_settings() {
        let node = TestNode::new();
        let settings = RuntimeSettings::new(node.context.clone());
        assert_eq!(settings.cors(), None);
        let key = keys::config("cors");
        let write = |txn: &mut Txn| {
            txn.put_json(key.clone(), &Cors { enabled: true, ..Cors::default() });
            Ok(())
        };
        node.context.write(write).await.unwrap();
        node.raft.lead(false);
        assert!(settings.cors().is_some());
    }

    #[tokio::test]
    async fn settings_are_read_again_after_unsealing() {
        let node = TestNode::new();
        let settings = RuntimeSettings::new(node.context.clone());
        let allowed = Cors { enabled: true, allowed_origins: vec!["https://a.example".to_owned()], allowed_headers: Vec::new() };
        let write = |txn: &mut Txn| {
            txn.put_json(keys::config("cors"), &allowed);
            Ok(())
        };
        node.context.write(write).await.unwrap();
        let held = crate::base::UnsealedKeys::clone(&node.context.keys().unwrap());
        node.context.drop_keys();
        assert_eq!(settings.cors(), None);
        node.context.set_keys(held);
        assert_eq!(settings.cors().as_deref(), Some(&allowed));
    }
}
