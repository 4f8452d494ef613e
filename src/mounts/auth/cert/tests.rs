//! Tests with a store in memory. `tests/process/basic/cert.rs` uses real TLS handshakes.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CustomExtension, DnType, ExtendedKeyUsagePurpose, GeneralSubtree,
    IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, NameConstraints, RevokedCertParams, SanType, SerialNumber, date_time_ymd,
};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::KIND;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::harness::Harness;
use coffer_sdk::x509_v1::as_x509_v1;
use coffer_sdk::{Body, ClientConnection, EngineError, Grant, RenewalRequest, Reply};
use coffer_types::Ttl;

const UNKNOWN: &str = "invalid certificate or no client certificate supplied";
pub(super) const UNMET: &str = "no chain matching all constraints could be found for this login certificate";
const UNMET_ALONE: &str = "failed to match all constraints for this login certificate";

/// Certificate with its key, to issue others.
pub(super) struct Party {
    pub(super) pem: String,
    der: Bytes,
    pub(super) issuer: Issuer<'static, KeyPair>,
}

pub(super) fn params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.use_authority_key_identifier_extension = true;
    params
}

pub(super) fn authority(name: &str) -> CertificateParams {
    let mut params = params(name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

impl Party {
    pub(super) fn alone(params: CertificateParams) -> Self {
        let key = KeyPair::generate().unwrap();
        let created = params.self_signed(&key).unwrap();
        Self { pem: created.pem(), der: created.der().to_vec().into(), issuer: Issuer::new(params, key) }
    }

    pub(super) fn issue(&self, params: CertificateParams) -> Self {
        let key = KeyPair::generate().unwrap();
        let created = params.signed_by(&key, &self.issuer).unwrap();
        Self { pem: created.pem(), der: created.der().to_vec().into(), issuer: Issuer::new(params, key) }
    }

    /// Converts the certificate to X.509 version 1, signed by `signer` or by itself.
    fn into_version_1(mut self, signer: Option<&Self>) -> Self {
        self.der = as_x509_v1(&self.der, signer.unwrap_or(&self).issuer.key()).into();
        self.pem = pem::encode(&pem::Pem::new("CERTIFICATE", self.der.to_vec()));
        self
    }

    /// Signs a revocation list with this number, as PEM.
    fn revokes(&self, serials: &[u64], number: u64) -> String {
        let revoked = |serial: &u64| RevokedCertParams {
            serial_number: SerialNumber::from(*serial),
            revocation_time: date_time_ymd(2025, 12, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2025, 12, u8::try_from(number).unwrap()),
            next_update: date_time_ymd(2026, 2, 1),
            crl_number: SerialNumber::from(number),
            issuing_distribution_point: None,
            revoked_certs: serials.iter().map(revoked).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        list.signed_by(&self.issuer).unwrap().pem().unwrap()
    }
}

/// Configures a role `app` that trusts `certificate`.
pub(super) async fn trusting(certificate: &str, settings: Value) -> Harness {
    let mut harness = Harness::new(&KIND, &[]);
    let mut settings = settings;
    settings["certificate"] = certificate.into();
    harness.call(Update, "certs/app", settings).await.unwrap();
    harness
}

fn presenting(certificates: &[&Party]) -> ClientConnection {
    ClientConnection { certificates: certificates.iter().map(|party| party.der.clone()).collect(), ..ClientConnection::default() }
}

pub(super) async fn log_in(harness: &mut Harness, certificates: &[&Party], body: Value) -> Result<Grant, String> {
    harness.connection = presenting(certificates);
    match harness.call(Update, "login", body).await {
        Ok(Reply { body: Body::Login(grant), .. }) => Ok(*grant),
        Ok(other) => panic!("expected a grant, got {other:?}"),
        Err(error) => Err(error.to_string()),
    }
}

#[tokio::test]
async fn a_certificate_logs_in_if_the_role_trusts_it_or_its_issuer() {
    let root = Party::alone(authority("Root"));
    let between = root.issue(authority("Between"));
    let direct = root.issue(params("a"));
    let indirect = between.issue(params("a"));
    let alone = Party::alone(params("a"));
    let authority_alone = Party::alone(authority("a"));
    // Another root with the same name.
    let forged = Party::alone(authority("Root")).issue(params("a"));
    let with = |change: fn(&mut CertificateParams)| {
        let mut params = params("a");
        change(&mut params);
        root.issue(params)
    };
    let over = with(|params| params.not_after = date_time_ymd(2025, 1, 1));
    let early = with(|params| params.not_before = date_time_ymd(2027, 1, 1));
    let server = with(|params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]);
    let client = with(|params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth]);
    let anything = with(|params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::Any]);
    // Issued by a client, which is no authority.
    let by_client = direct.issue(params("b"));
    let over_alone = Party::alone({
        let mut params = params("a");
        params.not_after = date_time_ymd(2025, 1, 1);
        params
    });
    let over_root = Party::alone({
        let mut params = authority("Over");
        params.not_after = date_time_ymd(2025, 1, 1);
        params
    });
    let of_over_root = over_root.issue(params("a"));
    for (case, trusted, certificates, is_fine) in [
        ("issued by the authority", &root, &[&direct][..], true),
        ("for clients", &root, &[&client], true),
        ("for anything", &root, &[&anything], true),
        ("for servers", &root, &[&server], false),
        ("through another, which is presented", &root, &[&indirect, &between], true),
        ("through another, which is not", &root, &[&indirect], false),
        ("trusted is the other", &between, &[&indirect], true),
        ("nothing", &root, &[], false),
        ("vouched for by itself", &root, &[&alone], false),
        ("by an authority that only has the name", &root, &[&forged], false),
        ("expired", &root, &[&over], false),
        ("not valid yet", &root, &[&early], false),
        ("issued by a client", &root, &[&by_client, &direct], false),
        ("the certificate itself", &alone, &[&alone], true),
        ("an authority's itself", &authority_alone, &[&authority_alone], true),
        ("the certificate itself, expired", &over_alone, &[&over_alone], false),
        ("by an expired authority", &over_root, &[&of_over_root], false),
        ("by a client that is trusted alone", &direct, &[&by_client], false),
        ("by a client that is trusted alone, which is presented", &direct, &[&by_client, &direct], false),
    ] {
        let mut harness = trusting(&trusted.pem, json!({})).await;
        for body in [json!({}), json!({ "name": "APP" })] {
            let outcome = log_in(&mut harness, certificates, body).await.map(|grant| grant.alias);
            let expected = if is_fine { Ok("a".to_owned()) } else { Err(UNKNOWN.to_owned()) };
            assert_eq!(outcome, expected, "{case}");
        }
        assert_eq!(log_in(&mut harness, certificates, json!({ "name": "other" })).await.unwrap_err(), UNKNOWN, "{case}");
    }
}

