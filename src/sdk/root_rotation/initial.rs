//! The initial credential: the one that a client has written. Terraform sends it again with each change of another field, and would
//! overwrite the only copy of its successor.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{BarrierError, FieldData, Storage};
use coffer_crypto::mac::sha256;

/// Location of a credential in a request, and in the stored configuration.
#[derive(Clone, Copy, Debug)]
pub struct CredentialFields {
    account: &'static str,
    secret: &'static str,
    /// JSON pointer to the stored object with these fields.
    stored_at: &'static str,
    /// Request field whose JSON text has these fields.
    key_file: Option<&'static str>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Fingerprint {
    account: String,
    secret_hash: String,
}

impl CredentialFields {
    /// An access key of AWS.
    pub const AWS: Self = Self::new("access_key", "secret_key");
    /// A secret of an application in Microsoft Entra.
    pub const AZURE: Self = Self::new("client_id", "client_secret");
    /// A key file of Google Cloud.
    pub const GOOGLE: Self = Self { key_file: Some("credentials"), ..Self::new("client_email", "private_key_id") };
    /// An account in a directory.
    pub const LDAP: Self = Self::new("binddn", "bindpass");

    /// Fields with the same names in a request and in the configuration.
    pub const fn new(account: &'static str, secret: &'static str) -> Self {
        Self { account, secret, stored_at: "", key_file: None }
    }

    /// Stored in the object at a JSON pointer.
    #[must_use]
    pub const fn stored_at(self, pointer: &'static str) -> Self {
        Self { stored_at: pointer, ..self }
    }

    fn fingerprint(&self, fields: &FieldData) -> Option<Fingerprint> {
        let text = |name| fields.text(name).ok().flatten().filter(|text| !text.is_empty());
        let secret_hash = hex::encode(sha256(text(self.secret)?.trim().as_bytes()));
        Some(Fingerprint { account: text(self.account).unwrap_or_default(), secret_hash })
    }

    pub(super) fn stored(&self, storage: &mut Storage<'_>, path: &str) -> Result<Option<Fingerprint>, BarrierError> {
        let config: Value = storage.get_json(path)?.unwrap_or_default();
        Ok(config.pointer(self.stored_at).and_then(Value::as_object).and_then(|fields| self.fingerprint(&FieldData(fields.clone()))))
    }

    /// Returns the other fields of a write that repeats a replaced credential. A write without other fields is a deliberate reset.
    pub(super) fn strip_replaced(&self, data: &FieldData, initial: &Fingerprint, current: &Fingerprint) -> Option<FieldData> {
        let written = match self.key_file {
            Some(field) => self.fingerprint(&FieldData(serde_json::from_str(&data.text(field).ok()??).ok()?)),
            None => self.fingerprint(data),
        }?;
        // In AWS a rotation changes the key's id too, and Terraform reads the new one.
        let is_same_account = ["", &initial.account, &current.account].contains(&written.account.as_str());
        let mut others = data.clone();
        others.0.retain(|name, _| ![self.account, self.key_file.unwrap_or(self.secret)].contains(&name.as_str()));
        (initial != current && written.secret_hash == initial.secret_hash && is_same_account && !others.0.is_empty()).then_some(others)
    }
}
