//! `config/acme`: settings of ACME.

use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::pki::references::ISSUERS;
use crate::pki::role::{self, Role};
use crate::pki::{fields, urls};
use coffer_sdk::toolkit::with_fields;
use coffer_sdk::{BarrierError, Call, EngineError, FieldData, Reply, Storage};
use coffer_types::Cidr;

/// Row of the configuration.
pub const ROW: &str = "config/acme";
const ANY: &str = "*";

/// Accounts that need an external account binding.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum EabPolicy {
    #[serde(rename = "not-required")]
    None,
    #[serde(rename = "new-account-required")]
    New,
    /// All accounts, also existing ones.
    #[serde(rename = "always-required")]
    All,
}

/// The fields are the API's.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Config {
    pub allow_role_ext_key_usage: bool,
    allowed_issuers: Vec<String>,
    allowed_roles: Vec<String>,
    challenge_excluded_ip_ranges: Vec<String>,
    challenge_permitted_ip_ranges: Vec<String>,
    default_directory_policy: String,
    dns_resolver: String,
    pub eab_policy: EabPolicy,
    pub enabled: bool,
    pub max_ttl: u64,
}

impl Default for Config {
    fn default() -> Self {
        let any = || vec![ANY.to_owned()];
        Self {
            allow_role_ext_key_usage: false,
            allowed_issuers: any(),
            allowed_roles: any(),
            challenge_excluded_ip_ranges: Vec::new(),
            challenge_permitted_ip_ranges: Vec::new(),
            default_directory_policy: "sign-verbatim".to_owned(),
            dns_resolver: String::new(),
            eab_policy: EabPolicy::None,
            enabled: false,
            max_ttl: 90 * 24 * 3600,
        }
    }
}

/// The policy for directories without a role in their path.
pub enum DefaultPolicy<'c> {
    Forbid,
    /// All names that the client controls.
    SignVerbatim,
    Role(&'c str),
}

fn refused<T>(text: impl Into<String>) -> Result<T, EngineError> {
    Err(EngineError::invalid(text))
}

/// Returns the role `name`, if its certificates are stored: clients download them in a later request.
///
/// # Errors
/// If the role does not exist, or has `no_store`.
pub fn usable_role(storage: &mut Storage<'_>, name: &str) -> Result<Role, EngineError> {
    let role = role::load(storage, name)?;
    if role.no_store { refused(format!("the role {name} cannot be used with ACME, as it has no_store=true")) } else { Ok(role) }
}

impl Config {
    pub fn load(storage: &mut Storage<'_>) -> Result<Self, BarrierError> {
        Ok(storage.get_json(ROW)?.unwrap_or_default())
    }

    /// Returns the configuration with the fields of a request, without checking the roles and issuers that it names.
    ///
    /// # Errors
    /// If a field is invalid.
    pub fn updated(&self, data: &FieldData) -> Result<Self, EngineError> {
        with_fields(self, fields::OF_ACME, data)
    }

