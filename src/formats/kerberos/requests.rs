//! Builds the messages of a client (RFC 4120, sections 5.4.1 and 5.5.1).

use jiff::tz::Offset;
use picky_asn1::bit_string::BitString;
use picky_asn1::date::GeneralizedTime;
use picky_asn1::restricted_string::Ia5String;
use picky_asn1::wrapper::{Asn1SequenceOf, IntegerAsn1, OctetStringAsn1};
use picky_krb::constants::key_usages::AS_REQ_TIMESTAMP;
use picky_krb::constants::types::{AP_REQ_MSG_TYPE, PA_ENC_TIMESTAMP};
use picky_krb::data_types::{
    Authenticator, AuthenticatorInner, Checksum, EncryptedData, KerberosFlags, KerberosStringAsn1, KerberosTime, PaData, PaEncTsEnc,
    PrincipalName, Ticket,
};
use picky_krb::messages::{ApReq, ApReqInner, KdcReq, KdcReqBody};
use serde::Serialize;

use crate::KerberosError;
use crate::cipher::Cipher;
use crate::keytab::EncryptionType;
use coffer_types::Secret;

const PROTOCOL_VERSION: u32 = 5;
const INVALID_KEY: &str = "the length of a key does not match its type";
/// Requested lifetime of tickets. They are used immediately, but the clock of the KDC may be ahead.
const LIFETIME: jiff::SignedDuration = jiff::SignedDuration::from_mins(15);

/// Long-term key or session key.
pub(crate) struct EncryptionKey {
    pub(crate) suite: EncryptionType,
    pub(crate) bytes: Secret<Vec<u8>>,
}

/// Ticket with the values that its use requires.
pub(crate) struct Credential {
    pub(crate) client: PrincipalName,
    pub(crate) realm: KerberosStringAsn1,
    pub(crate) ticket: Ticket,
    pub(crate) session_key: EncryptionKey,
}

pub(crate) fn failed(reason: impl std::fmt::Display) -> KerberosError {
    KerberosError::Request(reason.to_string())
}

pub(crate) fn encode(message: &impl Serialize) -> Result<Vec<u8>, KerberosError> {
    picky_asn1_der::to_vec(message).map_err(failed)
}

pub(crate) fn integer(number: impl Into<u32>) -> IntegerAsn1 {
    IntegerAsn1::from_bytes_be_unsigned(number.into().to_be_bytes().to_vec())
}

pub(crate) fn encryption_type(suite: &EncryptionType) -> IntegerAsn1 {
    integer(suite.number())
}

fn text(text: &str) -> Result<KerberosStringAsn1, KerberosError> {
    Ia5String::from_string(text.to_owned()).map(Into::into).map_err(|_| failed(format!("{text:?} is not ASCII")))
}

/// Splits a name at its slashes.
pub(crate) fn principal(name_type: u8, name: &str) -> Result<PrincipalName, KerberosError> {
    let components = name.split('/').map(text).collect::<Result<_, _>>()?;
    Ok(PrincipalName { name_type: integer(name_type).into(), name_string: Asn1SequenceOf(components).into() })
}

fn no_options() -> KerberosFlags {
    BitString::with_len(32).into()
}

/// Returns a time in whole seconds, and its microseconds.
fn time(at: jiff::Timestamp) -> Result<(KerberosTime, IntegerAsn1), KerberosError> {
    let at = Offset::UTC.to_datetime(at);
    let [month, day, hour, minute, second] = [at.month(), at.day(), at.hour(), at.minute(), at.second()].map(i8::unsigned_abs);
    let time =
        GeneralizedTime::new(at.year().unsigned_abs(), month, day, hour, minute, second).ok_or_else(|| failed("the time is invalid"))?;
    Ok((time.into(), integer(at.subsec_nanosecond().unsigned_abs() / 1000)))
}