/// RFC 5280, 6.1.4. Each authority on the path is presented by the client or trusted by the role.
#[tokio::test]
async fn authorities_issue_only_what_their_certificates_permit() {
    let changed = |name: &str, change: fn(&mut CertificateParams)| {
        let mut params = authority(name);
        change(&mut params);
        params
    };
    let unlimited = Party::alone(authority("Root"));
    let limited = Party::alone(changed("Root", |params| params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0))));
    for (case, root, between, is_accepted) in [
        ("no limit", &unlimited, authority("Between"), true),
        ("pathlen:0, with a sub-authority", &limited, authority("Between"), false),
        ("pathlen:0, self-issued after a change of keys", &limited, authority("Root"), true),
        ("a sub-authority without key usage", &unlimited, changed("Between", |params| params.key_usages = Vec::new()), true),
        (
            "a sub-authority that signs revocation lists only",
            &unlimited,
            changed("Between", |params| params.key_usages = vec![KeyUsagePurpose::CrlSign]),
            false,
        ),
        (
            "a sub-authority for servers",
            &unlimited,
            changed("Between", |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]),
            false,
        ),
    ] {
        let between = root.issue(between);
        let client = between.issue(params("a"));
        let mut harness = trusting(&root.pem, json!({})).await;
        assert_eq!(log_in(&mut harness, &[&client, &between], json!({})).await.is_ok(), is_accepted, "{case}");
    }
    let mut harness = trusting(&limited.pem, json!({})).await;
    log_in(&mut harness, &[&limited.issue(params("a"))], json!({})).await.unwrap();
    for (case, root) in [
        ("for servers", changed("Root", |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth])),
        ("for revocation lists", changed("Root", |params| params.key_usages = vec![KeyUsagePurpose::CrlSign])),
        (
            "with an unknown critical extension",
            changed("Root", |params| {
                let mut unknown = CustomExtension::from_oid_content(&[1, 2, 3, 4], vec![5, 0]);
                unknown.set_criticality(true);
                params.custom_extensions = vec![unknown];
            }),
        ),
    ] {
        let root = Party::alone(root);
        let mut harness = trusting(&root.pem, json!({})).await;
        let client = root.issue(params("a"));
        assert_eq!(log_in(&mut harness, &[&client], json!({})).await.unwrap_err(), UNKNOWN, "{case}");
        // Another authority of the same role is not affected.
        let both = [root.pem.as_str(), &unlimited.pem].concat();
        harness.call(Update, "certs/app", json!({ "certificate": both })).await.unwrap();
        log_in(&mut harness, &[&unlimited.issue(params("a"))], json!({})).await.unwrap();
    }
}

