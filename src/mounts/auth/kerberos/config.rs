//! `config`: the keytab, and the principal in it that tickets are issued for.

use serde::{Deserialize, Serialize};

use coffer_kerberos::keytab::{self, KeytabEntry};
use coffer_sdk::FieldType::{Flag, Text};
use coffer_sdk::toolkit::with_fields;
use coffer_sdk::{Call, EngineError, Field, Reply, Storage, base64};
use coffer_types::{Secret, fields_of};

/// Row of the configuration.
pub(super) const ROW: &str = "config";
/// Maximum length of the encoded keytab.
const KEYTAB_BYTES_MAX: usize = 64 * 1024;

pub(super) const FIELDS: &[Field] = &[
    Field::new("keytab", Text, "Keytab with the keys of service_account, in base64. Never returned. Required."),
    Field::new("service_account", Text, "Principal in the keytab, such as HTTP/coffer.example.com. The realm is optional. Required."),
    Field::new("add_group_aliases", Flag, "Updates the user's membership in external groups from the groups in the directory."),
    Field::new("remove_instance_name", Flag, "Ignores instances of principals: ann/admin is ann in the directory."),
];

/// Stored configuration. The fields are those of the API.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Config {
    keytab: String,
    service_account: String,
    pub(super) add_group_aliases: bool,
    pub(super) remove_instance_name: bool,
}

/// Returns a principal without its instance.
pub(super) fn primary_name(principal: &str) -> &str {
    principal.split_once('/').map_or(principal, |(primary, _)| primary)
}

impl Config {
    /// Returns the keys of the service account.
    ///
    /// # Errors
    /// If the keytab is invalid, or has no supported key of the account.
    pub(super) fn keys(&self) -> Result<Vec<KeytabEntry>, EngineError> {
        let invalid = || EngineError::invalid("invalid keytab: expected the base64 encoding of a keytab file");
        let bytes = Secret::new(base64::decode(&self.keytab).map_err(|_| invalid())?);
        let mut keys = keytab::parse(bytes.expose()).ok_or_else(invalid)?;
        let account = self.service_account.as_str();
        let (name, realm) = account.rsplit_once('@').map_or((account, None), |(name, realm)| (name, Some(realm)));
        keys.retain(|key| {
            let has_name = key.principal == name || self.remove_instance_name && primary_name(&key.principal) == name;
            has_name && realm.is_none_or(|realm| realm == key.realm)
        });
        if keys.is_empty() {
            return Err(EngineError::Invalid(format!("the keytab has no key of an AES type for service_account {account:?}")));
        }
        Ok(keys)
    }
}

pub(super) fn read(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let Some(config) = storage.get_json::<Config>(ROW)? else { return Ok(Reply::not_found()) };
    let mut fields = fields_of(&config);
    fields.remove("keytab");
    Ok(Reply::data(fields))
}

/// Updates the fields that the request contains.
pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let config: Config = with_fields(&storage.get_json(ROW)?.unwrap_or_default(), FIELDS, call.data())?;
    if config.service_account.is_empty() || config.keytab.is_empty() {
        return Err(EngineError::invalid("service_account and keytab are required"));
    }
    if config.keytab.len() > KEYTAB_BYTES_MAX {
        return Err(EngineError::Invalid(format!("keytab has more than {KEYTAB_BYTES_MAX} bytes")));
    }
    config.keys()?;
    storage.put_json(ROW, &config);
    Ok(Reply::empty())
}
