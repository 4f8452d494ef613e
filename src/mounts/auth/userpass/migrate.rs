//! Moves in users from Vault and OpenBao. Their password hashes are bcrypt's too.

use serde_json::{Map, Value};

use super::password::{self, NewPassword};
use super::{User, row};
use crate::token_fields::TokenFields;
use coffer_sdk::migrate::{MountImport, api_fields};
use coffer_sdk::{EngineError, FieldData, base64};
use coffer_vault_backup::BackupError;

const USERS: &str = "user/";

/// Older names of fields.
const OLD_NAMES: [(&str, &str); 4] = [("Policies", "policies"), ("TTL", "ttl"), ("MaxTTL", "max_ttl"), ("BoundCIDRs", "bound_cidrs")];

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    let (backup, folder) = (import.backup, format!("{}{USERS}", import.entry.rows));
    for stored in backup.scan(&folder) {
        let stored = stored?;
        let name = stored.key[folder.len()..].to_owned();
        // A change of the password or policies of `Ann` leaves such a copy of `ann`, which outlives that user.
        if name != name.to_lowercase() {
            import.report.change(format!("{}users/{name}", import.path), "not carried: the old server reads only names in lower case");
            continue;
        }
        match user(&stored.json()?) {
            Ok(user) => {
                import.write(|storage| storage.put_json(&row(&name), &user))?;
                import.report.carry("users");
            }
            Err(error) => import.lose(&format!("users/{name}"), error),
        }
    }
    Ok(())
}

fn user(stored: &Map<String, Value>) -> Result<User, EngineError> {
    let mut fields = api_fields(stored);
    for (old, name) in OLD_NAMES {
        if let Some(value) = fields.0.remove(old)
            && value != 0
        {
            fields.0.insert(name.to_owned(), value);
        }
    }
    let hash = fields.text("PasswordHash")?.unwrap_or_default();
    let invalid = || EngineError::invalid("the user has no password hash");
    let hash = base64::decode(&hash).ok().and_then(|hash| String::from_utf8(hash).ok()).ok_or_else(invalid)?;
    let given = FieldData(Map::from_iter([("password_hash".to_owned(), hash.into())]));
    let Some(NewPassword::Hash(hash)) = password::given(&given)? else { return Err(invalid()) };
    let mut token = TokenFields::default();
    token.update(&fields)?;
    Ok(User { hash, token })
}