#[tokio::test]
async fn a_certificate_of_version_1_logs_in_if_an_authority_of_the_role_has_signed_it() {
    let (root, namesake) = (Party::alone(authority("Root")), Party::alone(authority("Root")));
    let between = root.issue(authority("Between"));
    let narrow = Party::alone({
        let mut params = authority("Narrow");
        let permitted_subtrees = vec![GeneralSubtree::DnsName("example.com".to_owned())];
        params.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
        params
    });
    let by = |issuer: &Party, change: fn(&mut CertificateParams)| {
        let mut params = params("a");
        change(&mut params);
        issuer.issue(params).into_version_1(Some(issuer))
    };
    let (alone, other) = (Party::alone(params("a")).into_version_1(None), Party::alone(params("a")).into_version_1(None));
    for (case, trusted, certificates, is_fine) in [
        ("signed by the authority", &root, &[&by(&root, |_| {})][..], true),
        ("by its namesake", &root, &[&by(&namesake, |_| {})], false),
        ("through another, which is presented", &root, &[&by(&between, |_| {}), &between], false),
        ("by one that may only name some", &narrow, &[&by(&narrow, |_| {})], false),
        ("expired", &root, &[&by(&root, |params| params.not_after = date_time_ymd(2025, 1, 1))], false),
        ("the certificate itself", &alone, &[&alone], true),
        ("another of the same name", &alone, &[&other], false),
    ] {
        let mut harness = trusting(&trusted.pem, json!({})).await;
        let outcome = log_in(&mut harness, certificates, json!({})).await.map(|grant| grant.alias);
        let expected = if is_fine { Ok("a".to_owned()) } else { Err(UNKNOWN.to_owned()) };
        assert_eq!(outcome, expected, "{case}");
    }
    let mut harness = trusting(&root.pem, json!({})).await;
    let revoked = by(&root, |params| params.serial_number = Some(SerialNumber::from(7)));
    log_in(&mut harness, &[&revoked], json!({})).await.unwrap();
    harness.call(Update, "crls/list", json!({ "crl": root.revokes(&[7], 1) })).await.unwrap();
    log_in(&mut harness, &[&revoked], json!({})).await.unwrap_err();
}

