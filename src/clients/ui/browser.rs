//! HTTP requests and responses of browsers: paths, queries, forms, cookies, and headers that reveal requests from other sites.

use std::fmt;

use bytes::Bytes;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// Characters that are percent-encoded in paths.
const IN_PATHS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'/');
const IN_QUERIES: &AsciiSet = &IN_PATHS.add(b'/');

/// HTTP request, from a browser to the web interface or from the web interface to the API.
#[derive(Clone, Default)]
pub struct Request {
    /// HTTP method.
    pub method: String,
    /// Path and query.
    pub uri: String,
    /// Header names in lower case, with their values.
    pub headers: Vec<(String, Vec<u8>)>,
    /// Body of the request.
    pub body: Bytes,
    /// Address of the client.
    pub remote: String,
}

/// HTTP response.
#[derive(Clone, Default)]
pub struct Response {
    /// HTTP status.
    pub status: u16,
    /// Header names in lower case, with their values.
    pub headers: Vec<(String, Vec<u8>)>,
    /// Body of the response.
    pub body: Bytes,
}

/// `Debug` omits headers and bodies, because both contain secrets.
impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Request({})", self.method)
    }
}

impl fmt::Debug for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Response({})", self.status)
    }
}

impl Response {
    /// Creates a response with a media type.
    pub(super) fn new(status: u16, content_type: &str, body: impl Into<Bytes>) -> Self {
        Self { status, headers: vec![("content-type".to_owned(), content_type.into())], body: body.into() }
    }
    /// Adds a header.
    #[must_use]
    pub(super) fn with(mut self, name: &str, value: impl Into<Vec<u8>>) -> Self {
        self.headers.push((name.to_owned(), value.into()));
        self
    }
}

impl Request {
    /// Returns a header's value, if it is valid text.
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(key, _)| key == name).and_then(|(_, value)| std::str::from_utf8(value).ok())
    }

    /// Returns the decoded path below `/ui/`; `None` if it is not valid text.
    pub(super) fn path(&self) -> Option<String> {
        let path = self.uri.split('?').next().unwrap_or_default();
        let below = path.strip_prefix("/ui").unwrap_or(path).trim_start_matches('/');
        percent_decode_str(below).decode_utf8().ok().map(std::borrow::Cow::into_owned)
    }

    /// Returns the query parameters.
    pub(super) fn query(&self) -> FormData {
        FormData::parse(self.uri.split_once('?').map_or("", |(_, query)| query))
    }

    /// Returns the fields of a form.
    pub(super) fn form(&self) -> FormData {
        std::str::from_utf8(&self.body).map(FormData::parse).unwrap_or_default()
    }

    /// Returns all cookies. HTTP/2 sends each in its own header.
    pub(super) fn cookies(&self) -> impl Iterator<Item = (&str, &str)> {
        let headers = self.headers.iter().filter(|(name, _)| name == "cookie");
        headers.filter_map(|(_, value)| std::str::from_utf8(value).ok()).flat_map(|line| line.split(';')).filter_map(|part| {
            let (name, value) = part.split_once('=')?;
            Some((name.trim(), value.trim()))
        })
    }

    /// Returns the value of a cookie.
    pub(super) fn cookie(&self, name: &str) -> Option<&str> {
        self.cookies().find(|(key, _)| *key == name).map(|(_, value)| value)
    }

    /// Cross-site request forgery protection: reports whether a page of this host and port sent the form. Browsers set these headers, and
    /// pages cannot change them. The cookie alone is not enough, because browsers also send it from other ports of the host.
    pub(super) fn is_from_own_page(&self) -> bool {
        if let Some(site) = self.header("sec-fetch-site") {
            return site == "same-origin";
        }
        // Browsers omit that header on unencrypted connections.
        let origin = self.header("origin").and_then(|origin| origin.split_once("://")).map(|(_, authority)| authority);
        origin.is_some() && origin == self.header("host")
    }

    /// Reports whether the browser uses TLS, to this server or to a reverse proxy. Browsers reveal it with each form, and with links
    /// between our own pages.
    pub(super) fn is_encrypted(&self) -> bool {
        let from = self.header("origin").or_else(|| self.header("referer")).and_then(|from| from.strip_prefix("https://"));
        from.is_some_and(|from| self.header("origin").is_some() || from.split('/').next() == self.header("host"))
    }

    /// Reports whether the request follows a link on another site: browsers then omit `SameSite=Strict` cookies.
    pub(super) fn is_from_elsewhere(&self) -> bool {
        matches!(self.header("sec-fetch-site"), Some("cross-site" | "same-site"))
    }
}

/// Form data: names and values in their original order. Names can repeat.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct FormData(Vec<(String, String)>);

