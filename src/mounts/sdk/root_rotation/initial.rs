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
    /// An administrator can set an earlier password again, but a cloud never issues the same key.
    pub(super) is_password: bool,
    /// Further fields of the stored configuration that a rotation writes.
    rotation_state: &'static [&'static str],
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Fingerprint {
    account: String,
    secret_hash: String,
}

impl Fingerprint {
    /// Returns the fingerprint of an account whose secret is unknown.
    pub(super) fn of_account(account: &str) -> Self {
        Self { account: account.to_owned(), secret_hash: String::new() }
    }

    /// Directories and some databases ignore the case of names.
    pub(super) fn has_same_account(&self, other: &Self) -> bool {
        self.account.eq_ignore_ascii_case(&other.account)
    }

    pub(super) fn has_same_secret(&self, other: &Self) -> bool {
        self.secret_hash == other.secret_hash
    }
}

impl CredentialFields {
    /// An access key of AWS.
    pub const AWS: Self = Self { is_password: false, ..Self::new("access_key", "secret_key") }.rotation_state(&["retired"]);
    /// A secret of an application in Microsoft Entra.
    pub const AZURE: Self =
        Self { is_password: false, ..Self::new("client_id", "client_secret") }.rotation_state(&["key_id", "expires_ms", "next"]);
    /// A key file of Google Cloud.
    pub const GOOGLE: Self =
        Self { key_file: Some("credentials"), is_password: false, ..Self::new("client_email", "private_key_id") }.rotation_state(&["next"]);
    /// An account in a directory.
    pub const LDAP: Self = Self::new("binddn", "bindpass").rotation_state(&["next_bindpass", "next_bindpasses", "rotated"]);

    /// An account and its password, with the same names in a request and in the configuration.
    pub const fn new(account: &'static str, secret: &'static str) -> Self {
        Self { account, secret, stored_at: "", key_file: None, is_password: true, rotation_state: &[] }
    }

    /// Stored in the object at a JSON pointer.
    #[must_use]
    pub const fn stored_at(self, pointer: &'static str) -> Self {
        Self { stored_at: pointer, ..self }
    }

    /// With further fields of the stored configuration that a rotation writes.
    #[must_use]
    pub const fn rotation_state(self, fields: &'static [&'static str]) -> Self {
        Self { rotation_state: fields, ..self }
    }

    /// Copies the credential and the state of its rotation from one stored configuration to another.
    pub(super) fn copy(&self, from: &Value, to: &mut Value) {
        copy_fields(self.rotation_state, from, to);
        if self.key_file.is_some() {
            copy_fields(&Vec::from_iter(self.stored_at.split('/').skip(1).take(1)), from, to);
        } else if let Some((from, to)) = from.pointer(self.stored_at).zip(to.pointer_mut(self.stored_at)) {
            copy_fields(&[self.account, self.secret], from, to);
        }
    }

    fn fingerprint(&self, fields: &FieldData) -> Option<Fingerprint> {
        let text = |name| fields.text(name).ok().flatten().filter(|text| !text.is_empty());
        let secret_hash = hex::encode(sha256(text(self.secret)?.trim().as_bytes()));
        Some(Fingerprint { account: text(self.account).unwrap_or_default(), secret_hash })
    }

    pub(super) fn stored(&self, storage: &mut Storage<'_>, path: &str) -> Result<Option<Fingerprint>, BarrierError> {
        Ok(self.in_row(&storage.get_json(path)?.unwrap_or_default()))
    }

    pub(super) fn in_row(&self, row: &Value) -> Option<Fingerprint> {
        self.fingerprint(&FieldData(row.pointer(self.stored_at)?.as_object()?.clone()))
    }

    /// Returns the other fields of a write that repeats a replaced credential. A password without other fields is a deliberate reset.
    pub(super) fn strip_replaced(&self, data: &FieldData, initial: &Fingerprint, current: &Fingerprint) -> Option<FieldData> {
        let written = match self.key_file {
            Some(field) => self.fingerprint(&FieldData(serde_json::from_str(&data.text(field).ok()??).ok()?)),
            None => self.fingerprint(data),
        };
        // In AWS a rotation changes the key's id too. Terraform sends either id, and omits a write-only secret.
        let is_initial = match written {
            Some(Fingerprint { account, secret_hash }) => {
                secret_hash == initial.secret_hash && ["", &initial.account, &current.account].contains(&account.as_str())
            }
            None => initial.account != current.account && data.text(self.account).ok()?? == initial.account,
        };
        let mut others = data.clone();
        others.0.retain(|name, _| ![self.account, self.key_file.unwrap_or(self.secret)].contains(&name.as_str()));
        let is_reset = self.is_password && others.0.is_empty();
        (is_initial && initial != current && !is_reset).then_some(others)
    }
}

