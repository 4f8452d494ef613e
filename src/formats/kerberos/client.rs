//! Logs in with a keytab: requests a ticket-granting ticket, then a ticket for the service (RFC 4120, sections 3.1 and 3.3).
//!
//! Tickets are not stored. Not supported: services of other realms, and FAST (RFC 6113).

use picky_asn1::wrapper::{Asn1SequenceOf, IntegerAsn1, OctetStringAsn1};
use picky_krb::constants::error_codes::KDC_ERR_PREAUTH_REQUIRED;
use picky_krb::constants::gss_api::AUTHENTICATOR_CHECKSUM_TYPE;
use picky_krb::constants::key_usages::{
    AP_REQ_AUTHENTICATOR, AS_REP_ENC, TGS_REP_ENC_SESSION_KEY, TGS_REQ_PA_DATA_AP_REQ_AUTHENTICATOR,
    TGS_REQ_PA_DATA_AP_REQ_AUTHENTICATOR_CKSUM,
};
use picky_krb::constants::types::{AS_REQ_MSG_TYPE, NT_PRINCIPAL, NT_SRV_INST, PA_ETYPE_INFO2_TYPE, PA_TGS_REQ_TYPE, TGS_REQ_MSG_TYPE};
use picky_krb::crypto::CipherSuite;
use picky_krb::data_types::{Checksum, EtypeInfo2, PaData};
use picky_krb::messages::{AsRep, AsReq, EncAsRepPart, EncTgsRepPart, KdcRep, KdcReqBody, KrbError, TgsRep, TgsReq};

use crate::keytab::{self, EncryptionType, KeytabEntry};
use crate::requests::{self, Credential, EncryptionKey, encode, encryption_type, kdc_request, principal};
use crate::{KerberosError, der, kdc, krb5_conf, spnego};
use coffer_types::Secret;

/// Encryption types, in MIT Kerberos' order of preference.
const SUITES: [EncryptionType; 4] = [
    EncryptionType::AesSha1(CipherSuite::Aes256CtsHmacSha196),
    EncryptionType::AesSha1(CipherSuite::Aes128CtsHmacSha196),
    EncryptionType::Aes256Sha384,
    EncryptionType::Aes128Sha256,
];

/// Parameters of a login.
#[derive(Clone, Copy, Debug)]
pub struct KeytabLogin<'l> {
    /// Principal of the user, without the realm.
    pub username: &'l str,
    /// Principal of the service without the realm, such as `HTTP/coffer.example.com`.
    pub service: &'l str,
    /// Realm of both.
    pub realm: &'l str,
    /// Content of the user's keytab.
    pub keytab: &'l Secret<Vec<u8>>,
    /// Content of `krb5.conf`.
    pub config: &'l str,
    /// Whether a keytab's entry `name/instance` is the key of the user `name`.
    pub remove_instance_name: bool,
}

impl<'l> KeytabLogin<'l> {
    /// Returns a SPNEGO token for one request to the service. Blocks.
    ///
    /// # Errors
    /// See [`KerberosError`].
    pub fn spnego_token(&self) -> Result<Secret<Vec<u8>>, KerberosError> {
        let (keys, kdcs) = (self.keys()?, krb5_conf::kdc_addresses(self.config, self.realm));
        if kdcs.is_empty() {
            return Err(KerberosError::NoKdc(self.realm.to_owned()));
        }
        let ticket = self.service_ticket(&kdcs, &self.granting_ticket(&kdcs, &keys)?)?;
        // RFC 4121, section 4.1.1: the length of the channel bindings, then no bindings and no flags.
        let options = [16_u32.to_le_bytes().as_slice(), &[0; 16 + 4]].concat();
        let checksum =
            Checksum { cksumtype: IntegerAsn1(AUTHENTICATOR_CHECKSUM_TYPE.to_vec()).into(), checksum: OctetStringAsn1(options).into() };
        spnego::token(&ticket.ap_request(AP_REQ_AUTHENTICATOR, checksum)?).map(Secret::new)
    }

