//! Moves in authorities, roles and certificates from Vault and OpenBao. Revocation lists are created again; their numbers go on rising,
//! because Coffer's are times.

use std::collections::{BTreeSet, HashMap};

use serde::Deserialize;
use serde_json::{Map, Value};

use super::issuers::{self, Issuer, Usage};
use super::references::{Defaults, ISSUERS, KEYS};
use super::revoke::{self, RevocationEntry};
use super::role::{ROWS as ROLES, Role};
use super::urls::{self, Urls};
use super::validity::LeafNotAfter;
use super::x509::algorithm::Algorithm;
use super::x509::certificate::ParsedCertificate;
use super::x509::key_pair::KeyPair;
use super::x509::key_type::KeyType;
use super::x509::pem;
use super::{acme, certs, chain, crl, keys};
use coffer_sdk::base64;
use coffer_sdk::migrate::{MountImport, rename};
use coffer_types::{Secret, Timestamp, Ttl};
use coffer_vault_backup::{BackupError, seconds};

/// Bits of an issuer's `usage`.
const USAGES: [(u32, Usage); 3] = [(2, Usage::IssuingCertificates), (4, Usage::CrlSigning), (8, Usage::OcspSigning)];

/// Names of a role's fields in rows, and in the API.
const ROLE_FIELDS: [(&str, &str); 8] = [
    ("allowed_domains_list", "allowed_domains"),
    ("key_usage_list", "key_usage"),
    ("extended_key_usage_list", "ext_key_usage"),
    ("ou_list", "ou"),
    ("organization_list", "organization"),
    ("ttl_duration", "ttl"),
    ("max_ttl_duration", "max_ttl"),
    ("issuer", "issuer_ref"),
];

/// Revocation lists, which are created again, and records of completed work.
const WITHOUT_EQUIVALENT: [&str; 6] =
    ["config/auto-tidy-last-run", UPGRADE_LOG, "crl", "delta-wal/", "unified-crls/", "unified-delta-wal/"];

/// Row that exists once the only authority of an old mount has become an issuer, and the rows that this authority has left behind.
const UPGRADE_LOG: &str = "config/legacyMigrationBundleLog";
const UPGRADED: [&str; 2] = ["ca", "config/ca_bundle"];

/// Values of `revocation_signature_algorithm` by their number.
const ALGORITHMS: [(u8, &str); 10] = [
    (4, "SHA256WithRSA"),
    (5, "SHA384WithRSA"),
    (6, "SHA512WithRSA"),
    (10, "ECDSAWithSHA256"),
    (11, "ECDSAWithSHA384"),
    (12, "ECDSAWithSHA512"),
    (13, "SHA256WithRSAPSS"),
    (14, "SHA384WithRSAPSS"),
    (15, "SHA512WithRSAPSS"),
    (16, "Ed25519"),
];

/// Object identifier of the curve P-224, in DER.
const P224: &[u8] = b"\x06\x05\x2b\x81\x04\x00\x21";

/// Value of `not_before_bound` without an effect. Coffer doesn't have the others.
const DEFAULT_BOUND: &str = "permit";

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceIssuer {
    id: String,
    name: String,
    key_id: String,
    certificate: String,
    manual_chain: Option<Vec<String>>,
    not_after_behavior: u8,
    usage: u32,
    revocation_signature_algorithm: u8,
    revoked: bool,
    /// In seconds since 1970.
    revocation_time: u64,
    aia_uris: Option<Urls>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceKey {
    name: String,
    private_key_type: String,
    private_key: String,
}

#[derive(Deserialize)]
struct SourceRevocation {
    /// In seconds since 1970.
    revocation_time: u64,
    /// `revocation_time` in RFC 3339 format, with fractions of a second.
    #[serde(default)]
    revocation_time_utc: String,
    #[serde(default)]
    issuer_id: String,
    /// DER in base64.
    #[serde(default)]
    certificate_bytes: String,
}

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    let (backup, rows) = (import.backup, &import.entry.rows);
    let lost_keys = take_keys(import)?;
    let issuers = take_issuers(import, &lost_keys)?;
    for (row, references) in [("config/issuers", &ISSUERS), ("config/keys", &KEYS)] {
        if let Some(defaults) =
            backup.json::<Defaults>(&format!("{rows}{row}"))?.filter(|defaults| !lost_keys.contains_key(&defaults.default))
        {
            import.write(|storage| references.set_defaults(storage, &defaults))?;
        }
    }
    if let Some(urls) = backup.json::<Urls>(&format!("{rows}urls"))? {
        import.write(|storage| storage.put_json(urls::ROW, &urls))?;
    }
    if let Some(path) = backup.json::<Value>(&format!("{rows}config/cluster"))? {
        import.write(|storage| storage.put_json(urls::CLUSTER, &path))?;
    }
    if let Some(config) = backup.json::<crl::Config>(&format!("{rows}config/crl"))? {
        import.write(|storage| storage.put_json(crl::CONFIG_ROW, &config))?;
    }
    take_roles(import)?;
    take_certificates(import)?;
    take_revocations(import, &issuers)?;
    import.configure("config/auto-tidy", |stored| {
        // OpenBao's number of certificates per transaction.
        stored.remove("page_size");
        if let Some(pause) = stored.get("pause_duration").and_then(Value::as_u64) {
            stored.insert("pause_duration".to_owned(), Ttl(seconds(pause)).go_string().into());
        }
    })?;
    acme::migrate::migrate(import)?;
    if backup.get(&format!("{rows}{UPGRADE_LOG}"))?.is_some() {
        import.skip(&UPGRADED);
    }
    import.skip(&WITHOUT_EQUIVALENT);
    Ok(())
}

