//! Support for tests and benchmarks: the launcher of Coffer's own servers ([`cluster`]), and real servers of other systems, such as
//! databases, OpenLDAP and Vault. Each has its own folder and port, and stops when it is dropped.

#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

pub mod cluster;
pub mod consul;
pub mod freeradius;
pub mod inputs;
pub mod kdc;
pub mod kubernetes;
mod mariadb;
pub mod minio;
pub mod mongodb;
pub mod moto;
pub mod nomad;
mod ports;
mod postgres;
pub mod proxy;
pub mod rabbitmq;
mod redis;
mod requirement;
pub mod slapd;
pub mod vault;
mod wait;
mod without_cloud;

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Output, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

pub use mariadb::MariaDb;
pub use mongodb::MongoDb;
pub use ports::free_ports;
pub use postgres::Postgres;
pub use redis::Redis;
pub use requirement::{require, require_programs};
pub use wait::{wait_for, wait_for_count, wait_until};
pub use without_cloud::WithoutCloud;

/// User of the servers if root runs the tests: they refuse to run as root.
const NOBODY: u32 = 65_534;
/// On a busy machine, RabbitMQ needs more than a minute.
const START_TIMEOUT: Duration = Duration::from_secs(300);

fn is_root() -> bool {
    fs::metadata("/proc/self").unwrap().uid() == 0
}

/// Returns a folder that the server may write.
fn folder() -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    if is_root() {
        chown(folder.path(), Some(NOBODY), Some(NOBODY)).unwrap();
    }
    folder
}

/// Returns the root of the checkout that the test runs in. Checkouts share their builds, so a path of compile time may name another one.
pub fn checkout() -> PathBuf {
    let package = std::env::current_dir().unwrap();
    package.ancestors().find(|folder| folder.join("tests/kit").is_dir()).expect("tests run in a checkout").to_owned()
}

/// Returns the folder in which `scripts/servers.sh` and `scripts/peers.sh` install programs.
pub fn cache() -> PathBuf {
    let in_home = || std::env::home_dir().unwrap_or_default().join(".cache");
    std::env::var_os("XDG_CACHE_HOME").map_or_else(in_home, PathBuf::from).join("coffer")
}

/// Returns a program of that name, in one of these folders or the usual ones.
pub fn find(program: &str, folders: impl IntoIterator<Item = PathBuf>) -> Option<PathBuf> {
    let usual = ["/usr/sbin", "/usr/bin", "/usr/local/bin"].map(PathBuf::from);
    let in_path = std::env::var_os("PATH").map(|path| std::env::split_paths(&path).collect::<Vec<_>>()).unwrap_or_default();
    folders.into_iter().chain(in_path).chain(usual).map(|folder| folder.join(program)).find(|path| path.exists())
}

fn command(program: &Path, folder: &Path) -> Command {
    let mut command = Command::new(program);
    if is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    // Each its own: servers tidy up where they put temporary files, also after others.
    command
        .current_dir(folder)
        .env_clear()
        .env("TMPDIR", folder)
        .env("LC_ALL", "C")
        .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
        .stdin(Stdio::null());
    command
}

/// Returns the output of a program, or its error.
fn message(output: &Output) -> Result<String, String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// A client that stays logged in.
pub struct OpenSession {
    client: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl OpenSession {
    fn start(mut client: Command) -> Self {
        let mut client = client.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let (input, output) = (client.stdin.take().unwrap(), BufReader::new(client.stdout.take().unwrap()));
        Self { client, input, output }
    }

    /// Runs a query that returns one row; `None` if the server has closed the session.
    pub fn query(&mut self, sql: &str) -> Option<String> {
        let mut row = String::new();
        writeln!(self.input, "{sql};").and_then(|()| self.input.flush()).ok()?;
        self.output.read_line(&mut row).ok().filter(|len| *len > 0).map(|_| row.trim().to_owned())
    }
}

impl Drop for OpenSession {
    fn drop(&mut self) {
        let _ = self.client.kill();
        let _ = self.client.wait();
    }
}

/// A server's process.
pub struct Running {
    folder: TempDir,
    start: Box<dyn Fn(&Path, u16) -> Command + Send>,
    server: Option<Child>,
    pub port: u16,
}

impl Running {
    /// Starts it on a port that is free, and waits until `is_ready`.
    fn serve(folder: TempDir, start: impl Fn(&Path, u16) -> Command + Send + 'static, is_ready: impl Fn(&Self) -> bool) -> Self {
        let mut running = Self { folder, start: Box::new(start), server: None, port: 0 };
        let deadline = Instant::now() + START_TIMEOUT;
        // Only a server that has exited is started again: another program may have taken its port.
        for _ in 0..5 {
            running.port = free_ports();
            running.resume();
            while running.server.as_mut().unwrap().try_wait().unwrap().is_none() {
                assert!(Instant::now() < deadline, "the server is not ready: {}", running.log());
                if is_ready(&running) {
                    return running;
                }
                std::thread::sleep(Duration::from_millis(50));
            }
            running.stop();
        }
        panic!("the server does not start: {}", running.log());
    }

    /// Returns what the server has logged since its last start.
    fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    /// Returns the id of its process, unless it is stopped.
    pub fn pid(&self) -> Option<u32> {
        self.server.as_ref().map(Child::id)
    }

    /// Starts it again where it was; does not wait.
    pub fn resume(&mut self) {
        let log = fs::File::create(self.folder.path().join("log")).unwrap();
        let mut server = (self.start)(self.folder.path(), self.port);
        self.server = Some(server.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
    }

    /// Ends it, with all connections.
    pub fn stop(&mut self) {
        if let Some(mut server) = self.server.take() {
            // PostgreSQL does not wait for its clients after the first. Others may ignore that one, as what a shell runs in the background does.
            for signal in [Signal::SIGQUIT, Signal::SIGTERM] {
                let _ = kill(Pid::from_raw(server.id().cast_signed()), signal);
            }
            let _ = server.wait();
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.stop();
    }
}
