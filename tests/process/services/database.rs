//! Users of real databases: created by each cluster, dropped with their leases, and cleaned up after a crash.

use std::fs;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::pair::start_pair;
use coffer_testkit::cluster::database::{new_user, set_up};
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::mongodb::Client;
use coffer_testkit::{MariaDb, MongoDb, Postgres, Redis, free_ports, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);

mod postgres {
    use super::*;

    #[test]
    fn users_are_dropped_with_their_leases_and_never_logged() {
        let server = Postgres::start();
        server.create_manager();
        let folder = tempfile::tempdir().unwrap();
        let enable_trace_log = |node: &mut Node| node.configure("log_level = \"info\"", "log_level = \"trace\"");
        let cluster = Cluster::start_with(folder.path(), "database", 1, enable_trace_log);
        let (node, root) = (cluster.active(), cluster.root.as_str());
        set_up(node, root, &server);
        node.put_ok("database/rotate-root/pg", root, &json!({}));
        let [lease, name, password] = new_user(node, root);
        assert!(name.starts_with("v-root-app-"), "{name}");
        assert_eq!(server.sql_as(&name, &password, "SELECT count(*) FROM things"), Ok("0".to_owned()));
        let renewed = node.put_ok("sys/leases/renew", root, &json!({"lease_id": lease, "increment": 7200}));
        assert_eq!(renewed["lease_duration"], 7200);
        assert_eq!(
            server.sql(&format!("SELECT rolvaliduntil > now() + '119 min' FROM pg_roles WHERE rolname = '{name}'")),
            Ok("t".to_owned())
        );
        node.put_ok("sys/leases/revoke", root, &json!({"lease_id": lease}));
        assert_eq!((server.user_count(), server.sql_as(&name, &password, "SELECT 1").is_err()), (0, true));

        // Revoking the token drops the user, and so does disabling the mount.
        let token = node.put_ok("auth/token/create", root, &json!({}))["auth"]["client_token"].as_str().unwrap().to_owned();
        new_user(node, &token);
        node.put_ok("auth/token/revoke", root, &json!({"token": token}));
        wait_until("the user of the revoked token is dropped", TIMEOUT, || server.user_count() == 0);
        new_user(node, root);
        assert_eq!(node.call("DELETE", "sys/mounts/database", root, None).unwrap().0, 204);
        wait_until("the users of the disabled mount are dropped", TIMEOUT, || server.user_count() == 0);
        let log = std::fs::read_to_string(node.log_path()).unwrap();
        assert!(!log.contains(&password) && !log.contains("CREATE ROLE"), "the log contains a password or statement");
    }

    #[test]
    fn a_secondary_creates_users_and_returns_passwords_rotated_by_its_primary() {
        let server = Postgres::start();
        server.create_manager();
        server.sql("CREATE ROLE legacy LOGIN").unwrap();
        let mut pair = start_pair(1);
        let (root, tester) = (pair.primary.root.clone(), pair.tester.clone());
        let (primary, secondary) = (pair.primary.active(), pair.secondary.active());
        set_up(primary, &root, &server);
        wait_until("the role is replicated", TIMEOUT, || {
            secondary.get("database/roles/app", &tester).is_some_and(|(status, _)| status == 200)
        });

        // The primary processes a write to the secondary, which can read the result when the call returns.
        secondary.put_ok("database/static-roles/legacy", &tester, &json!({"db_name": "pg", "username": "legacy", "rotation_period": 5}));
        let credentials =
            |node: &Node, token: &str| -> Value { node.get("database/static-creds/legacy", token).unwrap().1["data"].clone() };
        let first = credentials(secondary, &tester);
        assert_eq!(first["username"], "legacy", "{first}");
        wait_until("the password is rotated", TIMEOUT, || credentials(secondary, &tester)["password"] != first["password"]);
        secondary.put_ok("database/rotate-root/pg", &tester, &json!({}));

        pair.primary.nodes[0].kill();
        let secondary = pair.secondary.active();
        let [lease, name, password] = new_user(secondary, &tester);
        assert!(server.sql_as(&name, &password, "SELECT 1").is_ok());
        secondary.put_ok("sys/leases/revoke", &tester, &json!({"lease_id": lease}));
        assert_eq!(server.user_count(), 0);
    }
}

mod mariadb {
    use super::*;

    mod redis {
        use super::*;