fn copy_fields(names: &[&str], from: &Value, to: &mut Value) {
    let Some(to) = to.as_object_mut() else { return };
    for &name in names {
        match from.get(name) {
            Some(value) => to.insert(name.to_owned(), value.clone()),
            None => to.remove(name),
        };
    }
}

/// Returns the initial credential after a client's write. Only a new secret replaces the initial one.
pub(super) fn after_write(
    initial: Option<Fingerprint>,
    previous: Option<Fingerprint>,
    current: Option<Fingerprint>,
) -> Option<Fingerprint> {
    let current = current?;
    Some(match initial.zip(previous) {
        Some((initial, previous)) if previous == current => initial,
        Some((initial, previous)) if previous.secret_hash == current.secret_hash => Fingerprint { account: current.account, ..initial },
        _ => current,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use coffer_types::object;

    #[test]
    fn renaming_the_account_keeps_the_initial_secret() {
        let credential = |(account, secret): (&str, &str)| Some(Fingerprint { account: account.into(), secret_hash: secret.into() });
        for (written, expected) in
            [(("a", "rotated"), ("a", "initial")), (("b", "rotated"), ("b", "initial")), (("a", "new"), ("a", "new"))]
        {
            let initial = after_write(credential(("a", "initial")), credential(("a", "rotated")), credential(written));
            assert!(initial == credential(expected), "{written:?}");
        }
    }

    #[test]
    fn only_a_replaced_credential_is_stripped() {
        let (aws, google, ldap) = (CredentialFields::AWS, CredentialFields::GOOGLE, CredentialFields::LDAP);
        let key_file = |id: &str| json!({ "credentials": json!({ "client_email": "a", "private_key_id": id }).to_string() });
        for (fields, rotated_account, write, expected) in [
            (ldap, "a", json!({ "binddn": "a", "bindpass": "initial", "url": "u" }), Some(json!({ "url": "u" }))),
            (ldap, "a", json!({ "binddn": "a", "bindpass": "initial" }), None),
            (ldap, "a", json!({ "binddn": "other", "bindpass": "initial", "url": "u" }), None),
            (ldap, "a", json!({ "binddn": "a", "bindpass": "new", "url": "u" }), None),
            (ldap, "a", json!({ "binddn": "a", "url": "u" }), None),
            (aws, "b", json!({ "access_key": "a", "secret_key": "initial" }), Some(json!({}))),
            (aws, "b", json!({ "access_key": "b", "secret_key": "initial" }), Some(json!({}))),
            (aws, "b", json!({ "access_key": "a", "region": "r" }), Some(json!({ "region": "r" }))),
            (aws, "b", json!({ "access_key": "", "secret_key": "" }), None),
            (google, "a", key_file("initial"), Some(json!({}))),
            (google, "a", key_file("new"), None),
        ] {
            let [initial, rotated] = [("a", "initial"), (rotated_account, "rotated")].map(|(account, secret)| {
                fields.fingerprint(&FieldData(object(json!({ fields.account: account, fields.secret: secret })))).unwrap()
            });
            let strip = |current| fields.strip_replaced(&FieldData(object(write.clone())), &initial, current).map(|data| json!(data.0));
            assert_eq!((strip(&rotated), strip(&initial)), (expected, None), "{write}");
        }
    }
}
