//! Certificate signing requests as old and foreign tools write them.

use super::*;

async fn with_any_role() -> Harness {
    let (mut harness, _) = with_root("ec").await;
    write(&mut harness, "roles/any", json!({ "allow_any_name": true, "key_type": "any" })).await;
    harness
}

/// Returns the certificate for `leaf.csr`, as OpenSSL prints its names.
async fn signed(openssl: &OpenSsl, harness: &mut Harness, path: &str) -> String {
    let issued = write(harness, path, json!({ "csr": openssl.read("leaf.csr"), "ttl": "5m", "use_csr_values": true })).await;
    openssl.write("leaf.pem", text(&issued, "certificate"));
    openssl.run("x509 -in leaf.pem -noout -subject -nameopt utf8,sep_comma_plus -ext subjectAltName")
}

#[tokio::test]
async fn requests_signed_with_sha_1_are_accepted_and_others_with_broken_signatures_are_not() {
    let openssl = OpenSsl::new();
    let mut harness = with_any_role().await;
    let ec = "ec -pkeyopt ec_paramgen_curve:";
    for (key, hash, is_accepted) in [
        ("rsa:2048".to_owned(), "sha1", true),
        (format!("{ec}P-256"), "sha1", true),
        (format!("{ec}P-521"), "sha1", true),
        (format!("{ec}P-256"), "sha512", true),
        (format!("{ec}P-384"), "sha256", true),
        ("rsa:2048".to_owned(), "md5", false),
    ] {
        openssl.run(&format!("req -new -newkey {key} -{hash} -nodes -keyout leaf.key -out leaf.csr -subj /CN=a.b"));
        for path in ["sign/any", "sign-verbatim", "root/sign-intermediate"] {
            if is_accepted {
                assert!(signed(&openssl, &mut harness, path).await.contains("CN=a.b"), "{key} {hash} {path}");
            } else {
                let error = refused(&mut harness, path, json!({ "csr": openssl.read("leaf.csr") })).await;
                assert!(error.contains("signature of the certificate request is invalid"), "{error}");
            }
        }
        // The signature of one request for another.
        openssl.run("req -in leaf.csr -outform DER -out leaf.der");
        let mut der = openssl.read_bytes("leaf.der");
        let name = der.windows(3).position(|bytes| bytes == b"a.b").unwrap();
        der[name] = b'c';
        let forged = super::super::x509::pem::encode("CERTIFICATE REQUEST", &der);
        assert!(refused(&mut harness, "sign/any", json!({ "csr": forged })).await.contains("signature"), "{key} {hash}");
    }
}

#[tokio::test]
async fn names_in_all_string_types_are_read() {
    let openssl = OpenSsl::new();
    let mut harness = with_any_role().await;
    for mask in ["0x800", "0x4", "0x2000"] {
        let config =
            format!("[req]\ndistinguished_name=dn\nstring_mask=MASK:{mask}\nutf8=yes\nprompt=no\n[dn]\nO=Müller\nCN=bücher.example.com\n");
        openssl.write("names.cnf", config);
        openssl.run("req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout leaf.key -out leaf.csr -config names.cnf");
        let names = signed(&openssl, &mut harness, "sign/any").await;
        assert!(names.contains("CN=bücher.example.com") && names.contains("DNS:xn--bcher-kva.example.com"), "{mask}: {names}");
    }
}

#[tokio::test]
async fn names_that_certificates_must_not_have_are_rejected() {
    let openssl = OpenSsl::new();
    let mut harness = with_any_role().await;
    for (names, expected) in [("DNS:bücher.example.com", "hosts must be ASCII"), ("IP:::ffff:10.0.0.1", "write 10.0.0.1")] {
        openssl.run(&format!(
            "req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout leaf.key -out leaf.csr -subj /CN=a.b -addext subjectAltName={names}"
        ));
        for path in ["sign/any", "sign-verbatim", "root/sign-intermediate"] {
            let error = refused(&mut harness, path, json!({ "csr": openssl.read("leaf.csr") })).await;
            assert!(error.contains(expected), "{path}: {error}");
        }
    }
}

