//! A certified OpenID Connect provider.

use std::process::{Child, Command, Stdio};

use super::TIMEOUT;
use coffer_testkit::{free_ports, require, require_programs, wait_until};

pub const SECRET: &str = "secret-of-the-client";

/// A provider on loopback that logs in everybody as alice, also in a browser. Stopped on drop.
pub struct Provider {
    child: Child,
    pub port: u16,
}

fn succeeds(program: &str, args: &[&str]) -> bool {
    let quiet = Command::new(program).args(args).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status();
    quiet.is_ok_and(|status| status.success())
}

impl Provider {
    /// Starts the provider.
    pub fn start() -> Self {
        require_programs("nodejs", ["node", "curl"]);
        let folder = coffer_testkit::cache().join("oidc-provider");
        // npm writes its package list last.
        require("nodejs", folder.join("node_modules/.package-lock.json").exists().then_some(()));
        let port = free_ports();
        let script = coffer_testkit::checkout().join("tests/process/support/oidc_provider.mjs");
        let mut node = Command::new("node");
        node.arg(script).arg(folder).arg(port.to_string()).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let provider = Self { child: node.spawn().unwrap(), port };
        wait_until("the provider responds", TIMEOUT, || succeeds("curl", &["-sf", &format!("{}/jwks", provider.url())]));
        provider
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }
}

impl Drop for Provider {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
