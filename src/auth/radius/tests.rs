//! Tests with a real FreeRADIUS server.

use std::fs;
use std::net::UdpSocket;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::KIND;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, ClientConnection, EngineError, Grant, RenewalRequest};

/// The server answers the user `old` without Message-Authenticator, as servers before 2024 do.
const CONFIG: &str = r#"
prefix = /usr
libdir = /usr/lib/freeradius
logdir = .
run_dir = .
proxy_requests = no
security {
    reject_delay = 0
}
client test {
    ipaddr = 127.0.0.1
    secret = s3cret
    require_message_authenticator = yes
}
modules {
    pap {
    }
    files {
        filename = ./users
    }
}
server default {
    listen {
        type = auth
        ipaddr = 127.0.0.1
        port = PORT
    }
    authorize {
        if (NAS-Identifier != "coffer" || NAS-Port != 7) {
            update control {
                Auth-Type := Reject
            }
        }
        files
        pap
    }
    authenticate {
        Auth-Type PAP {
            pap
        }
    }
    post-auth {
        if (User-Name != "old") {
            update reply {
                Message-Authenticator := 0x00
            }
        }
        Post-Auth-Type REJECT {
            update reply {
                Message-Authenticator := 0x00
            }
        }
    }
}
"#;
const USERS: &str = "ann Cleartext-Password := \"a password of more than 16 bytes: ä\"\nAnn Cleartext-Password := \"typed\"\nold Cleartext-Password := \"pw\"\n";

struct FreeRadius {
    server: Child,
    port: u16,
    _folder: TempDir,
}

