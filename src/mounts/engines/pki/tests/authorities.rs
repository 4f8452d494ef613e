//! Roots, intermediates, and authorities that come from elsewhere.

use super::*;

/// Signs a request with `root`, and returns the certificate.
async fn certified(root: &mut Harness, csr: &str, more: Value) -> Value {
    let mut requested = json!({ "csr": csr, "common_name": "Intermediate", "ttl": "9h" });
    requested.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    write(root, "root/sign-intermediate", requested).await
}

#[tokio::test]
async fn an_intermediate_issues_certificates_that_its_root_validates() {
    let openssl = OpenSsl::new();
    let (mut root, root_pem) = with_root("ec").await;
    let mut below = mounted();
    let request = write(&mut below, "intermediate/generate/internal", json!({ "common_name": "Intermediate", "key_type": "ec" })).await;
    let csr = text(&request, "csr");
    openssl.write("int.csr", &csr);
    openssl.run("req -in int.csr -noout -verify");
    let signed = certified(&mut root, &csr, json!({ "max_path_length": 0, "permitted_dns_domains": "example.com" })).await;
    assert_eq!(signed["ca_chain"], json!([signed["certificate"], root_pem]));
    let both = format!("{}\n{root_pem}", text(&signed, "certificate"));
    let imported = write(&mut below, "intermediate/set-signed", json!({ "certificate": both })).await;
    let ids = imported["imported_issuers"].as_array().unwrap();
    assert_eq!(imported["mapping"], json!({ (ids[0].as_str().unwrap()): request["key_id"], (ids[1].as_str().unwrap()): "" }));
    assert_eq!(below.data(Read, "config/issuers", Value::Null).await["default"], ids[0], "the one that can sign");
    let again = write(&mut below, "intermediate/set-signed", json!({ "certificate": both })).await;
    assert_eq!((&again["existing_issuers"], &again["imported_issuers"]), (&imported["imported_issuers"], &Value::Null));

    write(&mut below, "roles/r", ANY()).await;
    let issued = write(&mut below, "issue/r", json!({ "common_name": "a.example.com" })).await;
    assert_eq!(issued["ca_chain"], signed["ca_chain"]);
    openssl.write("root.pem", &root_pem);
    openssl.write("int.pem", text(&signed, "certificate"));
    openssl.write("leaf.pem", text(&issued, "certificate"));
    openssl.run("verify -x509_strict -CAfile root.pem -untrusted int.pem leaf.pem");
    let message = refused(&mut below, "issue/r", json!({ "common_name": "a.example.org" })).await;
    assert!(message.contains("name constraints"), "{message}");
    let constraints = openssl.run("x509 -in int.pem -noout -ext nameConstraints");
    assert!(constraints.contains("Permitted:") && constraints.contains("DNS:example.com"), "{constraints}");
    let message = refused(&mut below, "root/sign-intermediate", json!({ "csr": csr, "common_name": "x" })).await;
    assert!(message.contains("max path length of zero"), "{message}");
}

#[tokio::test]
async fn a_new_root_is_cross_signed_by_the_old_one() {
    let openssl = OpenSsl::new();
    let (mut harness, old) = with_root("ec").await;
    let requested = json!({ "common_name": "New", "key_type": "ed25519", "ttl": "9h" });
    let new = write(&mut harness, "root/rotate/internal", requested).await;
    write(&mut harness, "roles/r", ANY()).await;
    assert_eq!(write(&mut harness, "issue/r", json!({ "common_name": "a.b" })).await["issuing_ca"], old);
    let crossed = write(&mut harness, "root/sign-self-issued", json!({ "certificate": new["certificate"] })).await;
    write(&mut harness, "root/replace", json!({})).await;
    let issued = write(&mut harness, "issue/r", json!({ "common_name": "a.b" })).await;
    assert_eq!(issued["issuing_ca"], new["certificate"]);
    openssl.write("old.pem", &old);
    openssl.write("cross.pem", text(&crossed, "certificate"));
    openssl.write("leaf.pem", text(&issued, "certificate"));
    openssl.run("verify -x509_strict -CAfile old.pem -untrusted cross.pem leaf.pem");
    // It is known here by another certificate for the same key, under which it has a way up to the old root.
    let imported = write(&mut harness, "issuers/import/cert", json!({ "certificate": crossed["certificate"] })).await;
    let id = imported["imported_issuers"][0].as_str().unwrap().to_owned();
    let chain = harness.data(Read, &format!("issuer/{id}"), Value::Null).await["ca_chain"].clone();
    assert_eq!(chain, json!([format!("{}\n", text(&crossed, "certificate")), format!("{old}\n")]));
    write(&mut harness, &format!("issuer/{id}/issue/r"), json!({ "common_name": "a.b" })).await;
}

