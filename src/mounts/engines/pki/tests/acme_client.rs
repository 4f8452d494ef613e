//! An ACME client, and the servers and resolvers for its challenges.

use std::sync::Arc;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use parking_lot::Mutex;
use simple_dns::rdata::{A, RData, TXT};
use simple_dns::{CLASS, Packet, ResourceRecord};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use x509_cert::der::Encode;
use x509_cert::der::asn1::{ObjectIdentifier, OctetString};
use x509_cert::ext::Extension;

use super::*;
use crate::pki::x509::algorithm::Algorithm;
use crate::pki::x509::alt_names::AltNames;
use crate::pki::x509::certificate::Template;
use crate::pki::x509::extensions::extension;
use crate::pki::x509::key_pair::KeyPair;
use crate::pki::x509::key_type::KeyType;
use crate::pki::x509::serial;
use crate::pki::x509::subject::Subject;
use coffer_crypto::entropy::SeededEntropy;
use coffer_crypto::mac::sha256;

pub(super) const MOUNT: &str = "https://ca.example/v1/pki";
/// Where the names of these tests are.
pub(super) const SERVER: &str = "10.0.0.5";
pub(super) const RESOLVER: &str = "10.0.0.53";

pub(super) fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

pub(super) struct Client {
    pub(super) key: EcdsaKeyPair,
    pub(super) directory: &'static str,
    /// The account's URL, once there is one.
    pub(super) kid: Option<String>,
    pub(super) nonce: String,
}

/// An answer, whose body is text if it is no JSON.
#[derive(Debug)]
pub(super) struct AcmeResponse {
    pub(super) status: u16,
    pub(super) location: String,
    pub(super) body: Value,
}

impl AcmeResponse {
    #[track_caller]
    pub(super) fn is(self, status: u16) -> Value {
        assert_eq!(self.status, status, "{self:?}");
        self.body
    }
    /// Returns the problem that it tells.
    #[track_caller]
    pub(super) fn problem(&self) -> &str {
        let sort = self.body["type"].as_str().unwrap_or_else(|| panic!("{self:?} is no problem"));
        sort.strip_prefix("urn:ietf:params:acme:error:").unwrap()
    }
}

impl Client {
    pub(super) async fn new(harness: &mut Harness, directory: &'static str) -> Self {
        harness.headers.insert("content-type".to_owned(), vec!["application/jose+json".to_owned()]);
        let key = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap();
        let reply = harness.call(Read, &format!("{directory}/new-nonce"), Value::Null).await.unwrap();
        assert_eq!(reply.status, Some(204));
        let nonce = reply.headers.into_iter().find(|(name, _)| *name == "replay-nonce").unwrap().1;
        Self { key, directory, kid: None, nonce }
    }

    /// With an account.
    pub(super) async fn with_account(harness: &mut Harness, directory: &'static str) -> Self {
        let mut client = Self::new(harness, directory).await;
        let created = client.ask(harness, "new-account", json!({ "contact": ["mailto:a@example.com"] })).await;
        client.kid = Some(created.location.clone());
        created.is(201);
        client
    }

    pub(super) fn jwk(&self) -> Value {
        let point = self.key.public_key().as_ref();
        json!({ "kty": "EC", "crv": "P-256", "x": encode(&point[1..33]), "y": encode(&point[33..]) })
    }

