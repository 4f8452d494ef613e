//! Tests with a stand-in for Cassandra: the native protocol, and the statements about users.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{KIND, created, refused};
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::external::ConnectionStream;
use coffer_sdk::harness::Harness;
use coffer_testkit::proxy::listen;
use coffer_testkit::vault::Vault;

/// Password and granted statements by name.
pub(super) type Users = Arc<Mutex<BTreeMap<String, (String, Vec<String>)>>>;

fn string(text: &str) -> Vec<u8> {
    [&u16::try_from(text.len()).unwrap().to_be_bytes(), text.as_bytes()].concat()
}

/// Encodes a result with the text column `data_center` of a system table.
fn datacenters(table: &str, rows: &[&str]) -> Vec<u8> {
    let int = |number: usize| u32::try_from(number).unwrap().to_be_bytes().to_vec();
    let head = [[2, 1, 1].map(int).concat(), ["system", table, "data_center"].map(string).concat(), vec![0, 0x0D], int(rows.len())];
    head.into_iter().chain(rows.iter().flat_map(|row| [int(row.len()), row.as_bytes().to_vec()])).flatten().collect()
}

fn execute(users: &Users, statement: &str) -> Result<(), (u32, String)> {
    let mut users = users.lock();
    match statement.split('\'').map(str::trim).collect::<Vec<_>>()[..] {
        ["CREATE USER", name, ..] if users.contains_key(name) => return Err((0x2200, format!("{name} already exists"))),
        ["CREATE USER", name, "WITH PASSWORD", password, "NOSUPERUSER"] => {
            drop(users.insert(name.to_owned(), (password.to_owned(), Vec::new())))
        }
        ["DROP USER IF EXISTS", name, ""] => drop(users.remove(name)),
        ["LIST ROLES OF" | "DROP USER", name, ..] if !users.contains_key(name) => {
            return Err((0x2200, format!("<role {name}> doesn't exist")));
        }
        ["LIST ROLES OF", _, "NORECURSIVE"] | ["LIST ALL"] => {}
        ["DROP USER", name, ""] => drop(users.remove(name)),
        ["ALTER USER", name, "WITH PASSWORD", password, ""] => password.clone_into(&mut users.get_mut(name).unwrap().0),
        [grant, name, ""] if grant.starts_with("GRANT") => users.get_mut(name).unwrap().1.push(grant.to_owned()),
        _ => return Err((0x2000, format!("line 1:0 no viable alternative at input ([{}]...)", &statement[..8]))),
    }
    Ok(())
}

async fn session(mut stream: impl ConnectionStream, users: Users) {
    let (mut header, mut is_logged_in) = ([0; 9], false);
    while stream.read_exact(&mut header).await.is_ok() {
        let [4, 0, id_high, id_low, opcode, length @ ..] = header else { panic!("unexpected header {header:?}") };
        let mut body = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut body).await.unwrap();
        let long = || {
            let (length, rest) = body.split_first_chunk().unwrap();
            let (text, rest) = rest.split_at(u32::from_be_bytes(*length) as usize);
            (std::str::from_utf8(text).unwrap(), rest)
        };
        let result = match opcode {
            0x01 if body == [vec![0, 1], string("CQL_VERSION"), string("3.0.0")].concat() => {
                Ok((0x03, string("org.apache.cassandra.auth.PasswordAuthenticator")))
            }
            0x0F => {
                is_logged_in = users.lock().iter().any(|(name, (password, _))| long().0 == format!("\0{name}\0{password}"));
                if is_logged_in {
                    Ok((0x10, vec![0xFF; 4]))
                } else {
                    Err((0x0100, "Provided username and/or password are incorrect".to_owned()))
                }
            }
            0x05 => Ok((0x06, vec![0, 0])),
            // A driver registers for events.
            0x0B if is_logged_in => Ok((0x02, Vec::new())),
            0x07 if is_logged_in => match long() {
                ("SELECT data_center FROM system.local" | "SELECT * FROM system.local WHERE key='local'", _) => {
                    Ok((0x08, datacenters("local", &["east"])))
                }
                ("SELECT * FROM system.peers", _) => Ok((0x08, datacenters("peers", &[]))),
                // Consistency `LOCAL_QUORUM`: without flags, or with a page size and a timestamp.
                (statement, [0, 6, 0] | [0, 6, 0x24, ..]) => execute(&users, statement).map(|()| (0x08, vec![0, 0, 0, 1])),
                query => Err((0x000A, format!("Unexpected query {query:?}"))),
            },
            _ => Err((0x000A, "Unexpected message".to_owned())),
        };
        let (opcode, body) = result.unwrap_or_else(|(code, text): (u32, _)| (0, [code.to_be_bytes().to_vec(), string(&text)].concat()));
        let frame = [&[0x84, 0, id_high, id_low, opcode][..], &u32::try_from(body.len()).unwrap().to_be_bytes(), &body].concat();
        stream.write_all(&frame).await.unwrap();
    }
}

