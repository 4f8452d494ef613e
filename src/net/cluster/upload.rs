//! The body of a forwarded snapshot, as a stream of messages.

use std::io;

use futures::{Stream, StreamExt, stream};
use tonic::{Status, Streaming};

use super::wire::cluster::{RawRequest, UploadPart};
use coffer_sdk::{ByteStream, ChunkStream};

/// Ends without the last part if `body` fails.
pub(super) fn encode(head: RawRequest, body: ChunkStream) -> impl Stream<Item = UploadPart> + Send {
    let rest = stream::unfold(Some(body), |body| async {
        let mut body = body?;
        match body.next().await.transpose().ok()? {
            Some(data) => Some((UploadPart { data, ..UploadPart::default() }, Some(body))),
            None => Some((UploadPart { is_end: true, ..UploadPart::default() }, None)),
        }
    });
    stream::iter([UploadPart { head: Some(head), ..UploadPart::default() }]).chain(rest)
}

pub(super) async fn decode(mut parts: Streaming<UploadPart>) -> Result<(RawRequest, ByteStream), Status> {
    let head = parts.message().await?.and_then(|first| first.head).ok_or_else(|| Status::invalid_argument("the upload has no head"))?;
    let body = stream::try_unfold(parts, |mut parts| async {
        let part = parts.message().await.map_err(io::Error::other)?.ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok((!part.is_end).then_some((part.data, parts)))
    });
    Ok((head, ByteStream::new(body.boxed())))
}
