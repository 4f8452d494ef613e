//! Control groups for database credentials.

use std::io::{BufRead, BufReader};

use serde_json::json;

use crate::support::TIMEOUT;
use crate::support::control_groups::{approve, control, defer, log_in, set_up};
use crate::support::move_out::Api;
use coffer_testkit::cluster::Cluster;
use coffer_testkit::{Postgres, wait_until};

#[test]
fn approved_database_credentials_are_announced_and_created_once() {
    let (server, folder) = (Postgres::start(), tempfile::tempdir().unwrap());
    let cluster = Cluster::start(folder.path(), "approved-user", 1);
    let root = Api::of(&cluster);
    server.create_manager();
    coffer_testkit::cluster::database::set_up(cluster.active(), root.token, &server);
    set_up(root, "");
    control(root, "", "database/creds/*", 1);
    let url = format!("http://127.0.0.1:{}/v1/sys/events/subscribe/control-group*", root.port);
    let events = ureq::get(url).header("X-Vault-Token", root.token).config().timeout_global(Some(TIMEOUT)).build().call().unwrap();
    let tokens = log_in(root, "", "client_token");
    let [a, b, ..] = tokens.each_ref().map(|token| root.with(token));
    let (accessor, token) = defer(a, "GET", "database/creds/app");
    assert!(approve(b, &accessor) && server.user_count() == 0);
    let mut lines = BufReader::new(events.into_body().into_reader()).lines();
    for kind in ["control-group/requested", "control-group/approved"] {
        let event = lines.next().unwrap().unwrap();
        assert!(event.contains(kind) && !event.contains(token["token"].as_str().unwrap()), "{event}");
    }
    std::thread::scope(|scope| (0..20).for_each(|_| drop(scope.spawn(|| a.text("PUT", "sys/wrapping/unwrap", &token.to_string())))));
    assert_eq!(server.user_count(), 1);
    a.put("auth/token/revoke-self", json!({}));
    wait_until("the user is dropped with the requester's token", TIMEOUT, || server.user_count() == 0);
}
