//! Parses a raw request into an [`sdk::Request`](coffer_sdk::Request): path, operation, headers, query or body.
//!
//! Errors contain nothing of a body or a token. Not here: receiving the body (`listener`), node-local endpoints (`node_local`).

use std::collections::BTreeMap;
use std::net::SocketAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::percent_decode_str;
use serde_json::{Map, Value};

use super::namespace_header::NAMESPACE_HEADER;
use super::response::HttpResponse;
use super::{form, ocsp};
use coffer_core::{RawRequest, takes_snapshot};
use coffer_sdk::{ByteStream, ClientConnection, FieldData, Operation, Request, SnapshotSource};
use coffer_types::limits::TOKEN_BYTES_MAX;
use coffer_types::text::strip_bom;
use coffer_types::{ApiPath, ExactNumbers, PathError, RequestId, Secret, Ttl, json_object, parse_bool};

/// The request line: enough to decide which node serves the request.
#[derive(Clone, Debug)]
pub struct RequestHead {
    /// Canonical, without `/v1/`. Paths of listings end in a slash.
    pub path: ApiPath,
    /// The operation.
    pub operation: Operation,
    /// The decoded query, in order.
    pub query: Vec<(String, String)>,
    /// Whether a final slash was removed from the path of a write. The request is valid only if its mount allows that.
    pub is_trimmed: bool,
}

impl RequestHead {
    /// The last value of a query parameter.
    pub fn query(&self, name: &str) -> Option<&str> {
        self.query.iter().rev().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }
}

/// Parses method, path and query.
///
/// # Errors
/// The response to return: 400, 404, 405, or 307 to the canonical path if parts are empty.
pub fn head(raw: &RawRequest) -> Result<RequestHead, HttpResponse> {
    let (path, query) = raw.uri.split_once('?').unwrap_or((&raw.uri, ""));
    let Some(path) = path.strip_prefix("/v1/") else { return Err(HttpResponse::errors(404, Vec::new())) };
    let query: Vec<(String, String)> = pairs(query).collect();
    let text = percent_decode_str(path).decode_utf8().map_err(|_| HttpResponse::error(400, "path is not valid UTF-8"))?;
    let text = ocsp::in_one_part(&text);
    let path = match ApiPath::parse(&text) {
        Ok(path) => path,
        Err(PathError::EmptyPart) => return Err(redirect_to_clean(&text, &raw.uri)),
        Err(error) => return Err(HttpResponse::error(400, error.to_string())),
    };
    let listed = match query.iter().rev().find(|(key, _)| key == "list") {
        Some((_, value)) if !value.is_empty() => parse_bool(value).ok_or_else(|| HttpResponse::errors(400, Vec::new()))?,
        _ => false,
    };
    let helped = query.iter().any(|(key, value)| key == "help" && parse_bool(value) == Some(true));
    let operation = match raw.method.as_str() {
        _ if helped => Operation::Help,
        "GET" if listed => Operation::List,
        "GET" | "HEAD" => Operation::Read,
        "LIST" => Operation::List,
        "POST" | "PUT" | "RECOVER" => Operation::Update,
        "PATCH" => Operation::Patch,
        "DELETE" => Operation::Delete,
        _ => return Err(HttpResponse::errors(405, Vec::new())),
    };
    let ends_in_slash = path.as_str().ends_with('/');
    let is_trimmed = ends_in_slash && matches!(operation, Operation::Update | Operation::Patch);
    let path = if is_trimmed {
        // `sys/` can't be tuned, and some of its endpoints are served without routing.
        let trimmed = ApiPath::parse(path.as_str().trim_end_matches('/')).ok().filter(|_| !path.as_str().starts_with("sys/"));
        trimmed.ok_or_else(final_slash_refusal)?
    } else if operation == Operation::List && !ends_in_slash {
        ApiPath::parse(&format!("{path}/")).map_err(|error| HttpResponse::error(400, error.to_string()))?
    } else {
        path
    };
    Ok(RequestHead { path, operation, query, is_trimmed })
}

/// Returns the response to a write whose path ends in a slash.
pub fn final_slash_refusal() -> HttpResponse {
    HttpResponse::error(400, "cannot write to a path ending in '/'")
}

