//! A Nomad server with ACLs, without a client, which would query its cloud's metadata. It makes no connections to other hosts.

use std::fs;
use std::net::TcpStream;
use std::ops::Deref;
use std::path::Path;

use super::{Running, command, folder, free_ports, require_programs};

pub struct Nomad(Running);

impl Nomad {
    /// Starts a server.
    pub fn start() -> Self {
        let [program] = require_programs("nomad", ["nomad"]);
        let start = move |folder: &Path, port: u16| {
            let own = "http = \"127.0.0.1\"\n rpc = \"127.0.0.1\"\n serf = \"127.0.0.1\"";
            let ports = format!("http = {port}\n rpc = {}\n serf = {}", free_ports(), free_ports());
            let config = format!(
                "disable_update_check = true\n bind_addr = \"127.0.0.1\"\n data_dir = \"{}\"\n ports {{\n {ports}\n }}\n advertise {{\n {own}\n }}\n \
                 server {{\n enabled = true\n bootstrap_expect = 1\n }}\n acl {{\n enabled = true\n }}\n \
                 limits {{\n http_max_conns_per_client = 0\n }}\n",
                folder.join("data").display()
            );
            fs::write(folder.join("nomad.hcl"), config).unwrap();
            let mut server = command(&program, folder);
            server.args(["agent", "-config=nomad.hcl"]);
            server
        };
        let is_ready =
            |running: &Running| running.log().contains("initialized keyring") && TcpStream::connect(("127.0.0.1", running.port)).is_ok();
        Self(Running::serve(folder(), start, is_ready))
    }
}

impl Deref for Nomad {
    type Target = Running;
    fn deref(&self) -> &Running {
        &self.0
    }
}
