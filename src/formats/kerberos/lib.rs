//! Kerberos 5 (RFC 4120): the formats that the auth method and the command line share, and a client that logs in with a keytab.
//! Messages are those of `picky-krb`.
//!
//! Not here: the verification of tickets (`auth::kerberos`).

pub mod cipher;
mod client;
pub mod der;
mod kdc;
pub mod keytab;
mod krb5_conf;
mod requests;
pub mod spnego;

pub use client::KeytabLogin;

/// Reason why a client has no ticket. The texts are for users.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum KerberosError {
    /// The keytab cannot be parsed.
    #[error("the keytab is damaged, or is not of version 2")]
    Keytab,
    /// The keytab lacks the principal, or has only keys of other types.
    #[error("the keytab has no key of an AES type for {0}")]
    NoKey(String),
    /// The configuration lacks the realm.
    #[error("krb5.conf has no kdc for the realm {0}; DNS and included files are not searched")]
    NoKdc(String),
    /// No key distribution center (KDC) has responded.
    #[error("no KDC responds over TCP: {0}")]
    Unreachable(String),
    /// The KDC has returned an error.
    #[error("the KDC refuses a ticket for {principal}: {} (error {code})", kdc::explanation(*.code))]
    Refused {
        /// The user, or the service of the requested ticket.
        principal: String,
        /// Error code (RFC 4120, section 7.5.9).
        code: u32,
    },
    /// The response is not encrypted with the expected key.
    #[error("the key does not decrypt the response of the KDC: the keytab may be out of date")]
    WrongKey,
    /// The response is malformed, or belongs to another request or realm.
    #[error("the response of the KDC does not match the request; the service must be in the user's realm")]
    WrongResponse,
    /// A request cannot be built.
    #[error("cannot create the request: {0}")]
    Request(String),
}