/// Parses headers and data.
///
/// # Errors
/// The response to return.
pub fn request(id: RequestId, head: &RequestHead, raw: &RawRequest) -> Result<Request, HttpResponse> {
    let namespace = namespace(raw)?;
    let path = match namespace.as_str() {
        "" => head.path.clone(),
        namespace => {
            ApiPath::parse(&[namespace, head.path.as_str()].concat()).map_err(|error| HttpResponse::error(400, error.to_string()))?
        }
    };
    let is_snapshot = head.operation == Operation::Update && takes_snapshot(head.path.as_str());
    let mut data = match head.operation {
        Operation::Read | Operation::List | Operation::Help => query_fields(&head.query),
        Operation::Delete => {
            let mut fields = query_fields(&head.query);
            fields.extend(json_object::parse(&raw.body).map_err(|error| HttpResponse::error(400, error.to_string()))?);
            fields
        }
        Operation::Patch => {
            let content_type = header(raw, "content-type").unwrap_or_default();
            if content_type.split(';').next().map(str::trim) != Some("application/merge-patch+json") {
                let sent: String = content_type.chars().take(64).collect();
                return Err(HttpResponse::error(
                    415,
                    format!("PATCH requires Content-Type of application/merge-patch+json, provided {sent}"),
                ));
            }
            json_object::parse(&raw.body).map_err(|error| HttpResponse::error(400, error.to_string()))?
        }
        // The body is a snapshot, so the fields are in the query.
        Operation::Create | Operation::Update if is_snapshot => query_fields(&head.query),
        Operation::Create | Operation::Update if ocsp::is_ocsp_request(header(raw, "content-type")) => ocsp::parse(&raw.body),
        Operation::Create | Operation::Update if form::is_form(header(raw, "content-type"), &raw.body) => {
            form::parse(&raw.body).map_err(|error| HttpResponse::error(400, error.to_string()))?
        }
        Operation::Create | Operation::Update => {
            json_object::parse(&raw.body).map_err(|error| HttpResponse::error(400, error.to_string()))?
        }
    };
    if head.operation == Operation::Update && is_token_endpoint(head.path.as_str()) {
        add_client(&mut data, raw);
    }
    Ok(Request {
        id,
        operation: head.operation,
        namespace,
        path,
        headers_only: raw.method == "HEAD",
        exact_numbers: ExactNumbers::find(&strip_bom(&raw.body), &data),
        data: FieldData(data),
        token: token(raw)?,
        wrap_ttl: wrap_ttl(raw)?,
        headers: other_headers(raw),
        connection: ClientConnection { remote: raw.remote.parse::<SocketAddr>().ok(), certificates: raw.certificates.clone() },
        snapshot: snapshot(head, raw)?,
        upload: raw.upload.clone().or_else(|| is_snapshot.then(|| ByteStream::of(raw.body.clone()))),
    })
}

/// The loaded snapshot for this request: in the query, and for a recovery also in a header.
fn snapshot(head: &RequestHead, raw: &RawRequest) -> Result<Option<SnapshotSource>, HttpResponse> {
    let (parameter, named) = match head.operation {
        Operation::Read | Operation::List => ("read_snapshot_id", None),
        Operation::Create | Operation::Update => ("recover_snapshot_id", header(raw, "x-vault-recover-snapshot-id")),
        _ => return Ok(None),
    };
    let is_recovery = raw.method == "RECOVER";
    let Some(id) = named.or_else(|| head.query(parameter)).filter(|id| !id.is_empty()) else {
        return if is_recovery {
            Err(HttpResponse::error(400, "X-Vault-Recover-Snapshot-Id must name a loaded snapshot"))
        } else {
            Ok(None)
        };
    };
    let source = header(raw, "x-vault-recover-source-path").or_else(|| head.query("recover_source_path")).filter(|path| !path.is_empty());
    let source = source.map(|path| ApiPath::parse(path.trim_start_matches('/')));
    let source = source.transpose().map_err(|error| HttpResponse::error(400, format!("the path to recover from: {error}")))?;
    Ok(Some(SnapshotSource { id: id.to_owned(), source }))
}

/// The last value of a header, if it is text.
pub fn header<'r>(raw: &'r RawRequest, name: &str) -> Option<&'r str> {
    raw.headers.iter().rev().find(|(key, _)| key == name).and_then(|(_, value)| std::str::from_utf8(value).ok())
}

