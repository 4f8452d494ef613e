//! ACME directories. Each has an issuer and a role, from its path or the mount's settings, and its own accounts.

use std::sync::Arc;

use serde_json::json;

use super::config::{Config, DefaultPolicy, EabPolicy, usable_role};
use super::problem::{AcmeError, MALFORMED, UNAUTHORIZED, as_problem, refused};
use crate::pki::issuer_cache::LoadedIssuer;
use crate::pki::issuers::Usage;
use crate::pki::role::Role;
use crate::pki::{Pki, urls};
use coffer_sdk::{Call, EngineError, Reply, Storage};

/// The directory of a request.
pub struct Directory {
    pub config: Config,
    /// The URL of the mount.
    mount: String,
    /// The path below the mount, with its final slash: `roles/web/acme/`.
    pub path: String,
    pub role: Role,
    pub issuer: Arc<LoadedIssuer>,
}

/// Returns the directory in a path.
pub fn path<'c>(call: &Call<'c>) -> &'c str {
    let below = call.captures.get("request");
    &call.path[..call.path.len() - below.len()]
}

impl Directory {
    /// Returns the directory of a request.
    ///
    /// # Errors
    /// If the directory does not exist, or the settings do not allow it.
    pub fn open(engine: &Pki, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Self, AcmeError> {
        let config = Config::load(storage)?;
        let mount = urls::cluster_path(storage)?;
        if !config.enabled || mount.is_empty() {
            // The same response as for an unknown path.
            return Err(EngineError::NotFound(String::new()).into());
        }
        let (named_role, named_issuer) = (call.captures.get("role"), call.captures.get("ref"));
        let role = match config.default_policy()? {
            _ if !named_role.is_empty() => Some(named_role),
            DefaultPolicy::Forbid => return Err(refused(UNAUTHORIZED, "default directory not allowed by ACME policy")),
            DefaultPolicy::SignVerbatim => None,
            DefaultPolicy::Role(name) => Some(name),
        };
        if role.is_some_and(|role| !config.allows_role(role)) {
            return Err(refused(UNAUTHORIZED, "specified role not allowed by ACME policy"));
        }
        let mut role = role.map_or_else(|| Ok(Role::verbatim()), |name| usable_role(storage, name)).map_err(as_problem(MALFORMED))?;
        if !config.allow_role_ext_key_usage {
            // Challenges prove control of a server, so certificates are for servers only.
            (role.ext_key_usage, role.ext_key_usage_oids) = (Vec::new(), Vec::new());
            (role.server_flag, role.client_flag, role.code_signing_flag, role.email_protection_flag) = (true, false, false, false);
        }
        let issuer = if named_issuer.is_empty() { &role.issuer_ref } else { named_issuer };
        let issuer = engine.signers.open(storage, issuer).map_err(as_problem(MALFORMED))?;
        issuer.key(Usage::IssuingCertificates).map_err(as_problem(UNAUTHORIZED))?;
        if !config.allows_issuer(storage, &issuer.issuer.issuer_id)? {
            return Err(refused(UNAUTHORIZED, "specified issuer not allowed by ACME policy"));
        }
        Ok(Self { config, mount: mount.trim_end_matches('/').to_owned(), path: path(call).to_owned(), role, issuer })
    }

    /// Returns the URL of `what` in this directory.
    pub fn url(&self, what: &str) -> String {
        format!("{}/{}{what}", self.mount, self.path)
    }
}

/// `GET acme/directory`.
pub fn read(directory: &Directory) -> Result<Reply, EngineError> {
    let document = json!({
        "newNonce": directory.url("new-nonce"),
        "newAccount": directory.url("new-account"),
        "newOrder": directory.url("new-order"),
        "revokeCert": directory.url("revoke-cert"),
        "keyChange": directory.url("key-change"),
        "meta": { "externalAccountRequired": directory.config.eab_policy != EabPolicy::None },
    });
    super::json(super::JSON, &document)
}
