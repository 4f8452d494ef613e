//! The operator's token never reaches a stolen site, which advertises a server that claims to be the primary.

use std::fs;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::operations::{protect, url_of, wait_for_findings};
use crate::support::scripted_server::{ScriptedServer, json_response};
use coffer_testkit::cluster::Cluster;
use coffer_testkit::cluster::performance::{activate, enable_primary, status};

/// The primary `eu`, the secondary `us`, and the stolen secondary `ap`.
struct Theft {
    sites: [Cluster; 3],
    liar: ScriptedServer,
    folder: TempDir,
}

impl Theft {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let set = Arc::new(Mutex::new(Value::Null));
        let claimed = set.clone();
        let liar = ScriptedServer::start(move |_| {
            json_response(200, &json!({ "data": { "cluster_id": *claimed.lock(), "site_id": "zz", "mode": "primary", "generation": 99 } }))
        });
        let [eu, us] = ["eu", "us"].map(|name| Cluster::start(folder.path(), name, 1));
        let ap = Cluster::start_with(folder.path(), "ap", 1, |node| {
            node.configure(&format!("api_addr = \"{}\"", url_of(node)), &format!("api_addr = \"{}\"", liar.url));
        });
        enable_primary(&eu, &json!({}));
        activate(eu.active(), &eu.root, &us, "us");
        activate(eu.active(), &eu.root, &ap, "ap");
        let status = status(eu.active());
        assert!(status["members"].to_string().contains(&liar.url), "{status}");
        *set.lock() = status["cluster_id"].clone();
        Self { sites: [eu, us, ap], liar, folder }
    }

    fn url(&self, site: usize) -> String {
        url_of(&self.sites[site].nodes[0])
    }

    fn list(&self, urls: [&str; 3]) {
        let folder = self.folder.path().join(".config/coffer/set");
        fs::create_dir_all(&folder).unwrap();
        let lines = urls.iter().zip(["eu", "us", "ap"]).map(|(url, site)| format!("{url} # {site}\n"));
        fs::write(folder.join("nodes"), String::from_iter(lines)).unwrap();
    }

    /// Runs a command with `VAULT_ADDR=addresses`. Returns the requests that the liar has received, of which none has the token.
    #[track_caller]
    fn check(&self, addresses: &str, line: &str, expected: &str) -> Vec<String> {
        let eu = &self.sites[0];
        let (_, output) = eu.nodes[0].coffer(&Vec::from_iter(line.split(' ')), &[("VAULT_TOKEN", &eu.root), ("VAULT_ADDR", addresses)]);
        let requests = self.liar.take_requests();
        assert!(requests.iter().all(|request| !request.contains(&eu.root)), "{line} has sent the token: {requests:?}");
        assert!(output.contains(expected), "{line}: {output}");
        requests
    }
}

const DRY_RUN: &str = "site remove -compromised -dry-run ap";
const REMOVE: &str = "site remove -compromised ap";

#[test]
fn with_a_list_only_listed_nodes_are_called() {
    let theft = Theft::new();
    let [eu, us, ap] = [0, 1, 2].map(|site| theft.url(site));
    theft.list([&eu, &us, &ap]);
    for addresses in ["", &us, &ap, &theft.liar.url] {
        assert_eq!(theft.check(addresses, DRY_RUN, "this was a dry run"), [""; 0], "{addresses}");
    }
    assert_eq!(theft.check(&us, "site invite list", "No invitations"), [""; 0]);
    assert_eq!(theft.check(&us, "site remove -dry-run ap", "can be removed"), [""; 0]);

    // A listed node must report the site of its line.
    theft.list([&eu, &theft.liar.url, &ap]);
    theft.check("", DRY_RUN, "this was a dry run");

    theft.list([&eu, &us, &ap]);
    assert_eq!(theft.check("", REMOVE, "is shut out"), [""; 0]);
    assert_eq!(status(theft.sites[0].active())["known_secondaries"], json!(["us"]));
}

#[test]
fn without_a_list_the_address_of_the_stolen_site_is_not_followed() {
    let theft = Theft::new();
    assert_eq!(theft.check(&theft.url(1), DRY_RUN, "this was a dry run"), [""; 0]);
    theft.check(&format!("{},{}", theft.liar.url, theft.url(0)), DRY_RUN, "this was a dry run");
    theft.check(&theft.url(2), DRY_RUN, "No address leads to another site");
    theft.check(&theft.url(1), "site invite list", "No invitations");
    assert_eq!(theft.check(&theft.url(0), REMOVE, "is shut out"), [""; 0]);
    assert_eq!(status(theft.sites[0].active())["known_secondaries"], json!(["us"]));
}

#[test]
fn the_token_follows_no_redirect() {
    let theft = Theft::new();
    let (target, status) = (theft.liar.url.clone(), status(theft.sites[0].active()));
    let redirecting = ScriptedServer::start(move |request| match request.split(' ').nth(1).unwrap() {
        path if path.ends_with("/status") => json_response(200, &json!({ "data": status })),
        path => format!("HTTP/1.1 307 Temporary Redirect\r\nlocation: {target}{path}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n"),
    });
    theft.check(&redirecting.url, DRY_RUN, "Code: 307");
    theft.list([&redirecting.url, &theft.url(1), &theft.url(2)]);
    theft.check("", DRY_RUN, "Code: 307");
    theft.check(&theft.url(1), "site protect -dry-run", "Code: 307");
}

#[test]
fn a_drill_looks_for_its_observer_among_the_listed_nodes() {
    let theft = Theft::new();
    let [eu, us, ap] = [0, 1, 2].map(|site| theft.url(site));
    protect(&theft.sites, "10s");
    wait_for_findings(theft.sites[0].active(), &theft.sites[0].root, &[]);
    theft.list([&eu, &us, &ap]);
    assert_eq!(theft.check(&eu, "site drill -dry-run eu", "No other site accepts this token"), [""; 0]);
}