/// Decodes the pairs of a query or a form lazily, so that a large form can be rejected before all of it is in memory.
pub fn pairs(text: &str) -> impl Iterator<Item = (String, String)> {
    let decode = |text: &str| percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned();
    text.split('&')
        .filter(|pair| !pair.is_empty())
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
        .map(move |(key, value)| (decode(key), decode(value)))
}

/// A single value is a string, a repeated key a list. Parameters of the request itself are skipped.
fn query_fields(query: &[(String, String)]) -> Map<String, Value> {
    let mut fields = Map::new();
    for (key, value) in query.iter().filter(|(key, _)| !matches!(key.as_str(), "list" | "help" | "scan")) {
        let value = Value::String(value.clone());
        match fields.get_mut(key) {
            None => {
                fields.insert(key.clone(), value);
            }
            Some(Value::Array(values)) => values.push(value),
            Some(first) => *first = Value::Array(vec![first.take(), value]),
        }
    }
    fields
}

fn redirect_to_clean(text: &str, uri: &str) -> HttpResponse {
    let mut clean: String = text.split('/').filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/");
    if text.ends_with('/') && !clean.is_empty() {
        clean.push('/');
    }
    if ApiPath::parse(&clean).is_err() {
        return HttpResponse::error(400, "path contains an empty part");
    }
    let encoded = percent_encoding::utf8_percent_encode(&clean, PATH_ESCAPES).to_string();
    let query = uri.split_once('?').map(|(_, query)| format!("?{query}")).unwrap_or_default();
    HttpResponse::empty(307).with_header("location", format!("/v1/{encoded}{query}"))
}

/// Characters that are escaped in a `Location`.
const PATH_ESCAPES: &percent_encoding::AsciiSet =
    &percent_encoding::NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b':').remove(b'@');

/// The path of the namespace in the header, with the final slash; empty for root.
pub(super) fn namespace(raw: &RawRequest) -> Result<String, HttpResponse> {
    let mut sent = raw.headers.iter().filter(|(name, _)| name == NAMESPACE_HEADER).map(|(_, value)| value);
    let Some(first) = sent.next() else { return Ok(String::new()) };
    let invalid = |reason: &str| HttpResponse::error(400, format!("invalid X-Vault-Namespace: {reason}"));
    if sent.any(|other| other != first) {
        return Err(invalid("the header was sent with different values"));
    }
    let path = std::str::from_utf8(first).map_err(|_| invalid("not valid UTF-8"))?.trim_matches('/');
    if matches!(path, "" | "root") {
        return Ok(String::new());
    }
    ApiPath::parse(&format!("{path}/")).map(|path| path.to_string()).map_err(|error| invalid(&error.to_string()))
}

/// The token of a request.
///
/// # Errors
/// If it isn't a valid token.
pub fn token(raw: &RawRequest) -> Result<Option<Secret<String>>, HttpResponse> {
    // Proxies and scripts send an empty header if they have no token.
    let text = match header(raw, "x-vault-token").filter(|text| !text.trim().is_empty()) {
        Some(text) => Some(text),
        None => header(raw, "authorization").and_then(|value| match value.split_once(' ') {
            Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Some(token),
            _ => None,
        }),
    };
    let Some(text) = text.map(str::trim).filter(|text| !text.is_empty()) else { return Ok(None) };
    if text.len() > TOKEN_BYTES_MAX || text.chars().any(char::is_control) {
        return Err(HttpResponse::error(403, "permission denied"));
    }
    Ok(Some(Secret::new(text.to_owned())))
}

/// An invalid header is an error: without wrapping, the secret would be sent as plain text.
fn wrap_ttl(raw: &RawRequest) -> Result<Option<Ttl>, HttpResponse> {
    let Some((_, value)) = raw.headers.iter().rev().find(|(name, _)| name == "x-vault-wrap-ttl") else { return Ok(None) };
    let text = std::str::from_utf8(value).map_err(|_| HttpResponse::error(400, "X-Vault-Wrap-TTL is not text"))?;
    if text.starts_with('-') {
        return Err(HttpResponse::error(400, "error parsing X-Vault-Wrap-TTL header: requested wrap ttl cannot be negative"));
    }
    match Ttl::parse(text) {
        Ok(Ttl::ZERO) => Ok(None),
        Ok(ttl) => Ok(Some(ttl)),
        Err(error) => Err(HttpResponse::error(400, format!("error parsing X-Vault-Wrap-TTL header: {error}"))),
    }
}

