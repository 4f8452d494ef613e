//! Serves one request from raw bytes to raw bytes, both for clients and for standbys that forward requests.

use std::fmt;
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::FutureExt;
use tokio::time::Instant;

use super::body_budget::{BodyBudget, anonymous_too_large};
use super::detach::DetachOnDrop;
use super::forward::ForwardOutcome;
use super::listener::Limits;
use super::metrics::RequestMetrics;
use super::metrics_access::MetricsAccess;
use super::parse::{self, RequestHead};
use super::redaction::{self, Redaction};
use super::response::HttpResponse;
use super::{admission, cors, forward, node_local, page, rate_limit, render, status};
use coffer_core::base::outage::{Outage, outlasts_failover};
use coffer_core::{Core, NodeState, RateLimitDecision, RawRequest, RawResponse, RequestError, RequestServer};
use coffer_types::limits::{BODY_BYTES_FREE, FAILOVER_POLL_INTERVAL, FAILOVER_WAIT_MAX};
use coffer_types::site_headers::FINAL;
use coffer_types::{NodeId, RequestId};
use coffer_ui::Ui;

/// Time limit for requests that upload a snapshot or have the cluster save one: hours, because it is sent, written to all nodes, and
/// applied.
const SNAPSHOT_DURATION_MAX: Duration = Duration::from_secs(24 * 3600);

/// Marks a request that was not served here and has changed nothing.
const UNSERVED: u16 = 0;

/// Reports whether a request saves the complete cluster before it responds.
fn saves_first(uri: &str) -> bool {
    // The forms of the web page for the same operations.
    if ["/ui/do/activate-secondary", "/ui/do/update-primary"].iter().any(|form| uri.starts_with(form)) {
        return true;
    }
    uri.starts_with("/v1/sys/replication/") && ["/secondary/enable", "/secondary/update-primary"].iter().any(|end| uri.ends_with(end))
}

/// Settings of the API.
#[derive(Clone, Debug)]
pub struct Options {
    /// Whether the web page at `/ui/` is enabled.
    pub ui: bool,
    /// Time limit for a request.
    pub max_request_duration: Duration,
    /// Memory for large request bodies, in KiB.
    pub bodies_kib: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self { ui: false, max_request_duration: Duration::from_secs(90), bodies_kib: coffer_types::limits::BODIES_KIB_MAX }
    }
}

/// The sender of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestSource {
    /// A client of one of this node's listeners.
    Client {
        /// Whether `sys/metrics` is available without a token.
        unauthenticated_metrics: bool,
    },
    /// A standby that has forwarded the request. It is never forwarded again.
    Node,
}

/// The HTTP API of one node. Cheap to clone.
#[derive(Clone)]
pub struct Api {
    pub(super) core: Arc<Core>,
    options: Arc<Options>,
    body_budget: BodyBudget,
    /// Detects that the active node is unreachable.
    outage: Arc<Outage<Option<NodeId>>>,
    pub(super) ui: Arc<Ui>,
    metrics: Arc<RequestMetrics>,
    redactions: Arc<[Redaction]>,
    metrics_access: MetricsAccess,
    /// While a web page is rendered: the `chroot_namespace` of the browser's listener.
    pub(super) page_chroot: Option<Arc<str>>,
}

impl fmt::Debug for Api {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Api")
    }
}

impl Api {
    /// The API in front of `core`.
    pub fn new(core: Arc<Core>, options: Options) -> Self {
        Self {
            core,
            body_budget: BodyBudget::new(options.bodies_kib),
            options: Arc::new(options),
            outage: Arc::default(),
            ui: Arc::default(),
            metrics: Arc::default(),
            redactions: Arc::default(),
            metrics_access: MetricsAccess::default(),
            page_chroot: None,
        }
    }

    pub(super) fn with_redactions(self, redactions: &[Redaction]) -> Self {
        Self { redactions: redactions.into(), ..self }
    }

    pub(super) fn with_limits(self, limits: &Limits) -> Self {
        let max_request_duration = limits.request_duration.unwrap_or(self.options.max_request_duration);
        Self { options: Arc::new(Options { max_request_duration, ..*self.options }), metrics_access: limits.metrics_access, ..self }
    }

    /// The memory budget for bodies.
    pub(super) fn body_budget(&self) -> &BodyBudget {
        &self.body_budget
    }