impl EncryptionKey {
    pub(crate) fn cipher(&self) -> Cipher<'_> {
        Cipher { encryption_type: &self.suite, key: &self.bytes }
    }

    pub(crate) fn encrypt(&self, usage: i32, message: &impl Serialize) -> Result<EncryptedData, KerberosError> {
        let cipher = self.cipher().encrypt(usage, &encode(message)?).ok_or_else(|| failed(INVALID_KEY))?;
        Ok(EncryptedData { etype: encryption_type(&self.suite).into(), kvno: None.into(), cipher: OctetStringAsn1(cipher).into() })
    }

    pub(crate) fn checksum(&self, usage: i32, message: &impl Serialize) -> Result<Checksum, KerberosError> {
        let (number, sum) = self.cipher().checksum(usage, &encode(message)?).ok_or_else(|| failed(INVALID_KEY))?;
        Ok(Checksum { cksumtype: integer(number).into(), checksum: OctetStringAsn1(sum).into() })
    }

    /// Returns the pre-authentication that proves this long-term key.
    pub(crate) fn encrypted_timestamp(&self) -> Result<PaData, KerberosError> {
        let (now, microseconds) = time(jiff::Timestamp::now())?;
        let timestamp = PaEncTsEnc { patimestamp: now.into(), pausec: Some(microseconds.into()).into() };
        pre_authentication(PA_ENC_TIMESTAMP, &self.encrypt(AS_REQ_TIMESTAMP, &timestamp)?)
    }
}

pub(crate) fn pre_authentication(kind: [u8; 1], value: &impl Serialize) -> Result<PaData, KerberosError> {
    Ok(PaData { padata_type: integer(kind[0]).into(), padata_data: OctetStringAsn1(encode(value)?).into() })
}

/// Describes a ticket for `service`, with a random nonce. Only the first request of a login names the `client`.
pub(crate) fn body(
    client: Option<PrincipalName>,
    realm: &str,
    service: PrincipalName,
    suites: &[EncryptionType],
) -> Result<KdcReqBody, KerberosError> {
    let (end, _) = time(jiff::Timestamp::now() + LIFETIME)?;
    Ok(KdcReqBody {
        kdc_options: no_options().into(),
        cname: client.map(Into::into).into(),
        realm: text(realm)?.into(),
        sname: Some(service.into()).into(),
        from: None.into(),
        till: end.into(),
        rtime: None.into(),
        // Some KDCs read the nonce as a signed number.
        nonce: integer(getrandom::u32().map_err(failed)? >> 1).into(),
        etype: Asn1SequenceOf(suites.iter().map(encryption_type).collect()).into(),
        addresses: None.into(),
        enc_authorization_data: None.into(),
        additional_tickets: None.into(),
    })
}

pub(crate) fn kdc_request(message_type: u8, proof: Option<PaData>, body: &KdcReqBody) -> KdcReq {
    KdcReq {
        pvno: integer(PROTOCOL_VERSION).into(),
        msg_type: integer(message_type).into(),
        padata: proof.map(|proof| Asn1SequenceOf(vec![proof]).into()).into(),
        req_body: body.clone().into(),
    }
}

impl Credential {
    /// Returns the ticket with a new authenticator.
    pub(crate) fn ap_request(&self, usage: i32, checksum: Checksum) -> Result<ApReq, KerberosError> {
        let (now, microseconds) = time(jiff::Timestamp::now())?;
        let authenticator = Authenticator::from(AuthenticatorInner {
            authenticator_vno: integer(PROTOCOL_VERSION).into(),
            crealm: self.realm.clone().into(),
            cname: self.client.clone().into(),
            cksum: Some(checksum.into()).into(),
            cusec: microseconds.into(),
            ctime: now.into(),
            subkey: None.into(),
            seq_number: None.into(),
            authorization_data: None.into(),
        });
        Ok(ApReq::from(ApReqInner {
            pvno: integer(PROTOCOL_VERSION).into(),
            msg_type: integer(AP_REQ_MSG_TYPE).into(),
            ap_options: no_options().into(),
            ticket: self.ticket.clone().into(),
            authenticator: self.session_key.encrypt(usage, &authenticator)?.into(),
        }))
    }
}
