//! HTTP client with Vault's headers. Retries after server errors.
//!
//! Not here: calls of the commands, error texts (`call_error`), output (`output`).

mod streams;
mod transport;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Map, Value};

pub(crate) use self::streams::Source;
use self::transport::Pools;
use super::call::{ApiCall, ApiResponse, ProxiedResponse};
use super::call_error::CallError;
use super::config::Connection;
use super::explain::{self, OutputOnly};
use super::failure::Failure;
use super::route::{encode_path, encode_query};
use super::runtime::block_on;
use super::sites::{Site, SiteRequest};
use super::{socket, tls, token_file};
use coffer_types::Secret;
use coffer_types::condition::ETAG;
use coffer_types::control_group::NEEDS_APPROVAL;
use coffer_types::point_in_time::{AT_HEADER, AT_WARNING, RETAINED_UNTIL_HEADER};
use coffer_types::site_headers::UNCONFIRMED_SITES;

/// Number of calls that a command sends to one server at the same time.
pub(crate) const CONCURRENT_CALLS: usize = 16;
/// Retries after status 412: the node has not applied the client's last write yet.
const STALE_RETRIES: u32 = 2;

/// A call that ends with such a status has not run.
fn is_redirect(status: u16) -> bool {
    matches!(status, 301 | 302 | 307 | 308)
}

/// Parts of responses that any command prints when it ends.
#[derive(Default)]
pub(crate) struct Notices {
    /// The envelope of the first call that a control group has deferred.
    pub deferred: OnceLock<Map<String, Value>>,
    /// Until when the history keeps the data of the first deletion.
    pub retained_until: OnceLock<String>,
    /// The sites that had not confirmed the last removal.
    pub unconfirmed_sites: Mutex<Option<String>>,
    /// The site that has got a call for one cluster, because it is the first in the list of nodes.
    pub default_site: OnceLock<String>,
}

/// Client of one command. Clones share connections.
#[derive(Clone)]
pub struct Client {
    connection: Connection,
    token: Option<Secret<String>>,
    explain: Option<OutputOnly>,
    program: String,
    pools: Arc<Pools>,
    notices: Arc<Notices>,
}

impl Client {
    /// Creates a client. `program` is the name of this program in printed calls.
    pub fn new(connection: Connection, token: Option<Secret<String>>, explain: Option<OutputOnly>, program: &str) -> Self {
        Self { connection, token, explain, program: program.to_owned(), pools: Arc::default(), notices: Arc::default() }
    }
    pub(crate) fn notices(&self) -> &Notices {
        &self.notices
    }
    pub(crate) fn with_notices(self, notices: Arc<Notices>) -> Self {
        Self { notices, ..self }
    }
    /// Creates a client without a token.
    ///
    /// # Errors
    /// If the certificates cannot be read.
    pub fn at(connection: Connection) -> Result<Self, Failure> {
        let client = Self::new(connection, None, None, "coffer");
        client.pool()?;
        Ok(client)
    }
    /// Creates a client with the user's stored token.
    ///
    /// # Errors
    /// If the stored token cannot be read.
    pub fn with_stored_token(connection: Connection, explain: Option<OutputOnly>, program: &str) -> Result<Self, Failure> {
        Ok(Self::new(connection, token_file::find()?, explain, program))
    }
    /// Returns a client for the server at `address`, with the same settings and token. `flag` is the name of the address in errors.
    ///
    /// # Errors
    /// If the address is invalid.
    pub fn at_address(&self, flag: &str, address: &str) -> Result<Self, Failure> {
        let connection = self.connection.clone().with_address(flag, address)?;
        Ok(Self { connection, ..self.clone() })
    }
    /// Returns a client that calls only `site`.
    pub(crate) fn at_site(&self, site: &Site) -> Self {
        let mut client = self.clone();
        client.connection.address.clone_from(&site.address);
        client.connection.credentials.clone_from(&site.credentials);
        client.connection.sites = Arc::default();
        client
    }
    pub(crate) fn connection(&self) -> &Connection {
        &self.connection
    }
    /// Replaces the settings.
    #[must_use]
    pub(crate) fn with_connection(self, connection: Connection) -> Self {
        Self { connection, pools: Arc::default(), ..self }
    }
    /// Reports whether the client has several sites, and so repeats failed calls itself.
    pub fn fails_over(&self) -> bool {
        self.connection.sites.has_choice()
    }
    /// Replaces the token.
    #[must_use]
    pub fn with_token(mut self, token: Option<Secret<String>>) -> Self {
        self.token = token;
        self
    }
    /// Adds a header to all calls.
    #[must_use]
    pub fn with_header(mut self, name: &str, value: String) -> Self {
        self.connection.headers.push((name.to_owned(), value));
        self
    }
    /// Replaces the namespace, which is empty for root.
    #[must_use]
    pub fn in_namespace(mut self, path: &str) -> Self {
        let path = path.trim_matches('/');
        self.connection.namespace = (!path.is_empty()).then(|| path.to_owned());
        self
    }
    /// Returns a client that doesn't repeat a call after a server error.
    #[must_use]
    pub fn without_retries(mut self) -> Self {
        self.connection.retries = 0;
        self
    }
    /// Replaces the timeout of calls.
    #[must_use]
    pub(crate) fn with_call_timeout(mut self, timeout: Duration) -> Self {
        self.connection.timeout = timeout;
        self
    }
    /// Returns the token.
    pub fn token(&self) -> Option<&Secret<String>> {
        self.token.as_ref()
    }
    /// Returns the address of the server.
    pub fn address(&self) -> &str {
        &self.connection.address
    }
    /// Reports whether calls are printed instead of sent.
    pub fn explains(&self) -> bool {
        self.explain.is_some()
    }