impl FreeRadius {
    /// Starts a server.
    fn start() -> Self {
        let [program] = coffer_testkit::require_programs("freeradius", ["freeradius"]);
        let folder = tempfile::tempdir().unwrap();
        let port = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        fs::write(folder.path().join("radiusd.conf"), CONFIG.replace("PORT", &port.to_string())).unwrap();
        fs::write(folder.path().join("users"), USERS).unwrap();
        let log = fs::File::create(folder.path().join("log")).unwrap();
        let mut server = Command::new(program);
        server.current_dir(folder.path()).args(["-f", "-l", "stdout", "-d", ".", "-D", "/usr/share/freeradius"]).stdin(Stdio::null());
        let mut started = Self { server: server.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap(), port, _folder: folder };
        let deadline = Instant::now() + Duration::from_secs(30);
        loop {
            let log = fs::read_to_string(started._folder.path().join("log")).unwrap();
            if log.contains("Ready to process requests") {
                return started;
            }
            assert!(Instant::now() < deadline && started.server.try_wait().unwrap().is_none(), "FreeRADIUS does not start: {log}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for FreeRadius {
    fn drop(&mut self) {
        let _ = self.server.kill();
        let _ = self.server.wait();
    }
}

async fn configured() -> (Harness, FreeRadius) {
    let server = FreeRadius::start();
    let mut harness = Harness::new(&KIND, &[]);
    harness.connector.name("radius.example", "127.0.0.1");
    let config = json!({
        "host": "radius.example", "port": server.port, "secret": "s3cret", "nas_identifier": "coffer", "nas_port": 7, "read_timeout": 1,
        "unregistered_user_policies": "guest", "token_policies": "all",
    });
    harness.call(Update, "config", config).await.unwrap();
    (harness, server)
}

async fn log_in(harness: &mut Harness, username: &str, password: &str) -> Result<Box<Grant>, EngineError> {
    match harness.call(Update, &format!("login/{username}"), json!({ "password": password })).await?.body {
        Body::Login(grant) => Ok(grant),
        other => panic!("expected a login, got {other:?}"),
    }
}

#[tokio::test]
async fn users_log_in_with_the_passwords_of_the_server() {
    let (mut harness, server) = configured().await;
    let password = "a password of more than 16 bytes: ä";
    let grant = log_in(&mut harness, "Ann", "typed").await.unwrap();
    assert_eq!((grant.alias.as_str(), grant.policies.as_slice()), ("ann", ["all".to_owned(), "guest".to_owned()].as_slice()));
    harness.call(Update, "users/ann", json!({ "policies": "ops" })).await.unwrap();
    let grant = log_in(&mut harness, "ann", password).await.unwrap();
    assert_eq!(grant.policies, ["all", "ops"]);

    let body = json!({ "username": "Ann", "password": "typed" });
    assert!(matches!(harness.call(Update, "login", body).await.unwrap().body, Body::Login(grant) if grant.alias == "ann"));

    let wrong = log_in(&mut harness, "ann", "wrong").await.unwrap_err();
    assert!(matches!(wrong, EngineError::BadLogin { is_known: true, .. }), "{wrong}");
    assert!(matches!(log_in(&mut harness, "eve", "wrong").await, Err(EngineError::BadLogin { is_known: false, .. })));
    for (username, password, part) in
        [("ann", "", "missing password"), ("ann", &"a".repeat(129), "RADIUS allows"), ("a  b", "a", "invalid username")]
    {
        let error = log_in(&mut harness, username, password).await.unwrap_err().to_string();
        assert!(error.contains(part), "{error}");
    }

    // The response for this user could be forged.
    let error = log_in(&mut harness, "old", "pw").await.unwrap_err();
    assert!(matches!(&error, EngineError::Unavailable(text) if text.contains("has responded without Message-Authenticator")), "{error}");
    harness.call(Update, "config", json!({ "require_message_authenticator": false })).await.unwrap();
    assert!(log_in(&mut harness, "old", "pw").await.is_ok());

    // A renewal needs the same policies, not the server.
    drop(server);
    assert!(matches!(log_in(&mut harness, "ann", password).await, Err(EngineError::Unavailable(_))));
    let holder = RenewalRequest {
        meta: &grant.metadata,
        internal: &grant.internal,
        policies: &grant.policies,
        connection: &ClientConnection::default(),
        now: harness.now,
    };
    assert!(harness.check_renewal(&holder).is_ok());
    harness.call(Delete, "users/ann", Value::Null).await.unwrap();
    assert!(harness.check_renewal(&holder).unwrap_err().to_string().contains("have changed"));
}

#[tokio::test]
async fn the_configuration_is_checked_and_returned_without_the_secret() {
    let mut harness = Harness::new(&KIND, &[]);
    for (config, part) in [
        (json!({ "secret": "a" }), "`host` cannot be empty"),
        (json!({ "host": "a" }), "`secret` cannot be empty"),
        (json!({ "host": "a", "secret": "a", "port": 0 }), "port must be"),
        (json!({ "host": "a", "secret": "a", "port": 70_000 }), "expected u16"),
        (json!({ "host": "a", "secret": "a", "read_timeout": "1h" }), "read_timeout must be"),
        (json!({ "host": "a", "secret": "a", "unregistered_user_policies": "root" }), "root"),
    ] {
        let error = harness.call(Update, "config", config).await.map(drop).unwrap_err().to_string();
        assert!(error.contains(part), "{error}");
    }
    assert_eq!(harness.rows(), 0);
    assert!(log_in(&mut harness, "ann", "pw").await.unwrap_err().to_string().contains("not configured"));
    harness.call(Update, "config", json!({ "host": "a", "secret": "hunter2" })).await.unwrap();
    let config = harness.data(Read, "config", Value::Null).await;
    assert_eq!((&config["port"], &config["require_message_authenticator"], config.get("secret")), (&json!(1812), &json!(true), None));
    harness.call(Update, "users/Ann", json!({ "policies": ["ops"] })).await.unwrap();
    assert_eq!(harness.data(List, "users", Value::Null).await, json!({ "keys": ["ann"] }));
    assert_eq!(harness.data(Read, "users/ann", Value::Null).await, json!({ "policies": ["ops"] }));
}
