//! Verification of real tickets: times, addresses, and damaged tokens.

use picky_krb::constants::key_usages::{AP_REQ_AUTHENTICATOR, TICKET_REP};
use picky_krb::crypto::CipherSuite;
use picky_krb::data_types::EncTicketPart;

use super::AES256;
use crate::kerberos::ticket::{TicketError, verify};
use coffer_kerberos::{keytab, spnego};
use coffer_sdk::base64::decode;
use coffer_testkit::kdc::{Kdc, SERVICE};
use coffer_types::{Clock, SystemClock, Timestamp, Ttl};

fn token(kdc: &Kdc, kinit: &[&str]) -> Vec<u8> {
    decode(kdc.authorization(kinit).strip_prefix("Negotiate ").unwrap()).unwrap()
}

/// Replaces bytes by others of the same length.
fn replaced(bytes: &[u8], old: &[u8], new: &[u8]) -> Vec<u8> {
    let start = bytes.windows(old.len()).position(|window| window == old).unwrap();
    [&bytes[..start], new, &bytes[start + old.len()..]].concat()
}

#[test]
fn times_and_addresses_limit_a_ticket() {
    let kdc = Kdc::start(&["alice"]);
    let keys = keytab::parse(&kdc.new_service_key(AES256)).unwrap();
    let (usual, limited) = (token(&kdc, &["-l", "1h", "alice"]), token(&kdc, &["-a", "alice"]));
    let sent = verify(&usual, &keys, None, SystemClock.now()).unwrap().sent;
    let error_at = |now| verify(&usual, &keys, None, now).err();
    assert_eq!(error_at(sent.plus(Ttl(300))), None);
    assert_eq!(error_at(sent.plus(Ttl(301))), Some(TicketError::ClockSkew));
    assert_eq!(error_at(sent.plus(Ttl(2 * 3600))), Some(TicketError::NotValid));
    assert_eq!(error_at(Timestamp::from_secs(sent.secs() - 3600)), Some(TicketError::NotValid));

    let error_from = |address: &str| verify(&limited, &keys, address.parse().ok(), SystemClock.now()).err();
    assert_eq!((error_from("192.0.2.1"), error_from("::ffff:192.0.2.1")), (None, None));
    assert_eq!(error_from("198.51.100.1"), Some(TicketError::WrongAddress));

    kdc.new_service_key("camellia256-cts-cmac");
    assert_eq!(verify(&token(&kdc, &["alice"]), &keys, None, SystemClock.now()).err(), Some(TicketError::EncryptionType));
}

#[test]
fn tickets_and_session_keys_may_have_the_types_of_rfc_8009() {
    let kdc = Kdc::start(&["alice"]);
    for (name, number) in [("aes128-cts-hmac-sha256-128", 19), ("aes256-cts-hmac-sha384-192", 20)] {
        // As in FreeIPA, the service has a key with SHA-1 too, which the KDC prefers for the session.
        let keys = keytab::parse(&kdc.new_service_key(&format!("{name}:normal,{AES256}"))).unwrap();
        for (session_name, session_number) in [(AES256, 18), (name, number)] {
            kdc.admin(&format!("setstr {SERVICE} session_enctypes {session_name}"));
            let token = token(&kdc, &["alice"]);
            let request = spnego::ap_request(&token).unwrap().0;
            assert_eq!((request.ticket.0.0.enc_part.0.etype.0.0, request.authenticator.0.etype.0.0), (vec![number], vec![session_number]));
            assert_eq!(verify(&token, &keys, None, SystemClock.now()).unwrap().principal, "alice");
        }
    }
}

#[test]
fn a_damaged_token_is_refused_or_is_a_replay() {
    let kdc = Kdc::start(&["alice"]);
    let file = kdc.new_service_key(AES256);
    let (keys, token, now) = (keytab::parse(&file).unwrap(), token(&kdc, &["alice"]), SystemClock.now());
    let original = verify(&token, &keys, None, now).unwrap();
    let damaged = |bytes: &[u8]| {
        let with = |position: usize, byte: u8| [&bytes[..position], &[byte], &bytes[position + 1..]].concat();
        let variants = |position: usize| [bytes[..position].to_vec(), with(position, 0), with(position, 0x88), with(position, 0xff)];
        (0..bytes.len()).flat_map(variants).collect::<Vec<_>>()
    };
    for token in damaged(&token) {
        if let Ok(client) = verify(&token, &keys, None, now) {
            assert_eq!((client.principal.as_str(), client.authenticator_hash), ("alice", original.authenticator_hash));
        }
    }
    assert!(damaged(&file).iter().any(|file| keytab::parse(file).is_none()));

    // A client has the session key, so it chooses the content of its authenticator.
    let (request, cipher) = (spnego::ap_request(&token).unwrap().0, CipherSuite::Aes256CtsHmacSha196.cipher());
    let ticket = cipher.decrypt(keys[0].key.expose(), TICKET_REP, &request.ticket.0.0.enc_part.0.cipher.0.0).unwrap();
    let session_key = picky_asn1_der::from_bytes::<EncTicketPart>(&ticket).unwrap().0.key.0.key_value.0.0;
    let encrypted = &request.authenticator.0.cipher.0.0;
    let authenticator = cipher.decrypt(&session_key, AP_REQ_AUTHENTICATOR, encrypted).unwrap();
    let verify_with = |authenticator: &[u8]| {
        let changed = cipher.encrypt(&session_key, AP_REQ_AUTHENTICATOR, authenticator).unwrap();
        verify(&replaced(&token, encrypted, &changed), &keys, None, now).map(|client| client.principal)
    };
    assert_eq!(verify_with(&replaced(&authenticator, b"alice", b"admin")), Err(TicketError::WrongAuthenticator));
    for changed in damaged(&authenticator).iter().filter(|changed| changed.len() == authenticator.len()) {
        assert!(verify_with(changed).ok().is_none_or(|principal| principal == "alice"));
    }
}