#[tokio::test]
async fn external_authorities_are_imported_with_their_keys() {
    let openssl = OpenSsl::new();
    for (key, label) in
        [("rsa -pkeyopt rsa_keygen_bits:2048", "rsa"), ("ec -pkeyopt ec_paramgen_curve:P-384", "ec"), ("ed25519", "ed25519")]
    {
        openssl.run(&format!("genpkey -algorithm {key} -out own.key"));
        openssl.run("req -x509 -new -key own.key -subj /CN=Own -days 9 -out own.pem -addext keyUsage=critical,keyCertSign,cRLSign");
        let (certificate, mut private) = (openssl.read("own.pem"), openssl.read("own.key"));
        if label != "ed25519" {
            openssl.run(&format!("{label} -in own.key -out old.key {}", if label == "rsa" { "-traditional" } else { "" }));
            private = openssl.read("old.key");
        }
        let mut harness = mounted();
        let message = refused(&mut harness, "issuers/import/cert", json!({ "pem_bundle": format!("{certificate}{private}") })).await;
        assert!(message.contains("private keys found in the PEM bundle but not allowed by the path"), "{message}");
        // First the certificate, then its key: they find each other.
        write(&mut harness, "issuers/import/cert", json!({ "pem_bundle": certificate })).await;
        write(&mut harness, "roles/r", ANY()).await;
        assert!(refused(&mut harness, "issue/r", json!({ "common_name": "a.b" })).await.contains("no default issuer"));
        write(&mut harness, "config/ca", json!({ "pem_bundle": private })).await;
        let issued = write(&mut harness, "issue/r", json!({ "common_name": "a.b" })).await;
        openssl.write("leaf.pem", text(&issued, "certificate"));
        openssl.run("verify -CAfile own.pem leaf.pem");
        assert_eq!(harness.data(List, "keys", Value::Null).await["keys"].as_array().unwrap().len(), 1);
    }
    let mut harness = mounted();
    for (data, expected) in [
        (json!({}), "'pem_bundle' and 'certificate' parameters were empty"),
        (json!({ "pem_bundle": "/tmp/a.pem" }), "perhaps a path was passed to the API"),
        (json!({ "pem_bundle": "x".repeat(100) }), "invalid PEM data"),
        (json!({ "pem_bundle": "x", "certificate": "y" }), "both provided"),
        (json!({ "pem_bundle": openssl.read("leaf.pem") }), "Refusing to import non-CA certificate"),
    ] {
        let message = refused(&mut harness, "issuers/import/bundle", data).await;
        assert!(message.contains(expected), "{message}");
    }
}

#[tokio::test]
async fn issuers_and_keys_can_be_named_and_deleted() {
    let mut harness = mounted();
    assert!(raw(&mut harness, "ca").await.is_empty() && raw(&mut harness, "crl/pem").await.is_empty());
    assert!(refused(&mut harness, "root/generate/internal", json!({ "issuer_name": "default" })).await.contains("reserved keyword"));
    let requested = json!({ "common_name": "Root", "key_type": "ec", "issuer_name": "one", "key_name": "key-one" });
    let root = write(&mut harness, "root/generate/exported", requested.clone()).await;
    assert!(text(&root, "private_key").contains("EC PRIVATE KEY"));
    assert_eq!(refused(&mut harness, "root/generate/internal", requested).await, "issuer name already in use");
    let same_key = json!({ "key_type": "ec", "key_name": "key-one" });
    assert_eq!(refused(&mut harness, "root/generate/internal", same_key).await, "key name already in use");
    let again = json!({ "common_name": "Root", "key_ref": "key-one", "issuer_name": "two" });
    let again = write(&mut harness, "issuers/generate/root/existing", again).await;
    assert_eq!(again["key_id"], root["key_id"]);
    let infos = harness.data(List, "issuers", Value::Null).await["key_info"].clone();
    assert_eq!(infos[text(&root, "issuer_id")]["is_default"], true);
    assert_eq!(infos[text(&again, "issuer_id")]["issuer_name"], "two");

    write(&mut harness, "roles/r", ANY()).await;
    harness.data(Patch, "issuer/one", json!({ "usage": "crl-signing", "issuer_name": "first" })).await;
    let message = refused(&mut harness, "issuer/first/issue/r", json!({ "common_name": "a.b" })).await;
    assert!(message.contains("but only had usage crl-signing,read-only"), "{message}");
    write(&mut harness, "issuer/two/issue/r", json!({ "common_name": "a.b" })).await;
    assert!(refused(&mut harness, "issuer/one/issue/r", json!({ "common_name": "a.b" })).await.contains("for reference: one"));

    let message = harness.call(Delete, "key/key-one", Value::Null).await.unwrap_err().to_string();
    assert!(message.starts_with("Failed to Delete Key.  Key in Use by Issuer: "), "{message}");
    for name in ["first", "two"] {
        harness.call(Delete, &format!("issuer/{name}"), Value::Null).await.unwrap();
    }
    harness.call(Delete, "key/key-one", Value::Null).await.unwrap();
    assert!(refused(&mut harness, "issue/r", json!({ "common_name": "a.b" })).await.contains("no default issuer currently configured"));
    // The role, the two defaults, and the certificates, of which one has ended up in two rows.
    assert_eq!(harness.rows(), 1 + 2 + 2 + 2);
}

#[tokio::test]
async fn url_templates_use_the_address_of_the_issuing_cluster() {
    let openssl = OpenSsl::new();
    let (mut harness, _) = with_root("ec").await;
    write(&mut harness, "roles/r", ANY()).await;
    let invalid = refused(&mut harness, "config/urls", json!({ "ocsp_servers": "here" })).await;
    assert_eq!(invalid, "invalid URL found in Authority Information Access (AIA) parameter ocsp_servers: here");
    let template = json!({ "issuing_certificates": "{{cluster_aia_path}}/issuer/{{issuer_id}}/der", "enable_templating": true });
    write(&mut harness, "config/urls", template).await;
    assert!(refused(&mut harness, "issue/r", json!({ "common_name": "a.b" })).await.contains("(aia_path)"));
    write(&mut harness, "config/cluster", json!({ "aia_path": "http://cdn/pki" })).await;
    let issued = write(&mut harness, "issue/r", json!({ "common_name": "a.b" })).await;
    openssl.write("leaf.pem", text(&issued, "certificate"));
    let id = text(&harness.data(Read, "config/issuers", Value::Null).await, "default");
    assert!(openssl.run("x509 -in leaf.pem -noout -text").contains(&format!("CA Issuers - URI:http://cdn/pki/issuer/{id}/der")));
}
