//! Roles: which certificates may be issued.

use serde::{Deserialize, Serialize};

use super::validity::parse_time;
use super::x509::alt_names::Utf8OtherName;
use super::x509::key_type::KeyType;
use super::x509::{policies, usages};
use super::{fields, references};
use coffer_sdk::toolkit::with_fields;
use coffer_sdk::{BarrierError, Call, EngineError, FieldData, Page, Reply, Storage};
use coffer_types::Cidr;

pub(super) const ROWS: &str = "role/";

/// A role. The fields are those of the API.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Role {
    pub(super) allow_any_name: bool,
    pub(super) allow_bare_domains: bool,
    pub(super) allow_glob_domains: bool,
    pub(super) allow_ip_sans: bool,
    pub(super) allow_localhost: bool,
    pub(super) allow_subdomains: bool,
    /// Always false: shown for clients that expect it.
    pub(super) allow_token_displayname: bool,
    pub(super) allow_wildcard_certificates: bool,
    pub(super) allowed_domains: Vec<String>,
    pub(super) allowed_domains_template: bool,
    pub(super) allowed_ip_sans_cidr: Vec<String>,
    pub(super) allowed_other_sans: Vec<String>,
    pub(super) allowed_serial_numbers: Vec<String>,
    pub(super) allowed_uri_sans: Vec<String>,
    pub(super) allowed_uri_sans_template: bool,
    pub(super) allowed_user_ids: Vec<String>,
    pub(super) basic_constraints_valid_for_non_ca: bool,
    pub(super) client_flag: bool,
    pub(super) cn_validations: Vec<String>,
    pub(super) code_signing_flag: bool,
    pub(super) country: Vec<String>,
    pub(super) email_protection_flag: bool,
    pub(super) enforce_hostnames: bool,
    pub(super) ext_key_usage: Vec<String>,
    pub(super) ext_key_usage_oids: Vec<String>,
    pub(super) generate_lease: bool,
    pub(super) issuer_ref: String,
    pub(super) key_bits: i64,
    pub(super) key_type: String,
    pub(super) key_usage: Vec<String>,
    pub(super) locality: Vec<String>,
    pub(super) max_ttl: u64,
    pub(super) no_store: bool,
    pub(super) not_after: String,
    pub(super) not_after_bound: String,
    pub(super) not_before_duration: u64,
    pub(super) organization: Vec<String>,
    pub(super) ou: Vec<String>,
    #[serde(deserialize_with = "policies::list")]
    pub(super) policy_identifiers: Vec<String>,
    pub(super) postal_code: Vec<String>,
    pub(super) province: Vec<String>,
    pub(super) require_cn: bool,
    pub(super) serial_number_source: String,
    pub(super) server_flag: bool,
    pub(super) signature_bits: i64,
    pub(super) street_address: Vec<String>,
    pub(super) ttl: u64,
    pub(super) use_csr_common_name: bool,
    pub(super) use_csr_sans: bool,
    pub(super) use_pss: bool,
}

impl Default for Role {
    fn default() -> Self {
        let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect();
        Self {
            allow_any_name: false,
            allow_bare_domains: false,
            allow_glob_domains: false,
            allow_ip_sans: true,
            allow_localhost: true,
            allow_subdomains: false,
            allow_token_displayname: false,
            allow_wildcard_certificates: true,
            allowed_domains: Vec::new(),
            allowed_domains_template: false,
            allowed_ip_sans_cidr: Vec::new(),
            allowed_other_sans: Vec::new(),
            allowed_serial_numbers: Vec::new(),
            allowed_uri_sans: Vec::new(),
            allowed_uri_sans_template: false,
            allowed_user_ids: Vec::new(),
            basic_constraints_valid_for_non_ca: false,
            client_flag: true,
            cn_validations: texts(&["email", "hostname"]),
            code_signing_flag: false,
            country: Vec::new(),
            email_protection_flag: false,
            enforce_hostnames: true,
            ext_key_usage: Vec::new(),
            ext_key_usage_oids: Vec::new(),
            generate_lease: false,
            issuer_ref: references::DEFAULT.to_owned(),
            key_bits: 0,
            key_type: "rsa".to_owned(),
            key_usage: texts(&["DigitalSignature", "KeyAgreement", "KeyEncipherment"]),
            locality: Vec::new(),
            max_ttl: 0,
            no_store: false,
            not_after: String::new(),
            not_after_bound: "permit".to_owned(),
            not_before_duration: 30,
            organization: Vec::new(),
            ou: Vec::new(),
            policy_identifiers: Vec::new(),
            postal_code: Vec::new(),
            province: Vec::new(),
            require_cn: true,
            serial_number_source: "json-csr".to_owned(),
            server_flag: true,
            signature_bits: 0,
            street_address: Vec::new(),
            ttl: 0,
            use_csr_common_name: true,
            use_csr_sans: true,
            use_pss: false,
        }
    }
}

