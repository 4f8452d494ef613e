//! Service tokens with their leases and cubbyholes, and token roles.
//!
//! Coffer hashes tokens with the same function and the same salt, so lease ids stay the same.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

use super::leases::LEASES;
use super::mounts::{CarriedMounts, OF_NAMESPACE, mount_of};
use super::namespaces::id_of;
use super::snapshot_sink::SnapshotSink;
use crate::access::policy::sanitize;
use crate::access::token::create::write_token;
use crate::access::token::id::token_key;
use crate::access::token::{TokenEntry, TokenRole};
use crate::access::ttl::TtlTerms;
use crate::access::wrapping::WrapOrigin;
use crate::base::keys;
use coffer_crypto::hash::Hash;
use coffer_crypto::mac::MacKey;
use coffer_plugin::LoginState;
use coffer_sdk::migrate::api_fields;
use coffer_types::{Secret, Timestamp};
use coffer_vault_backup::{BackupError, MigrationReport, MountTable, Namespace, RowOutcome, UnsealedBackup, seconds, timestamp};

pub(super) const SALT: &str = "sys/token/salt";
const TOKENS: &str = "sys/token/id/";
const ROLES: &str = "sys/token/roles/";
/// Key that Vault signs the tokens of its clients with.
const SIGNING_KEY: &str = "core/index-header-hmac-key";
/// Name of the wrapping information in a cubbyhole.
const ORIGIN: &str = "wrapinfo";

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceToken {
    #[serde(deserialize_with = "secret")]
    id: Secret<String>,
    accessor: String,
    #[serde(deserialize_with = "secret")]
    parent: Secret<String>,
    policies: Option<Vec<String>>,
    inline_policy: String,
    no_identity_policies: bool,
    path: String,
    meta: Option<BTreeMap<String, String>>,
    display_name: String,
    num_uses: i64,
    /// In seconds since 1970.
    creation_time: u64,
    /// In nanoseconds, like `explicit_max_ttl` and `period`.
    ttl: u64,
    explicit_max_ttl: u64,
    period: u64,
    role: String,
    entity_id: String,
    bound_cidrs: Option<Vec<String>>,
    cubbyhole_id: String,
}

