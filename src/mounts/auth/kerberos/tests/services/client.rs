//! The client of `coffer login` against MIT Kerberos. This method verifies its tokens.

use super::AES256;
use crate::kerberos::ticket::verify;
use coffer_kerberos::{KeytabLogin, keytab, spnego};
use coffer_testkit::kdc::{Kdc, REALM, SERVICE};
use coffer_types::{Clock, Secret, SystemClock};

#[test]
fn a_client_logs_in_with_the_newest_key_of_its_keytab() {
    let kdc = Kdc::start(&["alice", "alice/admin", "bob"]);
    let service_keys = keytab::parse(&kdc.new_service_key(&format!("aes256-cts-hmac-sha384-192:normal,{AES256}"))).unwrap();
    let older = Secret::new(kdc.file("users.keytab"));
    kdc.admin("ktadd -k users.keytab -e aes128-cts-hmac-sha1-96:normal alice");
    kdc.admin("ktadd -k users.keytab bob");
    kdc.admin("modprinc +requires_preauth alice");
    // No server can listen on the port of the first KDC.
    let config = String::from_utf8(kdc.file("krb5.conf")).unwrap().replace("\nkdc = ", "\nkdc = 127.0.0.1:0\nkdc = ");
    let keytab = Secret::new(kdc.file("users.keytab"));
    let alice =
        KeytabLogin { username: "alice", service: SERVICE, realm: REALM, keytab: &keytab, config: &config, remove_instance_name: false };
    let log_in = |login: KeytabLogin<'_>| {
        let token = login.spnego_token().map_err(|error| error.to_string())?;
        Ok::<_, String>(verify(token.expose(), &service_keys, None, SystemClock.now()).unwrap().principal)
    };
    for username in ["alice", "alice/admin", "bob"] {
        assert_eq!(log_in(KeytabLogin { username, ..alice }).as_deref(), Ok(username));
    }

    // A keytab with the key of `carol` under a name with an instance, as some tools write it.
    kdc.admin("addprinc -randkey carol/host");
    kdc.admin("ktadd -k carol.keytab carol/host");
    kdc.admin("renprinc -force carol/host carol");
    let with_instance = Secret::new(kdc.file("carol.keytab"));
    let carol = KeytabLogin { username: "carol", keytab: &with_instance, ..alice };
    assert_eq!(log_in(KeytabLogin { remove_instance_name: true, ..carol }).as_deref(), Ok("carol"));

    for (login, part) in [
        (carol, "the keytab has no key of an AES type for carol@EXAMPLE.ORG"),
        (KeytabLogin { username: "carol/host", ..carol }, "a ticket for carol/host: the user is unknown (error 6)"),
        (KeytabLogin { service: "HTTP/other", ..alice }, "a ticket for HTTP/other: the service is unknown (error 7)"),
        (KeytabLogin { keytab: &older, ..alice }, "the key in the keytab is wrong or out of date (error 24)"),
        (KeytabLogin { keytab: &older, username: "bob", ..alice }, "the key does not decrypt the response"),
        (KeytabLogin { keytab: &Secret::new(b"text".to_vec()), ..alice }, "the keytab is damaged"),
        (KeytabLogin { config: "", ..alice }, "krb5.conf has no kdc for the realm EXAMPLE.ORG"),
        (KeytabLogin { config: "[realms]\nEXAMPLE.ORG = {\nkdc = 127.0.0.1:0\n}", ..alice }, "no KDC responds over TCP: 127.0.0.1:0: "),
    ] {
        let error = log_in(login).unwrap_err();
        assert!(error.contains(part), "{error}: {part}");
    }
}

#[test]
fn a_client_logs_in_to_a_realm_with_only_a_type_of_rfc_8009() {
    let kdc = Kdc::start(&["alice"]);
    let config = String::from_utf8(kdc.file("krb5.conf")).unwrap();
    kdc.admin("modprinc +requires_preauth alice");
    for (name, number) in [("aes128-cts-hmac-sha256-128", 19), ("aes256-cts-hmac-sha384-192", 20)] {
        let service_keys = keytab::parse(&kdc.new_service_key(name)).unwrap();
        kdc.admin(&format!("ktadd -k {name}.keytab -e {name}:normal alice"));
        kdc.admin(&format!("cpw -randkey -e {name}:normal krbtgt/{REALM}"));
        // Otherwise the KDC assumes that each service supports session keys with SHA-1.
        for principal in [SERVICE, &format!("krbtgt/{REALM}")] {
            kdc.admin(&format!("setstr {principal} session_enctypes {name}"));
        }
        let keytab = &Secret::new(kdc.file(&format!("{name}.keytab")));
        let (service, realm) = (SERVICE, REALM);
        let login = KeytabLogin { username: "alice", service, realm, keytab, config: &config, remove_instance_name: false };
        let token = login.spnego_token().unwrap();
        assert_eq!(spnego::ap_request(token.expose()).unwrap().0.authenticator.0.etype.0.0, [number]);
        assert_eq!(verify(token.expose(), &service_keys, None, SystemClock.now()).unwrap().principal, "alice");
    }
}
