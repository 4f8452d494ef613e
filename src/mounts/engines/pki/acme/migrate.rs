//! Moves in the ACME configuration, accounts and unused bindings from Vault and OpenBao.

use serde::Deserialize;

use super::account::{self, Account, Status};
use super::config::{self, Config};
use super::eab::{self, AccountBinding};
use super::jws;
use super::order::ISSUED;
use coffer_sdk::base64;
use coffer_sdk::migrate::MountImport;
use coffer_vault_backup::{BackupError, timestamp};

/// Names of the settings in the row, and in the API.
const FIELDS: [(&str, &str); 2] = [("allowed_issuers=", "allowed_issuers"), ("eab_policy_name", "eab_policy")];
/// The index of accounts, and the queue of challenges.
const WITHOUT_EQUIVALENT: [&str; 2] = ["acme/account-thumbprints/", "acme/validations/"];

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct SourceBinding {
    key_id: String,
    private_bytes: String,
    acme_directory: String,
    created_on: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct SourceAccount {
    status: Option<Status>,
    contact: Option<Vec<String>>,
    /// JSON in base64.
    jwk: String,
    acme_directory: String,
    account_created_date: String,
    account_revoked_date: String,
    account_max_cert_expiry: String,
    eab: Option<SourceBinding>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct SourceOrder {
    status: String,
    expires: String,
    cert_serial_number: String,
    cert_expiry: String,
}

pub(in super::super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    let (backup, rows) = (import.backup, &import.entry.rows);
    import.store_config(config::ROW, &FIELDS, |fields| Config::default().updated(fields))?;
    let folder = format!("{rows}acme/eab/");
    for row in backup.scan(&folder) {
        let row = row?;
        let id = row.key[folder.len()..].to_owned();
        let binding: SourceBinding = row.json()?;
        // The API has the same bytes in the URL-safe form.
        let key = binding.private_bytes.trim_end_matches('=').replace('+', "-").replace('/', "_");
        let created = timestamp(&binding.created_on).unwrap_or(import.now);
        import.write(|storage| eab::save(storage, &id, key, binding.acme_directory, created))?;
        import.report.carry("unused ACME bindings");
    }
    let folder = format!("{rows}acme/accounts/");
    for row in backup.scan(&folder) {
        let row = row?;
        let id = row.key[folder.len()..].to_owned();
        // Orders and authorizations are below their account.
        if !id.contains('/') {
            take_account(import, &id, row.json()?)?;
        }
    }
    import.skip(&WITHOUT_EQUIVALENT);
    Ok(())
}

fn take_account(import: &mut MountImport<'_>, id: &str, source: SourceAccount) -> Result<(), BackupError> {
    let key = base64::decode(&source.jwk).ok().and_then(|json| jws::read_key(&jws::read(&json).ok()?).ok());
    let (Some(key), Some(status)) = (key, source.status) else {
        import.lose(&format!("acme/account/{id}"), "Coffer doesn't support the key of the account: its client must register again");
        return Ok(());
    };
    let time = |text: &str| timestamp(text).unwrap_or_default();
    let account = Account {
        key,
        status,
        contact: source.contact.unwrap_or_default(),
        directory: source.acme_directory,
        eab: source.eab.map(|binding| AccountBinding { id: binding.key_id, created_ms: time(&binding.created_on).0 }),
        created_ms: time(&source.account_created_date).0,
        revoked_ms: timestamp(&source.account_revoked_date).map(|time| time.0),
        busy_until: take_orders(import, id)?.max(time(&source.account_max_cert_expiry).secs()),
    };
    import.write(|storage| account::add(storage, id, &account))?;
    import.report.carry("ACME accounts");
    Ok(())
}

/// Records the valid certificates of an account, which may revoke them. Returns the last expiration of an order or a certificate, in
/// seconds since 1970.
fn take_orders(import: &mut MountImport<'_>, account_id: &str) -> Result<u64, BackupError> {
    let (backup, folder, mut last) = (import.backup, format!("{}acme/accounts/{account_id}/orders/", import.entry.rows), 0);
    for row in backup.scan(&folder) {
        let order: SourceOrder = row?.json()?;
        let [expires, valid_until] = [&order.expires, &order.cert_expiry].map(|time| timestamp(time).unwrap_or_default());
        last = last.max(expires.max(valid_until).secs());
        if valid_until > import.now {
            import.write(|storage| storage.put_json(&[ISSUED, &order.cert_serial_number.replace('-', ":")].concat(), &account_id))?;
        } else if expires > import.now && !["valid", "invalid"].contains(&order.status.as_str()) {
            import.report.change(format!("{}acme/", import.path), "clients place their unfinished orders again");
        }
    }
    Ok(last)
}
