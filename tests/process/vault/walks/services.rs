//! External systems that both servers of a walk use.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::KeyPair;
use serde_json::{Value, json};

use super::provider::{self, Provider};
use crate::support::roles::TIMEOUT;
use coffer_testkit::cluster::Client;
use coffer_testkit::consul::Consul;
use coffer_testkit::freeradius::FreeRadius;
use coffer_testkit::kdc::{Kdc, SERVICE};
use coffer_testkit::kubernetes::Kubernetes;
use coffer_testkit::nomad::Nomad;
use coffer_testkit::rabbitmq::RabbitMq;
use coffer_testkit::slapd::Slapd;
use coffer_testkit::{Postgres, wait_for};

pub struct Services {
    pub variables: BTreeMap<String, String>,
    /// Each stops when it is dropped.
    servers: Vec<Box<dyn Any>>,
    kdc: Option<Kdc>,
    jwt_key: Arc<KeyPair>,
}

impl Services {
    pub fn start(names: &[String]) -> Self {
        let jwt_key = Arc::new(KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap());
        let variables = BTreeMap::from([("$jwt_key".to_owned(), jwt_key.public_key_pem())]);
        let mut services = Self { variables, servers: Vec::new(), kdc: None, jwt_key };
        for name in names {
            match name.as_str() {
                "consul" => services.add(name, Consul::start(), |server| server.port),
                "freeradius" => services.add(name, FreeRadius::start_lenient(), |server| server.port),
                "rabbitmq" => services.add(name, RabbitMq::start(), |server| server.port),
                "provider" => services.start_provider(),
                "slapd" => services.start_slapd(),
                "kerberos" => services.start_kerberos(),
                "kubernetes" => services.start_kubernetes(),
                "nomad" => services.start_nomad(),
                "postgres" => services.start_postgres(),
                _ => panic!("unknown service {name}"),
            }
        }
        services
    }

    fn add<S: Any>(&mut self, name: &str, server: S, port: fn(&S) -> u16) {
        self.variables.insert(format!("${name}"), format!("127.0.0.1:{}", port(&server)));
        self.variables.insert(format!("${name}_port"), port(&server).to_string());
        self.servers.push(Box::new(server));
    }

    fn start_kerberos(&mut self) {
        let kdc = self.kdc.insert(Kdc::start(&["alice", "alice/admin", "twin", "stranger"]));
        // Vault rejects the authorization data of MIT Kerberos.
        kdc.admin(&format!("modprinc +no_auth_data_required {SERVICE}"));
        self.variables.insert("$keytab".to_owned(), STANDARD.encode(kdc.new_service_key("aes256-cts-hmac-sha1-96")));
    }

    fn start_kubernetes(&mut self) {
        let server = Kubernetes::start();
        self.variables.insert("$kubernetes_ca".to_owned(), pem::encode(&pem::Pem::new("CERTIFICATE", server.certificate.clone())));
        self.add("kubernetes", server, |server| server.port);
    }

    fn start_nomad(&mut self) {
        self.add("nomad", Nomad::start(), |server| server.port);
        let client = Client::new(&self.variables["$nomad"]);
        let token = wait_for("Nomad has a token", TIMEOUT, || client.must("POST", "acl/bootstrap", "", &json!({})).ok()).unwrap();
        self.variables.insert("$nomad_token".to_owned(), token["SecretID"].as_str().unwrap().to_owned());
    }

    fn start_postgres(&mut self) {
        let server = Postgres::start();
        server.create_manager();
        self.add("postgres", server, |server| server.port);
    }

    fn start_provider(&mut self) {
        let server = Provider::start(Arc::clone(&self.jwt_key));
        self.add("provider", server, |server| server.port);
    }

    fn start_slapd(&mut self) {
        let server = Slapd::start();
        self.variables.insert("$slapd_tls".to_owned(), format!("127.0.0.1:{}", server.tls_port));
        self.variables.insert("$slapd_ca".to_owned(), server.certificate.clone());
        self.variables.insert("$slapd_client".to_owned(), server.client.0.clone());
        self.variables.insert("$slapd_client_key".to_owned(), server.client.1.clone());
        self.add("slapd", server, |server| server.port);
    }

    /// Returns the header `Authorization` with a new ticket of Kerberos.
    pub fn negotiate(&self, principal: &str) -> String {
        self.kdc.as_ref().expect("the walk has the service kerberos").authorization(&[principal])
    }

    /// Returns a JWT. The times in `claims` are seconds from now.
    pub fn sign(&self, claims: Value) -> String {
        provider::sign(&self.jwt_key, claims)
    }
}
