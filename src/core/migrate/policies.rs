//! ACL policies and password policies, with their texts.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;

use super::namespaces::id_of;
use super::offline::BackupPasswords;
use super::snapshot_sink::SnapshotSink;
use crate::access::password_policy::{PasswordPolicy, StoredPasswordPolicy};
use crate::access::policy::Policy;
use crate::access::policy::cache::StoredPolicy;
use crate::base::keys;
use coffer_sdk::PasswordGenerator;
use coffer_vault_backup::{BackupError, MigrationReport, Namespace, RowOutcome, UnsealedBackup, timestamp};

const ACL_POLICIES: &str = "sys/policy/";
const PASSWORD_POLICIES: &str = "sys/password_policy/";
/// Policies that every cluster has.
const RESPONSE_WRAPPING: &str = "response-wrapping";
/// Hidden policy of Vault for the tokens of control groups, and a path that identifies its text.
const CONTROL_GROUP: (&str, &str) = ("control-group", "cubbyhole/control-group");
/// Consequence of a lost ACL policy.
const NOT_CARRIED: &str = "The policy is not carried: its tokens lose what it allows, and other policies can allow what it denies";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SourcePolicy {
    raw: String,
    /// OpenBao only.
    #[serde(default)]
    expiration: String,
}

#[derive(Deserialize)]
struct SourcePasswordPolicy {
    policy: String,
}

/// Carries the policies of a namespace. Returns the carried password policies: engines check settings with them.
pub(super) fn migrate(
    backup: &UnsealedBackup,
    namespace: &Namespace,
    sink: &mut SnapshotSink<'_>,
    report: &mut MigrationReport,
) -> Result<Arc<dyn PasswordGenerator>, BackupError> {
    let (id, folder) = (id_of(namespace), namespace.row(ACL_POLICIES));
    for row in backup.scan(&folder) {
        let row = row?;
        let name = row.key[folder.len()..].to_owned();
        let policy: SourcePolicy = row.json()?;
        let subject = namespace.complete(&format!("sys/policies/acl/{name}"));
        if name == RESPONSE_WRAPPING || name == CONTROL_GROUP.0 && policy.raw.contains(CONTROL_GROUP.1) {
            backup.record(&format!("{folder}{name}"), RowOutcome::Bookkeeping)?;
            continue;
        }
        if timestamp(&policy.expiration).is_some() {
            report.lose(&subject, format!("the policy expires in OpenBao, and would never expire in Coffer. {NOT_CARRIED}"));
            continue;
        }
        match Policy::parse(&policy.raw) {
            Ok(parsed) => {
                parsed.find_denied_conditions().for_each(|warning| report.lose(&subject, warning));
                for name in parsed.placeholders_without_slash() {
                    report.change(&subject, format!("rules with {{{{{name}}}}} grant nothing to a caller whose value has a slash"));
                }
                if parsed.factors().any(|factor| !factor.self_auth_allowed) {
                    report.change(
                        &subject,
                        "requesters cannot approve their own requests without self_auth_allowed, and pending requests are not carried",
                    );
                }
                sink.write(|txn| txn.put_json(keys::policy(&id, &name), &StoredPolicy { text: policy.raw }))?;
                report.carry("policies");
            }
            Err(error) => report.lose(&subject, format!("{error}. {NOT_CARRIED}")),
        }
    }
    let (mut passwords, folder) = (BTreeMap::new(), namespace.row(PASSWORD_POLICIES));
    for row in backup.scan(&folder) {
        let row = row?;
        let name = row.key[folder.len()..].to_owned();
        let SourcePasswordPolicy { policy: text } = row.json()?;
        match PasswordPolicy::parse(&text) {
            Ok(policy) => {
                sink.write(|txn| txn.put_json(keys::password_policy(&id, &name), &StoredPasswordPolicy { text }))?;
                passwords.insert(name, policy);
                report.carry("password policies");
            }
            Err(error) => report.lose(
                namespace.complete(&format!("sys/policies/password/{name}")),
                format!("{error}. The policy is not carried, so engines that use it generate no passwords"),
            ),
        }
    }
    Ok(Arc::new(BackupPasswords { policies: passwords, entropy: sink.entropy.clone() }))
}