impl Role {
    /// Returns the role of `sign-verbatim`: allows everything that a certificate signing request has.
    pub(super) fn verbatim() -> Self {
        let any = || vec!["*".to_owned()];
        Self {
            allow_any_name: true,
            allowed_other_sans: any(),
            allowed_serial_numbers: any(),
            allowed_uri_sans: any(),
            allowed_user_ids: any(),
            cn_validations: vec!["disabled".to_owned()],
            enforce_hostnames: false,
            key_type: ANY.to_owned(),
            require_cn: false,
            server_flag: false,
            client_flag: false,
            ..Self::default()
        }
    }

    /// This role with the fields of `data`.
    ///
    /// # Errors
    /// If a value is invalid.
    pub(super) fn changed(&self, data: &FieldData) -> Result<Self, EngineError> {
        let mut role = with_fields(self, fields::OF_ROLE, data)?;
        if [ANY, "ed25519"].contains(&role.key_type.as_str()) {
            // The length has no meaning for these types, but clients expect what they wrote.
            role.key_bits = if data.get("key_bits").is_none() && role.key_type != self.key_type { 0 } else { role.key_bits };
        } else {
            // The length of a key of another type is not valid for this one.
            let bits = if data.get("key_bits").is_none() && role.key_type != self.key_type { 0 } else { role.key_bits };
            role.key_bits = i64::from(KeyType::parse(&role.key_type, bits).map_err(EngineError::Invalid)?.bits());
        }
        role.generate_lease &= !role.no_store;
        role.check().map_err(EngineError::Invalid)?;
        Ok(role)
    }

