//! Counts the round trips between sites that each operation waits for, from outside: all sites are equally far apart, and the time of a
//! request is divided by their round trip. That is exact only in simulated time.

use std::time::Duration;

use futures::future::{join, join_all};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::Sites;
use super::api::text;
use super::broker::CREDENTIALS;
use super::clients::PASSWORD;
use super::durability::CONFIG;
use super::testbed::{Request, Response};

/// The count of an operation is the highest of this many runs.
const RUNS: u32 = 2;
/// Longer than the work that an earlier request leaves behind.
const SETTLE_TIME: Duration = Duration::from_millis(1300);
const RIVAL_REQUESTS: u32 = 4;
const LOGIN: &str = "auth/approle/login";

#[derive(Clone, Copy)]
enum Operation {
    Read,
    ConsistentRead,
    Write,
    FirstLogin,
    LaterLogin,
    SingleUseLogin,
    CountedLogins,
    ContendedLogin,
    RejectedLogin,
    CreateToken,
    RenewToken,
    RevokeToken,
    IssueCertificate,
    Wrap,
    Unwrap,
    IssueCredential,
    RenewCredential,
    RevokeCredential,
}

/// With their names in the manual.
const OPERATIONS: [(Operation, &str); 18] = [
    (Operation::Read, "read, also of your own write"),
    (Operation::ConsistentRead, "read with `X-Coffer-Consistency: primary`"),
    (Operation::Write, "write"),
    (Operation::FirstLogin, "first login of a user"),
    (Operation::LaterLogin, "later login"),
    (Operation::SingleUseLogin, "login with a single-use secret ID"),
    (Operation::CountedLogins, "sixteen concurrent logins with one counted secret ID"),
    (Operation::ContendedLogin, "login with a counted secret ID that another site uses too"),
    (Operation::RejectedLogin, "rejected login"),
    (Operation::CreateToken, "token creation"),
    (Operation::RenewToken, "token renewal"),
    (Operation::RevokeToken, "token revocation"),
    (Operation::IssueCertificate, "certificate"),
    (Operation::Wrap, "wrap"),
    (Operation::Unwrap, "unwrap"),
    (Operation::IssueCredential, "dynamic credential"),
    (Operation::RenewCredential, "its renewal"),
    (Operation::RevokeCredential, "its revocation"),
];

/// The round trips of one operation.
#[derive(Debug)]
pub struct RoundTrips {
    /// The name of the operation.
    pub operation: &'static str,
    /// At the primary, and at a secondary.
    pub counts: [u128; 2],
}

/// An application at one site.
struct Client<'s> {
    sites: &'s Sites,
    site: usize,
    token: String,
}

impl Sites {
    /// # Errors
    /// If a request fails.
    pub(super) async fn count_round_trips(&self) -> Result<Vec<RoundTrips>, String> {
        self.create_roles().await?;
        let clients = [Client::log_in(self, 0).await?, Client::log_in(self, 1).await?];
        let mut rows = Vec::new();
        for (operation, name) in OPERATIONS {
            let mut counts = [0; 2];
            for client in &clients {
                for _ in 0..RUNS {
                    let count = client.count(operation).await.map_err(|error| format!("{name}, at site {}: {error}", client.site))?;
                    counts[client.site] = counts[client.site].max(count);
                }
            }
            rows.push(RoundTrips { operation: name, counts });
        }
        Ok(rows)
    }

    async fn create_roles(&self) -> Result<(), String> {
        if self.script.is_strict {
            self.require(0, CONFIG, json!({ "durability": "sync-strict", "max_staleness": 0 })).await?;
        } else {
            self.require(0, "sys/auth/approle", json!({ "type": "approle" })).await?;
        }
        let policy = r#"path "*" { capabilities = ["create", "read", "update"] }"#;
        for (path, body) in [
            ("sys/policies/acl/all", json!({ "policy": policy })),
            ("auth/approle/role/counted", json!({ "role_id": "counted", "token_policies": "all", "secret_id_num_uses": 1000 })),
            ("auth/approle/role/unlimited", json!({ "role_id": "unlimited", "token_policies": "all" })),
            ("sys/mounts/app", json!({ "type": "kv" })),
            ("sys/mounts/pki", json!({ "type": "pki" })),
            ("pki/root/generate/internal", json!({ "common_name": "root", "key_type": "ec", "ttl": "48h" })),
            ("pki/roles/app", json!({ "allow_any_name": true, "key_type": "ec", "ttl": "1h" })),
        ] {
            self.require(0, path, body).await?;
        }
        Ok(())
    }
}

impl<'s> Client<'s> {
    /// Also creates the entities of both roles.
    async fn log_in(sites: &'s Sites, site: usize) -> Result<Self, String> {
        let mut client = Self { sites, site, token: String::new() };
        for role in ["counted", "unlimited"] {
            let login = client.login(role, json!({})).await?;
            sleep(SETTLE_TIME).await;
            client.token = text(&client.run(login).await?["auth"]["client_token"]);
        }
        Ok(client)
    }

