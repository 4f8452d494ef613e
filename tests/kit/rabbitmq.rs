//! A RabbitMQ server with its management plugin, and its own Erlang port mapper. Both listen on loopback only.

use std::ffi::OsString;
use std::fs;
use std::net::TcpStream;
use std::ops::Deref;
use std::path::Path;

use super::{Running, command, folder, free_ports, require_programs};

/// Name and password of the administrator.
pub const ADMINISTRATOR: (&str, &str) = ("coffer", "s3cret");

/// A server. Its `port` is that of the management API.
pub struct RabbitMq {
    // Dropped in this order.
    server: Running,
    _port_mapper: Running,
}

fn is_listening(running: &Running) -> bool {
    TcpStream::connect(("127.0.0.1", running.port)).is_ok()
}

impl RabbitMq {
    /// Starts a server.
    pub fn start() -> Self {
        let [program, epmd] = require_programs("rabbitmq", ["rabbitmq-server", "epmd"]);
        let mut path = OsString::from(epmd.parent().unwrap());
        path.push(":/usr/bin:/bin");
        // Erlang would start a port mapper that listens on all addresses and outlives the server.
        let start = move |folder: &Path, port: u16| {
            let mut port_mapper = command(&epmd, folder);
            port_mapper.args(["-address", "127.0.0.1", "-port", &port.to_string()]);
            port_mapper
        };
        let port_mapper = Running::serve(folder(), start, is_listening);
        let (mapper_port, (username, password)) = (port_mapper.port, ADMINISTRATOR);
        let start = move |folder: &Path, port: u16| {
            let config = format!(
                "listeners.tcp = none\nmanagement.tcp.ip = 127.0.0.1\nmanagement.tcp.port = {port}\n\
                 distribution.listener.interface = 127.0.0.1\ndefault_user = {username}\ndefault_pass = {password}\n"
            );
            fs::write(folder.join("rabbitmq.conf"), config).unwrap();
            fs::write(folder.join("plugins"), "[rabbitmq_management].").unwrap();
            let mut server = command(&program, folder);
            server.env("PATH", &path).env("HOME", folder).env("LC_ALL", "C.UTF-8").env("ERL_EPMD_PORT", mapper_port.to_string());
            server.env("ERL_FLAGS", "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1} +S 1 +sbwt none");
            server.env("RABBITMQ_NODENAME", "rabbit@localhost").env("RABBITMQ_DIST_PORT", free_ports().to_string());
            for (name, file) in
                [("CONFIG_FILE", "rabbitmq.conf"), ("ENABLED_PLUGINS_FILE", "plugins"), ("MNESIA_BASE", "data"), ("LOG_BASE", "logs")]
            {
                server.env(format!("RABBITMQ_{name}"), folder.join(file));
            }
            // The start script then replaces itself with the server, which therefore receives the signals.
            server.env("RABBITMQ_ALLOW_INPUT", "true").env("RABBITMQ_LOGS", "-").arg("-noinput");
            server
        };
        let server = Running::serve(folder(), start, |running| running.log().contains("Server startup complete"));
        Self { server, _port_mapper: port_mapper }
    }
}

impl Deref for RabbitMq {
    type Target = Running;
    fn deref(&self) -> &Running {
        &self.server
    }
}
