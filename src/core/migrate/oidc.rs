//! OpenID Connect issuer: signing keys, roles, clients, providers, scopes and assignments. Tokens that the old server has signed stay valid.

use serde::Deserialize;
use serde_json::{Map, Value};

use super::namespaces::id_of;
use super::snapshot_sink::SnapshotSink;
use crate::access::oidc::keys::{KeySettings, NamedKey};
use crate::access::oidc::rows::{ALLOW_ALL, Assignment, Client, Config, OidcScope, Provider, Role};
use crate::access::oidc::{claims, key_store};
use crate::base::identity_keys as keys;
use coffer_crypto::jws::Algorithm;
use coffer_vault_backup::{BackupError, MigrationReport, Namespace, UnsealedBackup, seconds, timestamp};

#[derive(Deserialize)]
struct SourceKey {
    signing_algorithm: String,
    /// In nanoseconds.
    verification_ttl: u64,
    rotation_period: u64,
    next_rotation: String,
    allowed_client_ids: Option<Vec<String>>,
    key_ring: Option<Vec<SourcePublicKey>>,
    /// Missing until the key is first needed.
    signing_key: Option<Map<String, Value>>,
    next_signing_key: Option<Map<String, Value>>,
}

#[derive(Deserialize)]
struct SourcePublicKey {
    key_id: String,
    expire_at: String,
}

#[derive(Deserialize)]
struct SourceRole {
    key: String,
    client_id: String,
    template: String,
    /// In nanoseconds.
    token_ttl: u64,
}

#[derive(Deserialize)]
struct SourceClient {
    client_id: String,
    #[serde(default)]
    client_secret: String,
    redirect_uris: Option<Vec<String>>,
    assignments: Option<Vec<String>>,
    key: String,
    /// In nanoseconds.
    id_token_ttl: u64,
    access_token_ttl: u64,
    /// OpenBao only.
    #[serde(default)]
    client_credentials: bool,
}

