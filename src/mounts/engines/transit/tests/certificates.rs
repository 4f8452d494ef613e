//! Certificate signing requests and certificate chains of keys, as OpenSSL reads them.

use super::*;
use coffer_sdk::openssl::OpenSsl;

#[tokio::test]
async fn a_key_gets_a_certificate_without_being_exported() {
    let openssl = OpenSsl::new();
    openssl.run("req -x509 -newkey ed25519 -nodes -keyout root.key -out root.pem -subj /CN=Root -days 2");
    openssl
        .run("req -new -newkey ed25519 -nodes -keyout any.key -out template.csr -subj /O=Mine/CN=signer -addext keyUsage=digitalSignature");
    for key_type in ["rsa-2048", "ecdsa-p256", "ecdsa-p384", "ecdsa-p521", "ed25519"] {
        let mut harness = Harness::new(&KIND, &[]);
        write(&mut harness, "keys/k", json!({ "type": key_type, "exportable": true, "allow_plaintext_backup": true })).await;
        let empty = write(&mut harness, "keys/k/csr", json!({})).await;
        assert_eq!((&empty["name"], &empty["type"]), (&json!("k"), &json!(key_type)));
        let signed = write(&mut harness, "keys/k/csr", json!({ "csr": openssl.read("template.csr") })).await;
        for (csr, subject) in [(&empty, ""), (&signed, "O = Mine, CN = signer")] {
            openssl.write("k.csr", csr["csr"].as_str().unwrap());
            let text = openssl.run("req -in k.csr -noout -verify -subject");
            assert_eq!(text.trim(), format!("subject={subject}"), "{key_type}");
        }
        openssl.run("x509 -req -in k.csr -CA root.pem -CAkey root.key -CAcreateserial -out k.pem -days 1");

        let chain = [openssl.read("k.pem"), openssl.read("root.pem")].concat();
        let set = write(&mut harness, "keys/k/set-certificate", json!({ "certificate_chain": chain })).await;
        assert_eq!((&set["certificate-chain"], set.get("certificate_chain")), (&json!(chain.trim_end()), None));
        write(&mut harness, "keys/k/rotate", json!({})).await;
        let backup = harness.data(Read, "backup/k", Value::Null).await;
        harness.call(Operation::Update, "restore/copy", backup).await.unwrap();
        for name in ["k", "copy"] {
            let keys = harness.data(Read, &format!("keys/{name}"), Value::Null).await["keys"].clone();
            assert_eq!((&keys["1"]["certificate_chain"], keys["2"].get("certificate_chain")), (&json!(chain.trim_end()), None));
        }
        let exported = harness.data(Read, "export/certificate-chain/k/1", Value::Null).await;
        assert_eq!(exported["keys"]["1"], chain.trim_end());
        let error = refused(&mut harness, "keys/k/set-certificate", json!({ "certificate_chain": chain })).await;
        assert!(error.contains("does not match the selected key version"), "{error}");
    }
}

#[tokio::test]
async fn invalid_keys_and_chains_are_rejected() {
    let openssl = OpenSsl::new();
    openssl.run("req -x509 -newkey ed25519 -nodes -keyout root.key -out root.pem -subj /CN=Root -days 2");
    openssl.run(
        "req -x509 -newkey ed25519 -nodes -keyout leaf.key -out leaf.pem -subj /CN=Leaf -days 2 -addext basicConstraints=critical,CA:FALSE",
    );
    let (root, leaf) = (openssl.read("root.pem"), openssl.read("leaf.pem"));
    let mut harness = Harness::new(&KIND, &[]);
    for (name, settings) in [
        ("aes", json!({})),
        ("derived", json!({ "type": "ed25519", "derived": true })),
        ("ec", json!({ "type": "ecdsa-p256" })),
        ("ed", json!({ "type": "ed25519" })),
    ] {
        write(&mut harness, &format!("keys/{name}"), settings).await;
    }
    let chain = |text: &str| json!({ "certificate_chain": text });
    for (path, data, expected) in [
        ("none/csr", json!({}), "key with provided name 'none' not found"),
        ("aes/csr", json!({}), "key type 'aes256-gcm96' does not support signing"),
        ("derived/csr", json!({}), "not supported for keys with derivation enabled"),
        ("ed/csr", json!({ "version": 2 }), "could not create the csr: no such key version"),
        ("ed/csr", json!({ "csr": "abc" }), "could not decode PEM CSR"),
        ("ed/csr", json!({ "csr": leaf }), "could not parse the provided CSR"),
        ("none/set-certificate", chain(&leaf), "key with provided name 'none' not found"),
        ("ed/set-certificate", chain(""), "did not contain any valid PEM"),
        ("ed/set-certificate", chain(&root), "first element is not a valid leaf certificate"),
        ("ed/set-certificate", chain(&[leaf.as_str(), &leaf].concat()), "last element is not a valid CA certificate"),
        ("ed/set-certificate", chain(&leaf.repeat(17)), "has 17 certificates, the limit is 16"),
        ("ed/set-certificate", json!({ "certificate_chain": leaf, "version": 9 }), "no such key version"),
        ("ed/set-certificate", chain(&leaf), "does not match the selected key version"),
        ("ec/set-certificate", chain(&leaf), "the key of the leaf certificate is not of type ecdsa-p256"),
    ] {
        let error = refused(&mut harness, &format!("keys/{path}"), data).await;
        assert!(error.contains(expected), "{path}: {error}");
    }
}