/// Reports whether `path` is the token endpoint of an OpenID provider, in any namespace. Elsewhere, Basic authentication is for a proxy.
fn is_token_endpoint(path: &str) -> bool {
    let provider = path.strip_suffix("/token").and_then(|provider| provider.rsplit_once('/'));
    let namespace = provider.and_then(|(providers, _)| providers.strip_suffix("identity/oidc/provider"));
    namespace.is_some_and(|namespace| namespace.is_empty() || namespace.ends_with('/'))
}

/// Clients of the OpenID provider authenticate with a header or with fields (RFC 6749, 2.3.1).
fn add_client(fields: &mut Map<String, Value>, raw: &RawRequest) {
    let basic = header(raw, "authorization").and_then(|text| text.strip_prefix("Basic "));
    let decoded = basic.and_then(|text| STANDARD.decode(text.trim()).ok()).and_then(|bytes| String::from_utf8(bytes).ok());
    let Some((id, secret)) = decoded.as_deref().and_then(|text| text.split_once(':')) else { return };
    for (name, text) in [("client_id", id), ("client_secret", secret)] {
        fields.entry(name).or_insert_with(|| percent_decode_str(text).decode_utf8_lossy().into());
    }
}

/// All headers without credentials, except a token of SPNEGO: the auth method `kerberos` needs it, and accepts it only once.
fn other_headers(raw: &RawRequest) -> BTreeMap<String, Vec<String>> {
    let mut headers: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (name, value) in &raw.headers {
        let is_negotiate = value.get(..10).is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"negotiate "));
        if matches!(name.as_str(), "x-vault-token" | "cookie" | "proxy-authorization") || name == "authorization" && !is_negotiate {
            continue;
        }
        headers.entry(name.clone()).or_default().push(String::from_utf8_lossy(value).into_owned());
    }
    headers
}

#[cfg(test)]
mod tests {
    use super::*;

    fn raw(method: &str, uri: &str) -> RawRequest {
        RawRequest { method: method.to_owned(), uri: uri.to_owned(), ..RawRequest::default() }
    }

    #[track_caller]
    fn check(method: &str, uri: &str, expected: Result<(Operation, &str), u16>) {
        let got = head(&raw(method, uri));
        match (&got, expected) {
            (Ok(head), Ok((operation, path))) => assert_eq!((head.operation, head.path.as_str()), (operation, path), "{method} {uri}"),
            (Err(response), Err(status)) => assert_eq!(response.status, status, "{method} {uri}"),
            _ => panic!("{method} {uri}: {got:?}"),
        }
    }

    #[test]
    fn methods_and_paths_become_operations() {
        check("GET", "/v1/secret/data/a", Ok((Operation::Read, "secret/data/a")));
        check("HEAD", "/v1/sys/health", Ok((Operation::Read, "sys/health")));
        check("GET", "/v1/secret/metadata?list=true", Ok((Operation::List, "secret/metadata/")));
        check("GET", "/v1/secret/metadata/?list=1", Ok((Operation::List, "secret/metadata/")));
        check("GET", "/v1/secret/metadata?list=0", Ok((Operation::Read, "secret/metadata")));
        check("GET", "/v1/secret/metadata?list=maybe", Err(400));
        check("LIST", "/v1/secret/metadata", Ok((Operation::List, "secret/metadata/")));
        check("PUT", "/v1/a", Ok((Operation::Update, "a")));
        check("POST", "/v1/a", Ok((Operation::Update, "a")));
        check("POST", "/v1/a/", Ok((Operation::Update, "a")));
        check("POST", "/v1/sys/init/", Err(400));
        check("PATCH", "/v1/a", Ok((Operation::Patch, "a")));
        check("DELETE", "/v1/a/", Ok((Operation::Delete, "a/")));
        check("GET", "/v1/a?help=1", Ok((Operation::Help, "a")));
        check("TRACE", "/v1/a", Err(405));
        check("GET", "/v2/a", Err(404));
        check("GET", "/v1", Err(404));
    }

    #[test]
    fn a_plus_sign_is_a_space_unless_it_is_escaped() {
        assert_eq!(pairs("a=1%2B1+2").collect::<Vec<_>>(), [("a".to_owned(), "1+1 2".to_owned())]);
    }

