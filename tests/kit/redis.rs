//! A Redis server.

use std::fs;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};

use super::{Running, command, folder, message, require_programs};

/// The first users: one that Coffer logs in with, and a superuser for the test.
const USERS: &str = "user default off\nuser manager on >first +acl\nuser root on >of-root ~* &* +@all\n";

pub struct Redis {
    running: Running,
    client: PathBuf,
}

fn call(client: &Path, running: &Running, user: &str, password: &str, words: &[&str]) -> Result<String, String> {
    let mut client = command(client, running.folder.path());
    client.args(["-e", "--no-auth-warning", "-p", &running.port.to_string(), "--user", user, "--pass", password]);
    let output = client.args(words).output().unwrap();
    // A login that was refused is a warning to it.
    let refused = String::from_utf8_lossy(&output.stderr).into_owned();
    if refused.contains("AUTH failed") { Err(refused) } else { message(&output) }
}

impl Redis {
    /// Starts a server with more options.
    pub fn start(options: &[String]) -> Self {
        let [server, client] = require_programs("redis", ["redis-server", "redis-cli"]);
        let folder = folder();
        let mut users = command(Path::new("/bin/sh"), folder.path());
        message(&users.args(["-c", "printf %s \"$0\" > users.acl", USERS]).output().unwrap()).unwrap();
        let options = options.to_vec();
        let start = move |folder: &Path, port: u16| {
            let mut server = command(&server, folder);
            server.args(["--bind", "127.0.0.1", "--save", "", "--aclfile", "users.acl", "--port", &port.to_string()]).args(&options);
            server
        };
        let running = Running::serve(folder, start, |running| call(&client, running, "root", "of-root", &["PING"]).is_ok());
        Self { running, client }
    }

    /// Runs a command as a user. Returns the response, or the error.
    pub fn call_as(&self, user: &str, password: &str, words: &[&str]) -> Result<String, String> {
        call(&self.client, &self.running, user, password, words)
    }

    /// Returns the names of all users.
    pub fn users(&self) -> Vec<String> {
        self.call_as("root", "of-root", &["ACL", "USERS"]).unwrap().lines().map(str::to_owned).collect()
    }

    /// Returns the saved users, which survive a restart.
    pub fn saved(&self) -> String {
        fs::read_to_string(self.running.folder.path().join("users.acl")).unwrap()
    }
}

impl Deref for Redis {
    type Target = Running;
    fn deref(&self) -> &Running {
        &self.running
    }
}

impl DerefMut for Redis {
    fn deref_mut(&mut self) -> &mut Running {
        &mut self.running
    }
}
