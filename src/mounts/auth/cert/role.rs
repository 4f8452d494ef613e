//! Roles: trusted certificates, constraints, and settings of the issued tokens.

use std::collections::BTreeSet;

use bytes::Bytes;
use rustls_pki_types::CertificateDer;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::constraints::Constraints;
use super::ocsp::SERVERS_MAX;
use crate::token_fields::TokenFields;
use coffer_crypto::hash::Hash;
use coffer_sdk::certificate_path::is_for_clients;
use coffer_sdk::undo::{Undo, UndoOutcome, restore_row};
use coffer_sdk::{BarrierError, Call, EngineError, FieldData, Reply, Storage};
use coffer_types::pem;

pub(super) const ROWS: &str = "cert/";

/// Maximum size in bytes of a role's certificates, because each login reads them.
const PEM_BYTES_MAX: usize = 256 * 1024;

/// Stored role.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Role {
    /// PEM, as sent by the client.
    pub(super) certificate: String,
    pub(super) display_name: String,
    pub(super) constraints: Constraints,
    pub(super) ocsp: Ocsp,
    pub(super) token: TokenFields,
    /// Whether `period` was used instead of `token_period`. Responses then contain both.
    has_older_period: bool,
}

/// Default of `ocsp_max_retries` for a new role.
const OCSP_RETRIES: u32 = 4;

/// OCSP settings.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Ocsp {
    #[serde(rename = "ocsp_enabled")]
    pub(super) is_enabled: bool,
    #[serde(rename = "ocsp_ca_certificates")]
    pub(super) authorities: String,
    #[serde(rename = "ocsp_servers_override")]
    pub(super) servers: Vec<String>,
    #[serde(rename = "ocsp_fail_open")]
    pub(super) fails_open: bool,
    #[serde(rename = "ocsp_query_all_servers")]
    pub(super) asks_all: bool,
    /// In seconds. Zero: no limit.
    #[serde(rename = "ocsp_this_update_max_age", default)]
    pub(super) max_age: u64,
    #[serde(rename = "ocsp_max_retries", default)]
    pub(super) max_retries: u32,
}

pub(super) fn row(name: &str) -> String {
    [ROWS, name].concat()
}

/// Parses PEM certificates.
///
/// # Errors
/// If there is none, or one is invalid.
pub(super) fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, EngineError> {
    let is_one = |der: &CertificateDer<'_>| X509Certificate::from_der(der).is_ok_and(|(rest, _)| rest.is_empty());
    let read = pem::certificates(text.as_bytes()).ok().filter(|read| read.iter().all(is_one));
    read.ok_or_else(|| EngineError::invalid("failed to parse certificate"))
}

impl Role {
    pub(super) fn load(storage: &mut Storage<'_>, name: &str) -> Result<Option<Self>, BarrierError> {
        storage.get_json(&row(name))
    }

    /// Updates the fields that `data` contains.
    fn update(&mut self, data: &FieldData) -> Result<(), EngineError> {
        self.certificate = data.text("certificate")?.unwrap_or_else(|| std::mem::take(&mut self.certificate));
        if self.certificate.len() > PEM_BYTES_MAX {
            return Err(EngineError::Invalid(format!(
                "certificate has more than {PEM_BYTES_MAX} bytes: omit authorities that issue no client certificates"
            )));
        }
        if let Some(name) = data.text("display_name")? {
            self.display_name = name;
        }
        self.constraints.update(data)?;
        let ocsp = &mut self.ocsp;
        ocsp.is_enabled = data.flag("ocsp_enabled")?.unwrap_or(ocsp.is_enabled);
        ocsp.fails_open = data.flag("ocsp_fail_open")?.unwrap_or(ocsp.fails_open);
        ocsp.asks_all = data.flag("ocsp_query_all_servers")?.unwrap_or(ocsp.asks_all);
        ocsp.max_age = data.ttl("ocsp_this_update_max_age")?.map_or(ocsp.max_age, |age| age.0);
        if let Some(retries) = data.integer("ocsp_max_retries")? {
            let retries = u32::try_from(retries).ok().filter(|retries| *retries <= 10);
            ocsp.max_retries = retries.ok_or_else(|| EngineError::invalid("ocsp_max_retries must be between 0 and 10"))?;
        }
        if let Some(servers) = data.texts("ocsp_servers_override")? {
            if servers.len() > SERVERS_MAX {
                return Err(EngineError::Invalid(format!("ocsp_servers_override: the limit is {SERVERS_MAX} servers")));
            }
            ocsp.servers = servers;
        }
        if let Some(pem) = data.text("ocsp_ca_certificates")? {
            if !pem.trim().is_empty() {
                certificates(&pem).map_err(|error| EngineError::Invalid(format!("ocsp_ca_certificates: {error}")))?;
            }
            ocsp.authorities = pem;
        }
        if data.get("token_period").or(data.get("period")).is_some() {
            self.has_older_period = data.get("period").is_some();
        }
        self.token.update(&of_token(data))
    }