#[tokio::test]
async fn certificates_must_meet_the_roles_constraints() {
    let root = Party::alone(authority("Root"));
    let mut params = params("web.example.com");
    params.distinguished_name.push(DnType::OrganizationalUnitName, "ops");
    params.distinguished_name.push(DnType::OrganizationName, "Example");
    params.subject_alt_names = vec![
        SanType::DnsName("a.example.com".try_into().unwrap()),
        SanType::Rfc822Name("bob@example.com".try_into().unwrap()),
        SanType::URI("spiffe://example.com/web".try_into().unwrap()),
    ];
    params.custom_extensions = vec![
        CustomExtension::from_oid_content(&[1, 2, 3, 4], b"\x0c\x06prod-7".to_vec()),
        CustomExtension::from_oid_content(&[1, 2, 3, 5], vec![2, 1, 0x2a]),
    ];
    let client = root.issue(params);
    for (field, fine, invalid) in [
        ("allowed_names", "*.example.com", "*.example.org"),
        ("allowed_names", "x, bob@*", "spiffe://*"),
        ("allowed_common_names", "web.*", "a.example.com"),
        ("allowed_dns_sans", "a.example.com", "web.example.com"),
        ("allowed_email_sans", "*@example.com", "a.example.com"),
        ("allowed_uri_sans", "spiffe://example.com/*", "https://*"),
        ("allowed_organizations", "other,Exa*", "ops"),
        ("allowed_organizational_units", "dev,o*s", "dev"),
        ("required_extensions", "1.2.3.4:prod-*", "1.2.3.4:test-*"),
        ("required_extensions", "1.2.3.4:*,hex:1.2.3.5:02012A", "1.2.3.4:prod-*,1.2.3.6:*"),
        ("required_extensions", "1.2.3.5:", "hex:1.2.3.5:02*b"),
    ] {
        let mut harness = trusting(&root.pem, json!({ (field): fine })).await;
        assert!(log_in(&mut harness, &[&client], json!({})).await.is_ok(), "{field} {fine}");
        harness.call(Update, "certs/app", json!({ (field): invalid })).await.unwrap();
        assert_eq!(log_in(&mut harness, &[&client], json!({})).await.unwrap_err(), UNMET, "{field} {invalid}");
    }
    let mut alone = trusting(&client.pem, json!({ "allowed_names": "b" })).await;
    assert_eq!(log_in(&mut alone, &[&client], json!({})).await.unwrap_err(), UNMET_ALONE);
    // The first role whose constraints are met.
    for (name, pattern) in [("b", "no"), ("c", "web.*"), ("d", "web.*")] {
        let role = json!({ "certificate": root.pem, "allowed_names": pattern, "display_name": "Web", "token_policies": name });
        alone.call(Update, &format!("certs/{name}"), role).await.unwrap();
    }
    let result = json!({ "allowed_metadata_extensions": "1.2.3.4,1.2.3.9" });
    alone.call(Update, "certs/c", result).await.unwrap();
    let grant = log_in(&mut alone, &[&client], json!({})).await.unwrap();
    assert_eq!((grant.policies, grant.display_name.as_str(), grant.alias.as_str()), (vec!["c".to_owned()], "test-Web", "web.example.com"));
    assert_eq!((grant.metadata["cert_name"].as_str(), grant.metadata["1-2-3-4"].as_str()), ("c", "prod-7"));
    assert!(
        grant.metadata["authority_key_id"].contains(':') && grant.metadata["serial_number"].parse::<u128>().is_ok()
            || grant.metadata["serial_number"].len() > 30
    );
    assert!(grant.alias_metadata.is_empty() && !grant.metadata.contains_key("1-2-3-9"));
    alone.call(Update, "config", json!({ "enable_identity_alias_metadata": true })).await.unwrap();
    let grant = log_in(&mut alone, &[&client], json!({ "name": "d" })).await.unwrap();
    assert_eq!((grant.policies, &grant.alias_metadata), (vec!["d".to_owned()], &grant.metadata));
}

