//! A MariaDB server.

use std::ops::Deref;
use std::path::{Path, PathBuf};

use super::{OpenSession, Running, command, folder, message, require_programs};

pub struct MariaDb {
    running: Running,
    client: PathBuf,
}

/// The quickest way to a new one: none of it must outlive the test.
const QUICK: [&str; 4] =
    ["--innodb-flush-log-at-trx-commit=0", "--innodb-doublewrite=0", "--innodb-buffer-pool-size=8M", "--skip-name-resolve"];

fn sql(client: &Path, running: &Running, how: &[&str], sql: &str) -> Result<String, String> {
    let mut client = command(client, running.folder.path());
    message(&client.args(["--no-defaults", "-NB"]).args(how).args(["-e", sql]).output().unwrap())
}

impl MariaDb {
    /// Starts a server with more options.
    pub fn start(options: &[String]) -> Self {
        let [install, server, client] = require_programs("mariadb", ["mariadb-install-db", "mariadbd", "mariadb"]);
        let folder = folder();
        let mut install = command(&install, folder.path());
        install.args(["--no-defaults", "--auth-root-authentication-method=normal", "--skip-test-db"]).args(QUICK);
        message(&install.arg(format!("--datadir={}", folder.path().join("data").display())).output().unwrap()).unwrap();
        let options = options.to_vec();
        let start = move |folder: &Path, port: u16| {
            let mut server = command(&server, folder);
            server.arg("--no-defaults").arg(format!("--datadir={}", folder.join("data").display()));
            server.args(["--bind-address=127.0.0.1", "--socket=socket", &format!("--port={port}")]).args(QUICK).args(&options);
            server
        };
        let running =
            Running::serve(folder, start, |running| sql(&client, running, &["-uroot", "--socket=data/socket"], "SELECT 1").is_ok());
        Self { running, client }
    }

    /// Runs statements as superuser.
    pub fn sql(&self, text: &str) -> Result<String, String> {
        sql(&self.client, &self.running, &["-uroot", "--socket=data/socket"], text)
    }

    /// Runs statements as a user. Returns their output, or the error.
    pub fn sql_as(&self, user: &str, password: &str, text: &str) -> Result<String, String> {
        let (port, user, password) = (format!("-P{}", self.running.port), format!("-u{user}"), format!("-p{password}"));
        sql(&self.client, &self.running, &["-h127.0.0.1", &port, &user, &password], text)
    }

    /// Logs in as a user, and stays.
    pub fn session(&self, user: &str, password: &str) -> OpenSession {
        let (port, user, password) = (format!("-P{}", self.running.port), format!("-u{user}"), format!("-p{password}"));
        let mut client = command(&self.client, self.running.folder.path());
        client.args(["--no-defaults", "-NBn", "--skip-reconnect", "-h127.0.0.1", &port, &user, &password]);
        OpenSession::start(client)
    }

    /// Makes the user that Coffer logs in with: it may make others, and may not look at them.
    pub fn create_manager(&self) {
        let rights = "GRANT CREATE USER ON *.* TO manager@'%'; GRANT SELECT, INSERT ON shop.* TO manager@'%' WITH GRANT OPTION";
        self.sql(&format!(
            "CREATE DATABASE shop; CREATE TABLE shop.things (n int); CREATE USER manager@'%' IDENTIFIED BY 'first'; {rights}"
        ))
        .unwrap();
    }

    /// Counts the dynamic users.
    pub fn user_count(&self) -> usize {
        self.sql("SELECT count(*) FROM mysql.user WHERE User LIKE 'v-%'").unwrap().parse().unwrap()
    }
}

impl Deref for MariaDb {
    type Target = Running;
    fn deref(&self) -> &Running {
        &self.running
    }
}