/// Serves `db.example:9042`, with the users `manager` and `legacy`.
pub(super) fn cassandra(harness: &Harness) -> Users {
    let users = Arc::new(Mutex::new(BTreeMap::from(["manager", "legacy"].map(|name| (name.to_owned(), ("first".to_owned(), Vec::new()))))));
    let served = users.clone();
    harness.connector.listen("db.example", 9042, move |stream| session(stream, served.clone()));
    users
}

#[tokio::test]
async fn users_are_created_completely_or_not_at_all() {
    let mut harness = Harness::new(&KIND, &[]);
    let users = cassandra(&harness);
    let user = |name: &str| users.lock()[name].clone();
    let mut connection = json!({
        "plugin_name": "cassandra-database-plugin", "allowed_roles": "*", "hosts": "down.example,db.example", "protocol_version": 4,
        "consistency": "local_quorum", "username": "manager", "password": "wrong",
    });
    assert!(refused(&mut harness, "config/c", connection.clone()).await.contains("db.example:9042: Provided username"));
    connection["password"] = json!("first");
    harness.call(Update, "config/c", connection).await.unwrap();
    harness.call(Update, "rotate-root/c", json!({})).await.unwrap();
    assert_ne!(user("manager").0, "first");

    harness.call(Update, "roles/my-app", json!({ "db_name": "c" })).await.unwrap();
    let (name, password, first) = created(&mut harness, "my-app").await;
    assert!(name.starts_with("v__my_app_") && user(&name) == (password, Vec::new()), "{name}");
    let create = "CREATE USER '{{username}}' WITH PASSWORD '{{password}}' NOSUPERUSER;";
    let creation = [create, "GRANT SELECT ON KEYSPACE \"a;b\" TO '{{username}}';"].concat();
    let role = json!({ "db_name": "c", "creation_statements": creation, "revocation_statements": "DROP USER '{{username}}'" });
    harness.call(Update, "roles/app", role).await.unwrap();
    let (name, password, second) = created(&mut harness, "app").await;
    assert_eq!(user(&name), (password, vec!["GRANT SELECT ON KEYSPACE \"a;b\" TO".to_owned()]));

    harness.call(Update, "roles/app", json!({ "creation_statements": [create, "{{password}}"] })).await.unwrap();
    assert_eq!(refused(&mut harness, "creds/app", Value::Null).await, "database \"c\" refused: syntax error in line 1:0");
    harness.revoke(&first).await.unwrap();
    harness.revoke(&second).await.unwrap();
    assert_eq!(users.lock().len(), 2);

    let role = |username: &str| json!({ "db_name": "c", "username": username, "rotation_period": "1h" });
    assert!(refused(&mut harness, "static-roles/old", role("other")).await.contains("has no user"));
    harness.call(Update, "static-roles/old", role("legacy")).await.unwrap();
    assert_eq!(harness.data(Read, "static-creds/old", Value::Null).await["password"], user("legacy").0);
}

mod vault {
    use super::*;

    #[tokio::test]
    async fn vault_works_with_the_stand_in() {
        let harness = Harness::new(&KIND, &[]);
        let users = cassandra(&harness);
        let vault = Vault::start(harness.connector.clone(), "mounts/database").await;
        let served = users.clone();
        let port = listen(move |stream| session(stream, served.clone())).await;
        let connection = json!({
            "plugin_name": "cassandra-database-plugin", "allowed_roles": "*", "hosts": "127.0.0.1", "port": port, "protocol_version": 4,
            "consistency": "local_quorum", "local_datacenter": "east", "username": "manager", "password": "first", "connect_timeout": "30s",
        });
        vault.write("database/config/c", connection).await;
        vault.write("database/rotate-root/c", json!({})).await;
        assert_ne!(users.lock()["manager"].0, "first");

        vault.write("database/roles/app", json!({ "db_name": "c" })).await;
        let user = vault.read("database/creds/app").await;
        assert_eq!(users.lock()[user["data"]["username"].as_str().unwrap()].0, user["data"]["password"]);
        vault.revoke(&user).await.unwrap();
        assert_eq!(users.lock().len(), 2);
    }
}
