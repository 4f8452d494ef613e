//! `cert`: logins with TLS client certificates.
//!
//! A role trusts an authority, and thereby all certificates that the authority issues, or the certificate of one client. A role can constrain names
//! and extensions ([`constraints`]). Revoked certificates are refused ([`crl`], [`ocsp`]). Secondaries verify certificates themselves, but only the
//! primary fetches revocation lists.
//!
//! | Row | Content |
//! | --- | --- |
//! | `cert/NAME` | role |
//! | `trusts/HASH/NAME` | index: the role trusts a certificate with this hash, or whose subject has this hash |
//! | `crl/NAME`, `list/NAME` | origin and content of a revocation list |
//! | `config` | settings |
//!
//! Not here: the TLS handshake, which proves that the client has the private key (`http`).

mod config;
mod constraints;
mod crl;
mod identity;
mod login;
mod migrate;
mod ocsp;
#[cfg(test)]
mod ocsp_tests;
mod role;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Map, Value};

use super::roles::name_in_path;
use super::token_fields;
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::external::Connector;
use coffer_sdk::undo::{Exception, HistoryRows, Phase, RowKind, SETTINGS};
use coffer_sdk::{
    Access, Call, Endpoint, Engine, EngineError, EngineKind, ExternalTask, Field, FieldType, Fields, Grant, Mount, MountClass,
    PeriodicContext, RenewalRequest, Storage, WriteScope, open,
};
use coffer_telemetry::LogRateLimit;
use coffer_types::Timestamp;

/// Interval of the check for revocation lists that are due to be fetched.
const INTERVAL: Duration = Duration::from_secs(60);

/// Auth method `cert`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    api_path: |_, row| api_path(row),
    interval: Some(INTERVAL),
    migrate: Some(migrate::migrate),
    ..EngineKind::new("cert", MountClass::Auth, |mount| open(Cert::new(&mount), ENDPOINTS))
};

const HISTORY: HistoryRows = &[
    ("config", SETTINGS),
    (role::ROWS, RowKind::Object(Phase::Access, role::undo)),
    (crl::ROWS, RowKind::Object(Phase::Guards, crl::undo)),
    ("list/", RowKind::Part),
    ("trusts/", RowKind::Exempt(Exception::Derived)),
];

const OF_ROLES: &[Field] = &[
    Field::new(
        "certificate",
        FieldType::Text,
        "PEM certificates: authorities whose clients can log in, or the certificate of one client. Required when the role is created.",
    ),
    Field::new(
        "display_name",
        FieldType::Text,
        "Display name of the issued tokens, after the name of the mount. Default: the role's name.",
    ),
    Field::new(
        "allowed_names",
        FieldType::List,
        "Globs, of which one must match the common name, a DNS name or an email address. Empty: all.",
    ),
    Field::new("allowed_common_names", FieldType::List, "Globs, of which one must match the common name. Empty: all."),
    Field::new("allowed_dns_sans", FieldType::List, "Globs, of which one must match a DNS name. Empty: all."),
    Field::new("allowed_email_sans", FieldType::List, "Globs, of which one must match an email address. Empty: all."),
    Field::new("allowed_uri_sans", FieldType::List, "Globs, of which one must match a URI. Empty: all."),
    Field::new("allowed_organizations", FieldType::List, "Globs, of which one must match an organization. Empty: all."),
    Field::new("allowed_organizational_units", FieldType::List, "Globs, of which one must match an organizational unit. Empty: all."),
    Field::new(
        "required_extensions",
        FieldType::List,
        "Extensions that the certificate must have: OID:GLOB for strings, hex:OID:GLOB for all others. All must match.",
    ),
    Field::new("allowed_metadata_extensions", FieldType::List, "OIDs of extensions whose strings are added to the token's metadata."),
    Field::new("ocsp_enabled", FieldType::Flag, "Checks the certificate's revocation status with OCSP at each login. Default: false."),
    Field::new(
        "ocsp_ca_certificates",
        FieldType::Text,
        "PEM certificates of authorities for OCSP servers with HTTPS. Default: those of the system.",
    ),
    Field::new("ocsp_servers_override", FieldType::List, "URLs of OCSP servers. Default: those in the certificate."),
    Field::new(
        "ocsp_fail_open",
        FieldType::Flag,
        "Accepts the certificate if no OCSP server reports its status, unless a response fails verification. Default: false.",
    ),
    Field::new("ocsp_query_all_servers", FieldType::Flag, "Requires a response from each OCSP server instead of one. Default: false."),
    Field::new("ocsp_this_update_max_age", FieldType::Duration, "Maximum age of an OCSP response, from its thisUpdate. Default: no limit."),
    Field::new("ocsp_max_retries", FieldType::Integer, "Retries of a request to an OCSP server that fails, at most 10. Default: 4."),
    Field::new("lease", FieldType::Duration, "Deprecated name of token_ttl."),
    Field::new("period", FieldType::Duration, "Deprecated name of token_period."),
];

const OF_LISTS: &[Field] = &[
    Field::new("crl", FieldType::Text, "Revocation list as PEM, or as DER in base64. Required unless url is set."),
    Field::new("url", FieldType::Text, "URL that the revocation list is fetched from, now and every hour. Required unless crl is set."),
];

