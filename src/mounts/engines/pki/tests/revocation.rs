//! Revocation: lists, OCSP, and requests between clusters.

use super::super::revocation_queue;
use super::*;
use coffer_sdk::base64;
use coffer_types::Timestamp;

/// Verifies `leaf.pem` with the current revocation list.
async fn is_good(openssl: &OpenSsl, harness: &mut Harness) -> bool {
    openssl.write("list.pem", raw(harness, "crl/pem").await);
    openssl.run("crl -in list.pem -noout -CAfile root.pem");
    let verified = openssl.try_run("verify -crl_check -CAfile root.pem -CRLfile list.pem leaf.pem");
    assert!(verified.as_ref().err().is_none_or(|error| error.contains("certificate revoked")), "{verified:?}");
    verified.is_ok()
}

#[tokio::test]
async fn revocation_lists_have_the_revoked_certificates() {
    let openssl = OpenSsl::new();
    for key_type in ["rsa", "ec", "ed25519"] {
        let (mut harness, root) = with_root(key_type).await;
        openssl.write("root.pem", &root);
        write(&mut harness, "roles/r", ANY()).await;
        let issued = write(&mut harness, "issue/r", json!({ "common_name": "a.b" })).await;
        openssl.write("leaf.pem", text(&issued, "certificate"));
        assert!(is_good(&openssl, &mut harness).await);
        let serial = text(&issued, "serial_number");
        let revoked = write(&mut harness, "revoke", json!({ "serial_number": serial.replace(':', "-") })).await;
        assert_eq!(revoked["state"], "revoked");
        assert!(!is_good(&openssl, &mut harness).await, "{key_type}");
        let now = harness.now;
        harness.now = now.plus(Ttl(60));
        assert_eq!(write(&mut harness, "revoke", json!({ "certificate": issued["certificate"] })).await, revoked, "it is revoked once");
        let output = harness.data(Read, &format!("cert/{serial}"), Value::Null).await;
        assert_eq!((&output["revocation_time"], &output["certificate"]), (&revoked["revocation_time"], &issued["certificate"]));
        assert!(output["issuer_id"].is_string());
        assert_eq!(harness.data(List, "certs/revoked", Value::Null).await, json!({ "keys": [serial] }));
    }
}

/// Opens the mount again, as after a restart or a failover: what was in memory is lost.
fn restart(harness: &mut Harness) {
    harness.engine = (KIND.open)(harness.mount.clone());
}

/// Returns the number of `list.pem`, as OpenSSL prints it.
fn number(openssl: &OpenSsl) -> String {
    openssl.run("crl -in list.pem -noout -crlnumber -lastupdate")
}

#[tokio::test]
async fn a_delta_list_extends_the_complete_list_from_before_a_restart() {
    let openssl = OpenSsl::new();
    let (mut harness, root) = with_root("ec").await;
    let start = Timestamp(harness.now.0 - 600_000);
    openssl.write("root.pem", &root);
    write(&mut harness, "config/urls", json!({ "delta_crl_distribution_points": "http://ca.example/delta" })).await;
    write(&mut harness, "roles/r", ANY()).await;
    let issued = write(&mut harness, "issue/r", json!({ "common_name": "a.b" })).await;
    openssl.write("leaf.pem", text(&issued, "certificate"));
    let settings = json!({ "auto_rebuild": true, "enable_delta": true, "unified_crl": true });
    write(&mut harness, "config/crl", settings).await;
    for prefix in ["", "unified-"] {
        harness.now = start;
        openssl.write("list.pem", raw(&mut harness, &format!("{prefix}crl/pem")).await);
    }
    let before = number(&openssl);
    harness.now = start.plus(Ttl(300));
    write(&mut harness, "revoke", json!({ "serial_number": issued["serial_number"] })).await;
    restart(&mut harness);
    for prefix in ["", "unified-"] {
        harness.now = start.plus(Ttl(400));
        openssl.write("delta.pem", raw(&mut harness, &format!("{prefix}crl/delta/pem")).await);
        openssl.write("both.pem", [openssl.read("list.pem"), openssl.read("delta.pem")].join("\n"));
        let verified = openssl.try_run("verify -crl_check -use_deltas -CAfile root.pem -CRLfile both.pem leaf.pem");
        assert!(verified.as_ref().is_err_and(|error| error.contains("certificate revoked")), "{prefix}: {verified:?}");
        // The complete list is the same one, signed again: clients that cache it have missed nothing.
        openssl.write("list.pem", raw(&mut harness, &format!("{prefix}crl/pem")).await);
        assert_eq!(number(&openssl), before);
        openssl.run("verify -crl_check -CAfile root.pem -CRLfile list.pem leaf.pem");
    }
    // The next complete list has a higher number, also if the clock of the new active node is behind.
    harness.data(Read, "crl/rotate", Value::Null).await;
    harness.now = Timestamp(start.0 - 1000);
    openssl.write("list.pem", raw(&mut harness, "crl/pem").await);
    let hex = |text: &str| u64::from_str_radix(text.split_once("0x").unwrap().1.lines().next().unwrap(), 16).unwrap();
    assert_eq!(hex(&number(&openssl)), hex(&before) + 1);
    assert!(openssl.run("crl -in list.pem -noout -text").contains("Serial Number"));
}

