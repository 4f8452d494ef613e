//! `operator copy`: a cluster is copied into a real Vault, whose clients then use their credentials there.

mod empty_target;
mod old_server;
mod pages;
mod round_trip;

use serde_json::json;

use crate::support::move_out::{Api, copy, start, subjects};
use crate::support::vault_server::Vault;
use coffer_testkit::Postgres;
use coffer_testkit::cluster::database;

mod openbao {
    use super::*;
    use crate::support::openbao;

    #[test]
    fn credentials_are_revoked_in_namespaces_that_only_the_target_has() {
        let folder = tempfile::tempdir().unwrap();
        let from = start(folder.path(), "from");
        let (to, _, root) = openbao::start(folder.path(), openbao::program());
        let target = Api { port: to.port, token: &root };
        target.fill(
            r#"sys/namespaces/a
        sys/namespaces/skipped
        a/sys/namespaces/b
        a/b/sys/auth/approle {"type":"approle"}
        a/b/auth/approle/role/app {"role_id":"app"}
        a/b/auth/approle/role/app/custom-secret-id {"secret_id":"app"}"#,
        );
        let tokens = ["a", "a/b", "skipped"].map(|namespace| {
            let mut created = target.put(&format!("{namespace}/auth/token/create"), json!({ "policies": ["default"] }));
            (format!("{namespace}/auth/token/lookup-self"), created["auth"]["client_token"].take())
        });
        let statuses_after = |flags: &[&str]| {
            copy(&from.nodes[0], &from.root, target, &[flags, &["-accept=all", "-accept=a/", "-skip=skipped/"]].concat(), 0);
            let (login, _) = target.text("POST", "a/b/auth/approle/login", r#"{"role_id":"app","secret_id":"app"}"#).unwrap();
            (tokens.each_ref().map(|(path, token)| target.with(token).status(path)), login)
        };
        assert_eq!(statuses_after(&["-revoke=false"]), ([200; 3], 200));
        assert_eq!(statuses_after(&["-revoke", "-dry-run"]), ([200; 3], 200));
        assert_eq!(statuses_after(&["-revoke"]), ([403, 403, 200], 400));
    }
}

mod postgres {
    use super::*;

    #[test]
    fn a_live_password_is_rotated_only_after_a_decision() {
        let folder = tempfile::tempdir().unwrap();
        let vault = Vault::start(folder.path());
        let postgres = Postgres::start();
        postgres.create_manager();
        postgres.sql_as("manager", "first", "CREATE ROLE shop LOGIN").unwrap();
        let cluster = start(folder.path(), "from");
        let (node, root, source, target) = (&cluster.nodes[0], cluster.root.as_str(), Api::of(&cluster), vault.api());
        database::set_up(node, root, &postgres);
        source.put("database/static-roles/shop", json!({ "db_name": "pg", "username": "shop", "rotation_period": "24h" }));
        let works =
            |api: Api<'_>| postgres.sql_as("shop", api.get("database/static-creds/shop")["password"].as_str().unwrap(), "SELECT 1").is_ok();

        let report = copy(node, root, target, &["-accept=all"], 0);
        assert!(subjects(&report, "losses").contains(&"database/static-roles/shop") && works(source), "{report:#}");
        target.put("database/config/pg", json!({ "password": "first" }));
        assert!(target.get("database/creds/app")["username"].is_string());
        let report = copy(node, root, target, &["-accept=database/config/", "-accept=sys/"], 2);
        assert!(
            report["undecided"] == 1 && report["losses"].to_string().contains("rotates the live credential") && works(source),
            "{report:#}"
        );
        copy(node, root, target, &["-accept=all"], 0);
        assert!(works(target) && !works(source));
    }
}