pub(super) fn numbered(name: &str, serial: u64) -> CertificateParams {
    let mut params = params(name);
    params.serial_number = Some(SerialNumber::from(serial));
    params
}

#[tokio::test]
async fn revoked_certificates_cannot_log_in() {
    let (root, other) = (Party::alone(authority("Root")), Party::alone(authority("Other")));
    let mut params = authority("Between");
    params.serial_number = Some(SerialNumber::from(7_u64));
    let between = root.issue(params);
    let (good, bad, below) = (root.issue(numbered("a", 1)), root.issue(numbered("a", 2)), between.issue(numbered("a", 1)));
    let mut harness = trusting(&[root.pem.as_str(), &other.pem].concat(), json!({})).await;
    assert!(log_in(&mut harness, &[&bad], json!({})).await.is_ok());
    harness.call(Update, "crls/root", json!({ "crl": root.revokes(&[2, 7], 1) })).await.unwrap();
    // Serial numbers belong to an issuer.
    harness.call(Update, "crls/other", json!({ "crl": other.revokes(&[1], 1) })).await.unwrap();
    for (certificates, is_fine) in [(&[&good][..], true), (&[&bad], false), (&[&below, &between], false)] {
        assert_eq!(log_in(&mut harness, certificates, json!({})).await.err(), (!is_fine).then(|| UNMET.to_owned()));
    }
    let read = harness.data(Read, "crls/root", Value::Null).await;
    assert_eq!(read, json!({ "cdp": null, "serials": { "2": {}, "7": {} } }));
    harness.call(Delete, "crls/root", Value::Null).await.unwrap();
    assert!(log_in(&mut harness, &[&bad], json!({})).await.is_ok());
    assert_eq!(harness.data(List, "crls", Value::Null).await, json!({ "keys": ["other"] }));
    // A certificate that a role names can be revoked as well.
    let mut alone = trusting(&bad.pem, json!({})).await;
    alone.call(Update, "crls/root", json!({ "crl": root.revokes(&[2], 1) })).await.unwrap();
    assert_eq!(log_in(&mut alone, &[&bad], json!({})).await.unwrap_err(), UNMET);
}

#[tokio::test]
async fn a_fetched_list_replaces_only_an_older_one_of_the_same_issuer() {
    let (root, forger) = (Party::alone(authority("Root")), Party::alone(authority("Root")));
    let bad = root.issue(numbered("a", 2));
    let mut harness = trusting(&root.pem, json!({})).await;
    let served = Arc::new(Mutex::new(String::new()));
    let response = served.clone();
    harness.connector.listen("pki.example", 80, move |mut stream| {
        let body = response.lock().clone();
        async move {
            let _ = stream.read(&mut [0; 1024]).await;
            let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", body.len());
            let _ = stream.write_all([head, body].concat().as_bytes()).await;
        }
    });
    let serve = |list: String| *served.lock() = list;
    let url = json!({ "url": "http://pki.example/crl" });
    serve(forger.revokes(&[], 1));
    let refused = harness.call(Update, "crls/root", url.clone()).await.unwrap_err().to_string();
    assert!(refused.contains("not signed by CN=Root"), "{refused}");
    serve(root.revokes(&[], 2));
    harness.call(Update, "crls/root", url).await.unwrap();
    assert_eq!(harness.data(Read, "crls/root", Value::Null).await["cdp"]["valid_until"], "2026-02-01T00:00:00.000Z");
    assert_eq!(harness.run_due_external_tasks().await.unwrap(), 0, "it is new");
    for (list, is_revoked) in [
        (root.revokes(&[2], 3), true),
        (root.revokes(&[], 1), true),
        (forger.revokes(&[], 4), true),
        ("none".to_owned(), true),
        (root.revokes(&[], 4), false),
    ] {
        serve(list);
        harness.now = harness.now.plus(Ttl(3600));
        assert_eq!(harness.run_due_external_tasks().await.unwrap(), 1);
        assert_eq!(log_in(&mut harness, &[&bad], json!({})).await.is_err(), is_revoked);
    }
    // Unreachable: the stored list stays in use.
    harness.connector.close("pki.example", 80);
    harness.now = harness.now.plus(Ttl(3600));
    assert_eq!(harness.run_due_external_tasks().await.unwrap(), 1);
    assert_eq!(harness.run_due_external_tasks().await.unwrap(), 0);
    harness.now = harness.now.plus(Ttl(300));
    assert_eq!(harness.run_due_external_tasks().await.unwrap(), 1);
    assert!(log_in(&mut harness, &[&bad], json!({})).await.is_ok());
}