#[derive(Deserialize)]
struct SourceAssignment {
    entity_ids: Option<Vec<String>>,
    group_ids: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct SourceProvider {
    issuer: String,
    allowed_client_ids: Option<Vec<String>>,
    scopes_supported: Option<Vec<String>>,
}

/// `rows` is the prefix of the identity mount.
pub(super) fn migrate(
    backup: &UnsealedBackup,
    namespace: &Namespace,
    rows: &str,
    sink: &mut SnapshotSink<'_>,
    report: &mut MigrationReport,
) -> Result<(), BackupError> {
    let id = id_of(namespace);
    if let Some(config) = backup.json::<Config>(&format!("{rows}oidc_tokens/config/"))? {
        sink.write(|txn| txn.put_json(keys::oidc(&id, "config", ""), &config))?;
    }
    take_keys(backup, namespace, rows, sink, report)?;
    each(backup, &format!("{rows}oidc_tokens/roles/"), |name, role: SourceRole| {
        if let Err(error) = claims::check(&role.template) {
            report.lose(
                namespace.complete(&format!("identity/oidc/role/{name}")),
                format!("{error}. The role is not carried, so it issues no tokens"),
            );
            return Ok(());
        }
        let role = Role { key: role.key, client_id: role.client_id, template: role.template, ttl: seconds(role.token_ttl) };
        report.carry("OIDC roles");
        sink.write(|txn| txn.put_json(keys::oidc(&id, "role", name), &role))
    })?;
    each(backup, &format!("{rows}oidc_provider/scope/"), |name, scope: OidcScope| {
        if let Err(error) = claims::check(&scope.template) {
            report.lose(
                namespace.complete(&format!("identity/oidc/scope/{name}")),
                format!("{error}. The scope is not carried, so tokens lack its claims"),
            );
            return Ok(());
        }
        report.carry("OIDC scopes");
        sink.write(|txn| txn.put_json(keys::oidc(&id, "scope", name), &scope))
    })?;
    each(backup, &format!("{rows}oidc_provider/assignment/"), |name, source: SourceAssignment| {
        if name == ALLOW_ALL {
            return Ok(());
        }
        let assignment = Assignment { entity_ids: source.entity_ids.unwrap_or_default(), group_ids: source.group_ids.unwrap_or_default() };
        report.carry("OIDC assignments");
        sink.write(|txn| txn.put_json(keys::oidc(&id, "assignment", name), &assignment))
    })?;
    each(backup, &format!("{rows}oidc_provider/provider/"), |name, source: SourceProvider| {
        let provider = Provider {
            issuer: source.issuer,
            allowed_client_ids: source.allowed_client_ids.unwrap_or_default(),
            scopes_supported: source.scopes_supported.unwrap_or_default(),
        };
        report.carry("OIDC providers");
        sink.write(|txn| txn.put_json(keys::oidc(&id, "provider", name), &provider))
    })?;
    each(backup, &format!("{rows}oidc_provider/client/"), |name, source: SourceClient| {
        if source.client_credentials {
            report.lose(
                namespace.complete(&format!("identity/oidc/client/{name}")),
                "Coffer has no setting client_credentials, so the client can't use that grant",
            );
        }
        let client = Client {
            client_id: source.client_id,
            client_secret: source.client_secret,
            redirect_uris: source.redirect_uris.unwrap_or_default(),
            assignments: source.assignments.unwrap_or_default(),
            key: source.key,
            id_token_ttl: seconds(source.id_token_ttl),
            access_token_ttl: seconds(source.access_token_ttl),
            former_keys: Vec::new(),
        };
        report.carry("OIDC clients");
        sink.write(|txn| {
            txn.put_json(keys::oidc(&id, "client-id", &client.client_id), &name);
            txn.put_json(keys::oidc(&id, "client", name), &client);
        })
    })
}

/// Calls `take` with the name and the record of each row below `folder`.
fn each<T: serde::de::DeserializeOwned>(
    backup: &UnsealedBackup,
    folder: &str,
    mut take: impl FnMut(&str, T) -> Result<(), BackupError>,
) -> Result<(), BackupError> {
    for row in backup.scan(folder) {
        let row = row?;
        let name = row.key[folder.len()..].to_owned();
        take(&name, row.json()?)?;
    }
    Ok(())
}

fn take_keys(
    backup: &UnsealedBackup,
    namespace: &Namespace,
    rows: &str,
    sink: &mut SnapshotSink<'_>,
    report: &mut MigrationReport,
) -> Result<(), BackupError> {
    let (id, now) = (id_of(namespace), sink.now);
    // Public keys are parts of the named keys.
    backup.skip(&format!("{rows}oidc_tokens/public_keys/"));
    each(backup, &format!("{rows}oidc_tokens/named_keys/"), |name, source: SourceKey| {
        let (Some(current), Some(next)) = (&source.signing_key, &source.next_signing_key) else { return Ok(()) };
        let mut former = Vec::new();
        for public in source.key_ring.iter().flatten() {
            let Some(expires) = timestamp(&public.expire_at).filter(|time| *time > now) else { continue };
            let stored = backup.json(&format!("{rows}oidc_tokens/public_keys/{}", public.key_id))?;
            former.extend(stored.map(|key: Map<String, Value>| (key, expires.0)));
        }
        let settings = Algorithm::parse(&source.signing_algorithm).map(|algorithm| KeySettings {
            algorithm,
            rotation_period: seconds(source.rotation_period),
            verification_ttl: seconds(source.verification_ttl),
            allowed_client_ids: source.allowed_client_ids.clone().unwrap_or_default(),
            rotates: timestamp(&source.next_rotation).unwrap_or(now),
        });
        let key = settings.and_then(|settings| NamedKey::import(settings, current, next, former));
        let Some(key) = key else {
            report.lose(
                namespace.complete(&format!("identity/oidc/key/{name}")),
                "the signing key is damaged, or its algorithm is not supported, so its roles and clients get no tokens",
            );
            return Ok(());
        };
        report.carry("OIDC keys");
        sink.write(|txn| key_store::put_new(txn, &id, name, &key))
    })
}