/// Returns the keys that are not carried, each with the reason.
fn take_keys(import: &mut MountImport<'_>) -> Result<HashMap<String, String>, BackupError> {
    let (backup, folder, mut lost) = (import.backup, format!("{}config/key/", import.entry.rows), HashMap::new());
    for stored in backup.scan(&folder) {
        let stored = stored?;
        let id = stored.key[folder.len()..].to_owned();
        let source: SourceKey = stored.json()?;
        let private = Secret::new(source.private_key);
        let blocks = pem::blocks(private.expose()).unwrap_or_default();
        let saved = match blocks.iter().find_map(|(label, der)| KeyPair::of_pem(label, der)) {
            Some(key) => import.write(|storage| keys::save(storage, &id, &source.name, &key))?.map_err(|error| error.to_string()),
            None if blocks.iter().any(|(_, der)| der.windows(P224.len()).any(|bytes| bytes == P224)) => {
                Err("Coffer doesn't support the curve P-224".to_owned())
            }
            None => Err(format!("the key of type {:?} is not supported, or is outside of the old server", source.private_key_type)),
        };
        match saved {
            Ok(()) => import.report.carry("PKI keys"),
            Err(reason) => {
                import.lose(&format!("key/{id}"), &reason);
                lost.insert(id, reason);
            }
        }
    }
    Ok(lost)
}

/// Returns the `revocation_signature_algorithm` of an issuer; empty for the default.
fn list_algorithm(import: &mut MountImport<'_>, subject: &str, number: u8, certificate: &ParsedCertificate) -> String {
    let Some(key) = KeyType::of(certificate.key()).filter(|_| number != 0) else { return String::new() };
    let algorithm = ALGORITHMS.iter().find(|(known, _)| *known == number).and_then(|(_, name)| Algorithm::parse(name));
    let algorithm = algorithm.filter(|algorithm| algorithm.is_of(key));
    if algorithm.is_none() {
        let default = Algorithm::of(key, 0, false).name();
        import.report.change([import.path, subject].concat(), format!("revocation lists are signed with {default}"));
    }
    algorithm.map_or("", Algorithm::name).to_owned()
}

/// Returns the certificate of each issuer.
fn take_issuers(
    import: &mut MountImport<'_>,
    lost_keys: &HashMap<String, String>,
) -> Result<HashMap<String, ParsedCertificate>, BackupError> {
    let (backup, folder) = (import.backup, format!("{}config/issuer/", import.entry.rows));
    let (mut sources, mut certificates) = (Vec::new(), Vec::new());
    for stored in backup.scan(&folder) {
        let stored = stored?;
        let (row, source) = (stored.key.clone(), stored.json::<SourceIssuer>()?);
        let der = pem::find(pem::CERTIFICATE, &source.certificate).unwrap_or_default();
        certificates.push(ParsedCertificate::new(der).map_err(|_| BackupError::row(&row, "its certificate is invalid"))?);
        sources.push(source);
    }
    for (at, chain) in chain::chains(&certificates).into_iter().enumerate() {
        let (source, certificate) = (&sources[at], &certificates[at]);
        let mut usage: BTreeSet<Usage> = USAGES.into_iter().filter(|(bit, _)| source.usage & bit != 0).map(|(_, usage)| usage).collect();
        usage.insert(Usage::ReadOnly);
        let subject = format!("issuer/{}", if source.name.is_empty() { &source.id } else { &source.name });
        let lost_key = lost_keys.get(&source.key_id);
        if let Some(reason) = lost_key {
            import.lose(&subject, format!("the issuer has no key, and signs no certificates or revocation lists: {reason}"));
        }
        let issuer = Issuer {
            issuer_id: source.id.clone(),
            issuer_name: source.name.clone(),
            key_id: if lost_key.is_some() { String::new() } else { source.key_id.clone() },
            certificate: pem::encode(pem::CERTIFICATE, &certificate.der),
            chain: chain.into_iter().map(|at| sources[at].id.clone()).collect(),
            manual_chain: source.manual_chain.clone().unwrap_or_default(),
            leaf_not_after_behavior: match source.not_after_behavior {
                0 => LeafNotAfter::Err,
                1 => LeafNotAfter::Truncate,
                2 => LeafNotAfter::Permit,
                _ => LeafNotAfter::AlwaysErr,
            },
            usage,
            revocation_signature_algorithm: list_algorithm(import, &subject, source.revocation_signature_algorithm, certificate),
            revoked_ms: if source.revoked { Timestamp::from_secs(source.revocation_time).0 } else { 0 },
            urls: source.aia_uris.clone().unwrap_or_default(),
        };
        let named = import.write(|storage| {
            issuers::save(storage, &issuer);
            ISSUERS.rename(storage, &issuer.issuer_id, "", &issuer.issuer_name)
        })?;
        if let Err(error) = named {
            import.lose(&format!("issuer/{}", source.id), format!("the issuer has no name: {error}"));
        }
        import.report.carry("issuers");
    }
    Ok(sources.into_iter().map(|source| source.id).zip(certificates).collect())
}

