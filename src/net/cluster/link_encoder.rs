//! Encodes the primary's side of replication links. Records are encoded and compressed once for all secondaries.
//!
//! tonic compresses each message of each stream, with a new context. So the handler returns an empty stream with a [`LinkBody`], and
//! [`attach_body`] replaces the body of the response. The format is gRPC's: length-prefixed messages, then the status as trailers.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, future};
use http::{HeaderMap, Response};
use http_body_util::StreamBody;
use hyper::body::Frame;
use parking_lot::Mutex;
use prost::Message;
use tonic::Status;
use tonic::body::Body;
use zstd::bulk::Compressor;

use super::{link_wire, metrics};
use coffer_shipping::link::FromPrimary;

const CACHED_MESSAGES_MAX: usize = 8;

thread_local! {
    static COMPRESSOR: RefCell<Compressor<'static>> = RefCell::default();
}

#[derive(Clone)]
struct EncodedMessage {
    /// With gRPC's prefix.
    bytes: Bytes,
    uncompressed_len: usize,
}

struct CacheEntry {
    message: FromPrimary,
    compresses: bool,
    encoded: OnceLock<EncodedMessage>,
}

/// Caches the latest messages with records, newest first. The key is the complete message, so a stream never gets another one's rows.
#[derive(Default)]
pub(super) struct LinkEncoder(Mutex<VecDeque<Arc<CacheEntry>>>);

impl LinkEncoder {
    fn encode(&self, message: FromPrimary, compresses: bool) -> EncodedMessage {
        if !matches!(message, FromPrimary::Records { .. } | FromPrimary::Filtered { .. }) {
            return encode(message, compresses);
        }
        let mut entries = self.0.lock();
        let entry = entries.iter().find(|entry| entry.compresses == compresses && entry.message == message).cloned().unwrap_or_else(|| {
            let entry = Arc::new(CacheEntry { message, compresses, encoded: OnceLock::new() });
            entries.truncate(CACHED_MESSAGES_MAX - 1);
            entries.push_front(entry.clone());
            entry
        });
        drop(entries);
        entry.encoded.get_or_init(|| encode(entry.message.clone(), compresses)).clone()
    }
}

fn encode(message: FromPrimary, compresses: bool) -> EncodedMessage {
    let plain = link_wire::from_primary(message).encode_to_vec();
    let compressed = compresses.then(|| COMPRESSOR.with_borrow_mut(|zstd| zstd.compress(&plain).ok())).flatten();
    let compressed = compressed.filter(|compressed| compressed.len() < plain.len());
    let payload = compressed.as_ref().unwrap_or(&plain);
    // The receiver rejects lengths far below the maximum.
    let len = u32::try_from(payload.len()).unwrap_or(u32::MAX).to_be_bytes();
    EncodedMessage { bytes: [&[u8::from(compressed.is_some())], &len[..], payload].concat().into(), uncompressed_len: plain.len() }
}

/// Extension of a response: the messages of a link. An error is the last item.
#[derive(Clone)]
pub(super) struct LinkBody {
    encoder: Arc<LinkEncoder>,
    /// Extensions must be `Clone` and `Sync`.
    messages: Arc<Mutex<Option<BoxStream<'static, Result<FromPrimary, Status>>>>>,
}

impl LinkBody {
    pub fn new(encoder: Arc<LinkEncoder>, messages: BoxStream<'static, Result<FromPrimary, Status>>) -> Self {
        Self { encoder, messages: Arc::new(Mutex::new(Some(messages))) }
    }
}

/// Replaces the body of a response that has a [`LinkBody`]. Compresses if tonic has negotiated that.
pub(super) fn attach_body(mut response: Response<Body>) -> Response<Body> {
    let Some(LinkBody { encoder, messages }) = response.extensions_mut().remove() else { return response };
    let Some(messages) = messages.lock().take() else { return response };
    let compresses = response.headers().get("grpc-encoding").is_some_and(|encoding| encoding == "zstd");
    let message_bytes = ::metrics::counter!(metrics::LINK_MESSAGE_BYTES);
    // hyper ends the body at the first trailers.
    let frames = messages.chain(stream::once(future::err(Status::ok("")))).map(move |message| match message {
        Ok(message) => {
            let encoded = encoder.encode(message, compresses);
            message_bytes.increment(encoded.uncompressed_len as u64);
            Ok(Frame::data(encoded.bytes))
        }
        Err(status) => {
            let mut trailers = HeaderMap::new();
            status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))
        }
    });
    response.map(|_| Body::new(StreamBody::new(frames)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_types::{Generation, Position};

    #[test]
    fn only_equal_messages_share_their_encoding() {
        let encoder = LinkEncoder::default();
        let encode = |byte: u8, compresses| {
            let records = vec![Bytes::from(vec![byte; 500])];
            encoder.encode(FromPrimary::Records { generation: Generation(1), after: Position::default(), records }, compresses).bytes
        };
        let (compressed, plain) = (encode(1, true), encode(1, false));
        assert_ne!(encode(2, true), compressed);
        assert_eq!(encode(1, true).as_ptr(), compressed.as_ptr());
        assert_eq!(zstd::decode_all(&compressed[5..]).unwrap(), plain[5..]);
    }
}
