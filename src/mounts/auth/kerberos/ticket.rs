//! Verifies the ticket and the authenticator of a client (RFC 4120, section 3.2.3). Pure.
//!
//! Not here: replays (`replay`), which realms may log in (`login`).

use std::net::IpAddr;

use picky_krb::constants::key_usages::{AP_REQ_AUTHENTICATOR, TICKET_REP};
use picky_krb::data_types::{Authenticator, EncTicketPart, EncTicketPartInner, EncryptedData, KerberosTime, PrincipalName};
use serde::de::DeserializeOwned;

use coffer_crypto::mac::sha256;
use coffer_kerberos::cipher::Cipher;
use coffer_kerberos::keytab::{EncryptionType, KeytabEntry};
use coffer_kerberos::{der, spnego};
use coffer_types::{Secret, Timestamp, Ttl};

/// Maximum difference between the clocks of client, key distribution center and server: the default of all implementations.
pub(super) const CLOCK_SKEW_MAX: Ttl = Ttl(300);

/// Numbers of ticket flags. A postdated ticket is invalid until the key distribution center validates it.
const INVALID: usize = 7;
const ANONYMOUS: usize = 16;

/// Reason to refuse a token. The texts are for operators.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum TicketError {
    #[error("the token contains no Kerberos ticket; Windows sends NTLM if it finds no service principal")]
    NoTicket,
    #[error("the ticket or its session key has another encryption type than AES")]
    EncryptionType,
    #[error("no key of service_account decrypts the ticket to a principal in ASCII")]
    WrongKey,
    #[error("the authenticator does not belong to the ticket")]
    WrongAuthenticator,
    #[error("the ticket has expired, is not valid yet, or is anonymous")]
    NotValid,
    #[error("the ticket is limited to other addresses")]
    WrongAddress,
    #[error("the client's clock differs by more than five minutes")]
    ClockSkew,
}

/// Authenticated client.
#[derive(Debug)]
pub(super) struct KerberosClient {
    /// Components of the name, joined by slashes.
    pub(super) principal: String,
    pub(super) realm: String,
    /// Realm of the key that decrypted the ticket.
    pub(super) service_realm: String,
    /// Time and hash of the authenticator, which identify a replay.
    pub(super) sent: Timestamp,
    pub(super) authenticator_hash: [u8; 32],
}

/// Returns the client that has sent `token` from `address`.
///
/// # Errors
/// See [`TicketError`].
pub(super) fn verify(token: &[u8], keys: &[KeytabEntry], address: Option<IpAddr>, now: Timestamp) -> Result<KerberosClient, TicketError> {
    let request = spnego::ap_request(token).ok_or(TicketError::NoTicket)?.0;
    // The ticket's other fields are not authenticated. The key proves the service.
    let encrypted = &request.ticket.0.0.enc_part.0;
    let encryption_type = type_of(&encrypted.etype.0.0)?;
    let decrypt_with = |key: &KeytabEntry| decrypt::<EncTicketPart>(encrypted, &encryption_type, &key.key, TICKET_REP);
    let mut candidates = keys.iter().filter(|key| key.encryption_type == encryption_type);
    let (key, ticket) = candidates.find_map(|key| Some((key, decrypt_with(key)?.0))).ok_or(TicketError::WrongKey)?;

    let (session_key, encrypted) = (&ticket.key.0, &request.authenticator.0);
    let (session_type, session_key) = (type_of(&session_key.key_type.0.0)?, Secret::new(session_key.key_value.0.0.clone()));
    let authenticator = decrypt::<Authenticator>(encrypted, &session_type, &session_key, AP_REQ_AUTHENTICATOR);
    let authenticator = authenticator.ok_or(TicketError::WrongAuthenticator)?.0;
    let principal = name_of(&ticket.cname.0);
    if authenticator.crealm.0 != ticket.crealm.0 || name_of(&authenticator.cname.0) != principal {
        return Err(TicketError::WrongAuthenticator);
    }
    check_validity(&ticket, address, now)?;
    let sent =
        time_of(&authenticator.ctime.0).filter(|sent| is_before(*sent, now) && is_before(now, *sent)).ok_or(TicketError::ClockSkew)?;
    Ok(KerberosClient {
        principal,
        realm: ticket.crealm.0.0.to_string(),
        service_realm: key.realm.clone(),
        sent,
        authenticator_hash: sha256(&encrypted.cipher.0.0),
    })
}

fn check_validity(ticket: &EncTicketPartInner, address: Option<IpAddr>, now: Timestamp) -> Result<(), TicketError> {
    let start = time_of(ticket.starttime.0.as_ref().map_or(&ticket.auth_time.0, |start| &start.0));
    let is_current = start.is_some_and(|start| is_before(start, now)) && time_of(&ticket.endtime.0).is_some_and(|end| is_before(now, end));
    let has_flag = |flag: usize| ticket.flags.0.0.payload_view().get(flag / 8).is_some_and(|byte| byte & (0x80 >> (flag % 8)) != 0);
    if !is_current || has_flag(INVALID) || has_flag(ANONYMOUS) {
        return Err(TicketError::NotValid);
    }
    let octets = match address.map(|address| address.to_canonical()) {
        Some(IpAddr::V4(address)) => address.octets().to_vec(),
        Some(IpAddr::V6(address)) => address.octets().to_vec(),
        None => Vec::new(),
    };
    let allowed = ticket.caddr.0.as_ref().map_or(&[][..], |addresses| &addresses.0.0);
    if allowed.is_empty() || allowed.iter().any(|allowed| allowed.address.0.0 == octets) { Ok(()) } else { Err(TicketError::WrongAddress) }
}

/// Reports whether `time` is not after `limit`, allowing for the skew of clocks.
fn is_before(time: Timestamp, limit: Timestamp) -> bool {
    time <= limit.plus(CLOCK_SKEW_MAX)
}

/// Returns the encryption type for an encoded integer.
fn type_of(integer: &[u8]) -> Result<EncryptionType, TicketError> {
    match integer {
        [number] => EncryptionType::from_number(usize::from(*number)).ok_or(TicketError::EncryptionType),
        _ => Err(TicketError::EncryptionType),
    }
}

fn decrypt<T: DeserializeOwned>(
    encrypted: &EncryptedData,
    encryption_type: &EncryptionType,
    key: &Secret<Vec<u8>>,
    usage: i32,
) -> Option<T> {
    der::decode(Cipher { encryption_type, key }.decrypt(usage, &encrypted.cipher.0.0)?.expose())
}

/// Joins the components of a name. A slash inside of one is escaped, so that different names stay different.
fn name_of(principal: &PrincipalName) -> String {
    let components = principal.name_string.0.0.iter().map(|component| component.0.to_string().replace('\\', "\\\\").replace('/', "\\/"));
    components.collect::<Vec<_>>().join("/")
}

fn time_of(time: &KerberosTime) -> Option<Timestamp> {
    let date = format!("{:04}-{:02}-{:02}", time.year(), time.month(), time.day());
    Timestamp::parse_rfc3339(&format!("{date}T{:02}:{:02}:{:02}Z", time.hour(), time.minute(), time.second()))
}
