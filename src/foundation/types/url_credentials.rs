//! Credentials in URLs, as in `https://user:password@host`: sent in a header, and never part of an error, a log line or a response.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use percent_encoding::percent_decode_str;

use super::Secret;

/// Splits the credentials from a URL, which may lack its scheme. Returns the URL without them, and the value of the `Authorization` header.
pub fn split_credentials(url: &str) -> (String, Option<Secret<String>>) {
    let start = url.find("://").map_or(0, |scheme| scheme + 3);
    let end = url[start..].find(['/', '?', '#']).map_or(url.len(), |length| start + length);
    let Some(at) = url[start..end].rfind('@').map(|length| start + length) else { return (url.to_owned(), None) };
    let (name, password) = url[start..at].split_once(':').unwrap_or((&url[start..at], ""));
    let pair: Vec<u8> = percent_decode_str(name).chain(*b":").chain(percent_decode_str(password)).collect();
    (format!("{}{}", &url[..start], &url[at + 1..]), Some(Secret::new(format!("Basic {}", BASE64_STANDARD.encode(pair)))))
}

/// Removes everything that may be credentials from a URL, also from an invalid one, to quote it in an error.
pub fn without_credentials(url: &str) -> String {
    let start = url.find("://").map_or(0, |scheme| scheme + 3);
    let rest = url.rfind('@').map_or(start, |at| start.max(at + 1));
    format!("{}{}", &url[..start], &url[rest..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_become_a_header() {
        for (url, expected, pair) in [
            ("https://ann:p%40ss@h:8200/vault", "https://h:8200/vault", Some("ann:p@ss")),
            ("ann:a:b@h:8200", "h:8200", Some("ann:a:b")),
            ("https://ann@h", "https://h", Some("ann:")),
            ("https://h/a@b", "https://h/a@b", None),
            ("https://h:8200", "https://h:8200", None),
        ] {
            let (address, header) = split_credentials(url);
            let header = header.map(|header| header.expose().clone());
            assert_eq!((address.as_str(), header), (expected, pair.map(|pair| format!("Basic {}", BASE64_STANDARD.encode(pair)))), "{url}");
        }
    }

    #[test]
    fn invalid_urls_are_quoted_without_credentials() {
        for (url, expected) in [
            ("https://ann:p/a#s@s@h:8200/v1", "https://h:8200/v1"),
            ("ftp://ann:secret@h", "ftp://h"),
            ("ann:secret@h", "h"),
            ("\"https://ann:secret@h\"", "\"https://h\""),
            ("https://h", "https://h"),
        ] {
            assert_eq!(without_credentials(url), expected);
        }
    }
}
