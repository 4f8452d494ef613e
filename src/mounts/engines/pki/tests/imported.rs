//! Authorities that OpenSSL has created: the default issuer, key usages, and cross-signing.

use super::super::x509::certificate::ParsedCertificate;
use super::super::x509::pem;
use super::*;

const USAGE: &str = "keyUsage=keyCertSign,cRLSign";

/// Returns a certificate for the key `NAME.key`, which is created if it is missing. `issuer` has been certified before, or is `name`.
fn certify(openssl: &OpenSsl, name: &str, issuer: &str, extensions: &[&str]) -> String {
    if openssl.try_run(&format!("pkey -in {name}.key -noout")).is_err() {
        openssl.run(&format!("genpkey -algorithm ed25519 -out {name}.key"));
    }
    let signer = if name == issuer { String::new() } else { format!("-CA {issuer}.pem -CAkey {issuer}.key") };
    let extensions: String = extensions.iter().map(|extension| format!(" -addext {extension}")).collect();
    openssl.run(&format!("req -x509 -new -key {name}.key -subj /CN={name} -days 9 -out {name}.pem{extensions} {signer}"));
    openssl.read(&format!("{name}.pem"))
}

async fn with_role() -> Harness {
    let mut harness = mounted();
    write(&mut harness, "roles/r", json!({ "allow_any_name": true, "key_type": "ec", "ttl": "1h", "allowed_other_sans": "*" })).await;
    harness
}

/// Returns the warnings.
async fn import(harness: &mut Harness, parts: &[&str]) -> String {
    harness.call(Operation::Update, "issuers/import/bundle", json!({ "pem_bundle": parts.concat() })).await.unwrap().warnings.concat()
}

/// Returns the certificates in a text, each as `SUBJECT<ISSUER`.
fn names(text: &str) -> Vec<String> {
    let certificates = pem::blocks(text).unwrap_or_default().into_iter().filter_map(|(_, der)| ParsedCertificate::new(der).ok());
    certificates.map(|certificate| format!("{}<{}", certificate.subject(), certificate.issuer()).replace("CN=", "")).collect()
}

async fn default_issuer(harness: &mut Harness) -> String {
    names(&String::from_utf8(raw(harness, "ca/pem").await).unwrap()).concat()
}

#[tokio::test]
async fn the_first_issuer_with_a_key_becomes_the_default() {
    let openssl = OpenSsl::new();
    let (root, int) = (certify(&openssl, "root", "root", &[USAGE]), certify(&openssl, "int", "root", &[USAGE]));
    let key = openssl.read("int.key");
    for path in ["issuers/import/bundle", "keys/import"] {
        let mut harness = with_role().await;
        import(&mut harness, &[&root]).await;
        import(&mut harness, &[&int]).await;
        assert_eq!(default_issuer(&mut harness).await, "");
        write(&mut harness, path, json!({ "pem_bundle": key })).await;
        assert_eq!(default_issuer(&mut harness).await, "int<root", "{path}");
        write(&mut harness, "issue/r", json!({ "common_name": "a.b" })).await;
    }
    let mut harness = with_role().await;
    import(&mut harness, &[&root]).await;
    import(&mut harness, &[&int, &key]).await;
    assert_eq!(default_issuer(&mut harness).await, "int<root");

    write(&mut harness, "config/issuers", json!({ "default_follows_latest_issuer": true })).await;
    let [a, b, c, d] = ["a", "b", "c", "d"].map(|name| certify(&openssl, name, "root", &[USAGE]));
    import(&mut harness, &[&a]).await;
    assert!(import(&mut harness, &[&b, &c, &openssl.read("b.key"), &openssl.read("c.key")]).await.contains("check the default"));
    assert_eq!(default_issuer(&mut harness).await, "int<root");
    import(&mut harness, &[&d, &openssl.read("d.key")]).await;
    assert_eq!(default_issuer(&mut harness).await, "d<root");
}

