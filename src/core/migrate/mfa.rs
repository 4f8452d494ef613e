//! Second factors of logins: methods, the TOTP keys of their users, and login enforcements.

use std::collections::BTreeMap;

use data_encoding::BASE32_NOPAD;
use prost::Message;
use serde::Deserialize;

use super::namespaces::id_of;
use super::snapshot_sink::SnapshotSink;
use crate::access::mfa::rows::{DuoAccount, LoginEnforcement, MfaMethod, OktaAccount, PingIdAccount, Provider, ProviderMethod, TotpMethod};
use crate::base::identity_keys as keys;
use coffer_sdk::totp::{Algorithm, TotpKey};
use coffer_types::Secret;
use coffer_vault_backup::{BackupError, MigrationReport, Namespace, UnsealedBackup};

const METHODS: &str = "sys/login-mfa/method/";
const ENFORCEMENTS: &str = "sys/login-mfa/enforcement/";
const KEYS: &str = "sys/mfa/totpkeys/";

#[derive(Clone, PartialEq, Message)]
struct SourceMethod {
    #[prost(string, tag = "1")]
    kind: String,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(string, tag = "3")]
    id: String,
    #[prost(string, tag = "5")]
    username_format: String,
    #[prost(message, optional, tag = "6")]
    totp: Option<SourceTotp>,
    #[prost(message, optional, tag = "7")]
    okta: Option<SourceOkta>,
    #[prost(message, optional, tag = "8")]
    duo: Option<SourceDuo>,
    #[prost(message, optional, tag = "9")]
    pingid: Option<SourcePingId>,
}

#[derive(Clone, PartialEq, Message)]
struct SourcePingId {
    #[prost(string, tag = "1")]
    use_base64_key: String,
    #[prost(bool, tag = "2")]
    use_signature: bool,
    #[prost(bytes = "vec", tag = "3")]
    token: Vec<u8>,
    #[prost(string, tag = "4")]
    idp_url: String,
    #[prost(string, tag = "5")]
    org_alias: String,
    #[prost(string, tag = "6")]
    admin_url: String,
    #[prost(string, tag = "7")]
    authenticator_url: String,
}

#[derive(Clone, PartialEq, Message)]
struct SourceOkta {
    #[prost(string, tag = "1")]
    org_name: String,
    #[prost(bytes = "vec", tag = "2")]
    api_token: Vec<u8>,
    #[prost(string, tag = "4")]
    base_url: String,
    #[prost(bool, tag = "5")]
    primary_email: bool,
}

#[derive(Clone, PartialEq, Message)]
struct SourceDuo {
    #[prost(string, tag = "1")]
    integration_key: String,
    #[prost(bytes = "vec", tag = "2")]
    secret_key: Vec<u8>,
    #[prost(string, tag = "3")]
    api_hostname: String,
    #[prost(string, tag = "4")]
    push_info: String,
    #[prost(bool, tag = "5")]
    use_passcode: bool,
}

#[derive(Clone, PartialEq, Message)]
struct SourceTotp {
    #[prost(string, tag = "1")]
    issuer: String,
    #[prost(uint32, tag = "2")]
    period: u32,
    #[prost(int32, tag = "3")]
    algorithm: i32,
    #[prost(int32, tag = "4")]
    digits: i32,
    #[prost(uint32, tag = "5")]
    skew: u32,
    #[prost(uint32, tag = "6")]
    key_size: u32,
    #[prost(int32, tag = "7")]
    qr_size: i32,
    #[prost(uint32, tag = "8")]
    max_validation_attempts: u32,
}

#[derive(Clone, PartialEq, Message)]
struct SourceEnforcement {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, repeated, tag = "3")]
    methods: Vec<String>,
    #[prost(string, repeated, tag = "4")]
    accessors: Vec<String>,
    #[prost(string, repeated, tag = "5")]
    types: Vec<String>,
    #[prost(string, repeated, tag = "6")]
    groups: Vec<String>,
    #[prost(string, repeated, tag = "7")]
    entities: Vec<String>,
    #[prost(string, tag = "8")]
    id: String,
}

#[derive(Deserialize)]
struct SourceKey {
    key: String,
}

impl SourceMethod {
    /// Returns the method. `None` if its type is unknown, or its settings are invalid.
    fn method(self) -> Option<MfaMethod> {
        let provider = match (self.duo.clone(), self.okta.clone(), self.pingid.clone()) {
            (Some(SourceDuo { integration_key, secret_key, api_hostname, push_info, use_passcode }), ..) => {
                Provider::Duo(DuoAccount { api_hostname, integration_key, secret_key: secret_key.into(), push_info, use_passcode })
            }
            (_, Some(SourceOkta { org_name, api_token, base_url, primary_email }), _) => {
                Provider::Okta(OktaAccount { org_name, base_url, api_token: api_token.into(), primary_email })
            }
            (.., Some(SourcePingId { use_base64_key, use_signature, token, idp_url, org_alias, admin_url, authenticator_url })) => {
                let (key, token) = (coffer_sdk::base64::decode(&use_base64_key).ok().filter(|key| !key.is_empty())?.into(), token.into());
                Provider::PingId(PingIdAccount { idp_url, org_alias, token, key, use_signature, admin_url, authenticator_url })
            }
            (None, None, None) => return self.totp().map(MfaMethod::Totp),
        };
        Some(MfaMethod::Provider(ProviderMethod { id: self.id, name: self.name, username_format: self.username_format, provider }))
    }

