//! Plain HTTP over a Unix socket, for addresses such as `unix:///run/agent.sock`.

use std::io;
use std::os::unix::net::UnixStream;

/// Beginning of the address of a socket.
pub const SCHEME: &str = "unix://";
/// Replaces the address in the URLs of requests.
pub const ORIGIN: &str = "http://localhost";
/// Beginning of the error of [`connect`], as in Go.
pub const DIAL_FAILED: &str = "dial unix";

pub fn connect(path: &str) -> io::Result<UnixStream> {
    UnixStream::connect(path).map_err(|error| io::Error::other(format!("{DIAL_FAILED} {path}: connect: {error}")))
}