    fn thumbprint(&self) -> String {
        let point = self.key.public_key().as_ref();
        encode(sha256(format!(r#"{{"crv":"P-256","kty":"EC","x":"{}","y":"{}"}}"#, encode(&point[1..33]), encode(&point[33..])).as_bytes()))
    }

    /// Returns the key authorization for `token`.
    pub(super) fn key_authorization(&self, token: &Value) -> String {
        // As certbot does it.
        let token = encode(URL_SAFE_NO_PAD.decode(token.as_str().unwrap()).unwrap());
        format!("{token}.{}", self.thumbprint())
    }

    pub(super) fn signed(&self, header: &Value, payload: &str) -> Value {
        let (protected, payload) = (encode(header.to_string()), encode(payload));
        let signature = self.key.sign(&SystemRandom::new(), format!("{protected}.{payload}").as_bytes()).unwrap();
        json!({ "protected": protected, "payload": payload, "signature": encode(signature) })
    }

    pub(super) fn url(&self, what: &str) -> String {
        format!("{MOUNT}/{}/{what}", self.directory)
    }

    pub(super) fn header(&self, what: &str) -> Value {
        let mut header = json!({ "alg": "ES256", "nonce": self.nonce, "url": self.url(what) });
        match &self.kid {
            Some(kid) => header["kid"] = kid.as_str().into(),
            None => header["jwk"] = self.jwk(),
        }
        header
    }

    /// Sends what was signed, and keeps the next nonce.
    pub(super) async fn send(&mut self, harness: &mut Harness, what: &str, signed: Value) -> AcmeResponse {
        let reply = harness.call(Operation::Update, &format!("{}/{what}", self.directory), signed).await.unwrap();
        let header = |expected: &str| reply.headers.iter().find(|(name, _)| *name == expected).map(|(_, value)| value.clone());
        self.nonce = header("replay-nonce").unwrap();
        let Body::Raw(raw) = &reply.body else { panic!("{what}: it has a document of its own") };
        let body = serde_json::from_slice(&raw.bytes).unwrap_or_else(|_| String::from_utf8(raw.bytes.to_vec()).unwrap().into());
        AcmeResponse { status: reply.status.unwrap_or(200), location: header("location").unwrap_or_default(), body }
    }

    /// `Null` only asks to be shown something.
    pub(super) async fn ask(&mut self, harness: &mut Harness, what: &str, payload: Value) -> AcmeResponse {
        let payload = if payload.is_null() { String::new() } else { payload.to_string() };
        let signed = self.signed(&self.header(what), &payload);
        self.send(harness, what, signed).await
    }

    /// Sends a signed request to a URL from a response.
    pub(super) async fn follow(&mut self, harness: &mut Harness, url: &Value, payload: Value) -> AcmeResponse {
        let below = self.url("");
        let what = url.as_str().and_then(|url| url.strip_prefix(&below)).unwrap_or_else(|| panic!("{url} is not below {below}")).to_owned();
        self.ask(harness, &what, payload).await
    }
}

/// The key authorization that servers and resolvers return, which tests change.
pub(super) type ChallengeContent = Arc<Mutex<String>>;

/// Returns a server at [`SERVER`] and a resolver at [`RESOLVER`] that show the same key authorization.
pub(super) fn showing(harness: &Harness) -> ChallengeContent {
    let output = ChallengeContent::default();
    let copy = output.clone();
    harness.connector.listen(SERVER, 80, move |mut stream| {
        let body = copy.lock().clone();
        async move {
            let mut request = [0; 1024];
            let len = stream.read(&mut request).await.unwrap();
            let request = String::from_utf8_lossy(&request[..len]).into_owned();
            assert!(request.starts_with("GET /.well-known/acme-challenge/") && request.contains("\r\nhost: "), "{request}");
            let answer = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    });
    let copy = output.clone();
    harness.connector.listen(SERVER, 443, move |mut stream| {
        let certificate = certificate("a.example.com", &copy.lock());
        async move { stream.write_all(&certificate).await.unwrap() }
    });
    let copy = output.clone();
    harness.connector.listen(RESOLVER, 53, move |mut stream| {
        let digest = encode(sha256(copy.lock().as_bytes()));
        async move {
            let mut question = vec![0; usize::from(stream.read_u16().await.unwrap())];
            stream.read_exact(&mut question).await.unwrap();
            let answer = answer(&question, &digest);
            stream.write_u16(u16::try_from(answer.len()).unwrap()).await.unwrap();
            stream.write_all(&answer).await.unwrap();
        }
    });
    output
}

/// `digest` for challenges, and the address of [`SERVER`] for all other names.
fn answer(question: &[u8], digest: &str) -> Vec<u8> {
    let requested = Packet::parse(question).unwrap();
    let name = requested.questions[0].qname.clone();
    let data = match name.to_string().starts_with("_acme-challenge.") {
        true => RData::TXT(TXT::new().with_string(digest).unwrap()),
        false => RData::A(A { address: SERVER.parse::<std::net::Ipv4Addr>().unwrap().to_bits() }),
    };
    let mut packet = requested.clone().into_reply();
    packet.answers.push(ResourceRecord::new(name, CLASS::IN, 60, data));
    packet.build_bytes_vec().unwrap()
}

/// As RFC 8737 has it.
fn certificate(host: &str, key_authorization: &str) -> Vec<u8> {
    let key = KeyPair::generate(KeyType::Ed25519).unwrap();
    let name = Subject { common_name: host.to_owned(), ..Subject::default() }.name().unwrap();
    let digest = OctetString::new(sha256(key_authorization.as_bytes())).unwrap().to_der().unwrap();
    let names = AltNames { dns: vec![host.to_owned()], ..AltNames::default() };
    let output = Extension {
        extn_id: ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.1.31"),
        critical: true,
        extn_value: OctetString::new(digest).unwrap(),
    };
    let template = Template {
        serial: serial::generate(&SeededEntropy::new(1)).unwrap(),
        subject: name.clone(),
        key: key.public().unwrap(),
        not_before: 0,
        not_after: 9,
        extensions: vec![extension(false, &names.encoded().unwrap()).unwrap(), output],
    };
    let tbs = template.into_tbs(name, Algorithm::Ed25519).unwrap();
    Algorithm::Ed25519.append_signature(&tbs, &key.sign(Algorithm::Ed25519, &tbs).unwrap()).unwrap()
}