const OF_CONFIG: &[Field] = &[
    Field::new("disable_binding", FieldType::Flag, "Allows the renewal of tokens without the client certificate of the login.")
        .with_default("false"),
    Field::new("enable_identity_alias_metadata", FieldType::Flag, "Copies the token's metadata to the entity alias.").with_default("false"),
    Field::new("ocsp_cache_size", FieldType::Integer, "Maximum number of cached OCSP responses.").with_default("100"),
    Field::new("role_cache_size", FieldType::Integer, "Stored, without effect: roles are found by an index."),
    Field::refused("enable_metadata_on_failures", FieldType::Flag, "Not supported: the server's log has the reason of a refused login."),
];

static ENDPOINTS: &[Endpoint<Cert>] = &[
    Endpoint::new(
        "login",
        &[Update],
        "Logs in with the client certificate of the connection.",
        AsyncHandler(|cert, call, storage| Box::pin(login::login(cert, call, storage))),
    )
    .fields(Fields::Typed(&[&[Field::new(
        "name",
        FieldType::Text,
        "Name of the role to log in with. Default: the first role that accepts the certificate.",
    )]]))
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local)
    .id("cert-login"),
    Endpoint::new("certs", &[List], "Lists roles.", SyncHandler(|_, call, storage| call.list(storage, role::ROWS)))
        .id("cert-list-certificates"),
    Endpoint::new("certs/:name", &[Read], "Reads a role.", SyncHandler(|_, call, storage| role::read(call, storage)))
        .id("cert-read-certificate"),
    Endpoint::new("certs/:name", &[Update], "Creates or updates a role.", SyncHandler(|_, call, storage| role::write(call, storage)))
        .fields(Fields::Typed(&[OF_ROLES, token_fields::ALL, token_fields::OLD]))
        .exists(|_, call, storage| Ok(storage.exists(&role::row(&name(call)?))?))
        .id("cert-write-certificate"),
    Endpoint::new("certs/:name", &[Delete], "Deletes a role.", SyncHandler(|_, call, storage| role::delete(call, storage)))
        .id("cert-delete-certificate"),
    Endpoint::new("crls", &[List], "Lists revocation lists.", SyncHandler(|_, call, storage| call.list(storage, crl::ROWS)))
        .id("cert-list-crls"),
    Endpoint::new("crls/:name", &[Read], "Reads a revocation list.", SyncHandler(crl::read)).id("cert-read-crl"),
    Endpoint::new(
        "crls/:name",
        &[Update],
        "Stores a revocation list, or fetches it from a URL.",
        AsyncHandler(|cert, call, storage| Box::pin(crl::write(cert, call, storage))),
    )
    .fields(Fields::Typed(&[OF_LISTS]))
    .id("cert-write-crl"),
    Endpoint::new("crls/:name", &[Delete], "Deletes a revocation list.", SyncHandler(|_, call, storage| crl::delete(call, storage)))
        .id("cert-delete-crl"),
    Endpoint::new("config", &[Read], "Reads the configuration.", SyncHandler(|_, _, storage| config::read(storage)))
        .id("cert-read-configuration"),
    Endpoint::new("config", &[Update], "Changes the configuration.", SyncHandler(|_, call, storage| config::write(call, storage)))
        .fields(Fields::Typed(&[OF_CONFIG]))
        .id("cert-configure"),
];

struct Cert {
    connector: Arc<dyn Connector>,
    lists: crl::CrlCache,
    answers: ocsp::OcspCache,
    refusals: LogRateLimit,
}

impl Cert {
    fn new(mount: &Mount) -> Self {
        let (lists, answers, refusals) = Default::default();
        Self { connector: mount.connector.clone(), lists, answers, refusals }
    }
}

#[async_trait]
impl Engine for Cert {
    fn has_case_insensitive_names(&self) -> bool {
        true
    }

    fn check_renewal(&self, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<Option<Grant>, EngineError> {
        login::check_renewal(self, holder, storage)
    }

    async fn check_renewal_external(&self, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        login::ask_renewal(self, holder, storage).await
    }

    fn next_external_task(&self, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<Option<ExternalTask>, EngineError> {
        crl::next_due(due, storage)
    }

    async fn run_external_task(
        &self,
        intent: &ExternalTask,
        now: Timestamp,
        storage: &mut Storage<'_>,
    ) -> Result<Map<String, Value>, EngineError> {
        crl::refresh(self, intent, now, storage).await.map(|()| Map::new())
    }
}

fn name(call: &Call<'_>) -> Result<String, EngineError> {
    name_in_path(call, "name", "name")
}

/// Returns the API path of a row.
fn api_path(row: &str) -> String {
    match row.split_once('/') {
        Some(("cert", name)) => format!("certs/{name}"),
        Some(("trusts", rest)) => format!("certs/{}", rest.split('/').nth(1).unwrap_or_default()),
        Some(("crl" | "list", name)) => format!("crls/{name}"),
        _ => row.to_owned(),
    }
}