fn take_roles(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    let (backup, folder) = (import.backup, format!("{}role/", import.entry.rows));
    for stored in backup.scan(&folder) {
        let stored = stored?;
        let name = stored.key[folder.len()..].to_owned();
        let mut settings: Map<String, Value> = stored.json()?;
        rename(&mut settings, &ROLE_FIELDS);
        // Coffer stores no metadata of certificates. Rows with such metadata are in the report.
        settings.remove("no_store_metadata");
        if settings.get("not_before_bound").is_some_and(|bound| *bound == DEFAULT_BOUND) {
            settings.remove("not_before_bound");
        }
        let role = import.fields(&format!("roles/{name}"), settings).and_then(|fields| Role::default().changed(&fields));
        match role {
            Ok(role) => {
                import.write(|storage| storage.put_json(&[ROLES, &name].concat(), &role))?;
                import.report.carry("PKI roles");
            }
            Err(error) => import.lose(&format!("roles/{name}"), error),
        }
    }
    Ok(())
}

fn take_certificates(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    let (backup, folder) = (import.backup, format!("{}certs/", import.entry.rows));
    for stored in backup.scan(&folder) {
        let stored = stored?;
        let Ok(certificate) = ParsedCertificate::new(stored.value.expose().clone()) else {
            import.lose(&format!("cert/{}", &stored.key[folder.len()..]), "the certificate is invalid");
            continue;
        };
        import.write(|storage| certs::store(storage, &certificate.serial(), &certificate.der, certificate.not_after()))?;
        import.report.carry("certificates");
    }
    Ok(())
}

fn take_revocations(import: &mut MountImport<'_>, issuers: &HashMap<String, ParsedCertificate>) -> Result<(), BackupError> {
    let (backup, folder) = (import.backup, format!("{}revoked/", import.entry.rows));
    for stored in backup.scan(&folder) {
        let stored = stored?;
        let serial = stored.key[folder.len()..].replace('-', ":");
        let source: SourceRevocation = stored.json()?;

        let exact = Timestamp::parse_rfc3339(&source.revocation_time_utc).filter(|at| at.secs() == source.revocation_time);
        let at = exact.unwrap_or_else(|| Timestamp::from_secs(source.revocation_time));
        let certificate = || ParsedCertificate::new(base64::decode(&source.certificate_bytes).ok()?).ok();
        let issuer = match issuers.get(&source.issuer_id) {
            Some(issuer) => Some(issuer),
            // The old server finds the issuer when it builds its next list.
            None => certificate().and_then(|certificate| issuers.values().find(|issuer| certificate.is_issued_by(issuer))),
        };
        let invalid = |error: &dyn std::fmt::Display| BackupError::row(&folder, error);
        if let Some(root) = issuer.filter(|issuer| issuer.serial() == serial) {
            import.write(|storage| revoke::put_of_issuer(storage, root, at))?.map_err(|error| invalid(&error))?;
        } else {
            let authority = issuer.map(revoke::authority).transpose().map_err(|error| invalid(&error))?;
            let revoked = RevocationEntry { at_ms: at.0, authority: authority.unwrap_or_else(|| revoke::DELETED_ISSUER.to_owned()) };
            import.write(|storage| revoke::put(storage, &serial, &revoked))?;
        }
        import.report.carry("revocations");
    }
    Ok(())
}
