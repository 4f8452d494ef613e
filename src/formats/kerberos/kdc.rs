//! Exchanges messages with a key distribution center (KDC) over TCP, which every KDC supports (RFC 4120, section 7.2.2). Blocks.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use crate::KerberosError;

/// Timeout for connecting, and for each read and write.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a response. Tickets of Windows have up to 48,000 bytes.
const RESPONSE_BYTES_MAX: u32 = 256 * 1024;

/// Sends a request, and returns the response of the first KDC that responds.
pub(crate) fn exchange(addresses: &[String], request: &[u8]) -> Result<Vec<u8>, KerberosError> {
    let mut errors = Vec::new();
    for address in addresses {
        match connect(address).and_then(|stream| exchange_with(stream, request)) {
            Ok(response) => return Ok(response),
            Err(error) => errors.push(format!("{address}: {error}")),
        }
    }
    Err(KerberosError::Unreachable(errors.join("; ")))
}

fn connect(address: &str) -> io::Result<TcpStream> {
    let mut result = Err(io::Error::other("the name has no address"));
    for address in address.to_socket_addrs()? {
        result = result.or_else(|_| TcpStream::connect_timeout(&address, TIMEOUT));
    }
    let stream = result?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

fn exchange_with(mut stream: impl Read + Write, request: &[u8]) -> io::Result<Vec<u8>> {
    let length = u32::try_from(request.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), request].concat())?;
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length);
    if length > RESPONSE_BYTES_MAX {
        return Err(io::Error::other(format!("the response has more than {RESPONSE_BYTES_MAX} bytes")));
    }
    let mut response = vec![0; length as usize];
    stream.read_exact(&mut response)?;
    Ok(response)
}

/// Explains the error codes that users can correct.
pub(crate) fn explanation(code: u32) -> &'static str {
    match code {
        6 => "the user is unknown",
        7 => "the service is unknown",
        14 => "there is no common encryption type",
        18 => "the user is disabled or locked",
        23 => "the user's key has expired",
        24 => "the key in the keytab is wrong or out of date",
        37 => "the clocks differ too much",
        68 => "the realm is wrong",
        _ => "see the log of the KDC",
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    #[test]
    fn the_length_of_a_response_is_limited() {
        let error = exchange_with(VecDeque::from(b"HTTP/1.1 400".to_vec()), b"request").unwrap_err();
        assert_eq!(error.to_string(), "the response has more than 262144 bytes");
    }
}
