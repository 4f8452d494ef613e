//! A PostgreSQL server.

use std::fs;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{OpenSession, Running, command, find, folder, message, require};

/// A superuser's password.
const PASSWORD: &str = "of-the-superuser";

pub struct Postgres {
    running: Running,
    client: PathBuf,
}

fn psql(client: &Path, running: &Running, user: &str, password: &str) -> Command {
    let mut psql = command(client, running.folder.path());
    psql.args(["-h", "127.0.0.1", "-d", "postgres", "-v", "ON_ERROR_STOP=1", "-XqtA", "-p", &running.port.to_string(), "-U", user]);
    psql.env("PGPASSWORD", password);
    psql
}

fn sql_as(client: &Path, running: &Running, user: &str, password: &str, sql: &str) -> Result<String, String> {
    message(&psql(client, running, user, password).args(["-c", sql]).output().unwrap())
}

impl Postgres {
    /// Starts a server.
    pub fn start() -> Self {
        // Debian keeps its programs out of the way, by version.
        let versions = || fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten().map(|entry| entry.path().join("bin"));
        let programs = ["initdb", "postgres", "psql"].map(|program| find(program, versions()));
        let programs = programs.into_iter().collect::<Option<Vec<_>>>().and_then(|paths| paths.try_into().ok());
        let [initdb, postgres, client]: [PathBuf; 3] = require("postgres", programs);
        let folder = folder();
        let password = folder.path().join("password");
        fs::write(&password, PASSWORD).unwrap();
        let mut initdb = command(&initdb, folder.path());
        initdb.args(["--no-sync", "--username=postgres", "--auth=scram-sha-256", "--encoding=UTF8", "--pwfile"]).arg(&password);
        message(&initdb.args(["--pgdata", "data"]).output().unwrap()).unwrap();
        let start = move |folder: &Path, port: u16| {
            let mut server = command(&postgres, folder);
            server.args(["-h", "127.0.0.1", "-k", "", "-F", "-p", &port.to_string(), "-D", "data"]);
            server
        };
        let running = Running::serve(folder, start, |running| sql_as(&client, running, "postgres", PASSWORD, "SELECT 1").is_ok());
        Self { running, client }
    }

    /// Runs statements as superuser.
    pub fn sql(&self, sql: &str) -> Result<String, String> {
        self.sql_as("postgres", PASSWORD, sql)
    }

    /// Runs statements as a user. Returns their output, or the error.
    pub fn sql_as(&self, user: &str, password: &str, sql: &str) -> Result<String, String> {
        sql_as(&self.client, &self.running, user, password, sql)
    }

    /// Runs statements as superuser in another database.
    pub fn sql_in(&self, database: &str, sql: &str) -> Result<String, String> {
        let mut psql = psql(&self.client, &self.running, "postgres", PASSWORD);
        message(&psql.args(["-d", database, "-c", sql]).output().unwrap())
    }

    /// Logs in as a user, and stays.
    pub fn session(&self, user: &str, password: &str) -> OpenSession {
        OpenSession::start(psql(&self.client, &self.running, user, password))
    }

    /// Makes the user that Coffer logs in with: no superuser, but one that may make others.
    pub fn create_manager(&self) {
        self.sql("CREATE ROLE manager LOGIN CREATEROLE PASSWORD 'first'; CREATE TABLE things (n int); ALTER TABLE things OWNER TO manager")
            .unwrap();
    }

    /// Counts the dynamic users.
    pub fn user_count(&self) -> usize {
        self.sql("SELECT count(*) FROM pg_roles WHERE rolname LIKE 'v-%'").unwrap().parse().unwrap()
    }
}

impl Deref for Postgres {
    type Target = Running;
    fn deref(&self) -> &Running {
        &self.running
    }
}

impl DerefMut for Postgres {
    fn deref_mut(&mut self) -> &mut Running {
        &mut self.running
    }
}
