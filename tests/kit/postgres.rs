//! A PostgreSQL server.

use std::fs;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use super::{OpenSession, Running, command, find, folder, message, require};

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
    /// The superuser's password.
    pub const PASSWORD: &str = "of-the-superuser";

    /// Returns one of PostgreSQL's programs. Debian has a folder for each version.
    pub fn find(program: &str) -> Option<PathBuf> {
        find(program, fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten().map(|entry| entry.path().join("bin")))
    }

    /// Starts a server that doesn't sync its files.
    pub fn start() -> Self {
        Self::serve(Self::initialize(), "fsync=off")
    }

    pub fn start_durable() -> Self {
        Self::serve(Self::initialize(), "fsync=on")
    }

    /// Starts a durable standby that streams from the server at `port`.
    pub fn start_standby_of(port: u16) -> Self {
        Self::serve(Self::back_up(port), "fsync=on")
    }

    /// Starts standbys from one backup. Each further backup would begin a WAL file of 16 MiB, which all standbys store.
    pub fn start_standbys_of(port: u16) -> impl Iterator<Item = Self> {
        let backup = Self::back_up(port);
        std::iter::repeat_with(move || {
            let folder = folder();
            let mut copy = command(Path::new("/bin/cp"), folder.path());
            message(&copy.arg("-Rp").arg(backup.path().join("data")).arg("data").output().unwrap()).unwrap();
            Self::serve(folder, "fsync=on")
        })
    }

    fn back_up(port: u16) -> TempDir {
        let folder = folder();
        let mut backup = command(&require("postgres", Self::find("pg_basebackup")), folder.path());
        backup.args(["-h", "127.0.0.1", "-p", &port.to_string(), "-U", "postgres"]).env("PGPASSWORD", Self::PASSWORD);
        message(&backup.args(["--pgdata=data", "--checkpoint=fast", "--write-recovery-conf"]).output().unwrap()).unwrap();
        folder
    }

    fn initialize() -> TempDir {
        let folder = folder();
        let password = folder.path().join("password");
        fs::write(&password, Self::PASSWORD).unwrap();
        let mut initdb = command(&require("postgres", Self::find("initdb")), folder.path());
        initdb.args(["--no-sync", "--username=postgres", "--auth=scram-sha-256", "--encoding=UTF8", "--pwfile"]).arg(&password);
        message(&initdb.args(["--pgdata", "data"]).output().unwrap()).unwrap();
        folder
    }

    fn serve(folder: TempDir, setting: &'static str) -> Self {
        let [postgres, client] = ["postgres", "psql"].map(|program| require("postgres", Self::find(program)));
        let start = move |folder: &Path, port: u16| {
            let mut server = command(&postgres, folder);
            server.args(["-h", "127.0.0.1", "-k", "", "-c", setting, "-p", &port.to_string(), "-D", "data"]);
            server.args(["-c", "max_wal_senders=128"]);
            server
        };
        let running = Running::serve(folder, start, |running| sql_as(&client, running, "postgres", Self::PASSWORD, "SELECT 1").is_ok());
        Self { running, client }
    }

    /// Runs statements as superuser.
    pub fn sql(&self, sql: &str) -> Result<String, String> {
        self.sql_as("postgres", Self::PASSWORD, sql)
    }

    /// Runs statements as a user. Returns their output, or the error.
    pub fn sql_as(&self, user: &str, password: &str, sql: &str) -> Result<String, String> {
        sql_as(&self.client, &self.running, user, password, sql)
    }

    /// Runs statements as superuser in another database.
    pub fn sql_in(&self, database: &str, sql: &str) -> Result<String, String> {
        let mut psql = psql(&self.client, &self.running, "postgres", Self::PASSWORD);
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
