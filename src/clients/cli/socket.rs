//! Plain HTTP over a Unix socket, for addresses such as `unix:///run/agent.sock`.

use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;

use ureq::Agent;
use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, Transport};

/// Beginning of the address of a socket.
pub const SCHEME: &str = "unix://";
/// Replaces the address in the URLs of requests.
pub const ORIGIN: &str = "http://localhost";
/// Beginning of the error of [`connect`], as in Go.
pub const DIAL_FAILED: &str = "dial unix";

pub fn connect(path: &str) -> io::Result<UnixStream> {
    UnixStream::connect(path).map_err(|error| io::Error::other(format!("{DIAL_FAILED} {path}: connect: {error}")))
}

/// Returns an agent that sends all requests to the socket at `path`.
pub fn agent(config: Config, path: &str) -> Agent {
    Agent::with_parts(config, SocketConnector(path.to_owned()), NoResolver)
}

#[derive(Debug)]
struct NoResolver;

impl Resolver for NoResolver {
    fn resolve(&self, _: &Uri, _: &Config, _: NextTimeout) -> Result<ResolvedSocketAddrs, ureq::Error> {
        Ok(self.empty())
    }
}

#[derive(Debug)]
struct SocketConnector(String);

impl Connector for SocketConnector {
    type Out = SocketTransport;

    fn connect(&self, details: &ConnectionDetails, _: Option<()>) -> Result<Option<Self::Out>, ureq::Error> {
        let buffers = LazyBuffers::new(details.config.input_buffer_size(), details.config.output_buffer_size());
        Ok(Some(SocketTransport { stream: connect(&self.0)?, buffers }))
    }
}

#[derive(Debug)]
struct SocketTransport {
    stream: UnixStream,
    buffers: LazyBuffers,
}

fn transport_error(error: io::Error, timeout: NextTimeout) -> ureq::Error {
    if error.kind() == ErrorKind::WouldBlock { ureq::Error::Timeout(timeout.reason) } else { error.into() }
}

impl Transport for SocketTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), ureq::Error> {
        self.stream.set_write_timeout(timeout.not_zero().map(|after| *after))?;
        self.stream.write_all(&self.buffers.output()[..amount]).map_err(|error| transport_error(error, timeout))
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, ureq::Error> {
        match self.stream.set_read_timeout(timeout.not_zero().map(|after| *after)) {
            // macOS rejects the option once the peer has closed, while its response is still readable.
            Err(error) if error.kind() == ErrorKind::InvalidInput => {}
            result => result?,
        }
        let amount = loop {
            match self.stream.read(self.buffers.input_append_buf()) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                result => break result.map_err(|error| transport_error(error, timeout))?,
            }
        };
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    fn is_open(&mut self) -> bool {
        self.stream.set_nonblocking(true).is_ok()
            && self.stream.read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
            && self.stream.set_nonblocking(false).is_ok()
    }
}