#[tokio::test]
async fn an_issuer_signs_only_what_its_key_usage_permits() {
    let openssl = OpenSsl::new();
    let mut harness = with_role().await;
    let root = certify(&openssl, "root", "root", &["keyUsage=keyCertSign"]);
    assert!(import(&mut harness, &[&root, &openssl.read("root.key")]).await.contains("lacks cRLSign"));
    assert_eq!(write(&mut harness, "issuer/default", json!({})).await["usage"], "issuing-certificates,ocsp-signing,read-only");
    assert!(refused(&mut harness, "issuer/default", json!({ "usage": "crl-signing" })).await.contains("lacks cRLSign"));
    assert!(refused(&mut harness, "issuer/default/sign-revocation-list", json!({})).await.contains("requested usage crl-signing"));
    let revoke = async |harness: &mut Harness| {
        let issued = write(harness, "issue/r", json!({ "common_name": "a.b" })).await;
        harness.call(Operation::Update, "revoke", json!({ "serial_number": issued["serial_number"] })).await.unwrap().warnings.concat()
    };
    assert!(revoke(&mut harness).await.contains("No revocation list"));
    // Another certificate of the same authority signs its list.
    assert!(!import(&mut harness, &[&certify(&openssl, "root", "root", &[USAGE])]).await.contains("cRLSign"));
    assert_eq!(revoke(&mut harness).await, "");
    assert!(!raw(&mut harness, "crl").await.is_empty());

    let mut harness = with_role().await;
    import(&mut harness, &[&certify(&openssl, "root", "root", &["keyUsage=cRLSign"]), &openssl.read("root.key")]).await;
    assert!(refused(&mut harness, "issue/r", json!({ "common_name": "a.b" })).await.contains("lacks keyCertSign"));
}

#[tokio::test]
async fn a_chain_leads_to_each_root_of_a_cross_signed_authority() {
    let openssl = OpenSsl::new();
    let [old, new] = ["old", "new"].map(|name| certify(&openssl, name, name, &[USAGE]));
    let [by_old, by_new] = ["old", "new"].map(|root| certify(&openssl, "int", root, &[USAGE]));
    let mut harness = with_role().await;
    import(&mut harness, &[&certify(&openssl, "sub", "int", &[USAGE]), &openssl.read("sub.key")]).await;
    import(&mut harness, &[&by_old, &by_new, &old, &new]).await;
    let request = json!({ "common_name": "a.b", "format": "pem_bundle", "remove_roots_from_chain": true });
    let bundle = text(&write(&mut harness, "issue/r", request).await, "certificate");
    let mut chain = names(&bundle);
    chain[2..].sort();
    assert_eq!(chain, ["a.b<sub", "sub<int", "int<new", "int<old"]);
    let above = names(&String::from_utf8(raw(&mut harness, "ca_chain").await).unwrap());
    assert_eq!(above.len(), 5, "{above:?}");
    openssl.write("bundle.pem", &bundle);
    for root in ["old", "new"] {
        // OpenSSL tries only the first parent that it finds.
        let parent = if root == "old" { &by_old } else { &by_new };
        assert!(bundle.contains(parent.trim()));
        openssl.write("path.pem", format!("{}{parent}", openssl.read("sub.pem")));
        openssl.run(&format!("verify -CAfile {root}.pem -untrusted path.pem bundle.pem"));
    }

    openssl.run("req -new -key sub.key -subj /CN=below -out below.csr");
    let request = json!({ "csr": openssl.read("below.csr"), "format": "pem_bundle" });
    let bundle = text(&write(&mut harness, "root/sign-intermediate", request).await, "certificate");
    assert_eq!(names(&bundle), [vec!["below<sub".to_owned()], above].concat());
}

#[tokio::test]
async fn the_constraints_of_a_root_apply_to_each_path_to_it() {
    let openssl = OpenSsl::new();
    let root = certify(&openssl, "root", "root", &[USAGE, "nameConstraints=permitted;DNS:a.test"]);
    let [first, second] = [(); 2].map(|()| certify(&openssl, "int", "root", &[USAGE]));
    let mut harness = with_role().await;
    import(&mut harness, &[&root, &first, &second, &certify(&openssl, "sub", "int", &[USAGE]), &openssl.read("sub.key")]).await;
    for other_sans in ["", "1.2.3;utf8:me"] {
        write(&mut harness, "issue/r", json!({ "common_name": "a.test", "other_sans": other_sans })).await;
        let error = refused(&mut harness, "issue/r", json!({ "common_name": "b.test", "other_sans": other_sans })).await;
        assert!(error.contains("forbid b.test"), "{error}");
    }
    import(&mut harness, &[&certify(&openssl, "free", "free", &[USAGE]), &certify(&openssl, "int", "free", &[USAGE])]).await;
    write(&mut harness, "issue/r", json!({ "common_name": "b.test" })).await;
}