    /// Sends a call. A status of 400 or above is an error.
    ///
    /// # Errors
    /// If the server returns an error or cannot be reached, or if the call is printed instead.
    pub fn send(&self, call: &ApiCall) -> Result<ApiResponse, CallError> {
        // Only reads may prepare the call that is printed.
        if let Some(explain) = self.explain.filter(|_| call.may_wrap || call.method != "GET") {
            return Err(CallError::Printed(self.printed_call(explain, call)));
        }
        let url = self.url(call);
        let mut tries = 0;
        loop {
            let tried = self.attempt(call, &url);
            let limit = match &tried {
                _ if self.fails_over() => 0,
                Ok(response) if response.status == 412 => self.connection.retries.max(STALE_RETRIES),
                Ok(response) if response.status == 500 && super::call_error::job_id_in(&response.body).is_some() => 0,
                Ok(response) if response.status >= 500 && response.status != 501 => self.connection.retries,
                Err(CallError::Unreachable(_)) => self.connection.retries,
                _ => 0,
            };
            if tries < limit {
                tries += 1;
                std::thread::sleep(Duration::from_millis(1000).saturating_add(Duration::from_millis(250).saturating_mul(tries)));
                continue;
            }
            return match tried? {
                response if let Some(envelope) = deferred_envelope(&response.body) => {
                    self.notices.deferred.get_or_init(|| envelope);
                    Err(CallError::Deferred)
                }
                response if response.status < 400 && !is_redirect(response.status) => Ok(response),
                response => Err(CallError::Refused { status: response.status, head: self.head(call, &url), body: response.body }),
            };
        }
    }