    /// Returns the fields for a response.
    fn show(mut self) -> Map<String, Value> {
        let mut fields = self.token.to_response_data();
        if self.has_older_period {
            fields.insert("period".to_owned(), fields["token_period"].clone());
        }
        fields.extend(self.constraints.show());
        fields.insert("certificate".to_owned(), self.certificate.into());
        fields.insert("display_name".to_owned(), self.display_name.into());
        let servers = if self.ocsp.servers.is_empty() { Value::Null } else { json!(self.ocsp.servers) };
        if let Value::Object(ocsp) = json!(self.ocsp) {
            fields.extend(ocsp);
        }
        fields.insert("ocsp_servers_override".to_owned(), servers);
        fields
    }
}

/// Renames this method's deprecated token fields to those of all auth methods.
fn of_token(data: &FieldData) -> FieldData {
    let mut data = data.clone();
    if let Some(period) = data.get("period").filter(|_| data.get("token_period").is_none()).cloned() {
        data.0.insert("token_period".to_owned(), period);
    }
    if let Some(lease) = data.get("lease").filter(|_| data.get("token_ttl").or(data.get("ttl")).is_none()).cloned() {
        data.0.insert("ttl".to_owned(), lease);
    }
    data
}

pub(super) fn read(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    Ok(Role::load(storage, &super::name(call)?)?.map_or_else(Reply::not_found, |role| Reply::data(role.show())))
}

pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = super::name(call)?;
    let before = Role::load(storage, &name)?;
    let mut role =
        before.clone().unwrap_or_else(|| Role { ocsp: Ocsp { max_retries: OCSP_RETRIES, ..Ocsp::default() }, ..Role::default() });
    role.update(call.data())?;
    if role.display_name.is_empty() {
        role.display_name.clone_from(&name);
    }
    let trusted = certificates(&role.certificate)?;
    if let Ok((_, first)) = X509Certificate::from_der(&trusted[0])
        && !first.is_ca()
        && !is_for_clients(&first)
    {
        return Err(EngineError::invalid("nonCA certificates should have TLS client authentication set as an extended key usage"));
    }
    if let Some(before) = before {
        forget(storage, &name, &before)?;
    }
    hashes(&trusted).iter().for_each(|hash| storage.put_json(&trust_row(hash, &name), &true));
    storage.put_json(&row(&name), &role);
    Ok(Reply::empty())
}

pub(super) fn delete(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = super::name(call)?;
    if let Some(role) = Role::load(storage, &name)? {
        forget(storage, &name, &role)?;
        storage.delete(&row(&name));
    }
    Ok(Reply::empty())
}

pub(super) fn undo(undo: &mut Undo<'_>) -> Result<UndoOutcome, EngineError> {
    let (former, current) = undo.load::<Role>()?;
    if let Some(current) = current {
        forget(&mut undo.current, undo.name, &current)?;
    }
    if let Some(former) = former {
        hashes(&certificates(&former.certificate)?).iter().for_each(|hash| undo.current.put_json(&trust_row(hash, undo.name), &true));
    }
    restore_row(undo)
}

fn forget(storage: &mut Storage<'_>, name: &str, role: &Role) -> Result<(), EngineError> {
    hashes(&certificates(&role.certificate)?).iter().for_each(|hash| storage.delete(&trust_row(hash, name)));
    Ok(())
}

fn trust_row(hash: &str, name: &str) -> String {
    format!("trusts/{hash}/{name}")
}

fn hash(bytes: &[u8]) -> String {
    hex::encode(Hash::Sha2_256.digest(bytes))
}

/// Returns the index entries of trusted certificates: the hash of each certificate, and of its subject, which issued certificates name.
fn hashes(trusted: &[CertificateDer<'_>]) -> BTreeSet<String> {
    let subject = |der: &CertificateDer<'_>| X509Certificate::from_der(der).ok().map(|(_, read)| hash(read.subject().as_raw()));
    trusted.iter().flat_map(|der| [Some(hash(der)), subject(der)]).flatten().collect()
}

/// Returns roles that may trust the client's certificates. Roles that name the client's own certificate come first.
pub(super) fn trusting(storage: &mut Storage<'_>, presented: &[Bytes]) -> Result<Vec<String>, BarrierError> {
    let own = presented.first().map(|der| hash(der));
    let issuers = presented.iter().filter_map(|der| X509Certificate::from_der(der).ok().map(|(_, read)| hash(read.issuer().as_raw())));
    let mut names = Vec::new();
    for hash in own.into_iter().chain(issuers.collect::<BTreeSet<_>>()) {
        let result = storage.list_all(&trust_row(&hash, ""))?;
        let existing: BTreeSet<&String> = names.iter().collect();
        let new: Vec<String> = result.into_iter().filter(|name| !existing.contains(name)).collect();
        names.extend(new);
    }
    Ok(names)
}

/// Returns the roles' authorities with this subject.
pub(super) fn authorities(
    storage: &mut Storage<'_>,
    subject: &[u8],
    roles_max: usize,
) -> Result<Vec<CertificateDer<'static>>, EngineError> {
    let mut result = Vec::new();
    for name in storage.list_all(&trust_row(&hash(subject), ""))?.into_iter().take(roles_max) {
        let Some(role) = Role::load(storage, &name)? else { continue };
        let is_it = |der: &CertificateDer<'_>| X509Certificate::from_der(der).is_ok_and(|(_, read)| read.subject().as_raw() == subject);
        result.extend(certificates(&role.certificate)?.into_iter().filter(is_it));
    }
    Ok(result)
}