    /// Returns the user's newest key of each type.
    fn keys(&self) -> Result<Vec<EncryptionKey>, KerberosError> {
        let entries = keytab::parse(self.keytab.expose()).ok_or(KerberosError::Keytab)?;
        let is_own = |entry: &&KeytabEntry| {
            let name =
                entry.principal.split_once('/').filter(|_| self.remove_instance_name).map_or(entry.principal.as_str(), |(name, _)| name);
            name == self.username && entry.realm == self.realm
        };
        let newest = |suite: EncryptionType| {
            let entry = entries.iter().filter(is_own).filter(|entry| entry.encryption_type == suite).max_by_key(|entry| entry.version)?;
            Some(EncryptionKey { suite, bytes: entry.key.clone() })
        };
        let keys: Vec<_> = SUITES.into_iter().filter_map(newest).collect();
        if keys.is_empty() { Err(KerberosError::NoKey(format!("{}@{}", self.username, self.realm))) } else { Ok(keys) }
    }

    fn granting_ticket(&self, kdcs: &[String], keys: &[EncryptionKey]) -> Result<Credential, KerberosError> {
        let (service, suites) = (format!("krbtgt/{}", self.realm), keys.iter().map(|key| key.suite.clone()).collect::<Vec<_>>());
        let body = requests::body(Some(principal(NT_PRINCIPAL, self.username)?), self.realm, principal(NT_SRV_INST, &service)?, &suites)?;
        let send = |proof| kdc::exchange(kdcs, &encode(&AsReq::from(kdc_request(AS_REQ_MSG_TYPE, proof, &body)))?);
        let key_of = |wanted: &IntegerAsn1| keys.iter().find(|key| encryption_type(&key.suite) == *wanted);
        let mut response = send(None)?;
        if let Some(types) = pre_authentication_types(&response) {
            let key =
                types.iter().find_map(|entry| key_of(&entry.etype.0)).ok_or_else(|| KerberosError::NoKey(self.username.to_owned()))?;
            response = send(Some(key.encrypted_timestamp()?))?;
        }
        let reply = der::decode::<AsRep>(&response).ok_or_else(|| refusal(&response, self.username))?.0;
        let key = key_of(&reply.enc_part.0.etype.0).ok_or(KerberosError::WrongKey)?;
        open(reply, key, AS_REP_ENC, &body)
    }

    fn service_ticket(&self, kdcs: &[String], granting: &Credential) -> Result<Credential, KerberosError> {
        let body = requests::body(None, self.realm, principal(NT_PRINCIPAL, self.service)?, &SUITES)?;
        let checksum = granting.session_key.checksum(TGS_REQ_PA_DATA_AP_REQ_AUTHENTICATOR_CKSUM, &body)?;
        let proof = requests::pre_authentication(PA_TGS_REQ_TYPE, &granting.ap_request(TGS_REQ_PA_DATA_AP_REQ_AUTHENTICATOR, checksum)?)?;
        let response = kdc::exchange(kdcs, &encode(&TgsReq::from(kdc_request(TGS_REQ_MSG_TYPE, Some(proof), &body)))?)?;
        let reply = der::decode::<TgsRep>(&response).ok_or_else(|| refusal(&response, self.service))?.0;
        open(reply, &granting.session_key, TGS_REP_ENC_SESSION_KEY, &body)
    }
}

/// Returns the encryption types that the KDC accepts, if the response requires pre-authentication.
fn pre_authentication_types(response: &[u8]) -> Option<EtypeInfo2> {
    let error = der::decode::<KrbError>(response).filter(|error| error.0.error_code.0 == KDC_ERR_PREAUTH_REQUIRED)?;
    let methods: Asn1SequenceOf<PaData> = der::decode(&error.0.e_data.0?.0.0)?;
    der::decode(&methods.iter().find(|method| method.padata_type.0.0 == PA_ETYPE_INFO2_TYPE)?.padata_data.0.0)
}

fn refusal(response: &[u8], principal: &str) -> KerberosError {
    let refused = |error: KrbError| KerberosError::Refused { principal: principal.to_owned(), code: error.0.error_code.0 };
    der::decode(response).map_or(KerberosError::WrongResponse, refused)
}