    #[test]
    fn paths_are_decoded_once_and_must_be_canonical() {
        check("GET", "/v1/secret/data/a%20b", Ok((Operation::Read, "secret/data/a b")));
        check("GET", "/v1/a/%2e%2e/b", Err(400));
        check("GET", "/v1/a/%252e%252e/b", Ok((Operation::Read, "a/%2e%2e/b")));
        check("GET", "/v1/a/../b", Err(400));
        check("GET", "/v1/a%00", Err(400));
        check("GET", "/v1/a%ff", Err(400));
        check("GET", "/v1/a//b", Err(307));
        check("GET", "/v1//a", Ok((Operation::Read, "a")));
    }

    #[test]
    fn a_doubled_slash_leads_to_the_clean_path() {
        let response = head(&raw("GET", "/v1/a//b%20c/?x=1")).unwrap_err();
        assert_eq!(response.header("location"), Some("/v1/a/b%20c/?x=1"));
    }

    fn parsed(method: &str, uri: &str, headers: &[(&str, &str)], body: &str) -> Result<Request, HttpResponse> {
        let mut raw = raw(method, uri);
        raw.headers = headers.iter().map(|(name, value)| ((*name).to_owned(), value.as_bytes().to_vec())).collect();
        raw.body = body.to_owned().into();
        request(RequestId::new("r"), &head(&raw)?, &raw)
    }

