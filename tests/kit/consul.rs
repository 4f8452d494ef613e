//! A Consul server with ACLs. It makes no connections to other hosts.

use std::net::TcpStream;
use std::ops::Deref;
use std::path::Path;

use super::{Running, command, folder, free_ports, require_programs};

/// Token with all rights.
pub const ROOT: &str = "5b1e2f0a-0000-4000-8000-000000000001";

pub struct Consul(Running);

impl Consul {
    /// Starts a server.
    pub fn start() -> Self {
        let [program] = require_programs("consul", ["consul"]);
        let start = move |folder: &Path, port: u16| {
            let mut server = command(&program, folder);
            server.args(["agent", "-dev", "-bind=127.0.0.1", "-client=127.0.0.1", "-dns-port=-1", "-grpc-port=-1", "-serf-wan-port=-1"]);
            server.args([
                format!("-http-port={port}"),
                format!("-server-port={}", free_ports()),
                format!("-serf-lan-port={}", free_ports()),
            ]);
            let acl = format!("acl {{ enabled = true default_policy = \"deny\" tokens {{ master = \"{ROOT}\" }} }}");
            server.args(["-hcl", "disable_update_check = true", "-hcl", &acl]);
            server
        };
        // The server logs this line once its ACLs work.
        let is_ready = |running: &Running| {
            running.log().contains("Bootstrapped ACL master token") && TcpStream::connect(("127.0.0.1", running.port)).is_ok()
        };
        Self(Running::serve(folder(), start, is_ready))
    }
}

impl Deref for Consul {
    type Target = Running;
    fn deref(&self) -> &Running {
        &self.0
    }
}