#[tokio::test]
async fn a_renewal_requires_the_certificate_of_the_login() {
    let root = Party::alone(authority("Root"));
    let with_key_id = |serial| {
        let mut params = numbered("a", serial);
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_identifier_method = rcgen::KeyIdMethod::PreSpecified(vec![7; 20]);
        root.issue(params)
    };
    let (own, same_name, same_key_id) = (with_key_id(1), root.issue(numbered("a", 2)), with_key_id(3));
    let mut harness = trusting(&root.pem, json!({ "token_policies": "p", "token_ttl": "1h" })).await;
    let grant = log_in(&mut harness, &[&own], json!({})).await.unwrap();
    let renew = |harness: &Harness, certificates: &[&Party]| {
        let connection = presenting(certificates);
        let holder = RenewalRequest {
            meta: &grant.metadata,
            internal: &grant.internal,
            policies: &grant.policies,
            connection: &connection,
            now: harness.now,
        };
        harness.check_renewal(&holder).map(|grant| grant.unwrap().ttl).map_err(|error| error.to_string())
    };
    const OTHER: &str = "client identity during renewal not matching client identity used during login";
    harness.call(Update, "certs/app", json!({ "token_ttl": "2h" })).await.unwrap();
    assert_eq!(renew(&harness, &[&own]), Ok(Ttl(7200)));
    assert_eq!(renew(&harness, &[&same_name]), Err(OTHER.to_owned()));
    assert_eq!(renew(&harness, &[&same_key_id]), Err(OTHER.to_owned()));
    assert_eq!(renew(&harness, &[]), Err(UNKNOWN.to_owned()));
    harness.call(Update, "crls/root", json!({ "crl": root.revokes(&[1], 1) })).await.unwrap();
    assert_eq!(renew(&harness, &[&own]), Err(UNMET.to_owned()));
    harness.call(Update, "config", json!({ "disable_binding": true })).await.unwrap();
    assert_eq!(renew(&harness, &[]), Ok(Ttl(7200)));
    harness.call(Update, "certs/app", json!({ "token_policies": "q" })).await.unwrap();
    assert!(renew(&harness, &[]).unwrap_err().contains("policies"));
    harness.call(Delete, "certs/app", Value::Null).await.unwrap();
    assert!(renew(&harness, &[]).unwrap_err().contains("deleted"));
}

#[tokio::test]
async fn a_token_without_the_key_of_its_login_is_renewed_by_its_metadata() {
    let root = Party::alone(authority("Root"));
    let (own, other) = (root.issue(numbered("a", 1)), root.issue(numbered("a", 2)));
    let mut harness = trusting(&root.pem, json!({})).await;
    let grant = log_in(&mut harness, &[&own], json!({})).await.unwrap();
    let is_renewed = |certificate| {
        let holder = RenewalRequest {
            meta: &grant.metadata,
            internal: &serde_json::Map::new(),
            policies: &grant.policies,
            connection: &presenting(&[certificate]),
            now: harness.now,
        };
        harness.check_renewal(&holder).is_ok()
    };
    assert!(is_renewed(&own) && !is_renewed(&other));
}