    #[test]
    fn a_query_is_the_data_of_a_read() {
        let got = parsed("GET", "/v1/a?version=3&x=1&x=2&list=false&e", &[], "").unwrap();
        assert_eq!(Value::Object(got.data.0).to_string(), r#"{"version":"3","x":["1","2"],"e":""}"#);
    }

    #[test]
    fn basic_authentication_names_the_client_of_a_token_endpoint_only() {
        let headers = [("content-type", "application/x-www-form-urlencoded"), ("authorization", "Basic aWQ6c2VjcmV0")];
        let data = |uri, body| Value::Object(parsed("POST", uri, &headers, body).unwrap().data.0).to_string();
        for body in ["code=c", r#"{"code":"c"}"#] {
            for uri in ["/v1/identity/oidc/provider/p/token", "/v1/team/identity/oidc/provider/p/token"] {
                assert_eq!(data(uri, body), r#"{"code":"c","client_id":"id","client_secret":"secret"}"#);
            }
            assert_eq!(data("/v1/secret/token", body), r#"{"code":"c"}"#);
        }
    }

    #[test]
    fn a_write_may_come_as_a_form() {
        let form = [("content-type", "application/x-www-form-urlencoded")];
        let data = |method, body| parsed(method, "/v1/a", &form, body).map(|request| Value::Object(request.data.0).to_string());
        assert_eq!(data("POST", "ttl=1h&policies=a").unwrap(), r#"{"ttl":"1h","policies":"a"}"#);
        assert_eq!(data("PUT", r#" {"ttl":1}"#).unwrap(), r#"{"ttl":1}"#, "curl calls everything a form");
        assert_eq!(data("DELETE", "ttl=1h").unwrap_err().status, 400);
        assert_eq!(parsed("POST", "/v1/a", &[], "ttl=1h").unwrap_err().status, 400);
    }

    #[test]
    fn a_loaded_snapshot_is_named_beside_the_data() {
        let snapshot = |method, uri, headers: &[(&str, &str)]| parsed(method, uri, headers, "").map(|request| request.snapshot);
        let named = |id: &str, source: Option<&str>| {
            Ok(Some(SnapshotSource { id: id.to_owned(), source: source.map(|path| ApiPath::parse(path).unwrap()) }))
        };
        let same = |got: Result<Option<SnapshotSource>, HttpResponse>, expected: Result<Option<SnapshotSource>, ()>| {
            assert_eq!(got.map_err(|response| assert_eq!(response.status, 400)), expected);
        };
        same(snapshot("GET", "/v1/kv/a?read_snapshot_id=1", &[]), named("1", None));
        same(snapshot("PUT", "/v1/kv/a?recover_snapshot_id=1", &[]), named("1", None));
        let headers = [("x-vault-recover-snapshot-id", "2"), ("x-vault-recover-source-path", "/kv/b")];
        same(snapshot("RECOVER", "/v1/kv/a", &headers), named("2", Some("kv/b")));
        same(snapshot("PUT", "/v1/kv/a?read_snapshot_id=1", &[]), Ok(None));
        same(snapshot("RECOVER", "/v1/kv/a", &[]), Err(()));
    }

    #[test]
    fn a_snapshot_is_no_json_and_its_parameters_are_in_the_query() {
        let got = parsed("POST", "/v1/sys/storage/raft/snapshot-force?dry_run=true", &[], "no JSON").unwrap();
        assert_eq!(Value::Object(got.data.0).to_string(), r#"{"dry_run":"true"}"#);
        assert!(got.upload.is_some());
        let settings = parsed("POST", "/v1/sys/storage/raft/snapshot-auto/config/a", &[], r#"{"retain":2}"#).unwrap();
        assert_eq!((Value::Object(settings.data.0).to_string(), settings.upload.is_none()), (r#"{"retain":2}"#.to_owned(), true));
    }

    #[test]
    fn headers_that_are_credentials_are_for_nobody_else() {
        let secret = ["x-vault-token", "authorization", "cookie", "proxy-authorization"];
        let headers: Vec<(&str, &str)> = secret.iter().map(|name| (*name, "t")).chain([("x-other", "o")]).collect();
        let got = parsed("GET", "/v1/a", &headers, "").unwrap();
        assert_eq!(got.headers, BTreeMap::from([("x-other".to_owned(), vec!["o".to_owned()])]));
        assert_eq!(parsed("GET", "/v1/a", &[("authorization", "Negotiate t")], "").unwrap().headers["authorization"], ["Negotiate t"]);
    }

    #[test]
    fn headers_are_read() {
        let token = |headers: &[(&str, &str)]| parsed("GET", "/v1/a", headers, "").unwrap().token.map(|token| token.expose().clone());
        assert_eq!(token(&[]), None);
        assert_eq!(token(&[("x-vault-token", "")]), None);
        assert_eq!(token(&[("x-vault-token", "t"), ("authorization", "Bearer u")]).as_deref(), Some("t"));
        assert_eq!(token(&[("authorization", "bearer u")]).as_deref(), Some("u"));
        assert_eq!(token(&[("x-vault-token", " "), ("authorization", "Bearer u")]).as_deref(), Some("u"));
        assert_eq!(token(&[("authorization", "Basic u")]), None);
        let status = |headers: &[(&str, &str)]| parsed("GET", "/v1/a", headers, "").err().map(|response| response.status);
        assert_eq!(status(&[("x-vault-token", "a\tb")]), Some(403));
        assert_eq!(status(&[("x-vault-namespace", "root")]), None);
        assert_eq!(status(&[("x-vault-namespace", "team/../x")]), Some(400));
        assert_eq!(status(&[("x-vault-namespace", "a"), ("x-vault-namespace", "b")]), Some(400));
        let path = |namespace| parsed("GET", "/v1/kv/a", &[("x-vault-namespace", namespace)], "").unwrap().path.to_string();
        assert_eq!(["team/dev/", "/team", "root", "/"].map(path), ["team/dev/kv/a", "team/kv/a", "kv/a", "kv/a"]);
        assert_eq!(status(&[("x-vault-wrap-ttl", "60s")]), None);
        assert_eq!(status(&[("x-vault-wrap-ttl", "-1s")]), Some(400));
        assert_eq!(status(&[("x-vault-wrap-ttl", "soon")]), Some(400));
        let wrapped = |text| parsed("GET", "/v1/a", &[("x-vault-wrap-ttl", text)], "").unwrap().wrap_ttl;
        assert_eq!(wrapped("500ms"), Some(Ttl(1)), "never in clear");
        assert_eq!(wrapped(""), None);
        let headers = parsed("GET", "/v1/a", &[("x-vault-token", "t"), ("x-a", "1"), ("x-a", "2")], "").unwrap().headers;
        assert_eq!(headers.into_iter().collect::<Vec<_>>(), [("x-a".to_owned(), vec!["1".to_owned(), "2".to_owned()])]);
    }

    #[test]
    fn a_patch_must_say_that_it_merges() {
        let patch = |content_type| parsed("PATCH", "/v1/a", &[("content-type", content_type)], "{}").err().map(|response| response.status);
        assert_eq!(patch("application/merge-patch+json"), None);
        assert_eq!(patch("application/json"), Some(415));
    }
}
