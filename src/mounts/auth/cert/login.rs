//! Login and renewal with a client certificate.
//!
//! A login gets the first role that trusts the certificate and whose constraints the certificate meets.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::config::Config;
use super::crl::CachedCrl;
use super::identity::ClientCertificate;
use super::role::{self, Role, certificates};
use super::{Cert, ocsp};
use crate::named;
use coffer_sdk::certificate_path::{self, Chain, ChainError};
use coffer_sdk::{Body, Call, ClientConnection, EngineError, Grant, RenewalRequest, Reply, Storage};
use coffer_types::Timestamp;

/// Key of the role's name in a token's metadata.
const CERT_NAME: &str = "cert_name";

/// Error if no role trusts the certificate.
const UNKNOWN: &str = "invalid certificate or no client certificate supplied";

/// Refused login.
pub(super) struct LoginRejection {
    /// Error for the client.
    text: &'static str,
    /// Reason for the log.
    reason: String,
}

impl LoginRejection {
    pub(super) fn unknown(reason: impl Into<String>) -> Self {
        Self { text: UNKNOWN, reason: reason.into() }
    }

    /// A role trusts the certificate, but the certificate does not meet the role's constraints.
    pub(super) fn unmet(chain: &[Vec<u8>], reason: impl Into<String>) -> Self {
        let text = match chain.len() {
            1 => "failed to match all constraints for this login certificate",
            _ => "no chain matching all constraints could be found for this login certificate",
        };
        Self { text, reason: reason.into() }
    }

    /// Returns the error for the client, and logs the reason.
    fn into_error(self, engine: &Cert) -> EngineError {
        if let Some(unsaid) = engine.refusals.check(Instant::now()) {
            tracing::info!(reason = self.reason, unsaid, "a client certificate was refused");
        }
        EngineError::invalid(self.text)
    }
}

/// Client with a certificate.
struct Client<'c> {
    presented: &'c [Bytes],
    identity: ClientCertificate,
    now: Timestamp,
    lists: Vec<Arc<CachedCrl>>,
    /// Results by trusted certificates, because many roles can trust the same authority.
    chains: HashMap<String, Result<Arc<Chain>, ChainError>>,
}

impl<'c> Client<'c> {
    fn of(
        engine: &Cert,
        connection: &'c ClientConnection,
        now: Timestamp,
        storage: &mut Storage<'_>,
    ) -> Result<Result<Self, LoginRejection>, EngineError> {
        let presented = &*connection.certificates;
        let Some(own) = presented.first() else { return Ok(Err(LoginRejection::unknown("the client presented no certificate"))) };
        let Ok((_, read)) = X509Certificate::from_der(own) else {
            return Ok(Err(LoginRejection::unknown("the certificate cannot be parsed")));
        };
        Ok(Ok(Self { presented, identity: ClientCertificate::of(&read), now, lists: engine.lists.open(storage)?, chains: HashMap::new() }))
    }

    /// Checks the certificate against a role, without OCSP.
    fn judge(&mut self, role: &Role) -> Result<Arc<Chain>, LoginRejection> {
        if !self.chains.contains_key(&role.certificate) {
            let trusted = certificates(&role.certificate).unwrap_or_default();
            let is_revoked = |der: &[u8]| self.lists.iter().any(|list| list.has(der));
            let result = certificate_path::find(&trusted, self.presented, self.now, &is_revoked).map(Arc::new);
            self.chains.insert(role.certificate.clone(), result);
        }
        match &self.chains[&role.certificate] {
            Ok(chain) if role.constraints.admit(&self.identity) => Ok(chain.clone()),
            Ok(chain) => Err(LoginRejection::unmet(chain, "the certificate does not meet the role's constraints")),
            Err(ChainError::Revoked) => Err(LoginRejection::unmet(&[], "the certificate or an issuer is revoked")),
            Err(ChainError::Unknown(why)) => Err(LoginRejection::unknown(why.clone())),
        }
    }
}

pub(super) async fn login(engine: &Cert, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let connection = &call.request.connection;
    let only = call.data().text("name")?.map(|name| name.to_lowercase()).filter(|name| !name.is_empty());
    let mut client = Client::of(engine, connection, call.now, storage)?.map_err(|refusal| refusal.into_error(engine))?;
    let names = match only {
        Some(name) => vec![name],
        None => role::trusting(storage, client.presented)?,
    };
    let mut refusal = LoginRejection::unknown("no role trusts the certificate or its issuer");
    for name in names {
        let Some(role) = Role::load(storage, &name)? else { continue };
        let judged = match client.judge(&role) {
            Ok(chain) => ocsp::check(engine, storage, &role, &chain, call.now).await?,
            Err(refusal) => Err(refusal),
        };
        match judged {
            Ok(()) if !role.token.is_address_allowed(connection.remote.map(|remote| remote.ip())) => return Err(EngineError::Denied),
            Ok(()) => return Ok(Body::Login(Box::new(grant(call, storage, &name, &role, &client.identity)?)).into()),
            // Prefer the error of a role that trusts the certificate.
            Err(other) if refusal.text == UNKNOWN => refusal = other,
            Err(_) => {}
        }
    }
    Err(refusal.into_error(engine))
}

fn grant(call: &Call<'_>, storage: &mut Storage<'_>, name: &str, role: &Role, client: &ClientCertificate) -> Result<Grant, EngineError> {
    let mut metadata = role.constraints.metadata(client);
    metadata.extend(client.metadata());
    metadata.insert(CERT_NAME.to_owned(), name.to_owned());
    Ok(Grant {
        display_name: named(call.mount, &role.display_name),
        alias: client.alias().to_owned(),
        alias_metadata: if Config::load(storage)?.enable_identity_alias_metadata { metadata.clone() } else { Default::default() },
        metadata,
        internal: client.internal_data(),
        ..role.token.grant()
    })
}

/// Checks that the client presents the certificate of the login, and that the certificate is still accepted.
pub(super) fn check_renewal(engine: &Cert, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<Option<Grant>, EngineError> {
    let role = role_of(holder, storage)?;
    if !Config::load(storage)?.disable_binding {
        let client = Client::of(engine, holder.connection, holder.now, storage)?;
        let judged = client.and_then(|mut client| {
            client.judge(&role).map(|_| client.identity.is_of(holder.meta) && client.identity.has_key_of(holder.internal))
        });
        if !judged.map_err(|refusal| refusal.into_error(engine))? {
            return Err(EngineError::invalid("client identity during renewal not matching client identity used during login"));
        }
    }
    role.token.renewed(holder).map(Some)
}

/// Checks the revocation status again.
pub(super) async fn ask_renewal(engine: &Cert, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let role = role_of(holder, storage)?;
    if !role.ocsp.is_enabled || Config::load(storage)?.disable_binding {
        return Ok(());
    }
    let client = Client::of(engine, holder.connection, holder.now, storage)?;
    let checked = match client.and_then(|mut client| client.judge(&role)) {
        Ok(chain) => ocsp::check(engine, storage, &role, &chain, holder.now).await?,
        Err(refusal) => Err(refusal),
    };
    checked.map_err(|refusal| refusal.into_error(engine))
}

fn role_of(holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<Role, EngineError> {
    let name = holder.meta.get(CERT_NAME).map_or("", String::as_str);
    Role::load(storage, name)?.ok_or_else(|| EngineError::invalid("the role of this token was deleted"))
}