    /// Sends a call and parses the envelope. Returns `None` if there is no body.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn envelope(&self, call: &ApiCall) -> Result<Option<Map<String, Value>>, CallError> {
        let response = self.send(call)?;
        if response.body.iter().all(u8::is_ascii_whitespace) {
            return Ok(None);
        }
        match call.parse(&response) {
            Some(envelope) => self.check_read_time(call, &envelope).map(|()| Some(envelope)),
            None => Err(CallError::Unreachable(format!("{} {:?}: the response is not a JSON object", call.method, self.url(call)))),
        }
    }

    /// Sends a call without response wrapping. Returns the data of the response, with its warnings in `warnings`.
    pub(crate) fn data(&self, call: ApiCall) -> Result<Value, CallError> {
        let call = call.unwrapped();
        let response = self.send(&call)?;
        if response.status >= 300 {
            return Err(CallError::Refused { status: response.status, head: self.head(&call, &self.url(&call)), body: response.body });
        }
        let envelope = response.json().unwrap_or_default();
        let mut data = super::members_of(&envelope);
        data.extend(envelope.get("warnings").map(|warnings| ("warnings".to_owned(), warnings.clone())));
        Ok(data.into())
    }

    /// Reports whether this client reads at an earlier time.
    pub fn has_read_time(&self) -> bool {
        self.connection.headers.iter().any(|(name, _)| name == AT_HEADER)
    }

    /// A cache, Vault or OpenBao would return the present state for a read at an earlier time.
    fn check_read_time(&self, call: &ApiCall, envelope: &Map<String, Value>) -> Result<(), CallError> {
        let is_confirmed = envelope.get("warnings").is_some_and(|warnings| warnings.to_string().contains(AT_WARNING));
        if self.has_read_time() && !is_confirmed && !call.path.starts_with("sys/internal/ui/mounts/") {
            return Err(CallError::Local(Failure::remote("The server has ignored -at: it is a cache, or not Coffer")));
        }
        Ok(())
    }

    /// Like [`Client::envelope`], but returns `None` for status 404 without data. A deleted version has status 404 and metadata.
    ///
    /// # Errors
    /// See [`Client::send`], except for 404.
    pub fn find(&self, call: &ApiCall) -> Result<Option<Map<String, Value>>, CallError> {
        match self.envelope(call) {
            Err(error) if error.to_string().contains(coffer_types::MISSING_FEATURE) => Err(error),
            Err(CallError::Refused { status: 404, body, .. }) => Ok(serde_json::from_slice(&body).ok().filter(has_content)),
            other => other,
        }
    }

    /// Forwards a request unchanged, with the token of this client if it has one. Returns the response whatever its status is.
    ///
    /// # Errors
    /// If the server cannot be reached.
    pub async fn forward(&self, request: SiteRequest) -> Result<ProxiedResponse, CallError> {
        if self.fails_over() { self.connection.sites.send(self, request).await } else { self.send_to_address(&request).await }
    }

    /// Like [`Client::forward`], but blocks. `path` begins with `/v1/`.
    pub(crate) fn pass(&self, method: &str, path: &str, headers: Vec<(String, String)>, body: &[u8]) -> Result<ProxiedResponse, CallError> {
        block_on(self.forward(SiteRequest { method: method.to_owned(), path: path.to_owned(), headers, body: body.to_vec().into() }))
    }

    fn attempt(&self, call: &ApiCall, url: &str) -> Result<ApiResponse, CallError> {
        let body = call.body_text().unwrap_or_default();
        let response = self.pass(call.method, &url[self.connection.address.len()..], self.headers(call), body.as_bytes())?;
        if let Some((_, time)) = response.headers.iter().find(|(name, _)| name == RETAINED_UNTIL_HEADER) {
            self.notices.retained_until.get_or_init(|| String::from_utf8_lossy(time).into_owned());
        }
        if call.method != "GET" {
            let sites = response.headers.iter().find(|(name, _)| name == UNCONFIRMED_SITES);
            *self.notices.unconfirmed_sites.lock() = sites.map(|(_, sites)| String::from_utf8_lossy(sites).replace(',', ", "));
        }
        let etag = response.headers.iter().find(|(name, _)| name == ETAG).map(|(_, tag)| String::from_utf8_lossy(tag).replace('"', ""));
        Ok(ApiResponse { status: response.status, body: response.body, etag })
    }

    /// Returns the path of the socket if `url` is at this client's own one. A redirect never leads to another socket.
    pub(crate) fn socket_of(&self, url: &str) -> Option<&str> {
        let is_own = url.strip_prefix(&self.connection.address).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        self.connection.address.strip_prefix(socket::SCHEME).filter(|_| is_own)
    }

    /// Replaces the address of a socket in `url` with a host.
    pub(crate) fn http_url(&self, url: &str) -> String {
        if self.socket_of(url).is_some() { url.replacen(&self.connection.address, socket::ORIGIN, 1) } else { url.to_owned() }
    }

    pub(crate) fn url(&self, call: &ApiCall) -> String {
        let mut url = format!("{}/v1/{}", self.connection.address, encode_path(&call.path));
        if !call.query.is_empty() {
            url.push('?');
            url.push_str(&encode_query(&call.query));
        }
        url
    }

    fn headers(&self, call: &ApiCall) -> Vec<(String, String)> {
        let mut headers = vec![("X-Vault-Request".to_owned(), "true".to_owned())];
        headers.extend(self.chosen_headers(call));
        if call.body.is_some() {
            let kind = if call.method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
            headers.push(("Content-Type".to_owned(), kind.to_owned()));
        }
        headers
    }

    /// Returns the TLS configuration for `url`; `None` for plain HTTP.
    ///
    /// # Errors
    /// If a certificate or the key can't be read.
    pub(crate) fn tls(&self, url: &str) -> Result<Option<rustls::ClientConfig>, Failure> {
        tls::settings(&self.connection, url)
    }

    /// Returns the expected name in the server certificate, if it differs from the host.
    pub(crate) fn server_name(&self) -> Option<&str> {
        self.connection.server_name.as_deref()
    }

    /// Returns the headers of `call` with the token, for connections that this client doesn't open.
    pub(crate) fn authorized_headers(&self, call: &ApiCall) -> Vec<(String, Secret<String>)> {
        let headers = self.headers(call).into_iter().map(|(name, value)| (name, Secret::new(value)));
        headers.chain(self.token.iter().map(|token| ("X-Vault-Token".to_owned(), token.clone()))).collect()
    }

    fn chosen_headers(&self, call: &ApiCall) -> Vec<(String, String)> {
        let mut headers = Vec::new();
        if let Some(namespace) = &self.connection.namespace {
            headers.push(("X-Vault-Namespace".to_owned(), format!("{namespace}/")));
        }
        let default = (call.path == "sys/wrapping/wrap" && matches!(call.method, "PUT" | "POST")).then(|| "5m".to_owned());
        if let Some(ttl) = self.connection.wrap_ttl.clone().or(default).filter(|_| call.may_wrap) {
            headers.push(("X-Vault-Wrap-TTL".to_owned(), ttl));
        }
        headers.extend(self.connection.headers.iter().cloned());
        headers.extend(call.headers.iter().map(|(name, value)| ((*name).to_owned(), value.clone())));
        headers
    }

    fn printed_call(&self, explain: OutputOnly, call: &ApiCall) -> String {
        match explain {
            OutputOnly::Curl => {
                let (url, headers) = (self.url(call), self.chosen_headers(call));
                let line = explain::curl(call, &self.http_url(&url), &headers, self.connection.skip_verify, &self.program);
                line + &self.socket_of(&url).map(|path| format!(" --unix-socket {}", explain::quoted(path))).unwrap_or_default()
            }
            OutputOnly::Policy => explain::policy(call),
        }
    }

    fn head(&self, call: &ApiCall, url: &str) -> String {
        let namespace = self.connection.namespace.as_ref().map(|path| format!("Namespace: {path}/\n")).unwrap_or_default();
        format!("{namespace}URL: {} {url}\n", call.method)
    }
}

