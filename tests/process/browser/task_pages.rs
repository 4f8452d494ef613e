//! Task pages in a browser, with real servers.

use std::time::Duration;

use serde_json::json;

use crate::support::browser::Browser;
use crate::support::oidc;
use crate::support::oidc::Provider;
use crate::support::page::{first_run, picture, sign_in};
use coffer_testkit::cluster::{Cluster, Node, database};
use coffer_testkit::{Postgres, free_ports, wait_until};

#[test]
fn the_overview_of_an_authority_shows_what_expires_next() {
    let browser = Browser::start();
    let folder = tempfile::tempdir().unwrap();
    let mut node = Node::new(folder.path(), "eu", "eu-0", free_ports(), &[]);
    node.start();
    let (root, _) = first_run(&browser, &node);
    node.put_ok("sys/mounts/pki", &root, &json!({"type": "pki"}));
    node.put_ok("pki/root/generate/internal", &root, &json!({"common_name": "Example CA", "key_type": "ec"}));
    node.put_ok("pki/roles/web", &root, &json!({"allow_any_name": true, "key_type": "ec"}));
    let [.., revoked] = [("shop", "72h"), ("api", "24h"), ("old", "1h")]
        .map(|(host, ttl)| node.put_ok("pki/issue/web", &root, &json!({"common_name": format!("{host}.example.com"), "ttl": ttl})));
    node.put_ok("pki/revoke", &root, &json!({"serial_number": revoked["data"]["serial_number"]}));

    browser.open(&format!("http://127.0.0.1:{}/ui/secrets/pki/", node.port));
    browser.sees("Default issuer");
    let names = browser.script("return [...document.querySelectorAll('table a.name')].map(link => link.textContent)");
    assert_eq!(names, json!(["Example CA", "api.example.com", "shop.example.com", "Example CA"]));
    browser.is_accessible();
    picture(&browser, "pki");
}

mod postgres {
    use super::*;

    #[test]
    fn a_postgresql_role_generates_credentials_in_a_browser() {
        let (browser, server) = (Browser::start(), Postgres::start());
        server.create_manager();
        let folder = tempfile::tempdir().unwrap();
        let mut node = Node::new(folder.path(), "database", "database-0", free_ports(), &[]);
        node.start();
        first_run(&browser, &node);
        browser.press("Enable an engine");
        browser.press("Databases");
        browser.press("Enable");
        browser.press("PostgreSQL");
        browser.fill("Name", "orders");
        browser.fill("Host", "127.0.0.1");
        browser.fill("Port", &free_ports().to_string());
        browser.fill("Username", "manager");
        browser.fill("Password", "first");
        browser.choose("TLS", "off");
        browser.press("Connect");
        browser.sees("The request failed");
        // The rejected form still has the password.
        browser.fill("Port", &server.port.to_string());
        browser.press("Connect");
        browser.press("Create a role");
        browser.press("PostgreSQL role");
        browser.fill("Name", "app");
        browser.press("Create");
        browser.press("Generate credentials");
        browser.sees("This is shown once");
        let text = browser.text();
        let name = text.split_whitespace().find(|word| word.starts_with("v-")).unwrap();
        assert_eq!(server.sql_as(name, &browser.hidden("password"), "SELECT count(*) FROM things"), Ok("0".to_owned()));

        browser.press("Done");
        browser.press("Connections");
        browser.press("Edit rotation orders");
        browser.fill("Schedule", "0 3 29 2 *");
        browser.press("Save");
        browser.sees("saved");
        browser.press("orders");
        browser.sees("0 3 29 2 *");
        browser.sees("Next rotation");
        browser.is_accessible();
        picture(&browser, "rotation");
    }

    #[test]
    fn a_developer_reads_one_secret_and_gets_one_credential() {
        let (browser, server) = (Browser::start(), Postgres::start());
        server.create_manager();
        let folder = tempfile::tempdir().unwrap();
        let cluster = Cluster::start(folder.path(), "developer", 1);
        let (node, root) = (&cluster.nodes[0], &cluster.root);
        database::set_up(node, root, &server);
        let policy = r#"path "kv/data/shop" { capabilities = ["read"] } path "database/creds/ro" { capabilities = ["read"] }"#;
        for (path, body) in [
            ("database/roles/ro", json!({ "db_name": "pg", "creation_statements": database::CREATION })),
            ("sys/mounts/kv", json!({ "type": "kv-v2" })),
            ("kv/data/shop", json!({ "data": { "api_key": "s3cr3t" } })),
            ("sys/policies/acl/developer", json!({ "policy": policy })),
            ("sys/auth/userpass", json!({ "type": "userpass" })),
            ("auth/userpass/users/ann", json!({ "password": "changeme", "token_policies": "developer" })),
        ] {
            node.put_ok(path, root, &body);
        }
        sign_in(&browser, node, "ann");
        browser.press("kv/");
        browser.press("shop");
        browser.sees("api_key");
        assert_eq!(browser.hidden("api_key"), "s3cr3t");
        browser.press("Secrets");
        browser.press("database/");
        browser.press("Generate credentials");
        browser.sees("Signing out revokes them.");
        picture(&browser, "credentials");
        let (text, password) = (browser.text(), browser.hidden("password"));
        let works = || server.sql_as(text.split_whitespace().find(|word| word.starts_with("v-")).unwrap(), &password, "SELECT 1").is_ok();
        assert!(works());
        browser.press("Done");
        browser.sees("Your policies name these");
        browser.press("userpass-ann");
        browser.press("Sign out");
        wait_until("the database user is revoked", Duration::from_secs(60), || !works());
    }
}

mod nodejs {
    use super::*;

    #[test]
    fn a_team_logs_in_with_its_provider_in_its_namespace() {
        let (browser, provider) = (Browser::start(), Provider::start());
        let folder = tempfile::tempdir().unwrap();
        let mut node = Node::new(folder.path(), "team", "team-0", free_ports(), &[]);
        node.start();
        first_run(&browser, &node);
        browser.press("Access");
        browser.press("Namespaces");
        browser.press("Create a namespace");
        browser.fill("Name", "team");
        browser.press("Create");
        browser.is_accessible();
        browser.press("Namespace");
        browser.press("team");
        browser.press("Enable an auth method");
        browser.press("OpenID Connect");
        browser.press("Enable");
        browser.sees("Register this URL for Coffer at the provider.");
        browser.fill("Address of the provider", &provider.url());
        browser.fill("Client ID", "coffer");
        browser.fill("Client secret", oidc::SECRET);
        browser.fill("Policies", "people");
        browser.press("Connect");
        browser.press("Test a login");
        browser.press("Log in with the provider");
        browser.sees("The login works. Its token is revoked.");
        browser.is_accessible();
        browser.press("Back");
        browser.sees("Share this link with the users.");
        picture(&browser, "provider");

        let link = browser.script("return [...document.querySelectorAll('.address code')].at(-1).textContent");
        browser.press("root");
        browser.press("Sign out");
        browser.sees("You are signed out.");
        browser.open(link.as_str().unwrap());
        browser.press("Sign in with the provider");
        browser.sees("team-auth-oidc-alice");
        assert_eq!(browser.script("return location.search"), "?namespace=team");
    }
}