impl FormData {
    /// Parses `a=1&b=2`.
    pub fn parse(text: &str) -> Self {
        let plain = |text: &str| percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned();
        let pairs = text.split('&').filter(|pair| !pair.is_empty());
        // Browsers send line breaks in text fields as CRLF.
        Self(
            pairs.map(|pair| pair.split_once('=').unwrap_or((pair, ""))).map(|(k, v)| (plain(k), plain(v).replace("\r\n", "\n"))).collect(),
        )
    }
    /// Returns the value of `name`, if it is present and not empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str()).filter(|value| !value.is_empty())
    }
    /// Returns the value of `name`, or an empty text.
    pub fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default()
    }
    /// Reports whether `name` is present, also without a value.
    pub fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(key, _)| key == name)
    }
    /// Returns all values of `name`.
    pub fn all<'p>(&'p self, name: &'p str) -> impl Iterator<Item = &'p str> {
        self.0.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }
    /// Returns a copy in which `name` has `value`.
    #[must_use]
    pub fn with(&self, name: &str, value: &str) -> Self {
        let others = self.0.iter().filter(|(key, _)| key != name).cloned();
        Self(others.chain([(name.to_owned(), value.to_owned())]).collect())
    }
    /// Returns all names with their values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }
}

/// Percent-encodes a path.
pub fn in_path(path: &str) -> String {
    utf8_percent_encode(path, IN_PATHS).to_string()
}

/// Percent-encodes a query value.
pub fn in_query(value: &str) -> String {
    utf8_percent_encode(value, IN_QUERIES).to_string()
}

/// Returns `path?a=1&b=2`, without pairs that have no value.
pub fn url(path: &str, query: &[(&str, &str)]) -> String {
    let encoded = query.iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| format!("{name}={}", in_query(value)));
    let encoded = encoded.collect::<Vec<_>>().join("&");
    if encoded.is_empty() { in_path(path) } else { format!("{}?{encoded}", in_path(path)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_forms_of_the_same_origin_are_accepted() {
        for (headers, expected) in [
            (&[][..], false),
            (&[("sec-fetch-site", "same-origin")], true),
            (&[("sec-fetch-site", "same-site"), ("origin", "http://a:1"), ("host", "a:1")], false),
            (&[("sec-fetch-site", "cross-site")], false),
            (&[("origin", "http://a:1"), ("host", "a:1")], true),
            (&[("origin", "http://a:2"), ("host", "a:1")], false),
            (&[("origin", "null"), ("host", "a:1")], false),
            (&[("host", "a:1")], false),
        ] {
            let headers = headers.iter().map(|(name, value)| ((*name).to_owned(), value.as_bytes().to_vec())).collect();
            assert_eq!(Request { headers, ..Request::default() }.is_from_own_page(), expected);
        }
    }

    #[test]
    fn request_headers_reveal_tls() {
        for (headers, expected) in [
            (&[][..], false),
            (&[("origin", "https://a")], true),
            (&[("origin", "http://a")], false),
            (&[("referer", "https://a/ui/"), ("host", "a")], true),
            (&[("referer", "https://b/ui/"), ("host", "a")], false),
            (&[("referer", "https://a/ui/"), ("origin", "http://a"), ("host", "a")], false),
        ] {
            let headers = headers.iter().map(|(name, value)| ((*name).to_owned(), value.as_bytes().to_vec())).collect();
            assert_eq!(Request { headers, ..Request::default() }.is_encrypted(), expected);
        }
    }

    #[test]
    fn form_data_is_decoded() {
        let pairs = FormData::parse("a=1+2%263&b=&c=x%0D%0Ay&a=%C3%A4&d");
        assert_eq!(pairs.all("a").collect::<Vec<_>>(), ["1 2&3", "ä"]);
        assert_eq!((pairs.get("b"), pairs.text("c"), pairs.has("d"), pairs.has("e")), (None, "x\ny", true, false));
    }

    #[test]
    fn names_round_trip_through_urls() {
        for name in ["a b", "a%2Fb", "ä?#&=+", "<script>", "\"quoted\"", "a/b/c"] {
            let request = Request { uri: url(&format!("/ui/secrets/{name}"), &[("to", name), ("none", "")]), ..Request::default() };
            assert_eq!(request.path().unwrap(), format!("secrets/{name}"));
            assert_eq!(request.query().text("to"), name);
            assert!(!request.query().has("none"));
        }
    }

    #[test]
    fn cookies_may_be_in_one_or_several_headers() {
        let headers = ["a=1; b=2", "c=3"].map(|line| ("cookie".to_owned(), line.into())).to_vec();
        let request = Request { headers, ..Request::default() };
        assert_eq!(request.cookies().collect::<Vec<_>>(), [("a", "1"), ("b", "2"), ("c", "3")]);
        assert_eq!(request.cookie("b"), Some("2"));
    }
}
