//! External systems that both servers of a walk use.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rcgen::{KeyPair, SigningKey as _};
use serde_json::{Value, json};

use coffer_testkit::Postgres;
use coffer_testkit::slapd::Slapd;

pub struct Services {
    postgres: Option<Postgres>,
    slapd: Option<Slapd>,
    jwt_key: KeyPair,
}

impl Services {
    pub fn start(names: &[String]) -> Self {
        let is_used = |service| names.iter().any(|name| name == service);
        Self {
            postgres: is_used("postgres").then(Postgres::start).inspect(Postgres::create_manager),
            slapd: is_used("slapd").then(Slapd::start),
            jwt_key: KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap(),
        }
    }

    pub fn variables(&self) -> BTreeMap<String, String> {
        let mut variables = BTreeMap::from([("$jwt_key".to_owned(), self.jwt_key.public_key_pem())]);
        variables.extend(self.postgres.iter().map(|server| ("$postgres".to_owned(), format!("127.0.0.1:{}", server.port))));
        variables.extend(self.slapd.iter().map(|server| ("$slapd".to_owned(), format!("127.0.0.1:{}", server.port))));
        variables
    }

    /// Returns a JWT. The times in `claims` are seconds from now.
    pub fn sign(&self, mut claims: Value) -> String {
        for name in ["exp", "iat", "nbf"] {
            if let Some(offset) = claims[name].as_i64() {
                claims[name] = json!(jiff::Timestamp::now().as_second() + offset);
            }
        }
        let message = [json!({"alg": "EdDSA", "typ": "JWT"}), claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        format!("{message}.{}", URL_SAFE_NO_PAD.encode(self.jwt_key.sign(message.as_bytes()).unwrap()))
    }
}