fn deferred_envelope(body: &[u8]) -> Option<Map<String, Value>> {
    let text = str::from_utf8(body).ok().filter(|text| text.contains(NEEDS_APPROVAL))?;
    serde_json::from_str::<Map<String, Value>>(text).ok().filter(|envelope| envelope.get("wrap_info").is_some_and(Value::is_object))
}

fn has_content(envelope: &Map<String, Value>) -> bool {
    let is_filled = |name: &str| match envelope.get(name) {
        Some(Value::Object(members)) => !members.is_empty(),
        Some(Value::Array(several)) => !several.is_empty(),
        _ => false,
    };
    is_filled("data") || is_filled("warnings")
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Read, Write};
    use std::net::TcpListener;

    use super::*;
    use crate::args::Parsed;

    /// Starts a server that returns these responses, one per connection, and then the received requests.
    fn server(responses: Vec<String>) -> (String, std::thread::JoinHandle<Vec<String>>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let own = address.clone();
        let serving = std::thread::spawn(move || {
            let mut requests = Vec::new();
            for response in responses {
                let (mut stream, _) = listener.accept().unwrap();
                let mut reader = BufReader::new(stream.try_clone().unwrap());
                let mut head = String::new();
                let mut length = 0;
                loop {
                    let mut line = String::new();
                    reader.read_line(&mut line).unwrap();
                    if let Some(text) = line.to_lowercase().strip_prefix("content-length:") {
                        length = text.trim().parse().unwrap();
                    }
                    head.push_str(&line);
                    if line == "\r\n" || line.is_empty() {
                        break;
                    }
                }
                let mut body = vec![0; length];
                reader.read_exact(&mut body).unwrap();
                requests.push(format!("{head}{}", String::from_utf8(body).unwrap()));
                stream.write_all(response.replace("SELF", &own).as_bytes()).unwrap();
            }
            requests
        });
        (address, serving)
    }

    fn http_response(status: &str, body: &str) -> String {
        format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}", body.len())
    }

    fn client(address: &str) -> Client {
        let mut connection = Connection::read(&Parsed::default()).unwrap();
        connection.address = address.to_owned();
        connection.retries = 0;
        Client::new(connection, Some(Secret::new("hvs.T".to_owned())), None, "coffer")
    }

    #[test]
    fn a_redirect_is_followed_once_with_the_same_body() {
        let moved =
            "HTTP/1.1 307 Temporary Redirect\r\nlocation: SELF/v1/other\r\ncontent-length: 0\r\nconnection: close\r\n\r\n".to_owned();
        let (address, serving) = server(vec![moved, http_response("200 OK", r#"{"data":{}}"#)]);
        let call = ApiCall::put("secret/x", serde_json::json!({"a": "b"}));
        assert!(client(&address).envelope(&call).unwrap().is_some());
        let requests = serving.join().unwrap();
        assert!(requests[0].starts_with("PUT /v1/secret/x "), "{}", requests[0]);
        assert!(requests[1].starts_with("PUT /v1/other ") && requests[1].ends_with(r#"{"a":"b"}"#), "{}", requests[1]);
        assert!(requests[1].to_lowercase().contains("x-vault-token: hvs.t"), "{}", requests[1]);
    }

    #[test]
    fn calls_and_probes_have_the_configured_headers_once() {
        let (address, serving) = server(vec![http_response("204 No Content", ""); 2]);
        let client = client(&address).with_header("gate", "c".to_owned());
        client.send(&ApiCall::get("x")).unwrap();
        block_on(client.probe("sys/health", Duration::from_secs(10))).unwrap();
        for request in serving.join().unwrap() {
            assert_eq!(request.matches("gate: c").count(), 1, "{request}");
        }
    }

    #[test]
    fn a_write_without_a_body_states_its_length() {
        let (address, serving) = server(vec![http_response("204 No Content", "")]);
        client(&address).pass("PUT", "/v1/sys/step-down", Vec::new(), &[]).unwrap();
        assert!(serving.join().unwrap()[0].contains("content-length: 0\r\n"));
    }

    #[tokio::test]
    async fn a_call_blocks_on_a_thread_of_another_runtime_too() {
        let (address, serving) = server(vec![http_response("204 No Content", "")]);
        assert_eq!(client(&address).send(&ApiCall::get("x")).unwrap().status, 204);
        assert_eq!(serving.join().unwrap().len(), 1);
    }

    #[test]
    fn an_upload_that_is_rejected_at_once_reads_no_data() {
        struct Unread;
        impl Read for Unread {
            fn read(&mut self, _: &mut [u8]) -> std::io::Result<usize> {
                Err(std::io::Error::other("the data was read"))
            }
        }
        let (address, serving) = server(vec![http_response("403 Forbidden", r#"{"errors":["permission denied"]}"#)]);
        let error = client(&address).upload(ApiCall::post("x", Value::Null), &|| Ok(Box::new(Unread))).unwrap_err();
        assert!(error.to_string().ends_with("* permission denied"), "{error}");
        assert!(serving.join().unwrap()[0].contains("expect: 100-continue"));
    }

    #[test]
    fn a_call_to_a_stale_node_is_retried() {
        let (address, serving) = server(vec![http_response("412 Precondition Failed", "{}"), http_response("204 No Content", "")]);
        assert!(client(&address).envelope(&ApiCall::get("x")).unwrap().is_none());
        assert_eq!(serving.join().unwrap().len(), 2);
    }

    #[test]
    fn status_404_is_an_error_only_without_data() {
        let deleted = r#"{"data":{"data":null,"metadata":{"version":1}}}"#;
        let (address, serving) = server(vec![
            http_response("404 Not Found", r#"{"errors":[]}"#),
            http_response("404 Not Found", deleted),
            http_response("403 Forbidden", "{}"),
        ]);
        let client = client(&address);
        assert!(client.find(&ApiCall::get("x")).unwrap().is_none());
        assert!(client.find(&ApiCall::get("x")).unwrap().is_some());
        assert_eq!(client.find(&ApiCall::get("x")).unwrap_err().status(), Some(403));
        serving.join().unwrap();
    }

    #[test]
    fn credentials_in_the_address_are_sent_but_not_printed() {
        let (address, serving) = server(vec![http_response("403 Forbidden", "{}")]);
        let flag = format!("-address={}", address.replace("//", "//ann:secret@"));
        let connection = Connection::read(&Parsed::read(&[crate::config::HTTP_FLAGS], &[flag]).unwrap()).unwrap();
        let client = Client::new(connection, None, None, "coffer");
        let refused = client.envelope(&ApiCall::get("x")).unwrap_err().to_string();
        let requests = serving.join().unwrap();
        assert!(requests[0].to_lowercase().contains("authorization: basic yw5uonnly3jlda=="), "{}", requests[0]);
        let unreachable = client.envelope(&ApiCall::get("x")).unwrap_err().to_string();
        for error in [refused, unreachable] {
            assert!(error.contains(&format!("{address}/v1/x")) && !error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn a_refused_connection_has_the_error_text_of_go() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        drop(listener);
        let error = client(&format!("http://{address}")).envelope(&ApiCall::get("x")).unwrap_err();
        assert_eq!(error.to_string(), format!("Get \"http://{address}/v1/x\": dial tcp {address}: connect: connection refused"));
    }
}
