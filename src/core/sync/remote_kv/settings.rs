//! The fields of a destination of the type `vault`.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::sync::settings::{check_address, is_sent, masked};
use coffer_sdk::FieldType::{Flag, List, Text};
use coffer_sdk::external::TlsTrust;
use coffer_sdk::toolkit::with_fields;
use coffer_sdk::{EngineError, Field, FieldData};
use coffer_types::{ApiPath, Secret, pem};

const ADDRESSES_MAX: usize = 16;

/// The fields of the API.
pub const FIELDS: &[Field] = &[
    Field::new("addresses", List, "URLs of the destination's sites, tried in this order. HTTPS, except on loopback. Required."),
    Field::new("ca_cert", Text, "Trusted certificate authorities, as PEM. Default: those of the system."),
    Field::new("tls_server_name", Text, "Name in the destination's certificates. Default: the host of each address."),
    Field::new("namespace", Text, "Namespace at the destination. Default: the root namespace."),
    Field::new("mount", Text, "Path of a KV mount of version 2 at the destination. Required."),
    Field::new("prefix", Text, "Folder in that mount, to which the path of each secret is appended. Default: none."),
    Field::new("role_id", Text, "Role ID for a login with AppRole."),
    Field::new("secret_id", Text, "Secret ID for a login with AppRole."),
    Field::new("client_cert", Text, "Certificate for a login with the method cert, as PEM."),
    Field::new("client_key", Text, "Private key of that certificate, as PEM."),
    Field::new("cert_role", Text, "Role for a login with the method cert. Default: any that matches."),
    Field::new("token", Text, "A token instead of a login. It is renewed, but can expire during an outage."),
    Field::new("auth_mount", Text, "Path of the auth method. Default: approle or cert."),
    Field::new("overwrite", Flag, "Whether to take over secrets that this destination has not written.").with_default("false"),
];

/// The fields of each kind of login. The first is its secret.
const LOGINS: [&[&str]; 3] = [&["secret_id", "role_id"], &["client_key", "client_cert", "cert_role"], &["token"]];

/// Stored settings. They have no `Debug`, because they contain credentials.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VaultSettings {
    pub(super) addresses: Vec<String>,
    ca_cert: String,
    tls_server_name: String,
    pub(super) namespace: String,
    pub(super) mount: String,
    pub(super) prefix: String,
    pub(super) role_id: String,
    pub(super) secret_id: String,
    client_cert: String,
    client_key: String,
    pub(super) cert_role: String,
    pub(super) token: String,
    pub(super) auth_mount: String,
    pub(super) overwrite: bool,
}

impl VaultSettings {
    /// Reports whether a request has the secret of a login.
    fn has_credentials(data: &FieldData) -> bool {
        LOGINS.iter().any(|fields| is_sent(data, fields[0]))
    }

    /// Returns these settings with the fields of a request. A new kind of login replaces the former.
    pub fn updated(&self, data: &FieldData) -> Result<Self, EngineError> {
        let mut cleared = FieldData::default();
        if Self::has_credentials(data) {
            let others = LOGINS.iter().filter(|fields| !is_sent(data, fields[0])).copied().flatten();
            cleared.0.extend(others.map(|field| ((*field).to_owned(), "".into())));
        }
        let mut settings = with_fields(&with_fields(self, FIELDS, &cleared)?, FIELDS, data)?;
        settings.normalize();
        settings.check()?;
        if settings.recipient() != self.recipient() && !Self::has_credentials(data) {
            return Err(EngineError::invalid("send the credentials again with new addresses, certificates, namespace or auth_mount"));
        }
        Ok(settings)
    }

    fn normalize(&mut self) {
        self.addresses.iter_mut().for_each(|address| *address = address.trim().trim_end_matches('/').to_owned());
        for path in [&mut self.namespace, &mut self.mount, &mut self.prefix, &mut self.auth_mount] {
            *path = path.trim_matches('/').to_owned();
        }
        if !self.prefix.is_empty() {
            self.prefix.push('/');
        }
        // A file usually ends with a line break.
        for credential in [&mut self.role_id, &mut self.secret_id, &mut self.token] {
            *credential = credential.trim().to_owned();
        }
    }