/// Decrypts a reply, and checks that it belongs to `request`.
fn open(reply: KdcRep, key: &EncryptionKey, usage: i32, request: &KdcReqBody) -> Result<Credential, KerberosError> {
    let plaintext = key.cipher().decrypt(usage, &reply.enc_part.0.cipher.0.0).ok_or(KerberosError::WrongKey)?;
    // MIT Kerberos uses the tag of the second exchange in both (RFC 4120, section 5.4.2).
    let part = der::decode::<EncTgsRepPart>(plaintext.expose()).map(|part| part.0);
    let part = part.or_else(|| der::decode::<EncAsRepPart>(plaintext.expose()).map(|part| part.0)).ok_or(KerberosError::WrongResponse)?;
    // Request and reply are not protected, so the encrypted part must repeat what was requested.
    let is_for_service = request.sname.0.as_ref().is_some_and(|service| service.0.name_string == part.sname.0.name_string);
    if part.nonce.0 != request.nonce.0 || part.srealm.0 != request.realm.0 || !is_for_service {
        return Err(KerberosError::WrongResponse);
    }
    let suite = SUITES.into_iter().find(|suite| encryption_type(suite) == part.key.0.key_type.0).ok_or(KerberosError::WrongResponse)?;
    let session_key = EncryptionKey { suite, bytes: Secret::new(part.key.0.key_value.0.0) };
    Ok(Credential { client: reply.cname.0, realm: reply.crealm.0, ticket: reply.ticket.0, session_key })
}

#[cfg(test)]
mod tests {
    use picky_krb::data_types::{EncryptionKey as KeyMessage, TicketInner};
    use picky_krb::messages::EncKdcRepPart;

    use super::*;
    use crate::requests::integer;

    /// Returns the reply of a KDC to `request`.
    fn reply_to(request: &KdcReqBody, key: &EncryptionKey) -> KdcRep {
        let (name, realm, end) = (request.sname.0.clone().unwrap().0, request.realm.0.clone(), request.till.0.clone());
        let part = EncAsRepPart::from(EncKdcRepPart {
            key: KeyMessage { key_type: encryption_type(&key.suite).into(), key_value: OctetStringAsn1(vec![2; 32]).into() }.into(),
            last_req: Asn1SequenceOf(Vec::new()).into(),
            nonce: request.nonce.0.clone().into(),
            key_expiration: None.into(),
            flags: request.kdc_options.0.clone().into(),
            auth_time: end.clone().into(),
            start_time: None.into(),
            end_time: end.into(),
            renew_till: None.into(),
            srealm: realm.clone().into(),
            sname: name.clone().into(),
            caddr: None.into(),
            encrypted_pa_data: None.into(),
        });
        let encrypted = key.encrypt(AS_REP_ENC, &part).unwrap();
        let ticket = TicketInner {
            tkt_vno: integer(5_u8).into(),
            realm: realm.clone().into(),
            sname: name.clone().into(),
            enc_part: encrypted.clone().into(),
        };
        KdcRep {
            pvno: integer(5_u8).into(),
            msg_type: integer(11_u8).into(),
            padata: None.into(),
            crealm: realm.into(),
            cname: name.into(),
            ticket: picky_krb::data_types::Ticket::from(ticket).into(),
            enc_part: encrypted.into(),
        }
    }

    #[test]
    fn a_reply_must_have_the_nonce_realm_and_service_of_the_request() {
        let key = EncryptionKey { suite: SUITES[0].clone(), bytes: Secret::new(vec![1; 32]) };
        let body = |realm, service| {
            let body = requests::body(None, realm, principal(NT_PRINCIPAL, service).unwrap(), &SUITES).unwrap();
            KdcReqBody { nonce: integer(7_u8).into(), ..body }
        };
        let request = body("A", "HTTP/coffer");
        let error = |other: &KdcReqBody| open(reply_to(other, &key), &key, AS_REP_ENC, &request).err();
        assert_eq!(error(&request), None);
        for other in [body("B", "HTTP/coffer"), body("A", "HTTP/other"), KdcReqBody { nonce: integer(8_u8).into(), ..request.clone() }] {
            assert_eq!(error(&other), Some(KerberosError::WrongResponse));
        }
    }
}
