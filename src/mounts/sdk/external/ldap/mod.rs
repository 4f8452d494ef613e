//! LDAP client (RFC 4511) for logins and account management: the servers of a directory, and connections to them.
//!
//! Not here: searches and changes (`auth::ldap`, `engines::ldap`).

mod connection;
pub mod dn;
mod servers;
mod settings;

pub use connection::{Connection, look_at, refused};
pub use servers::Servers;
pub use settings::{FIELDS, LdapConfig};

/// Reports whether `name` is a valid attribute name.
pub fn is_attribute(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(|c| c.is_ascii_alphanumeric() || "-.;".contains(c))
}