#[tokio::test]
async fn roles_can_be_read_and_deleted() {
    let (root, other) = (Party::alone(authority("Root")), Party::alone(authority("Other")));
    let mut harness = trusting(&root.pem, json!({ "period": 60, "lease": 30, "ocsp_servers_override": "http://a" })).await;
    let read = harness.data(Read, "certs/APP", Value::Null).await;
    for (field, expected) in [
        ("certificate", json!(root.pem)),
        ("display_name", json!("app")),
        ("allowed_names", Value::Null),
        ("ocsp_enabled", json!(false)),
        ("ocsp_servers_override", json!(["http://a"])),
        ("period", json!(60)),
        ("token_period", json!(60)),
        ("ttl", json!(30)),
        ("token_ttl", json!(30)),
    ] {
        assert_eq!(read[field], expected, "{field}");
    }
    let client = root.issue(params("a"));
    harness.call(Update, "certs/app", json!({ "certificate": other.pem })).await.unwrap();
    assert_eq!(log_in(&mut harness, &[&client], json!({})).await.unwrap_err(), UNKNOWN);
    harness.call(Delete, "certs/app", Value::Null).await.unwrap();
    assert_eq!(harness.rows(), 0);
}

#[tokio::test]
async fn invalid_input_is_refused_with_the_reason() {
    let root = Party::alone(authority("Root"));
    let mut server = params("a");
    server.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let mut harness = trusting(&root.pem, json!({ "token_bound_cidrs": "10.0.0.0/8" })).await;
    let rows = harness.rows();
    for (path, body, part) in [
        ("certs/b", json!({}), "failed to parse certificate"),
        ("certs/b", json!({ "certificate": "x" }), "failed to parse certificate"),
        ("certs/b", json!({ "certificate": root.pem.replace("MII", "MIX") }), "failed to parse certificate"),
        ("certs/b", json!({ "certificate": "x".repeat(300_000) }), "more than 262144 bytes"),
        ("certs/b", json!({ "certificate": Party::alone(server).pem }), "nonCA certificates should have TLS client authentication"),
        ("certs/-b", json!({ "certificate": root.pem }), "invalid name"),
        ("certs/app", json!({ "required_extensions": "1.2.3" }), "must be OID:GLOB"),
        ("certs/app", json!({ "required_extensions": "hex:1..3:a" }), "must be OID:GLOB"),
        ("certs/app", json!({ "ocsp_ca_certificates": "x" }), "ocsp_ca_certificates: failed to parse"),
        ("certs/app", json!({ "ocsp_servers_override": "a,b,c,d,e" }), "the limit is 4 servers"),
        ("certs/app", json!({ "token_policies": "root" }), "cannot create root tokens"),
        ("crls/a", json!({}), "one of 'crl' or 'url' must be provided"),
        ("crls/a", json!({ "crl": "x" }), "failed to parse CRL"),
        ("crls/a", json!({ "crl": root.pem }), "failed to parse CRL"),
        ("crls/a", json!({ "url": "" }), "empty CRL url"),
        ("crls/a", json!({ "url": "x" }), "error fetching CRL"),
        ("crls/a", json!({ "url": "http://nobody/" }), "nobody:80: connection refused"),
        ("config", json!({ "ocsp_cache_size": 1 }), "invalid cache size, must be >= 2 and <= 100000"),
    ] {
        let error = harness.call(Update, path, body).await.unwrap_err().to_string();
        assert!(error.contains(part), "{path}: {error}");
    }
    assert_eq!(harness.rows(), rows);
    assert_eq!(harness.call(Read, "crls/a", Value::Null).await.unwrap_err().to_string(), "no such CRL a");
    harness.connection = presenting(&[&root.issue(params("a"))]);
    let from_elsewhere = harness.call(Update, "login", json!({})).await;
    assert!(matches!(from_elsewhere, Err(EngineError::Denied)));
}