    fn check(&self) -> Result<(), EngineError> {
        let invalid = |text: String| Err(EngineError::Invalid(text));
        if !(1..=ADDRESSES_MAX).contains(&self.addresses.len()) || self.mount.is_empty() {
            return invalid(format!("a destination needs mount, and 1 to {ADDRESSES_MAX} addresses"));
        }
        self.addresses.iter().try_for_each(|address| check_address(address))?;
        for (field, path) in
            [("namespace", &self.namespace), ("mount", &self.mount), ("prefix", &self.prefix), ("auth_mount", &self.auth_mount)]
        {
            if path.contains("{{") || !path.is_empty() && !ApiPath::parse(path).is_ok_and(|parsed| parsed.as_str() == path) {
                return invalid(format!("{field} must be a plain path, without a template"));
            }
        }
        let [approle, cert] =
            [[&self.role_id, &self.secret_id], [&self.client_cert, &self.client_key]].map(|pair| pair.map(|text| !text.is_empty()));
        if !matches!(
            (approle, cert, self.has_token()),
            ([true, true], [false, false], false) | ([false, false], [true, true], false) | ([false, false], [false, false], true)
        ) {
            return invalid(
                "a destination needs exactly one login: role_id with secret_id, client_cert with client_key, or token".to_owned(),
            );
        }
        for (field, text) in
            [("ca_cert", &self.ca_cert), ("client_cert", &self.client_cert)].into_iter().filter(|(_, text)| !text.is_empty())
        {
            pem::certificates(text.as_bytes()).map_err(|error| EngineError::Invalid(format!("{field}: {error}")))?;
        }
        if !self.client_key.is_empty() {
            pem::private_key(self.client_key.as_bytes()).map_err(|error| EngineError::Invalid(format!("client_key: {error}")))?;
        }
        Ok(())
    }

    /// Returns what decides who receives the credentials.
    fn recipient(&self) -> impl PartialEq {
        (&self.addresses, &self.ca_cert, &self.tls_server_name, &self.namespace, &self.auth_mount)
    }

    /// Reports whether the copies have the same paths with both settings.
    pub fn has_place_of(&self, other: &Self) -> bool {
        (&self.namespace, &self.mount, &self.prefix) == (&other.namespace, &other.mount, &other.prefix)
    }

    pub fn credential(&self) -> &str {
        [&self.secret_id, &self.client_key].into_iter().find(|secret| !secret.is_empty()).unwrap_or(&self.token)
    }

    pub fn has_token(&self) -> bool {
        !self.token.is_empty()
    }

    pub(super) fn trust(&self) -> TlsTrust {
        TlsTrust {
            authorities: self.ca_cert.clone(),
            client_certificate: (!self.client_key.is_empty()).then(|| (self.client_cert.clone(), Secret::new(self.client_key.clone()))),
            name: self.tls_server_name.clone(),
            ..TlsTrust::default()
        }
    }

    /// Returns `connection_details`: the fields that are set, without the secrets.
    pub fn to_response_data(&self) -> Map<String, Value> {
        masked(self, &LOGINS.map(|login| login[0]))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use coffer_types::object;

    fn update(settings: &VaultSettings, fields: Value) -> Result<VaultSettings, String> {
        settings.updated(&FieldData(object(fields))).map_err(|error| error.to_string())
    }

    fn shop() -> VaultSettings {
        let fields = json!({"addresses": "https://shop:8200/", "mount": "/kv/", "prefix": "hq", "role_id": "r", "secret_id": "s3cr3t\n"});
        update(&VaultSettings::default(), fields).unwrap()
    }

    #[test]
    fn a_new_login_replaces_the_former_and_no_secret_is_shown() {
        let shown = |settings: &VaultSettings| Value::from(settings.to_response_data());
        let expected = json!({"addresses": ["https://shop:8200"], "mount": "kv", "prefix": "hq/", "token": "*****", "overwrite": false});
        assert_eq!(shown(&update(&shop(), json!({"token": "s3cr3t"})).unwrap()), expected);
        assert_eq!((&shown(&shop())["secret_id"], shop().secret_id.as_str()), (&json!("*****"), "s3cr3t"));
        assert!(update(&shop(), json!({"overwrite": true})).is_ok_and(|settings| settings.secret_id == "s3cr3t"));
    }

    #[test]
    fn each_error_names_its_cause() {
        for (fields, expected) in [
            (json!({"addresses": "https://other"}), "send the credentials again"),
            (json!({"auth_mount": "other"}), "send the credentials again"),
            (json!({"addresses": []}), "1 to 16 addresses"),
            (json!({"addresses": "http://shop:8200"}), "Only loopback may use http"),
            (json!({"addresses": "https://ann:s3cr3t@shop"}), "\"https://shop\" must be a URL"),
            (json!({"addresses": "shop:8200"}), "must be a URL"),
            (json!({"mount": ""}), "needs mount"),
            (json!({"prefix": "a/../b"}), "prefix must be a plain path"),
            (json!({"prefix": "{{ .MountPath }}"}), "without a template"),
            (json!({"token": "t", "secret_id": "s"}), "exactly one login"),
            (json!({"role_id": ""}), "exactly one login"),
            (json!({"ca_cert": "none"}), "ca_cert: "),
        ] {
            let error = update(&shop(), fields).err().unwrap_or_default();
            assert!(error.contains(expected), "{expected}: {error}");
        }
    }
}