    fn post(&self, path: &str, body: Value) -> Request {
        Request::new("POST", path, &self.token, body)
    }

    fn get(&self, path: &str) -> Request {
        Request::new("GET", path, &self.token, Value::Null)
    }

    async fn run(&self, request: Request) -> Result<Value, String> {
        let response = self.sites.testbed.send(self.site, request).await;
        if response.is_ok() { Ok(response.body) } else { Err(format!("{response:?}")) }
    }

    /// Returns a login with a new secret ID.
    async fn login(&self, role: &str, options: Value) -> Result<Request, String> {
        let created = self.sites.require(0, &format!("auth/approle/role/{role}/secret-id"), options).await?;
        Ok(Request::new("POST", LOGIN, "", json!({ "role_id": role, "secret_id": created["data"]["secret_id"] })))
    }

    async fn count(&self, operation: Operation) -> Result<u128, String> {
        let request = self.prepare(operation).await?;
        sleep(SETTLE_TIME).await;
        if matches!(operation, Operation::Read) {
            self.run(self.write()).await?;
        }
        let concurrent = if matches!(operation, Operation::CountedLogins) { 16 } else { 1 };
        let began = self.sites.now();
        let measured = async {
            let responses = join_all((0..concurrent).map(|_| self.sites.testbed.send(self.site, request.clone()))).await;
            (responses, self.sites.now() - began)
        };
        let rival = async {
            if matches!(operation, Operation::ContendedLogin) {
                self.repeat_at_other_site(&request).await;
            }
        };
        let ((responses, elapsed), ()) = join(measured, rival).await;

        let is_expected = |response: &Response| match operation {
            Operation::RejectedLogin => response.status == 400,
            _ => response.is_ok() && !response.mentions("local to this site"),
        };
        if let Some(response) = responses.iter().find(|response| !is_expected(response)) {
            return Err(format!("{response:?}"));
        }
        let locations = &self.sites.script.locations;
        let round_trip = locations[0].delay_to(&locations[1]) * 2;
        Ok(elapsed.as_millis() / round_trip.as_millis())
    }

    async fn repeat_at_other_site(&self, request: &Request) {
        for _ in 0..RIVAL_REQUESTS {
            self.sites.testbed.send(1 - self.site, request.clone()).await;
        }
    }

    fn write(&self) -> Request {
        self.post("app/secret", json!({ "time": self.sites.now().as_millis() }))
    }

    /// Creates the object of `operation`, and returns its request.
    async fn prepare(&self, operation: Operation) -> Result<Request, String> {
        let with_header =
            |request: Request, name: &str, value: &str| Request { headers: vec![(name.to_owned(), value.to_owned())], ..request };
        let wrap = with_header(self.post("sys/wrapping/wrap", json!({ "a": "b" })), "x-vault-wrap-ttl", "60");
        let create_token = self.post("auth/token/create", json!({}));
        let lease = async || Ok::<_, String>(json!({ "lease_id": self.run(self.get(CREDENTIALS)).await?["lease_id"] }));
        Ok(match operation {
            Operation::Read => self.get("app/secret"),
            Operation::ConsistentRead => with_header(self.get("app/secret"), "x-coffer-consistency", "primary"),
            Operation::Write => self.write(),
            Operation::FirstLogin => {
                let user = format!("user-{}", self.sites.now().as_millis());
                self.sites.require(0, &format!("auth/up/users/{user}"), json!({ "password": PASSWORD })).await?;
                Request::new("POST", &format!("auth/up/login/{user}"), "", json!({ "password": PASSWORD }))
            }
            Operation::LaterLogin => self.login("unlimited", json!({})).await?,
            Operation::SingleUseLogin => self.login("counted", json!({ "num_uses": 1 })).await?,
            Operation::CountedLogins | Operation::ContendedLogin => self.login("counted", json!({})).await?,
            Operation::RejectedLogin => Request::new("POST", LOGIN, "", json!({ "role_id": "unknown", "secret_id": "wrong" })),
            Operation::CreateToken => create_token,
            Operation::RenewToken => self.post("auth/token/renew-self", json!({})),
            Operation::RevokeToken => {
                self.post("auth/token/revoke", json!({ "token": self.run(create_token).await?["auth"]["client_token"] }))
            }
            Operation::IssueCertificate => self.post("pki/issue/app", json!({ "common_name": "app" })),
            Operation::Wrap => wrap,
            Operation::Unwrap => self.post("sys/wrapping/unwrap", json!({ "token": self.run(wrap).await?["wrap_info"]["token"] })),
            Operation::IssueCredential => self.get(CREDENTIALS),
            Operation::RenewCredential => self.post("sys/leases/renew", lease().await?),
            Operation::RevokeCredential => self.post("sys/leases/revoke", lease().await?),
        })
    }
}
