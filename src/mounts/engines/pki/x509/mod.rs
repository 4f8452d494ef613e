//! X.509: certificates, certificate signing requests and revocation lists (RFC 5280). Pure, without storage or roles.
//!
//! The structures and their encoding are `x509-cert`'s; the cryptography is `aws-lc-rs`'.

pub mod algorithm;
pub mod alt_names;
pub mod certificate;
pub mod extensions;
pub mod key_pair;
pub mod key_type;
pub mod oid;
pub mod pem;
pub mod policies;
pub mod request;
pub mod revocation_list;
pub mod serial;
pub mod subject;
pub mod usages;