fn secret<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Secret<String>, D::Error> {
    String::deserialize(deserializer).map(Secret::new)
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceLease {
    expire_time: String,
    last_renewal_time: String,
    auth: Option<SourceAuth>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceAuth {
    /// In nanoseconds.
    lease: u64,
    max_ttl: u64,
    renewable: bool,
    internal_data: Option<Map<String, Value>>,
    alias: Option<SourceAlias>,
    group_aliases: Option<Vec<SourceAlias>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceAlias {
    name: String,
    metadata: Option<BTreeMap<String, String>>,
}

impl SourceAuth {
    /// Returns the data for renewals. `plugin_path`: the path of the login at an external plugin.
    fn into_internal(self, plugin_path: Option<String>) -> Map<String, Value> {
        let groups: Vec<String> = self.group_aliases.into_iter().flatten().map(|group| group.name).collect();
        let Some(path) = plugin_path else {
            let mut internal = self.internal_data.unwrap_or_default();
            // The old server repeats such a login at each renewal. Coffer stores no password, and uses the groups of the last login.
            if internal.remove("password").is_some() {
                internal.insert("groups".to_owned(), groups.into());
            }
            return internal;
        };
        let alias = self.alias.unwrap_or_default();
        coffer_types::fields_of(&LoginState {
            path,
            internal_data: Value::from(self.internal_data).to_string(),
            alias: alias.name,
            alias_metadata: alias.metadata.unwrap_or_default(),
            groups,
        })
    }
}

pub(super) fn migrate(
    backup: &UnsealedBackup,
    namespaces: &[Namespace],
    mounts: &CarriedMounts,
    sink: &mut SnapshotSink<'_>,
    report: &mut MigrationReport,
) -> Result<(), BackupError> {
    namespaces.iter().try_for_each(|namespace| take_roles(backup, namespace, sink, report))?;
    let Some(salt) = backup.get(SALT)? else { return Ok(()) };
    sink.write(|txn| txn.put(keys::token_salt(), salt.clone()))?;
    if let Some(key) = backup.get(SIGNING_KEY)? {
        sink.write(|txn| txn.put(keys::former_token_key(), key))?;
    }
    let hashes = MacKey::new(salt.expose());
    for namespace in namespaces {
        take_tokens(backup, namespace, mounts, (&salt, &hashes), sink, report)?;
    }
    Ok(())
}

fn take_tokens(
    backup: &UnsealedBackup,
    namespace: &Namespace,
    mounts: &CarriedMounts,
    (salt, hashes): (&Secret<Vec<u8>>, &MacKey),
    sink: &mut SnapshotSink<'_>,
    report: &mut MigrationReport,
) -> Result<(), BackupError> {
    let secrets = backup.mounts(namespace, MountTable::Secrets)?;
    let cubbyhole = secrets.into_iter().find(|mount| mount.kind.trim_start_matches(OF_NAMESPACE) == "cubbyhole");
    // The rows of single tokens are read one by one.
    cubbyhole.iter().for_each(|mount| backup.skip(&mount.rows));
    let (id, folder, leases) = (id_of(namespace), namespace.row(TOKENS), namespace.row(LEASES));
    for row in backup.scan(&folder) {
        let row = row?;
        // Lease ids have the suffix of the namespace.
        let name = id.add_suffix(row.key[folder.len()..].to_owned());
        let token_row = row.key.clone();
        let token: SourceToken = row.json()?;
        let lease_row = format!("{leases}{}/{name}", token.path.trim_end_matches('/'));
        let cubbyhole_rows = cubbyhole.as_ref().map(|mount| match token.cubbyhole_id.as_str() {
            // Of a token with a chosen id.
            "" => format!(
                "{}{}/",
                mount.rows,
                sha1(&[mount.uuid.as_bytes(), sha1(&[salt.expose(), token.id.expose().as_bytes()]).as_bytes()])
            ),
            id => format!("{}{id}/", mount.rows),
        });
        if !token.inline_policy.is_empty() || token.no_identity_policies {
            let text = "the token has an inline policy, or ignores the policies of its entity, so it stops working: log in again";
            report.lose(namespace.complete(&format!("auth/token/accessor/{}", token.accessor)), text);
            backup.record(&lease_row, RowOutcome::Reported)?;
            cubbyhole_rows.map(|rows| backup.count(&rows)).transpose()?;
            continue;
        }
        let lease: Option<SourceLease> = backup.json(&lease_row)?;
        let token = SourceToken { path: namespace.complete(&token.path), ..token };
        let hash = |token: &Secret<String>| token_key(hashes, token.expose());
        let Some(entry) = entry_of(&token, lease, mounts, sink.now, hash) else {
            [token_row, lease_row].iter().try_for_each(|row| backup.record(row, RowOutcome::Bookkeeping))?;
            continue;
        };
        let entry = TokenEntry { namespace: id.clone(), ..entry };
        let key = hash(&token.id);
        sink.write(|txn| write_token(txn, &key, &entry))?;
        report.carry("tokens");
        if let Some(rows) = &cubbyhole_rows {
            take_cubbyhole(backup, rows, &key, sink, report)?;
        }
    }
    Ok(())
}

fn sha1(parts: &[&[u8]]) -> String {
    hex::encode(Hash::Sha1.digest(&parts.concat()))
}

/// Returns the entry of a token. `None` if it has expired, or was revoked.
fn entry_of(
    token: &SourceToken,
    lease: Option<SourceLease>,
    mounts: &CarriedMounts,
    now: Timestamp,
    hash: impl Fn(&Secret<String>) -> String,
) -> Option<TokenEntry> {
    let policies = sanitize(token.policies.clone().unwrap_or_default());
    let lease = lease.unwrap_or_default();
    let expires_ms = timestamp(&lease.expire_time).map(|time| time.0);
    // Only the initial root token has no lease. Others without a TTL have a lease that never expires.
    let is_eternal = expires_ms.is_none() && token.ttl == 0 && policies == ["root"];
    if token.num_uses < 0 || !is_eternal && expires_ms.is_none_or(|expires| expires <= now.0) {
        return None;
    }
    let auth = lease.auth.unwrap_or_default();
    let num_uses = u32::try_from(token.num_uses).unwrap_or(u32::MAX);
    let mount = mount_of(mounts, &token.path);
    Some(TokenEntry {
        accessor: token.accessor.clone(),
        parent: if token.parent.expose().is_empty() { String::new() } else { hash(&token.parent) },
        path: token.path.clone(),
        mount_id: mount.map(|mount| mount.id.clone()).unwrap_or_default(),
        policies,
        meta: token.meta.clone().unwrap_or_default(),
        display_name: token.display_name.clone(),
        num_uses,
        is_limited: num_uses > 0,
        renewable: auth.renewable,
        issued_ms: token.creation_time.saturating_mul(1000),
        expires_ms,
        renewed_ms: timestamp(&lease.last_renewal_time).map(|time| time.0),
        creation_ttl_secs: seconds(token.ttl),
        terms: TtlTerms {
            default_secs: seconds(auth.lease),
            max_secs: seconds(auth.max_ttl),
            explicit_max_secs: seconds(token.explicit_max_ttl),
            period_secs: seconds(token.period),
        },
        role: token.role.clone(),
        bound_cidrs: token.bound_cidrs.clone().unwrap_or_default(),
        entity_id: token.entity_id.clone(),
        internal: auth.into_internal(mount.and_then(|mount| mount.path_in_plugin(&token.path))),
        ..TokenEntry::default()
    })
}

fn take_cubbyhole(
    backup: &UnsealedBackup,
    folder: &str,
    key: &str,
    sink: &mut SnapshotSink<'_>,
    report: &mut MigrationReport,
) -> Result<(), BackupError> {
    for row in backup.scan(folder) {
        let row = row?;
        let name = row.key[folder.len()..].to_owned();
        if name == ORIGIN {
            let mut origin: WrapOrigin = row.json()?;
            origin.creation_ttl = seconds(origin.creation_ttl);
            sink.write(|txn| txn.put_json(keys::cubbyhole(key, &name), &origin))?;
        } else {
            sink.write(|txn| txn.put(keys::cubbyhole(key, &name), row.value))?;
            report.carry("cubbyhole secrets");
        }
    }
    Ok(())
}

fn take_roles(
    backup: &UnsealedBackup,
    namespace: &Namespace,
    sink: &mut SnapshotSink<'_>,
    report: &mut MigrationReport,
) -> Result<(), BackupError> {
    let (id, folder) = (id_of(namespace), namespace.row(ROLES));
    for row in backup.scan(&folder) {
        let row = row?;
        let name = row.key[folder.len()..].to_owned();
        let stored: Map<String, Value> = row.json()?;
        let mut fields = api_fields(&stored);
        // The older names contain zero beside the new ones.
        for older in ["period", "explicit_max_ttl"] {
            if fields.0.get(older).is_some_and(|value| *value == 0) {
                fields.0.remove(older);
            }
        }
        match TokenRole::default().changed(&fields) {
            Ok(role) => {
                sink.write(|txn| txn.put_json(keys::token_role(&id, &name), &role))?;
                report.carry("token roles");
            }
            Err(error) => report.lose(
                namespace.complete(&format!("auth/token/roles/{name}")),
                format!("{error}. The role is not carried, so it creates no tokens"),
            ),
        }
    }
    Ok(())
}