#[tokio::test]
async fn publishing_a_revocation_list_takes_one_write() {
    let (mut harness, _) = with_root("ec").await;
    write(&mut harness, "config/crl", json!({ "auto_rebuild": true, "enable_delta": true })).await;
    for (path, writes) in [("crl", true), ("crl", false), ("crl/delta", false), ("cert/crl", false), ("issuer/default/crl/pem", false)] {
        let (txn, _) = harness.run(Read, path, Value::Null).await.unwrap();
        assert_eq!(!txn.is_read_only(), writes, "{path}");
        assert!(!txn.writes(Scope::Shared) && harness.commit(txn));
    }
}

#[tokio::test]
async fn lists_of_several_clusters_are_combined_into_one() {
    let openssl = OpenSsl::new();
    let (mut harness, root) = with_root("ec").await;
    openssl.write("root.pem", &root);
    write(&mut harness, "roles/r", ANY()).await;
    let mut lists = Vec::new();
    for _ in 0..2 {
        let issued = write(&mut harness, "issue/r", json!({ "common_name": "a.b" })).await;
        write(&mut harness, "revoke", json!({ "serial_number": issued["serial_number"] })).await;
        lists.push(String::from_utf8(raw(&mut harness, "crl/pem").await).unwrap());
    }
    let resign = "issuer/default/resign-crls";
    let combined = write(&mut harness, resign, json!({ "crls": lists, "crl_number": 5, "next_update": "1h" })).await;
    openssl.write("list.pem", text(&combined, "crl"));
    openssl.run("crl -in list.pem -noout -CAfile root.pem");
    let printed = openssl.run("crl -in list.pem -noout -text");
    assert_eq!((printed.matches("Serial Number").count(), printed.contains("Delta CRL")), (2, false), "{printed}");
    assert!(number(&openssl).starts_with("crlNumber=0x05\n"));
    let delta = write(&mut harness, resign, json!({ "crls": lists[..1], "delta_crl_base_number": 3, "format": "der" })).await;
    openssl.write("list.der", base64::decode(&text(&delta, "crl")).unwrap());
    assert!(openssl.run("crl -inform der -in list.der -noout -text").contains("Delta CRL Indicator"));
    let (mut other, _) = with_root("ec").await;
    let foreign = String::from_utf8(raw(&mut other, "crl/pem").await).unwrap();
    for (data, expected) in [
        (json!({ "crls": [&lists[0], &foreign] }), "CRL index: 1 was not signed by requested issuer"),
        (json!({ "crls": [&lists[0], "abc"] }), "failed decoding crl 1"),
        (json!({ "crl_number": -1 }), "crl_number parameter must be 0 or greater"),
        (json!({ "next_update": "-1h" }), "next_update parameter must be greater than 0"),
        (json!({ "format": "x" }), "unknown format value of x"),
    ] {
        let error = refused(&mut harness, resign, data).await;
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn a_list_is_signed_with_the_entries_of_the_request() {
    let openssl = OpenSsl::new();
    let (mut harness, root) = with_root("ec").await;
    openssl.write("root.pem", &root);
    let sign = "issuer/default/sign-revocation-list";
    let reason = json!([{ "id": "2.5.29.21", "value": "CgEB" }]);
    let at = "2024-05-06T07:08:09Z";
    let entries = json!([
        { "serial_number": "1a-2b-3c", "revocation_time": at },
        { "serial_number": "1a:2b", "revocation_time": at, "extensions": reason },
        { "serial_number": "1b", "revocation_time": 1_600_000_000, "extensions": null },
        { "serial_number": "1c", "revocation_time": "1700000000" },
    ]);
    for entries in [entries.clone(), entries.to_string().into()] {
        let signed = write(&mut harness, sign, json!({ "revoked_certs": entries, "crl_number": 9 })).await;
        openssl.write("list.pem", text(&signed, "crl"));
        openssl.run("crl -in list.pem -noout -CAfile root.pem");
        let printed = openssl.run("crl -in list.pem -noout -text");
        for part in [
            "Serial Number: 1A2B3C",
            "Serial Number: 1A2B\n",
            "May  6 07:08:09 2024 GMT",
            "Sep 13 12:26:40 2020",
            "Nov 14 22:13:20 2023",
            "Key Compromise",
        ] {
            assert!(printed.contains(part), "{part}: {printed}");
        }
    }
    for (data, expected) in [
        (json!({ "revoked_certs": [{ "serial_number": "1a" }] }), "missing field `revocation_time`"),
        (
            json!({ "revoked_certs": [{ "serial_number": "xy", "revocation_time": at }] }),
            "entry 0 of revoked_certs is invalid: serial_number",
        ),
        (json!({ "revoked_certs": [{ "serial_number": "1a", "revocation_time": "x" }] }), "revocation_time \"x\" is not"),
        (json!({ "revoked_certs": "x" }), "revoked_certs must be a list"),
        (json!({ "extensions": [{ "id": "2.5.29.20", "value": "CgEB" }] }), "is set by the engine"),
    ] {
        let error = refused(&mut harness, sign, data).await;
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn an_unchanged_list_is_not_sent_again() {
    let (mut harness, _) = with_root("ec").await;
    let requested = async |harness: &mut Harness| harness.call(Read, "crl", Value::Null).await.unwrap();
    harness.now = Timestamp(1_800_000_000_200);
    assert_eq!(requested(&mut harness).await.headers, [], "it may change within this second");
    harness.now = harness.now.plus(Ttl(5));
    let [(name, date)] = <[_; 1]>::try_from(requested(&mut harness).await.headers).unwrap();
    assert_eq!((name, date.as_str()), ("last-modified", "Fri, 15 Jan 2027 08:00:01 GMT"));
    harness.headers.insert("if-modified-since".to_owned(), vec![date]);
    let again = requested(&mut harness).await;
    assert!(again.status == Some(304) && matches!(again.body, Body::Raw(raw) if raw.bytes.is_empty()));
    harness.call(Read, "crl/rotate", Value::Null).await.unwrap();
    assert_eq!(requested(&mut harness).await.status, None);
}

#[tokio::test]
async fn revocation_lists_are_rebuilt_before_they_expire() {
    let openssl = OpenSsl::new();
    let (mut harness, _) = with_root("ec").await;
    let start = harness.now;
    let first = raw(&mut harness, "crl").await;
    harness.now = start.plus(Ttl(3600));
    assert_eq!(raw(&mut harness, "crl").await, first);
    harness.now = start.plus(Ttl(36 * 3600));
    assert_ne!(raw(&mut harness, "crl").await, first);
    assert!(!raw(&mut harness, "crl/delta").await.is_empty(), "a signed list, also without enable_delta");

    harness.now = start;
    write(&mut harness, "roles/r", ANY()).await;
    write(&mut harness, "config/crl", json!({ "auto_rebuild": true, "enable_delta": true })).await;
    let complete = raw(&mut harness, "crl").await;
    harness.now = start.plus(Ttl(100));
    let issued = write(&mut harness, "issue/r", json!({ "common_name": "a.b" })).await;
    write(&mut harness, "revoke", json!({ "serial_number": issued["serial_number"] })).await;
    assert_eq!(raw(&mut harness, "crl").await, complete, "it has its own time");
    openssl.write("delta.pem", raw(&mut harness, "crl/delta/pem").await);
    let message = openssl.run("crl -in delta.pem -noout -text");
    let serial = text(&issued, "serial_number").replace(':', "").to_uppercase();
    assert!(message.contains("Delta CRL Indicator: critical") && message.contains(&serial), "{message}");
    harness.data(Read, "crl/rotate", Value::Null).await;
    openssl.write("list.der", raw(&mut harness, "crl").await);
    assert!(openssl.run("crl -inform der -in list.der -noout -text").contains(&serial));

    for (data, expected) in [
        (json!({ "expiry": "x" }), "given expiry could not be decoded"),
        (json!({ "expiry": "1s" }), "the minimum is 1m"),
        (json!({ "auto_rebuild_grace_period": "100h" }), "grace period (100h) must be strictly shorter than CRL expiry (72h)"),
        (json!({ "auto_rebuild": false }), "Delta CRLs cannot be enabled when auto rebuilding is disabled"),
        (json!({ "delta_rebuild_interval": "72h" }), "delta rebuild window (72h)"),
        (json!({ "unified_crl_on_existing_paths": true }), "if unified_crl is disabled"),
    ] {
        let message = refused(&mut harness, "config/crl", data).await;
        assert!(message.contains(expected), "{message}");
    }
}

#[tokio::test]
async fn a_cluster_revokes_its_certificates_for_other_clusters() {
    let (mut harness, _) = with_root("ec").await;
    write(&mut harness, "roles/r", ANY()).await;
    let issued = [
        write(&mut harness, "issue/r", json!({ "common_name": "a.b" })).await,
        write(&mut harness, "issue/r", json!({ "common_name": "a.b" })).await,
    ];
    let unknown = json!({ "serial_number": "01:02" });
    assert_eq!(refused(&mut harness, "revoke", unknown.clone()).await, "certificate with serial 01:02 not found.");
    write(&mut harness, "config/crl", json!({ "cross_cluster_revocation": true })).await;
    assert_eq!(write(&mut harness, "revoke", unknown).await, json!({ "state": "pending" }));
    // The clock of the second primary is behind that of the first.
    for (issued, minutes) in issued.iter().zip([0, 30]) {
        let (mut txn, at) = (harness.begin(), Timestamp(harness.now.0 - minutes * 60_000));
        revocation_queue::ask(&mut txn.storage(&harness.mount.id, harness.mount.scope, KIND.local), &text(issued, "serial_number"), at);
        assert!(harness.commit(txn));
        harness.run_periodic(true).unwrap();
        let output = harness.data(Read, &format!("cert/{}", text(issued, "serial_number")), Value::Null).await;
        assert_eq!(output["revocation_time"], harness.now.secs());
    }
    let queue = harness.data(List, "certs/revocation-queue", Value::Null).await;
    assert_eq!((queue["keys"].as_array().unwrap().len(), &queue["keys"][0]), (3, &json!("01:02")));
    assert_eq!(queue["key_info"]["01:02"]["requested"], harness.now.rfc3339());
    harness.now = harness.now.plus(Ttl(47 * 3600));
    for (hours, forgotten) in [(0, 0), (2, 3)] {
        harness.now = harness.now.plus(Ttl(hours * 3600));
        harness.call(Operation::Update, "tidy", json!({ "tidy_revocation_queue": true })).await.unwrap();
        harness.run_periodic(false).unwrap();
        let status = harness.data(Read, "tidy-status", Value::Null).await;
        assert_eq!((&status["state"], &status["revocation_queue_deleted_count"]), (&json!("Finished"), &json!(forgotten)));
    }
}

#[tokio::test]
async fn a_full_list_postpones_requests_of_other_clusters_and_not_the_tidy() {
    let (mut harness, _) = with_root("ec").await;
    write(&mut harness, "roles/r", ANY()).await;
    write(&mut harness, "config/crl", json!({ "max_crl_entries": 1 })).await;
    let mut serials = Vec::new();
    for _ in 0..2 {
        serials.push(text(&write(&mut harness, "issue/r", json!({ "common_name": "a.b" })).await, "serial_number"));
    }
    let mut txn = harness.begin();
    for (serial, hours) in [(serials[0].as_str(), 5), (serials[1].as_str(), 4), ("01:02", 0)] {
        let at = Timestamp(harness.now.0 - hours * 3_600_000);
        revocation_queue::ask(&mut txn.storage(&harness.mount.id, harness.mount.scope, KIND.local), serial, at);
    }
    assert!(harness.commit(txn));
    harness.call(Operation::Update, "tidy", json!({ "tidy_revoked_certs": true })).await.unwrap();
    for limit in [1, 2] {
        write(&mut harness, "config/crl", json!({ "max_crl_entries": limit })).await;
        harness.run_periodic(true).unwrap();
        assert_eq!(harness.data(List, "certs/revoked", Value::Null).await["keys"].as_array().unwrap().len(), limit);
        assert_eq!(harness.data(Read, "tidy-status", Value::Null).await["state"], "Finished");
    }
}

#[tokio::test]
async fn a_key_owner_can_revoke_and_roots_cannot_be_revoked() {
    let (mut harness, root) = with_root("ec").await;
    write(&mut harness, "roles/r", json!({ "allow_any_name": true, "key_type": "ec", "no_store": true })).await;
    let issued = write(&mut harness, "issue/r", json!({ "common_name": "a.b" })).await;
    let other = write(&mut harness, "issue/r", json!({ "common_name": "a.b" })).await;
    let with = |key: &Value| json!({ "certificate": issued["certificate"], "private_key": key });
    let message = refused(&mut harness, "revoke-with-key", with(&other["private_key"])).await;
    assert_eq!(message, "provided private key does not match certificate's public key");
    assert!(refused(&mut harness, "revoke-with-key", with(&Value::Null)).await.starts_with("Must have private key"));
    let by_serial = json!({ "serial_number": issued["serial_number"] });
    assert!(refused(&mut harness, "revoke", by_serial.clone()).await.contains("not found"), "it was not kept");
    write(&mut harness, "revoke-with-key", with(&issued["private_key"])).await;
    assert_eq!(write(&mut harness, "revoke", by_serial).await["state"], "revoked");
    assert!(refused(&mut harness, "revoke", json!({ "certificate": root })).await.contains("to its own CRL is not allowed"));
    let (_, foreign) = with_root("ec").await;
    assert!(refused(&mut harness, "revoke", json!({ "certificate": foreign })).await.contains("not issued by an issuer of this mount"));
    assert!(refused(&mut harness, "revoke", json!({})).await.contains("must be provided"));
    assert!(refused(&mut harness, "revoke", json!({ "serial_number": "x" })).await.contains("not a valid serial number"));
    harness.now = harness.now.plus(Ttl(2 * 3600));
    let late = harness.call(Operation::Update, "revoke", json!({ "certificate": other["certificate"] })).await.unwrap();
    assert!(late.warnings[0].contains("already expired"));
}

#[tokio::test]
async fn a_revoked_issuer_cannot_issue_and_is_on_its_parents_list() {
    let openssl = OpenSsl::new();
    let (mut harness, root) = with_root("ec").await;
    let request = write(&mut harness, "intermediate/generate/internal", json!({ "common_name": "Below", "key_type": "ec" })).await;
    let signed = write(&mut harness, "root/sign-intermediate", json!({ "csr": request["csr"], "common_name": "Below" })).await;
    let imported = write(&mut harness, "intermediate/set-signed", json!({ "certificate": signed["certificate"] })).await;
    let id = imported["imported_issuers"][0].as_str().unwrap().to_owned();
    openssl.write("root.pem", &root);
    openssl.write("leaf.pem", text(&signed, "certificate"));
    assert!(is_good(&openssl, &mut harness).await);
    let revoked = write(&mut harness, &format!("issuer/{id}/revoke"), json!({})).await;
    assert_eq!((&revoked["revoked"], &revoked["usage"]), (&json!(true), &json!("crl-signing,ocsp-signing,read-only")));
    assert!(!is_good(&openssl, &mut harness).await);
    write(&mut harness, "roles/r", ANY()).await;
    assert!(refused(&mut harness, &format!("issuer/{id}/issue/r"), json!({ "common_name": "a.b" })).await.contains("requested usage"));
    let back = harness.call(Patch, &format!("issuer/{id}"), json!({ "usage": "issuing-certificates" })).await.unwrap_err();
    assert!(back.to_string().contains("that was revoked"));
}

#[tokio::test]
async fn a_certificate_is_revoked_with_its_lease() {
    let (mut harness, _) = with_root("ec").await;
    write(&mut harness, "roles/r", json!({ "allow_any_name": true, "key_type": "ec", "generate_lease": true })).await;
    let reply = harness.call(Operation::Update, "issue/r", json!({ "common_name": "a.b", "ttl": "2h" })).await.unwrap();
    let Body::Leased(issued, lease) = reply.body else { panic!("it has a lease") };
    assert_eq!((lease.ttl, lease.renewable), (Ttl(2 * 3600), false));
    harness.revoke(&lease).await.unwrap();
    assert_eq!(harness.data(List, "certs/revoked", Value::Null).await["keys"][0], issued["serial_number"]);
    let Body::Leased(_, lease) = harness.call(Operation::Update, "issue/r", json!({ "common_name": "a.b" })).await.unwrap().body else {
        panic!("it has a lease")
    };
    harness.now = harness.now.plus(lease.ttl);
    harness.revoke(&lease).await.unwrap();
    assert_eq!(harness.data(List, "certs/revoked", Value::Null).await["keys"].as_array().unwrap().len(), 1, "it has ended by itself");
}

#[tokio::test]
async fn the_status_of_one_certificate_can_be_read() {
    let openssl = OpenSsl::new();
    for key_type in ["rsa", "ec", "ed25519"] {
        let (mut harness, root) = with_root(key_type).await;
        openssl.write("root.pem", &root);
        write(&mut harness, "roles/r", ANY()).await;
        let issued = write(&mut harness, "issue/r", json!({ "common_name": "a.b" })).await;
        openssl.write("leaf.pem", text(&issued, "certificate"));
        for (hash, expected) in [("sha1", "leaf.pem: good"), ("sha256", "leaf.pem: revoked")] {
            openssl.run(&format!("ocsp -{hash} -issuer root.pem -cert leaf.pem -reqout request.der"));
            let request = base64::encode(&openssl.read_bytes("request.der"));
            let in_path = request.replace('/', "_").replace('+', "-").replace('=', "");
            let Body::Raw(response) = harness.call(Operation::Update, "ocsp", json!({ "request": request })).await.unwrap().body else {
                panic!("it has no envelope")
            };
            assert_eq!(response.content_type, "application/ocsp-response");
            for response in [response.bytes.to_vec(), raw(&mut harness, &format!("ocsp/{in_path}")).await] {
                openssl.write("answer.der", response);
                let check = format!(
                    "ocsp -no_nonce -{hash} -respin answer.der -reqin request.der -issuer root.pem -cert leaf.pem -CAfile root.pem"
                );
                let message = openssl.run(&check);
                assert!(message.contains(expected), "{key_type} {message}");
            }
            write(&mut harness, "revoke", json!({ "serial_number": issued["serial_number"] })).await;
        }
        for (expiry, has_next_update) in [("0", false), ("1h", true)] {
            write(&mut harness, "config/crl", json!({ "ocsp_expiry": expiry })).await;
            let request = base64::encode(&openssl.read_bytes("request.der")).replace('/', "_").replace('+', "-");
            openssl.write("answer.der", raw(&mut harness, &format!("ocsp/{request}")).await);
            assert_eq!(openssl.run("ocsp -respin answer.der -resp_text -noverify").contains("Next Update"), has_next_update);
        }
        // An answer without a signature: to nonsense, to what another issuer knows, and where it is switched off.
        for (request, status) in [("AAAA", 1), ("", 1)] {
            let Body::Raw(response) = harness.call(Operation::Update, "ocsp", json!({ "request": request })).await.unwrap().body else {
                panic!("it has no envelope")
            };
            assert_eq!(response.bytes.as_ref(), [0x30, 3, 0x0a, 1, status]);
        }
        let request = base64::encode(&openssl.read_bytes("request.der")).replace('/', "_").replace('+', "-");
        let (mut other, _) = with_root("ec").await;
        assert_eq!(raw(&mut other, &format!("ocsp/{request}")).await, [0x30, 3, 0x0a, 1, 6]);
        write(&mut harness, "config/crl", json!({ "ocsp_disable": true })).await;
        assert_eq!(raw(&mut harness, &format!("ocsp/{request}")).await, [0x30, 3, 0x0a, 1, 6]);
    }
}

#[tokio::test]
async fn max_crl_entries_counts_revocations_from_before_the_limit_and_not_tidied_ones() {
    async fn revoke_new(harness: &mut Harness) -> bool {
        let issued = write(harness, "issue/r", json!({ "common_name": "a.b", "ttl": "1m" })).await;
        harness.call(Operation::Update, "revoke", json!({ "serial_number": issued["serial_number"] })).await.is_ok()
    }
    let (mut harness, _) = with_root("ec").await;
    write(&mut harness, "roles/r", ANY()).await;
    for (limit, expected) in [(2, &[true, true, false][..]), (-1, &[true]), (4, &[true, false])] {
        write(&mut harness, "config/crl", json!({ "max_crl_entries": limit })).await;
        for expected in expected {
            assert_eq!(revoke_new(&mut harness).await, *expected, "{limit}");
        }
    }
    harness.now = harness.now.plus(Ttl(120));
    harness.call(Operation::Update, "tidy", json!({ "tidy_revoked_certs": true, "safety_buffer": 1 })).await.unwrap();
    harness.run_periodic(false).unwrap();
    assert!(revoke_new(&mut harness).await);
}

#[tokio::test]
async fn a_root_signs_lists_like_its_certificate_but_ocsp_responses_without_pss() {
    let openssl = OpenSsl::new();
    let mut harness = mounted();
    let root = json!({ "common_name": "Root", "use_pss": true, "signature_bits": 384 });
    openssl.write("root.pem", text(&write(&mut harness, "root/generate/internal", root).await, "certificate"));
    assert_eq!(harness.data(Read, "issuer/default", Value::Null).await["revocation_signature_algorithm"], "SHA384WithRSAPSS");
    openssl.write("list.pem", raw(&mut harness, "crl/pem").await);
    assert!(openssl.run("crl -in list.pem -noout -text -CAfile root.pem").contains("rsassaPss"));
    openssl.run("ocsp -issuer root.pem -serial 1 -reqout request.der");
    let request = json!({ "request": base64::encode(&openssl.read_bytes("request.der")) });
    let Body::Raw(response) = harness.call(Operation::Update, "ocsp", request).await.unwrap().body else { panic!("no DER") };
    openssl.write("response.der", response.bytes);
    assert!(openssl.run("ocsp -respin response.der -resp_text -noverify").contains("sha384WithRSAEncryption"));
}