    /// Parses `default_directory_policy`.
    ///
    /// # Errors
    /// If the policy is unknown.
    pub fn default_policy(&self) -> Result<DefaultPolicy<'_>, EngineError> {
        match self.default_directory_policy.as_str() {
            "forbid" => Ok(DefaultPolicy::Forbid),
            "sign-verbatim" => Ok(DefaultPolicy::SignVerbatim),
            text => match text.strip_prefix("role:").filter(|role| !role.is_empty()) {
                Some(role) => Ok(DefaultPolicy::Role(role)),
                None => refused(format!("default_directory_policy must be forbid, sign-verbatim or role:NAME, not {text:?}")),
            },
        }
    }

    pub fn allows_role(&self, name: &str) -> bool {
        self.allowed_roles.iter().any(|allowed| allowed == ANY || allowed == name)
    }

    /// Reports whether ACME clients may use the issuer `id`.
    pub fn allows_issuer(&self, storage: &mut Storage<'_>, id: &str) -> Result<bool, EngineError> {
        for allowed in &self.allowed_issuers {
            if allowed == ANY || ISSUERS.resolve(storage, allowed).is_ok_and(|allowed| allowed == id) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the DNS resolver for challenges; `None` for those of the system.
    pub fn resolver(&self) -> Option<SocketAddr> {
        self.dns_resolver.parse().ok()
    }

    /// Reports whether challenges may be validated at this address. By default, loopback and link-local addresses are excluded, because
    /// unauthenticated clients choose the host.
    pub fn may_ask(&self, address: IpAddr) -> bool {
        let (permitted, excluded) = (&self.challenge_permitted_ip_ranges, &self.challenge_excluded_ip_ranges);
        let is_permitted = if permitted.is_empty() { is_ordinary(address) } else { Cidr::is_address_allowed(permitted, Some(address)) };
        is_permitted && (excluded.is_empty() || !Cidr::is_address_allowed(excluded, Some(address)))
    }

    fn check(&self, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        if !self.dns_resolver.is_empty() && self.resolver().is_none() {
            return refused(format!("failed to parse DNS resolver address: dns_resolver must be IP:PORT, not {:?}", self.dns_resolver));
        }
        for range in self.challenge_permitted_ip_ranges.iter().chain(&self.challenge_excluded_ip_ranges) {
            if range.parse::<Cidr>().is_err() {
                return refused(format!("invalid CIDR or IP address: {range:?}"));
            }
        }
        for (field, all) in [("allowed_roles", &self.allowed_roles), ("allowed_issuers", &self.allowed_issuers)] {
            if all.is_empty() || all.len() > 1 && all.iter().any(|name| name == ANY) {
                return refused(format!("{field} must be * alone for all, or names; enabled=false turns ACME off"));
            }
        }
        for role in self.allowed_roles.iter().filter(|role| *role != ANY) {
            usable_role(storage, role)?;
        }
        for issuer in self.allowed_issuers.iter().filter(|issuer| *issuer != ANY) {
            ISSUERS.resolve(storage, issuer)?;
        }
        if let DefaultPolicy::Role(role) = self.default_policy()? {
            usable_role(storage, role)?;
            if !self.allows_role(role) {
                return refused(format!("default_directory_policy has the role {role}, which is not among allowed_roles"));
            }
        }
        if self.enabled && urls::cluster_path(storage)?.is_empty() {
            return refused("ACME feature requires local cluster 'path' field configuration to be set: write it to config/cluster first");
        }
        Ok(())
    }
}

fn is_ordinary(address: IpAddr) -> bool {
    // IPv6 addresses can contain one of IPv4, in two forms.
    let address = match address {
        IpAddr::V6(v6) if !v6.is_loopback() && !v6.is_unspecified() => v6.to_ipv4().map_or(address, IpAddr::V4),
        other => other,
    };
    match address {
        IpAddr::V4(v4) => !(v4.is_loopback() || v4.is_link_local() || v4.is_multicast() || v4.is_broadcast() || v4.octets()[0] == 0),
        IpAddr::V6(v6) => !(v6.is_loopback() || v6.is_unicast_link_local() || v6.is_multicast() || v6.is_unspecified()),
    }
}

/// `GET config/acme`.
pub fn read(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let config = Config::load(storage)?;
    let reply = Reply::fields(&config);
    let is_nowhere = config.enabled && urls::cluster_path(storage)?.is_empty();
    Ok(if is_nowhere { reply.warn("ACME is disabled on this cluster until config/cluster has its path") } else { reply })
}

/// `POST config/acme`: fields that are left out stay the same.
pub fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let config = Config::load(storage)?.updated(call.data())?;
    config.check(storage)?;
    storage.put_json(ROW, &config);
    Ok(Reply::fields(&config))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unauthenticated_clients_cannot_reach_internal_addresses() {
        let ranges = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect();
        let with = |permitted: &[&str], excluded: &[&str]| Config {
            challenge_permitted_ip_ranges: ranges(permitted),
            challenge_excluded_ip_ranges: ranges(excluded),
            ..Config::default()
        };
        for (config, address, expected) in [
            (with(&[], &[]), "93.184.216.34", true),
            (with(&[], &[]), "10.1.2.3", true),
            (with(&[], &[]), "fd00::1", true),
            (with(&[], &[]), "127.0.0.1", false),
            (with(&[], &[]), "169.254.169.254", false),
            (with(&[], &[]), "0.0.0.0", false),
            (with(&[], &[]), "0.1.2.3", false),
            (with(&[], &[]), "255.255.255.255", false),
            (with(&[], &[]), "224.0.0.1", false),
            (with(&[], &[]), "::", false),
            (with(&[], &[]), "::1", false),
            (with(&[], &[]), "::127.0.0.1", false),
            (with(&[], &[]), "::ffff:169.254.169.254", false),
            (with(&[], &[]), "fe80::1", false),
            (with(&[], &[]), "ff02::1", false),
            (with(&["127.0.0.0/8"], &[]), "127.0.0.1", true),
            (with(&["127.0.0.0/8"], &[]), "10.1.2.3", false),
            (with(&["10.0.0.0/8"], &["10.1.0.0/16"]), "10.1.2.3", false),
            (with(&["10.0.0.0/8"], &["10.1.0.0/16"]), "10.2.2.3", true),
            (with(&[], &["10.0.0.0/8"]), "::ffff:10.0.0.1", false),
        ] {
            assert_eq!(config.may_ask(address.parse().unwrap()), expected, "{address} {config:?}");
        }
    }
}
