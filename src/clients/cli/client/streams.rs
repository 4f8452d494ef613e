//! Calls whose bodies don't fit into memory. They have no time limit, because large bodies take long.

use std::io::{self, Read};
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures::{FutureExt, Stream, TryStreamExt, stream};
use http::request::Builder;
use http::{StatusCode, header};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use tokio::sync::watch;

use super::Client;
use super::transport::{Pool, body_of, read_body, send};
use crate::call::{ApiCall, ApiResponse};
use crate::call_error::CallError;
use crate::runtime::block_on;
use coffer_outbound::SendError;

/// Timeout for the server's `100 Continue`. Then the body is sent without it.
const AWAIT_100: Duration = Duration::from_secs(10);
const CHUNK_BYTES: u64 = 128 * 1024;

/// The data of an upload.
pub(crate) type Source = Box<dyn Read + Send>;

impl Client {
    /// Sends a call and returns a reader for the body.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn download(&self, call: &ApiCall) -> Result<impl Read + use<>, CallError> {
        if let Some(explain) = self.explain {
            return Err(CallError::Printed(self.printed_call(explain, call)));
        }
        let client = block_on(self.at_default_site());
        let url = client.url(call);
        let exchange = |pool: Pool, request: Builder| async move { send(&pool, request, body_of(Bytes::new())).await };
        let response = block_on(client.follow(call.method, url.clone(), &self.headers(call), exchange))?;
        let status = response.status().as_u16();
        if status >= 300 {
            let body = block_on(read_body(response)).unwrap_or_default().into_body();
            return Err(CallError::Refused { status, head: self.head(call, &url), body });
        }
        Ok(BodyReader { body: response.into_body(), chunk: Bytes::new() })
    }

    /// Sends the data of `open` as the body of `call`.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub(crate) fn upload(&self, call: ApiCall, open: &dyn Fn() -> io::Result<Source>) -> Result<ApiResponse, CallError> {
        let call = ApiCall { body: None, ..call };
        if let Some(explain) = self.explain {
            return Err(CallError::Printed(self.printed_call(explain, &call)));
        }
        let client = block_on(self.at_default_site());
        let url = client.url(&call);
        let exchange = |pool: Pool, request: Builder| async move {
            let source = open().map_err(|error| SendError::broken(&error))?;
            read_body(send_on_request(&pool, request, source).await?).await
        };
        let response = block_on(client.follow("POST", url.clone(), &self.headers(&call), exchange))?;
        let (status, body) = (response.status().as_u16(), response.into_body());
        if status >= 300 {
            return Err(CallError::Refused { status, head: self.head(&call, &url), body });
        }
        Ok(ApiResponse { status, body, etag: None })
    }
}

/// Sends the body once the server requests it, so that the server can reject or redirect the request before.
async fn send_on_request(pool: &Pool, request: Builder, source: Source) -> Result<http::Response<Incoming>, SendError> {
    let (notifier, mut is_requested) = watch::channel(false);
    let body = async move {
        // The notifier is dropped with the final response. An error of the body would close the connection before that is read.
        if let Ok(Err(_)) = tokio::time::timeout(AWAIT_100, is_requested.changed()).await {
            std::future::pending::<()>().await;
        }
        chunks_of(source).map_ok(Frame::data)
    };
    let body = StreamBody::new(body.flatten_stream()).boxed_unsync();
    let mut request = request.header(header::EXPECT, "100-continue").body(body).map_err(|error| SendError::broken(&error))?;
    hyper::ext::on_informational(&mut request, move |response| {
        if response.status() == StatusCode::CONTINUE {
            notifier.send_replace(true);
        }
    });
    pool.send(request).await
}

fn chunks_of(source: Source) -> impl Stream<Item = io::Result<Bytes>> {
    let read = |mut source: Source| {
        let mut chunk = Vec::new();
        source.by_ref().take(CHUNK_BYTES).read_to_end(&mut chunk)?;
        Ok((!chunk.is_empty()).then(|| (chunk.into(), source)))
    };
    stream::try_unfold(source, move |source| async move { tokio::task::spawn_blocking(move || read(source)).await? })
}

struct BodyReader {
    body: Incoming,
    chunk: Bytes,
}

impl Read for BodyReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            let Some(frame) = block_on(self.body.frame()) else { return Ok(0) };
            self.chunk = frame.map_err(|error| io::Error::other(SendError::broken(&error)))?.into_data().unwrap_or_default();
        }
        (&mut self.chunk).reader().read(out)
    }
}