#[tokio::test]
async fn certificates_may_be_valid_until_the_end_of_the_year_9999() {
    let openssl = OpenSsl::new();
    let mut harness = mounted();
    let last = json!("9999-12-31T23:59:59Z");
    let root = write(&mut harness, "root/generate/internal", json!({ "common_name": "Root", "key_type": "ec", "not_after": last })).await;
    write(&mut harness, "roles/r", json!({ "allow_any_name": true, "key_type": "ec", "not_after": last })).await;
    for data in [json!({ "common_name": "a.b" }), json!({ "common_name": "a.b", "not_after": last })] {
        let issued = write(&mut harness, "issue/r", data).await;
        assert_eq!((&issued["expiration"], &root["expiration"]), (&json!(253_402_300_799_u64), &json!(253_402_300_799_u64)));
        openssl.write("leaf.pem", text(&issued, "certificate"));
        assert!(openssl.run("x509 -in leaf.pem -noout -enddate").contains("Dec 31 23:59:59 9999 GMT"));
    }
}

#[tokio::test]
async fn the_field_issuer_ref_selects_the_issuer_that_signs() {
    let openssl = OpenSsl::new();
    let mut harness = with_any_role().await;
    let second = json!({ "common_name": "Second", "issuer_name": "second", "key_type": "ec" });
    write(&mut harness, "root/rotate/internal", second).await;
    openssl.run("req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout leaf.key -out leaf.csr -subj /CN=a.b");
    let csr = openssl.read("leaf.csr");
    for (path, issuer) in [("root/sign-intermediate", "Second"), ("sign-verbatim", "Second"), ("issuer/second/sign-verbatim/any", "Second")]
    {
        let signed = write(&mut harness, path, json!({ "csr": csr, "common_name": "a.b", "ttl": "5m", "issuer_ref": "second" })).await;
        openssl.write("leaf.pem", text(&signed, "certificate"));
        assert_eq!(openssl.run("x509 -in leaf.pem -noout -issuer").trim(), format!("issuer=CN = {issuer}"), "{path}");
    }
    for path in ["sign/any", "sign-verbatim/any", "issuer/default/sign/any", "issuer/default/sign-verbatim"] {
        let error = refused(&mut harness, path, json!({ "csr": csr, "ttl": "5m", "issuer_ref": "second" })).await;
        assert!(error.contains("issuer_ref is not the issuer"), "{path}: {error}");
    }
}

#[tokio::test]
async fn other_names_in_a_request_are_checked_against_the_role() {
    let openssl = OpenSsl::new();
    let mut harness = with_any_role().await;
    for oid in ["1.2.3", "1.2.128", "1.2.4294967295"] {
        openssl.run(&format!(
            "req -new -newkey ed25519 -nodes -keyout leaf.key -out leaf.csr -subj /CN=a.b -addext subjectAltName=otherName:{oid};UTF8:me"
        ));
        let error = refused(&mut harness, "sign/any", json!({ "csr": openssl.read("leaf.csr") })).await;
        assert_eq!(error, format!("other SAN OID {oid} not allowed by this role"));
        let role = json!({ "allow_any_name": true, "key_type": "any", "allowed_other_sans": format!("{oid};utf8:m*") });
        write(&mut harness, "roles/other", role).await;
        for path in ["sign/other", "sign-verbatim"] {
            let names = signed(&openssl, &mut harness, path).await;
            assert!(names.contains(&format!("othername: {oid}::me")), "{path}: {names}");
        }
    }
    openssl.run("req -new -key leaf.key -out leaf.csr -subj /CN=a.b -addext subjectAltName=otherName:2.999.1;UTF8:me");
    assert!(refused(&mut harness, "sign/any", json!({ "csr": openssl.read("leaf.csr") })).await.contains("OID of an otherName"));
}