    fn totp(self) -> Option<TotpMethod> {
        let totp = self.totp?;
        Some(TotpMethod {
            id: self.id,
            name: self.name,
            issuer: totp.issuer,
            period: u64::from(totp.period).max(1),
            key_size: usize::try_from(totp.key_size).ok()?,
            qr_size: usize::try_from(totp.qr_size).ok()?,
            algorithm: Algorithm::of_number(u64::try_from(totp.algorithm).ok()?)?,
            digits: u32::try_from(totp.digits).ok()?,
            skew: totp.skew.into(),
            max_validation_attempts: totp.max_validation_attempts.into(),
        })
    }
}

/// Carried methods by id.
type Methods = BTreeMap<String, MfaMethod>;

pub(super) fn migrate(
    backup: &UnsealedBackup,
    namespaces: &[Namespace],
    sink: &mut SnapshotSink<'_>,
    report: &mut MigrationReport,
) -> Result<(), BackupError> {
    // Parents come first, whose methods the enforcements and keys of their children may use.
    let mut carried = Methods::new();
    for namespace in namespaces {
        for row in backup.scan(&namespace.row(METHODS)) {
            let row = row?;
            let source: SourceMethod = decode(&row.key, row.value.expose())?;
            let subject = namespace.complete(&format!("identity/mfa/method/{}/{}", source.kind.to_lowercase(), source.id));
            let Some(method) = source.method() else {
                report.lose(subject, "its type is unknown or its settings are invalid, so logins can't use this method");
                continue;
            };
            sink.write(|txn| txn.put_json(keys::mfa_method(&id_of(namespace), method.id()), &method))?;
            carried.insert(method.id().to_owned(), method);
            report.carry("MFA methods");
        }
        take_keys(backup, namespace, &carried, sink, report)?;
        take_enforcements(backup, namespace, &carried, sink, report)?;
    }
    Ok(())
}

fn take_enforcements(
    backup: &UnsealedBackup,
    namespace: &Namespace,
    carried: &Methods,
    sink: &mut SnapshotSink<'_>,
    report: &mut MigrationReport,
) -> Result<(), BackupError> {
    for row in backup.scan(&namespace.row(ENFORCEMENTS)) {
        let row = row?;
        let source: SourceEnforcement = decode(&row.key, row.value.expose())?;
        let mfa_method_ids: Vec<String> = source.methods.into_iter().filter(|id| carried.contains_key(id)).collect();
        if mfa_method_ids.is_empty() {
            let text = "none of the methods is carried, so these logins would succeed with one factor";
            report.lose(namespace.complete(&format!("identity/mfa/login-enforcement/{}", source.name)), text);
            continue;
        }
        let enforcement = LoginEnforcement {
            id: source.id,
            name: source.name,
            mfa_method_ids,
            auth_method_accessors: source.accessors,
            auth_method_types: source.types,
            identity_group_ids: source.groups,
            identity_entity_ids: source.entities,
        };
        sink.write(|txn| txn.put_json(keys::mfa_enforcement(&id_of(namespace), &enforcement.name), &enforcement))?;
        report.carry("MFA enforcements");
    }
    Ok(())
}

fn decode<M: Message + Default>(row: &str, value: &[u8]) -> Result<M, BackupError> {
    M::decode(value).map_err(|_| BackupError::row(row, "it is not a valid record"))
}

/// Carries the TOTP keys of a namespace's users.
fn take_keys(
    backup: &UnsealedBackup,
    namespace: &Namespace,
    carried: &Methods,
    sink: &mut SnapshotSink<'_>,
    report: &mut MigrationReport,
) -> Result<(), BackupError> {
    let folder = namespace.row(KEYS);
    for row in backup.scan(&folder) {
        let row = row?;
        let (method, entity) = row.key[folder.len()..].split_once('/').unwrap_or_default();
        // A deleted method leaves the keys of other namespaces behind.
        let Some(MfaMethod::Totp(method)) = carried.get(method) else { continue };
        let entity = entity.to_owned();
        let name = row.key.clone();
        let source: SourceKey = row.json()?;
        let key =
            BASE32_NOPAD.decode(source.key.trim_end_matches('=').as_bytes()).map_err(|_| BackupError::row(&name, "its key is damaged"))?;
        let key = TotpKey {
            key: Secret::new(key),
            issuer: method.issuer.clone(),
            account_name: entity.clone(),
            period: method.period,
            algorithm: method.algorithm,
            digits: method.digits,
            skew: method.skew,
        };
        sink.write(|txn| txn.put_json(keys::mfa_key(&entity, &method.id), &key))?;
        report.carry("MFA keys");
    }
    Ok(())
}
