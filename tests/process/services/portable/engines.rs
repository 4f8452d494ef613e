//! Credentials of external systems are revoked by another site after the loss of their owner.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::portable::{enable, text};
use crate::support::roles::TIMEOUT;
use crate::support::sync_replication::put_eventually;
use coffer_testkit::cluster::{Client, Cluster, Set};
use coffer_testkit::consul::Consul;
use coffer_testkit::kubernetes::Kubernetes;
use coffer_testkit::moto::Moto;
use coffer_testkit::rabbitmq::RabbitMq;
use coffer_testkit::slapd::Slapd;
use coffer_testkit::wait_until;

/// A primary, the owner of the lease, and its successor.
struct Sites {
    // Dropped in this order.
    clusters: [Cluster; 3],
    folder: TempDir,
}

impl Sites {
    /// Mounts an engine at `engine/`.
    fn start(kind: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let clusters = Set::new(folder.path()).secondary("owner").secondary("successor").start();
        enable(&clusters);
        let sites = Self { clusters, folder };
        sites.put("sys/mounts/engine", &json!({ "type": kind }));
        sites
    }

    fn put(&self, path: &str, body: &Value) {
        put_eventually(self.clusters[1].active(), &self.clusters[1].token, path, body);
    }

    /// Requests a credential of the role `app` with `method`. `is_valid` gets its data.
    fn check_succession(&mut self, method: &str, is_valid: impl Fn(&Cluster, &Value) -> bool) {
        let [primary, owner, successor] = &mut self.clusters;
        let lease = owner.active().must(method, "engine/creds/app", &owner.token, &json!({})).unwrap();
        owner.nodes[0].kill();
        wait_until("the credential is valid", TIMEOUT, || is_valid(primary, &lease["data"]));
        put_eventually(successor.active(), &successor.token, "sys/leases/revoke", &json!({"lease_id": lease["lease_id"]}));
        wait_until("the credential is invalid", TIMEOUT, || !is_valid(primary, &lease["data"]));
    }
}

/// Returns the HTTP status of a request, or `000` without a response.
fn curl(args: &[&str]) -> String {
    let output =
        Command::new("curl").args(["-q", "-s", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_code}"]).args(args).output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

mod consul {
    use super::*;

    #[test]
    fn a_consul_token() {
        let (server, mut sites) = (Consul::start(), Sites::start("consul"));
        let client = Client::new(&format!("127.0.0.1:{}", server.port));
        sites.put("engine/config/access", &json!({"address": client.address, "token": coffer_testkit::consul::ROOT}));
        sites.put("engine/roles/app", &json!({"consul_policies": "global-management"}));
        sites.check_succession("GET", |_, data| {
            client.send("GET", "acl/token/self", &[("X-Consul-Token", &text(&data["token"]))], None).unwrap().0 == 200
        });
    }
}

mod rabbitmq {
    use super::*;

    #[test]
    fn a_rabbitmq_user() {
        let (server, mut sites) = (RabbitMq::start(), Sites::start("rabbitmq"));
        let url = format!("http://127.0.0.1:{}", server.port);
        let (username, password) = coffer_testkit::rabbitmq::ADMINISTRATOR;
        sites.put("engine/config/connection", &json!({"connection_uri": url, "username": username, "password": password}));
        sites.put("engine/roles/app", &json!({"tags": "management"}));
        sites.check_succession("GET", |_, data| {
            let login = format!("{}:{}", text(&data["username"]), text(&data["password"]));
            curl(&["-u", &login, &format!("{url}/api/whoami")]) == "200"
        });
    }
}

mod moto {
    use super::*;

    #[test]
    fn an_aws_user() {
        let (server, mut sites) = (Moto::start(None), Sites::start("aws"));
        let url = format!("http://{}", server.address);
        sites.put("engine/config/root", &json!({"access_key": "id", "secret_key": "secret", "iam_endpoint": url, "sts_endpoint": url}));
        let policy = json!({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]});
        sites.put("engine/roles/app", &json!({"credential_type": "iam_user", "policy_document": policy.to_string()}));
        sites.check_succession("GET", |_, _| {
            server.call("iam", "", "application/x-www-form-urlencoded", "Action=ListUsers&Version=2010-05-08").contains("<UserName>")
        });
    }
}

mod slapd {
    use super::*;

    #[test]
    fn an_ldap_password() {
        let (server, mut sites) = (Slapd::start(), Sites::start("ldap"));
        let url = format!("ldap://127.0.0.1:{}", server.port);
        sites.put("engine/config", &json!({"url": url, "binddn": "cn=reader,dc=example,dc=org", "bindpass": "of-the-reader"}));
        let ldif = |password| {
            format!("dn: uid=Alice,ou=people,dc=example,dc=org\nchangetype: modify\nreplace: userPassword\nuserPassword: {password}\n-\n")
        };
        sites.put("engine/role/app", &json!({"creation_ldif": ldif("{{.Password}}"), "deletion_ldif": ldif("locked")}));
        sites.put("sys/auth/ldap", &json!({"type": "ldap"}));
        sites.put("auth/ldap/config", &json!({"url": url, "userdn": "ou=people,dc=example,dc=org", "userattr": "uid"}));
        sites.check_succession("GET", |site, data| {
            let (status, body) = site.active().put("auth/ldap/login/alice", "", &json!({"password": data["password"]})).unwrap();
            assert!(matches!(status, 200 | 400), "{status} {body}");
            status == 200
        });
    }
}

mod kubernetes {
    use super::*;

    #[test]
    fn a_kubernetes_service_account() {
        let (server, mut sites) = (Kubernetes::start(), Sites::start("kubernetes"));
        let url = format!("https://localhost:{}", server.port);
        let certificate = pem::encode(&pem::Pem::new("CERTIFICATE", server.certificate.clone()));
        let file = sites.folder.path().join("ca.pem");
        fs::write(&file, &certificate).unwrap();
        let can_read = |token: &str, path: &str| {
            curl(&["--cacert", file.to_str().unwrap(), "--oauth2-bearer", token, &format!("{url}/{path}")]) == "200"
        };
        for path in ["readyz", "api/v1/namespaces/default"] {
            wait_until("Kubernetes is ready", 4 * TIMEOUT, || can_read(coffer_testkit::kubernetes::ADMINISTRATOR, path));
        }
        let config = json!({
            "kubernetes_host": url,
            "kubernetes_ca_cert": certificate,
            "service_account_jwt": coffer_testkit::kubernetes::ADMINISTRATOR,
            "disable_local_ca_jwt": true,
        });
        sites.put("engine/config", &config);
        let rules = "rules:\n- apiGroups: ['']\n  resources: [pods]\n  verbs: [list]\n";
        sites.put("engine/roles/app", &json!({"allowed_kubernetes_namespaces": "default", "generated_role_rules": rules}));
        sites.check_succession("PUT", |_, data| can_read(&text(&data["service_account_token"]), "api/v1/namespaces/default/pods"));
    }
}