    /// Serves one request. A started request is completed even if the client disconnects. `held` is dropped afterwards: the request's share
    /// of the limits.
    pub(super) async fn respond(self: &Arc<Self>, raw: RawRequest, origin: RequestSource, held: impl Send + 'static) -> RawResponse {
        let started = Instant::now();
        let api = self.clone();
        let limit = if raw.upload.is_some() || saves_first(&raw.uri) { SNAPSHOT_DURATION_MAX } else { self.options.max_request_duration };
        let work = async move {
            let (_held, _in_flight) = (held, api.metrics.enter());
            match tokio::time::timeout(limit, api.route_across_origins(raw, origin)).await {
                Ok(response) => response,
                Err(_) => HttpResponse::error(500, "the request took too long: its outcome is not known, it may or may not have happened")
                    .into_raw(),
            }
        };
        let response = DetachOnDrop::new(Box::pin(AssertUnwindSafe(work).catch_unwind())).await.unwrap_or_else(|_| {
            tracing::error!("a request handler panicked");
            HttpResponse::error(500, "internal error").into_raw()
        });
        self.metrics.record(response.status, started.elapsed());
        response
    }

    /// Serves a request of the simulator, which doesn't use HTTP.
    #[cfg(feature = "sim")]
    pub async fn serve_client(&self, request: RawRequest) -> RawResponse {
        Arc::new(self.clone()).respond(request, RequestSource::Client { unauthenticated_metrics: false }, ()).await
    }

    /// A standby has already applied these rules to forwarded requests.
    async fn route_across_origins(&self, raw: RawRequest, origin: RequestSource) -> RawResponse {
        // The web page checks the origin of its forms itself.
        let page = cors::origin(&raw).filter(|_| origin != RequestSource::Node && !raw.uri.starts_with("/ui/"));
        let Some((page, rules)) = page.zip(self.core.settings().cors()) else { return self.route(raw, origin).await };
        let mut response = match cors::preflight_response(&rules, &raw) {
            Some(response) => response.into_raw(),
            None => self.route(raw, origin).await,
        };
        cors::mark(&rules, &page, &mut response);
        response
    }

    pub(super) async fn route(&self, raw: RawRequest, origin: RequestSource) -> RawResponse {
        if let Some(response) = self.metrics_access.rejection(&raw) {
            return response.into_raw();
        }
        let raw = if raw.uri.starts_with("/v1/") {
            raw
        } else {
            match self.connector(&raw).await {
                ControlFlow::Break(response) => return response,
                ControlFlow::Continue(request) => request,
            }
        };
        let head = match parse::head(&raw) {
            Ok(head) => head,
            Err(response) => return response.into_raw(),
        };
        if let Some(response) = node_local::local(&self.core, &head, &raw, origin, self.outage.is_prolonged(Instant::now())).await {
            let is_redacted = !self.redactions.is_empty() && !self.is_known(&raw);
            return if is_redacted { redaction::redact(&self.redactions, &head, response.into_raw()) } else { response.into_raw() };
        }
        if redaction::hides_endpoint(&self.redactions, &head, &raw) && !self.is_known(&raw) {
            return HttpResponse::error(404, "unsupported path").into_raw();
        }
        // Set after the first attempt, which may itself have waited for the failover of another site.
        let mut deadline = None;
        let mut is_counted = false;
        loop {
            let lasts;
            let not_yet = match self.core.node_state() {
                NodeState::Uninitialized | NodeState::Sealed | NodeState::Removed => return node_local::while_sealed(&head).into_raw(),
                // The standby that has forwarded the request looks for the new active node.
                NodeState::Standby { .. } if origin == RequestSource::Node => {
                    return RawResponse { status: UNSERVED, ..RawResponse::default() };
                }
                NodeState::Standby { active } => match node_local::on_standby(&head) {
                    Some(response) => return response.into_raw(),
                    None if let Some(response) = self.read_here(&head, &raw).await => return response,
                    None => match Box::pin(forward::forward_request(&self.core, active.as_ref(), raw.clone())).await {
                        ForwardOutcome::Answered(response) => {
                            self.outage.record_success();
                            return node_local::replace_response(response, &head, &raw);
                        }
                        ForwardOutcome::NotYet(response) => {
                            lasts = match active {
                                None => outlasts_failover(self.core.lifecycle().without_active_for()),
                                Some(active) => self.outage.record_failure(Some(active.id), Instant::now()),
                            };
                            response
                        }
                    },
                },
                NodeState::Active => match self.serve_here(&head, &raw, &mut is_counted).await {
                    ForwardOutcome::Answered(response) => {
                        self.outage.record_success();
                        return response;
                    }
                    ForwardOutcome::NotYet(response) => {
                        lasts = self.outage.record_failure(None, Instant::now());
                        response
                    }
                },
            };
            // Nothing has happened yet. During a failover the request waits here, so that the client needn't retry; not if there has been
            // no active node for longer than a failover takes.
            let now = Instant::now();
            if lasts || now >= *deadline.get_or_insert(now + FAILOVER_WAIT_MAX) {
                return not_yet;
            }
            tokio::time::sleep(FAILOVER_POLL_INTERVAL).await;
        }
    }

