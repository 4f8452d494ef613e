//! OCSP over HTTP (RFC 6960, appendix A): bodies in another format than JSON, and paths that contain the base64 of a request, which may have slashes.
//! Engines receive both as base64.

use std::borrow::Cow;

use serde_json::{Map, Value};

use coffer_sdk::base64;

/// Reports whether the body is an OCSP request.
pub fn is_ocsp_request(content_type: Option<&str>) -> bool {
    let kind = content_type.and_then(|text| text.split(';').next()).unwrap_or_default().trim();
    kind.eq_ignore_ascii_case("application/ocsp-request")
}

/// Returns the fields of a request with such a body.
pub fn parse(body: &[u8]) -> Map<String, Value> {
    [("request".to_owned(), base64::encode(body).into())].into_iter().collect()
}

/// Returns `path` with the OCSP request in it as one segment: slashes of standard base64 become `_`, as in URL-safe base64. Paths without an
/// OCSP request are returned unchanged, whatever their segments are called.
pub fn in_one_part(path: &str) -> Cow<'_, str> {
    let is_endpoint = |at: usize| path[..at].ends_with('/') || path[..at].ends_with("/unified-");
    for (at, name) in path.match_indices("ocsp/").filter(|(at, _)| is_endpoint(*at)) {
        let (endpoint, request) = path.split_at(at + name.len());
        // Clients append a slash and the request to a URL that may end in a slash itself.
        let request = request.trim_start_matches('/');
        if path[at..].matches('/').count() > 1 && is_request(request) {
            return Cow::Owned(format!("{endpoint}{}", request.replace('/', "_")));
        }
    }
    Cow::Borrowed(path)
}

/// Reports whether `text` is the base64 of an OCSP request. Clients may omit the padding.
fn is_request(text: &str) -> bool {
    let digits = text.trim_end_matches('=');
    let padding = "=".repeat(digits.len().next_multiple_of(4) - digits.len());
    base64::decode(&[digits, &padding].concat()).is_ok_and(|der| is_sequence(&der))
}

/// Reports whether `der` is one DER sequence and nothing else.
fn is_sequence(der: &[u8]) -> bool {
    match *der {
        [0x30, len, ref rest @ ..] if len < 0x80 => rest.len() == usize::from(len),
        [0x30, 0x81, len, ref rest @ ..] => rest.len() == usize::from(len),
        [0x30, 0x82, high, low, ref rest @ ..] => rest.len() == usize::from(u16::from_be_bytes([high, low])),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ocsp_request_in_a_path_is_one_segment() {
        for (path, expected) in [
            ("pki/ocsp/MAT//w//", "pki/ocsp/MAT__w__"),
            ("a/b/ocsp/MAT//w//", "a/b/ocsp/MAT__w__"),
            ("pki/unified-ocsp/MAT//w//", "pki/unified-ocsp/MAT__w__"),
            ("ocsp/ocsp/ocsp/MAT//w//", "ocsp/ocsp/ocsp/MAT__w__"),
            ("pki/ocsp//MAT//w//", "pki/ocsp/MAT__w__"),
            ("pki/ocsp//MAMCAQE=", "pki/ocsp/MAMCAQE="),
            ("pki/ocsp/MAT/AQI", "pki/ocsp/MAT/AQI"),
            ("pki/ocsp/MAX/AQIDBA", "pki/ocsp/MAX_AQIDBA"),
            ("pki/ocsp/MAMCAQE=", "pki/ocsp/MAMCAQE="),
            ("pki/my-ocsp/MAT//w//", "pki/my-ocsp/MAT//w//"),
            // The length in the DER header must match.
            ("pki/ocsp/MAX//w//", "pki/ocsp/MAX//w//"),
            ("secret/data/ocsp/Main/db00", "secret/data/ocsp/Main/db00"),
            ("secret/data/ocsp/a", "secret/data/ocsp/a"),
        ] {
            assert_eq!(in_one_part(path), expected);
        }
        assert!(
            is_ocsp_request(Some("application/ocsp-request; x=y")) && !is_ocsp_request(Some("application/json")) && !is_ocsp_request(None)
        );
    }
}
