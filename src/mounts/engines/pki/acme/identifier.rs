//! Identifiers in orders: hosts and IP addresses (RFC 8555, 7.1.3, and RFC 8738).

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::problem::{MALFORMED, Problem, REJECTED_IDENTIFIER, UNSUPPORTED_IDENTIFIER};
use crate::pki::allowed_names::{is_host, is_name_allowed};
use crate::pki::role::Role;
use crate::pki::x509::alt_names::AltNames;
use coffer_types::Cidr;

/// Maximum number of identifiers per order.
const IDENTIFIERS_MAX: usize = 100;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(tag = "type", content = "value", rename_all = "lowercase")]
pub enum Identifier {
    /// In lower case.
    Dns(String),
    Ip(IpAddr),
}

/// An identifier in a request.
#[derive(Deserialize)]
pub struct IdentifierPayload {
    #[serde(rename = "type")]
    sort: String,
    value: String,
}

impl IdentifierPayload {
    fn read(&self) -> Result<Identifier, Problem> {
        let output: String = self.value.chars().take(256).collect();
        let malformed = |text: &str| Problem::new(MALFORMED, format!("{output:?} {text}"));
        match self.sort.as_str() {
            "dns" => {
                let name = self.value.to_ascii_lowercase();
                // A wildcard has no other characters in its first label.
                let host = name.strip_prefix("*.").unwrap_or(&name);
                let is_name = is_host(host) && !host.contains('*') && !host.ends_with('.') && host.parse::<IpAddr>().is_err();
                if is_name {
                    Ok(Identifier::Dns(name))
                } else {
                    Err(malformed("is no name of a host in ASCII, as www.example.com or *.example.com"))
                }
            }
            "ip" => {
                self.value.parse().map(|address: IpAddr| Identifier::Ip(address.to_canonical())).map_err(|_| malformed("is no IP address"))
            }
            other => Err(Problem::new(
                UNSUPPORTED_IDENTIFIER,
                format!("there are identifiers of the types dns and ip, and not of {:?}", other.chars().take(16).collect::<String>()),
            )),
        }
    }
}

/// Parses the identifiers of an order, without duplicates.
///
/// # Errors
/// If an identifier is invalid, or `role` does not allow it.
pub fn read(sent: &[IdentifierPayload], role: &Role) -> Result<Vec<Identifier>, Problem> {
    if !(1..=IDENTIFIERS_MAX).contains(&sent.len()) {
        return Err(Problem::new(MALFORMED, format!("an order has 1 to {IDENTIFIERS_MAX} identifiers")));
    }
    let all = sent.iter().map(IdentifierPayload::read).collect::<Result<BTreeSet<_>, _>>()?;
    match all.iter().find(|identifier| !identifier.is_allowed(role)) {
        Some(invalid) => Err(Problem::new(REJECTED_IDENTIFIER, format!("the role of this directory does not allow {}", invalid.text()))),
        None => Ok(all.into_iter().collect()),
    }
}

impl Identifier {
    pub fn text(&self) -> String {
        match self {
            Self::Dns(name) => name.clone(),
            Self::Ip(address) => address.to_string(),
        }
    }

    fn is_allowed(&self, role: &Role) -> bool {
        match self {
            Self::Dns(name) => is_name_allowed(role, name),
            Self::Ip(address) => role.allow_ip_sans && Cidr::is_address_allowed(&role.allowed_ip_sans_cidr, Some(*address)),
        }
    }

    /// Returns the identifiers in a certificate signing request; `None` if it has names of other types.
    pub fn of_request(common_name: &str, names: &AltNames) -> Option<Vec<Self>> {
        let is_more = !(names.emails.is_empty() && names.uris.is_empty() && names.others.is_empty());
        let dns = names.dns.iter().map(|name| Self::Dns(name.to_ascii_lowercase()));
        let common = Some(common_name).filter(|name| !name.is_empty());
        let common = common.map(|name| name.parse().map_or_else(|_| Self::Dns(name.to_ascii_lowercase()), Self::Ip));
        let all: BTreeSet<Self> = dns.chain(names.ips.iter().copied().map(Self::Ip)).chain(common).collect();
        (!is_more).then(|| all.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_addresses_are_distinguished_from_other_texts() {
        let role = Role { allowed_ip_sans_cidr: vec!["10.0.0.0/8".to_owned()], ..Role::verbatim() };
        for (sort, value, expected) in [
            ("dns", "WWW.example.com", Some("www.example.com")),
            ("dns", "*.example.com", Some("*.example.com")),
            ("dns", "w*.example.com", None),
            ("dns", "*.*.example.com", None),
            ("dns", "*", None),
            ("dns", "example.com.", None),
            ("dns", "10.0.0.1", None),
            ("dns", "*.10.0.0.1", None),
            ("dns", "a b", None),
            ("dns", "", None),
            ("ip", "10.0.0.1", Some("10.0.0.1")),
            ("ip", "11.0.0.1", None),
            ("ip", "localhost", None),
            ("email", "a@b.c", None),
        ] {
            let got = read(&[IdentifierPayload { sort: sort.to_owned(), value: value.to_owned() }], &role);
            assert_eq!(got.as_ref().ok().map(|all| all[0].text()).as_deref(), expected, "{sort} {value} {got:?}");
        }
        assert!(read(&[], &role).is_err());
    }
}