    /// `is_counted`: rate limits have counted this request in an earlier attempt.
    async fn serve_here(&self, head: &RequestHead, raw: &RawRequest, is_counted: &mut bool) -> ForwardOutcome {
        let work = pin!(self.parse_and_serve(head, raw, is_counted));
        let served =
            admission::run(&self.core, head, raw, work, |(ForwardOutcome::Answered(response) | ForwardOutcome::NotYet(response))| {
                Some(response)
            });
        served.await.unwrap_or_else(|overloaded| ForwardOutcome::Answered(*overloaded))
    }

    async fn parse_and_serve(&self, head: &RequestHead, raw: &RawRequest, is_counted: &mut bool) -> ForwardOutcome {
        let id = RequestId::new(uuid::Uuid::new_v4().to_string());
        // Large bodies are parsed for valid tokens only. Without one, the request is rejected like any other.
        let is_unauthenticated = raw.body.len() > BODY_BYTES_FREE && !self.is_known(raw);
        let unread = is_unauthenticated.then(|| RawRequest { body: Bytes::new(), ..raw.clone() });
        let request = parse::request(id, head, unread.as_ref().unwrap_or(raw));
        let decision = if std::mem::replace(is_counted, true) {
            RateLimitDecision::default()
        } else {
            // Invalid requests count too, or they would not be limited.
            let remote = raw.remote.parse::<SocketAddr>().ok().map(|remote| remote.ip());
            let path = request.as_ref().map_or(&head.path, |request| &request.path);
            self.core.admit(path.as_str(), remote, request.as_ref().ok()).await
        };
        let finish = |response| rate_limit::add_headers(response, decision.state).into_raw();
        if let Some(error) = &decision.rejection {
            return ForwardOutcome::Answered(finish(status::error_response(error, true)));
        }
        let request = match request {
            Ok(request) => request,
            Err(response) => return ForwardOutcome::Answered(finish(response)),
        };
        if is_unauthenticated && self.core.needs_no_token(&request) {
            return ForwardOutcome::Answered(finish(anonymous_too_large()));
        }
        let has_token = request.token.is_some();
        let served = match head.is_trimmed.then(|| self.core.trims_final_slash(&request)) {
            Some(Ok(false)) => return ForwardOutcome::Answered(finish(parse::final_slash_refusal())),
            Some(Err(error)) => Err(error),
            // Boxed: several futures contain this one, and each would copy it.
            Some(Ok(true)) | None => Box::pin(self.core.serve(request)).await,
        };
        match served {
            Ok(response) => ForwardOutcome::Answered(finish(render::render_response(head.operation, head.path.as_str(), response))),
            Err(error) => {
                let response = finish(self.mark_if_final(status::error_response(&error, has_token), raw, &error));
                if error.is_leadership_lost() { ForwardOutcome::NotYet(response) } else { ForwardOutcome::Answered(response) }
            }
        }
    }

    fn mark_if_final(&self, response: HttpResponse, raw: &RawRequest, error: &RequestError) -> HttpResponse {
        let token = parse::token(raw).ok().flatten();
        let is_final = token.is_some_and(|token| self.core.is_final_rejection(&token, error));
        if is_final { response.with_header(FINAL, "true".to_owned()) } else { response }
    }

    /// Serves a read on this standby. Returns `None` if the active node must serve the request.
    async fn read_here(&self, head: &RequestHead, raw: &RawRequest) -> Option<RawResponse> {
        let needs_active = head.is_trimmed || raw.body.len() > BODY_BYTES_FREE || raw.upload.is_some() || forward::wants_active(raw);
        if needs_active || !self.core.has_standby_reads() {
            return None;
        }
        let work = pin!(self.parse_and_read(head, raw));
        admission::run(&self.core, head, raw, work, Option::as_ref).await.unwrap_or_else(|overloaded| Some(*overloaded))
    }

    async fn parse_and_read(&self, head: &RequestHead, raw: &RawRequest) -> Option<RawResponse> {
        let request = parse::request(RequestId::new(uuid::Uuid::new_v4().to_string()), head, raw).ok()?;
        // Boxed: the future would make every request larger.
        let response = match Box::pin(self.core.serve_on_standby(&request)).await? {
            Ok(response) => render::render_response(head.operation, head.path.as_str(), response),
            Err(error) => status::error_response(&error, request.token.is_some()),
        };
        Some(response.into_raw())
    }

    fn is_known(&self, raw: &RawRequest) -> bool {
        parse::token(raw).is_ok_and(|token| token.is_some_and(|token| self.core.is_token_valid(&token)))
    }

