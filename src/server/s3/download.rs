//! Reads an object, and resumes at its position after a broken connection.

use std::io::{self, Read};

use bytes::Bytes;
use http::{HeaderValue, Request, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use tokio::time::timeout;

use super::transport::{CALL_MAX, RESPONSE_BYTES_MAX, S3Error, Transport};
use coffer_outbound::{USER_AGENT, read_body};
use coffer_sdk::external::{ExternalError, HttpResponse, TlsTrust};

/// Maximum number of broken connections in one download.
const BREAKS_MAX: usize = 16;

/// Returns a URL of the object with a new signature.
type Sign = Box<dyn Fn() -> String>;

pub(super) struct Download {
    transport: Transport,
    sign: Sign,
    /// Makes a resumed download fail if the object has changed.
    etag: Option<HeaderValue>,
    body: Incoming,
    /// Received, and not yet read.
    chunk: Bytes,
    received: u64,
    breaks: usize,
}

impl Download {
    /// A denial has the kind [`io::ErrorKind::PermissionDenied`]. No error has a kind that readers take for damaged contents.
    pub fn start(transport: Transport, sign: Sign) -> io::Result<Self> {
        let (mut head, body) = request(&transport, &sign(), 0, None)?.into_parts();
        Ok(Self { transport, sign, etag: head.headers.remove(header::ETAG), body, chunk: Bytes::new(), received: 0, breaks: 0 })
    }

    /// Returns `None` at the end of the object.
    fn next_chunk(&mut self) -> io::Result<Option<Bytes>> {
        loop {
            let reason = match self.transport.runtime.block_on(async { timeout(CALL_MAX, self.body.frame()).await }) {
                Ok(None) => return Ok(None),
                Ok(Some(Ok(frame))) => return Ok(Some(frame.into_data().unwrap_or_default())),
                Ok(Some(Err(error))) => error.to_string(),
                Err(elapsed) => elapsed.to_string(),
            };
            self.breaks += 1;
            if self.breaks > BREAKS_MAX {
                return Err(io::Error::other(format!("the connection to the storage broke {} times: {reason}", self.breaks)));
            }
            self.body = request(&self.transport, &(self.sign)(), self.received, self.etag.as_ref())?.into_body();
        }
    }
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            let Some(chunk) = self.next_chunk()? else { return Ok(0) };
            self.received += chunk.len() as u64;
            self.chunk = chunk;
        }
        self.chunk.split_to(buffer.len().min(self.chunk.len())).as_ref().read(buffer)
    }
}

/// Requests the object from `offset` on.
fn request(transport: &Transport, url: &str, offset: u64, etag: Option<&HeaderValue>) -> io::Result<HttpResponse> {
    let mut request = Request::get(url).header(header::USER_AGENT, USER_AGENT);
    if offset > 0 {
        request = request.header(header::RANGE, format!("bytes={offset}-"));
    }
    let request = etag.into_iter().fold(request, |request, etag| request.header(header::IF_MATCH, etag));
    let request = &request.body(Full::default()).map_err(io::Error::other)?;
    let expected = if offset > 0 { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
    let exchange = || async move {
        let response = transport.connector.send_http(request.clone(), &TlsTrust::default()).await?;
        if response.status() == expected {
            return Ok(response);
        }
        let (head, body) = read_body(response, RESPONSE_BYTES_MAX).await.map_err(ExternalError::new)?.into_parts();
        Err(S3Error::of_response(head.status.as_u16(), &head.headers, &body))
    };
    let response = transport.retry(|| async move { timeout(CALL_MAX, exchange()).await.map_err(ExternalError::new)? });
    response.map_err(|error| {
        let kind = if error.status == Some(403) { io::ErrorKind::PermissionDenied } else { io::ErrorKind::Other };
        io::Error::new(kind, error.text)
    })
}