        #[test]
        fn connects_to_mysql_and_redis_over_tls() {
            let certificates = tempfile::tempdir().unwrap();
            fs::set_permissions(certificates.path(), Permissions::from_mode(0o755)).unwrap();
            let issued = rcgen::generate_simple_self_signed(vec!["127.0.0.1".to_owned()]).unwrap();
            let [certificate, key] =
                [("certificate", issued.cert.pem()), ("key", issued.signing_key.serialize_pem())].map(|(name, pem)| {
                    fs::write(certificates.path().join(name), pem).unwrap();
                    certificates.path().join(name).display().to_string()
                });
            let tls_port = free_ports();
            let options = [
                "--tls-port",
                &tls_port.to_string(),
                "--tls-auth-clients",
                "no",
                "--tls-cert-file",
                &certificate,
                "--tls-key-file",
                &key,
                "--tls-ca-cert-file",
                &certificate,
            ];
            let redis = Redis::start(&options.map(str::to_owned));
            let mysql = MariaDb::start(&[format!("--ssl-cert={certificate}"), format!("--ssl-key={key}")]);
            mysql.create_manager();

            let folder = tempfile::tempdir().unwrap();
            let cluster = Cluster::start(folder.path(), "database", 1);
            let (node, root) = (cluster.active(), cluster.root.as_str());
            node.put_ok("sys/mounts/database", root, &json!({"type": "database"}));
            let login = |mut connection: Value| {
                let more = json!({"allowed_roles": "*", "username": "manager", "password": "first"});
                connection.as_object_mut().unwrap().extend(more.as_object().cloned().unwrap());
                connection
            };
            let url = format!("{{{{username}}}}:{{{{password}}}}@tcp(127.0.0.1:{})/?tls=true", mysql.port);
            let my = login(json!({"plugin_name": "mysql-database-plugin", "connection_url": url}));
            let (status, response) = node.put("database/config/my", root, &my).unwrap();
            assert!(status == 400 && response.to_string().contains("certificate"), "{status} {response}");
            let mut trusting = my.clone();
            trusting["tls_ca"] = json!(issued.cert.pem());
            node.put_ok("database/config/my", root, &trusting);
            let creation = "CREATE USER '{{name}}'@'%' IDENTIFIED BY '{{password}}'; GRANT SELECT ON shop.* TO '{{name}}'@'%'";
            node.put_ok("database/roles/app", root, &json!({"db_name": "my", "creation_statements": creation}));
            let [lease, name, _] = new_user(node, root);
            assert_eq!((mysql.user_count(), name.len()), (1, 32));
            node.put_ok("sys/leases/revoke", root, &json!({"lease_id": lease}));
            assert_eq!(mysql.user_count(), 0);

            let cache =
                json!({"plugin_name": "valkey-database-plugin", "host": "127.0.0.1", "port": tls_port, "ca_cert": issued.cert.pem()});
            node.put_ok("database/config/cache", root, &login(cache));
            node.put_ok("database/roles/app", root, &json!({"db_name": "cache", "creation_statements": "+get ~*"}));
            let [lease, name, password] = new_user(node, root);
            assert!(redis.call_as(&name, &password, &["GET", "a"]).is_ok());
            node.put_ok("sys/leases/revoke", root, &json!({"lease_id": lease}));
            assert_eq!(redis.users().len(), 3);
        }
    }
}

mod mongodb {
    use super::*;

    /// MongoDB verifies client certificates, so the test needs an authority and a user with the certificate's name.
    #[test]
    fn connects_to_mongodb_with_a_client_certificate() {
        use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
        let named = |name: &str| {
            let mut parameters = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
            parameters.distinguished_name.push(DnType::CommonName, name);
            parameters
        };
        let mut parameters = named("authority");
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority = CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap();
        let [server_pem, client_pem] = ["server", "coffer"].map(|name| {
            let key = KeyPair::generate().unwrap();
            named(name).signed_by(&key, &authority).unwrap().pem() + &key.serialize_pem()
        });
        let certificates = tempfile::tempdir().unwrap();
        fs::set_permissions(certificates.path(), Permissions::from_mode(0o755)).unwrap();
        let [server_file, authority_file] = [("server", server_pem), ("authority", authority.pem())].map(|(name, pem)| {
            fs::write(certificates.path().join(name), pem).unwrap();
            certificates.path().join(name).display().to_string()
        });
        // The server accepts connections without TLS too, to create the first users.
        let options = ["--tlsMode", "preferTLS", "--tlsCertificateKeyFile", &server_file, "--tlsCAFile", &authority_file];
        let options = options.map(str::to_owned).into_iter().chain(["--tlsAllowConnectionsWithoutCertificates".to_owned()]);
        let server = MongoDb::start(&options.collect::<Vec<_>>());
        server.create_manager();
        let user = bson::doc! { "createUser": "CN=coffer", "roles": [{ "role": "userAdminAnyDatabase", "db": "admin" }] };
        Client::connect(server.port).unwrap().call("$external", user).unwrap();

        let folder = tempfile::tempdir().unwrap();
        let cluster = Cluster::start(folder.path(), "database", 1);
        let (node, root) = (cluster.active(), cluster.root.as_str());
        node.put_ok("sys/mounts/database", root, &json!({"type": "database"}));
        let mut connection = json!({
            "plugin_name": "mongodb-database-plugin", "allowed_roles": "*", "username": "manager", "password": "first",
            "connection_url": format!("mongodb://{{{{username}}}}:{{{{password}}}}@127.0.0.1:{}/admin?tls=true", server.port),
        });
        let (status, response) = node.put("database/config/mongo", root, &connection).unwrap();
        assert!(status == 400 && response.to_string().contains("certificate"), "{status} {response}");
        connection["tls_ca"] = json!(authority.pem());
        node.put_ok("database/config/mongo", root, &connection);
        connection["connection_url"] = json!(format!("mongodb://127.0.0.1:{}/", server.port));
        connection["tls_certificate_key"] = json!(client_pem);
        node.put_ok("database/config/mongo", root, &connection);
        node.put_ok("database/roles/app", root, &json!({"db_name": "mongo", "creation_statements": r#"{"roles": [{"role": "read"}]}"#}));
        let [lease, name, password] = new_user(node, root);
        assert!(server.log_in(&name, &password).is_ok());
        node.put_ok("sys/leases/revoke", root, &json!({"lease_id": lease}));
        assert!(server.log_in(&name, &password).is_err());
    }
}
