//! A running `coffer agent`.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use nix::sys::signal::Signal;
use serde_json::json;

use coffer_testkit::WithoutCloud;
use coffer_testkit::cluster::Node;

/// Mounts an authority that issues certificates at `pki/issue/web`.
pub fn enable_pki(node: &Node, root: &str) {
    node.put_ok("sys/mounts/pki", root, &json!({"type": "pki"}));
    node.put_ok("pki/root/generate/internal", root, &json!({"common_name": "root", "key_type": "ec", "ttl": "700h"}));
    node.put_ok("pki/roles/web", root, &json!({"allow_any_name": true, "key_type": "ec"}));
}

/// A running agent. Its log is next to its configuration.
pub struct Agent {
    pub child: Child,
    pub folder: std::path::PathBuf,
}

impl Agent {
    pub fn start(folder: &Path, config: &str) -> Self {
        Self::start_with(folder, config, &[])
    }

    /// Starts an agent with additional environment variables.
    pub fn start_with(folder: &Path, config: &str, env: &[(&str, &str)]) -> Self {
        fs::write(folder.join("agent.hcl"), config).unwrap();
        let log = fs::File::create(folder.join("agent.log")).unwrap();
        let child = Command::new(env!("CARGO_BIN_EXE_coffer"))
            .args(["agent", "-config=agent.hcl"])
            .current_dir(folder)
            .env_clear()
            .without_cloud()
            .envs(env.iter().copied())
            .env("PATH", "/usr/bin:/bin")
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        Self { child, folder: folder.to_owned() }
    }

    pub fn signal(&self, signal: Signal) {
        nix::sys::signal::kill(nix::unistd::Pid::from_raw(i32::try_from(self.child.id()).unwrap()), signal).unwrap();
    }

    pub fn code(&mut self) -> Option<i32> {
        self.child.wait().unwrap().code()
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("--- log of the agent\n{}", fs::read_to_string(self.folder.join("agent.log")).unwrap_or_default());
        }
    }
}
