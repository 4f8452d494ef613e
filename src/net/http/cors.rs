//! Cross-origin resource sharing: which web pages may call the API. Pure. Requests without an `Origin` are unaffected.

use super::response::HttpResponse;
use coffer_core::{Cors, RawRequest, RawResponse};

const METHODS: &str = "DELETE,GET,OPTIONS,POST,PUT,PATCH,LIST";

fn header<'r>(raw: &'r RawRequest, name: &str) -> Option<&'r str> {
    raw.headers.iter().find(|(key, _)| key == name).and_then(|(_, value)| std::str::from_utf8(value).ok())
}

/// The complete response to a preflight request or to a forbidden origin; `None` for all other requests.
pub fn preflight_response(cors: &Cors, raw: &RawRequest) -> Option<HttpResponse> {
    let origin = header(raw, "origin")?;
    if !cors.allowed_origins.iter().any(|allowed| allowed == "*" || allowed == origin) {
        return Some(HttpResponse::error(403, "origin not allowed"));
    }
    if raw.method != "OPTIONS" {
        return None;
    }
    let requested = header(raw, "access-control-request-method").unwrap_or_default();
    if !METHODS.split(',').any(|method| method == requested) {
        return Some(HttpResponse::errors(405, Vec::new()));
    }
    let headers = format!("{},X-Vault-Namespace", cors.all_headers().join(","));
    let response = HttpResponse::empty(200)
        .with_header("access-control-allow-methods", METHODS.to_owned())
        .with_header("access-control-allow-headers", headers)
        .with_header("access-control-max-age", "300".to_owned());
    Some(response)
}

/// Allows the page to read the response, if the origin is allowed.
pub fn mark(cors: &Cors, origin: &str, response: &mut RawResponse) {
    if cors.allowed_origins.iter().any(|allowed| allowed == "*" || allowed == origin) {
        response.headers.push(("access-control-allow-origin".to_owned(), origin.as_bytes().to_vec()));
        response.headers.push(("vary".to_owned(), b"Origin".to_vec()));
    }
}

/// The origin of the calling page.
pub fn origin(raw: &RawRequest) -> Option<String> {
    header(raw, "origin").map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(method: &str, origin: &str, requested: &str, status: Option<u16>) {
        let cors =
            Cors { enabled: true, allowed_origins: vec!["https://a.example".to_owned()], allowed_headers: vec!["X-Mine".to_owned()] };
        let headers = [("origin", origin), ("access-control-request-method", requested)];
        let headers = headers.into_iter().filter(|(_, value)| !value.is_empty()).map(|(k, v)| (k.to_owned(), v.as_bytes().to_vec()));
        let raw = RawRequest { method: method.to_owned(), headers: headers.collect(), ..RawRequest::default() };
        assert_eq!(preflight_response(&cors, &raw).map(|response| response.status), status, "{method} {origin} {requested}");
    }

    #[test]
    fn only_allowed_origins_may_call() {
        check("GET", "", "", None);
        check("GET", "https://a.example", "", None);
        check("GET", "https://b.example", "", Some(403));
        check("GET", "https://a.example.evil", "", Some(403));
        for method in ["GET", "LIST", "POST", "PUT", "PATCH", "DELETE"] {
            check("OPTIONS", "https://a.example", method, Some(200));
        }
        check("OPTIONS", "https://a.example", "TRACE", Some(405));
        check("OPTIONS", "https://b.example", "PUT", Some(403));
    }
}
