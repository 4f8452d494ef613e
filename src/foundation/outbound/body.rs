//! Reads the body of a response into memory.

use std::io::Read as _;

use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use http::{Response, header};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::body::Incoming;

use crate::client::SendError;

/// Reads a body of at most `bytes_max`, before and after decompression. Some servers use gzip although the request didn't offer it.
///
/// # Errors
/// If the body is larger, incomplete, or not the gzip that its header declares.
pub async fn read_body(response: Response<Incoming>, bytes_max: usize) -> Result<Response<Bytes>, SendError> {
    let too_large = || SendError::Broken(format!("the response has more than {bytes_max} bytes"));
    let (mut head, body) = response.into_parts();
    let body = Limited::new(body, bytes_max).collect().await;
    let body = body.map_err(|error| if error.is::<LengthLimitError>() { too_large() } else { SendError::broken(&*error) })?.to_bytes();
    let is_gzip = head.headers.get(header::CONTENT_ENCODING).is_some_and(|encoding| encoding.as_bytes().eq_ignore_ascii_case(b"gzip"));
    if !is_gzip || body.is_empty() {
        return Ok(Response::from_parts(head, body));
    }
    let mut decoded = Vec::new();
    let result = MultiGzDecoder::new(body.as_ref()).take((bytes_max as u64).saturating_add(1)).read_to_end(&mut decoded);
    if result.map_err(|error| SendError::Broken(format!("the response is not valid gzip: {error}")))? > bytes_max {
        return Err(too_large());
    }
    head.headers.remove(header::CONTENT_ENCODING);
    head.headers.remove(header::CONTENT_LENGTH);
    Ok(Response::from_parts(head, decoded.into()))
}