    /// Serves paths outside of the API, or returns the API request that serves them.
    async fn connector(&self, raw: &RawRequest) -> ControlFlow<RawResponse, RawRequest> {
        let path = raw.uri.split('?').next().unwrap_or_default();
        let is_browser = parse::header(raw, "accept").is_some_and(|accept| accept.contains("text/html"));
        ControlFlow::Break(match path {
            "/" | "/ui" if self.options.ui && (is_browser || path == "/ui") => {
                HttpResponse::empty(307).with_header("location", "/ui/".to_owned()).into_raw()
            }
            "/robots.txt" => HttpResponse::bytes(200, "text/plain", "User-agent: *\nDisallow: /\n").into_raw(),
            _ if self.options.ui && path.starts_with("/ui/") => return Box::pin(page::respond(self, raw)).await,
            _ => HttpResponse::errors(404, Vec::new()).into_raw(),
        })
    }
}

#[async_trait]
impl RequestServer for Api {
    async fn serve(&self, request: RawRequest) -> Option<RawResponse> {
        let mut share = None;
        if let Err(response) = self.body_budget.reserve(request.body.len(), &mut share) {
            return Some(response.into_raw());
        }
        Some(Arc::new(self.clone()).respond(request, RequestSource::Node, share).await).filter(|response| response.status != UNSERVED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_core::testing::TestCore;
    use coffer_sdk::Operation;

    /// The audit log contains the request, so it must contain the response too.
    #[tokio::test]
    async fn a_started_request_is_completed_after_the_client_disconnects() {
        let test = TestCore::new(coffer_auth::ALL).await;
        let api = Api::new(test.core.clone(), Options::default());
        test.call(Operation::Update, "sys/auth/up", serde_json::json!({ "type": "userpass" })).await.unwrap();
        let raw = RawRequest {
            method: "POST".to_owned(),
            uri: "/v1/auth/up/users/a".to_owned(),
            headers: vec![("x-vault-token".to_owned(), test.root.expose().clone().into_bytes())],
            body: r#"{"password": "takes a moment to hash"}"#.into(),
            ..RawRequest::default()
        };
        {
            let api = Arc::new(api.clone());
            let mut response = Box::pin(api.respond(raw, RequestSource::Node, ()));
            assert!(futures::poll!(&mut response).is_pending());
            tokio::time::sleep(Duration::from_millis(1)).await;
            assert!(futures::poll!(&mut response).is_pending());
        }
        let is_there = async {
            while test.call(Operation::Read, "auth/up/users/a", serde_json::Value::Null).await.unwrap().is_missing {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), is_there).await.unwrap();
    }

    /// The body isn't parsed: this one isn't JSON.
    #[tokio::test]
    async fn a_large_body_is_parsed_for_valid_tokens_only() {
        let test = TestCore::new(coffer_auth::ALL).await;
        let api = Api::new(test.core.clone(), Options::default());
        test.call(Operation::Update, "sys/auth/up", serde_json::json!({ "type": "userpass" })).await.unwrap();
        let root = test.root.expose().clone();
        for (path, token, length, expected) in [
            ("sys/mounts/a", root.as_str(), BODY_BYTES_FREE + 1, 400),
            ("sys/mounts/a", "hvs.gone", BODY_BYTES_FREE + 1, 403),
            ("sys/mounts/a", "", BODY_BYTES_FREE + 1, 403),
            ("nowhere/a", "", BODY_BYTES_FREE + 1, 403),
            ("auth/up/login/a", "", BODY_BYTES_FREE + 1, 413),
            ("auth/up/login/a", "", BODY_BYTES_FREE, 400),
            ("sys/unseal", "", BODY_BYTES_FREE + 1, 413),
        ] {
            let raw = RawRequest {
                method: "POST".to_owned(),
                uri: format!("/v1/{path}"),
                headers: vec![("x-vault-token".to_owned(), token.as_bytes().to_vec())],
                body: vec![b'x'; length].into(),
                ..RawRequest::default()
            };
            let status = Arc::new(api.clone()).respond(raw, RequestSource::Client { unauthenticated_metrics: false }, ()).await.status;
            assert_eq!(status, expected, "{path} {token} {length}");
        }
    }

    /// Leadership was lost after the first check.
    #[tokio::test]
    async fn a_forwarded_request_is_not_served_by_a_standby() {
        let test = TestCore::new(&[]).await;
        let api = Api::new(test.core.clone(), Options::default());
        test.node.raft.lead(false);
        let raw = RawRequest { method: "GET".to_owned(), uri: "/v1/sys/mounts".to_owned(), ..RawRequest::default() };
        assert!(api.serve(raw).await.is_none());
    }
}