    fn check(&self) -> Result<(), String> {
        if self.max_ttl > 0 && self.ttl > self.max_ttl {
            return Err("\"ttl\" value must be less than \"max_ttl\" value".to_owned());
        }
        if ![0, 256, 384, 512].contains(&self.signature_bits) {
            return Err(format!("signature_bits must be 0, 256, 384 or 512, not {}", self.signature_bits));
        }
        if !["", "json-csr", "json"].contains(&self.serial_number_source.as_str()) {
            return Err(format!("serial_number_source must be json-csr or json, not {:?}", self.serial_number_source));
        }
        usages::key_usage(&self.key_usage)?;
        usages::extended(&self.ext_key_usage, &self.ext_key_usage_oids)?;
        for validation in &self.cn_validations {
            match validation.as_str() {
                "email" | "hostname" => {}
                "disabled" if self.cn_validations.len() == 1 => {}
                "disabled" => return Err("cn_validations value incorrect: `disabled` stands alone".to_owned()),
                other => return Err(format!("cn_validations value incorrect: unknown type: `{other}`")),
            }
        }
        for allowed in self.allowed_other_sans.iter().filter(|allowed| *allowed != "*") {
            Utf8OtherName::parse(allowed).map_err(|error| format!("error parsing allowed_other_sans: {error}"))?;
        }
        for cidr in &self.allowed_ip_sans_cidr {
            cidr.parse::<Cidr>().map_err(|error| format!("allowed_ip_sans_cidr: {error}"))?;
        }
        for policy in &self.policy_identifiers {
            policies::parse(policy)?;
        }
        if !self.not_after.is_empty() && parse_time(&self.not_after).is_none() {
            return Err(format!("not_after must be a time such as 2030-01-31T00:00:00Z, not {:?}", self.not_after));
        }
        let is_bound = ["permit", "ttl-limited", "forbid"].contains(&self.not_after_bound.as_str());
        if !is_bound && parse_time(&self.not_after_bound).is_none() {
            return Err(
                "Unknown value for field `not_after_bound`. Possible values are `permit`, `ttl-limited`, `forbid`, or an explicit \
                        timestamp."
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// Returns the type of generated keys.
    ///
    /// # Errors
    /// If the role allows all types: then keys are not generated.
    pub(super) fn made_type(&self) -> Result<KeyType, EngineError> {
        if self.key_type == ANY {
            return Err(EngineError::invalid("role key type \"any\" not allowed for issuing certificates, only signing"));
        }
        KeyType::parse(&self.key_type, self.key_bits).map_err(EngineError::Invalid)
    }

    /// Checks the type and length of a client's key.
    ///
    /// # Errors
    /// If the role does not allow the key.
    pub(super) fn check_key(&self, key: Option<KeyType>) -> Result<(), EngineError> {
        let key = key.ok_or_else(|| EngineError::invalid("the key of the certificate request is of no type that is supported"))?;
        let bits = i64::from(key.bits());
        if self.key_type != ANY && self.key_type != key.name() {
            return Err(EngineError::invalid(format!("role requires keys of type {}", self.key_type)));
        }
        if matches!(key, KeyType::Rsa(..2048)) {
            return Err(EngineError::invalid("RSA keys < 2048 bits are unsafe and not supported"));
        }
        if self.key_type != ANY && key != KeyType::Ed25519 && bits < self.key_bits {
            let text = format!("role requires a minimum of a {}-bit key, but CSR's key is {bits} bits", self.key_bits);
            return Err(EngineError::invalid(text));
        }
        Ok(())
    }
}

/// The `key_type` that allows all types.
const ANY: &str = "any";

/// Returns the role called `name`.
///
/// # Errors
/// If there is none.
pub(super) fn load(storage: &mut Storage<'_>, name: &str) -> Result<Role, EngineError> {
    find(storage, name)?.ok_or_else(|| EngineError::invalid(format!("unknown role: {name}")))
}

fn find(storage: &mut Storage<'_>, name: &str) -> Result<Option<Role>, BarrierError> {
    storage.get_json(&[ROWS, name].concat())
}

/// `LIST roles`.
pub(super) fn list(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let page = page(call.data())?;
    Ok(Reply::keys(match page {
        Some(page) => storage.list(ROWS, &page)?,
        None => storage.list_all(ROWS)?,
    }))
}

/// Returns the page that `after` and `limit` select; `None` without these fields.
pub(super) fn page(data: &FieldData) -> Result<Option<Page>, EngineError> {
    let (after, limit) = (data.text("after")?.filter(|after| !after.is_empty()), data.integer("limit")?);
    let most = Page::default().limit;
    let limit = limit.and_then(|limit| usize::try_from(limit).ok()).filter(|limit| *limit > 0);
    Ok((after.is_some() || limit.is_some()).then(|| Page { after, limit: limit.unwrap_or(most).min(most) }))
}

/// `GET roles/:name`.
pub(super) fn read(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    find(storage, call.captures.get("name"))?.map_or_else(|| Ok(Reply::not_found()), |role| Ok(Reply::fields(&role)))
}

/// `POST roles/:name`: fields that are left out get their defaults.
pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    save(call, storage, &Role::default())
}

/// `PATCH roles/:name`: fields that are left out stay the same.
pub(super) fn patch(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let before = find(storage, call.captures.get("name"))?.ok_or_else(|| EngineError::invalid("Unable to fetch role entry to patch"))?;
    save(call, storage, &before)
}

fn save(call: &Call<'_>, storage: &mut Storage<'_>, before: &Role) -> Result<Reply, EngineError> {
    let name = call.captures.get("name");
    references::check_name("role", name)?;
    let role = before.changed(call.data())?;
    storage.put_json(&[ROWS, name].concat(), &role);
    let mut reply = Reply::fields(&role);
    if references::ISSUERS.resolve(storage, &role.issuer_ref).is_err() && role.issuer_ref != references::DEFAULT {
        let text = format!("Issuing Certificate was set to {} but no issuing certificate currently has that name", role.issuer_ref);
        reply = reply.warn(text);
    }
    if role.generate_lease {
        reply = reply.warn(
            "it is encouraged to disable generate_lease and rely on PKI's native capabilities when possible; this option can cause \
             instance-wide issues with large numbers of issued certificates",
        );
    }
    if role.no_store && call.data().flag("generate_lease")?.unwrap_or(false) {
        reply =
            reply.warn("mutually exclusive values no_store=true and generate_lease=true were both specified; no_store=true takes priority");
    }
    Ok(reply)
}

/// `DELETE roles/:name`.
pub(super) fn delete(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    storage.delete(&[ROWS, call.captures.get("name")].concat());
    Ok(Reply::empty())
}
