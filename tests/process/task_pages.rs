//! Task pages in a browser, with real servers.

use super::browser::Browser;
use super::node::{Node, free_ports};
use super::oidc::{self, Provider};
use super::page::{first_run, picture};
use coffer_testkit::Postgres;

#[test]
fn a_postgresql_role_generates_credentials_in_a_browser() {
    let (Some(browser), Some(server)) = (Browser::start(), Postgres::start()) else { return };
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
}

#[test]
fn a_team_logs_in_with_its_provider_in_its_namespace() {
    let (Some(browser), Some(provider)) = (Browser::start(), Provider::start()) else { return };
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
