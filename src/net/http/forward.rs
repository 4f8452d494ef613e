//! Request forwarding: a standby passes requests to the active node unread, or redirects the client.

use super::namespace_header::redirected_uri;
use super::response::HttpResponse;
use super::{parse, status};
use coffer_core::snapshots::REACHED_HEADER;
use coffer_core::{ActiveNode, Core, ForwardError, RawRequest, RawResponse, takes_snapshot};
use coffer_types::WalIndex;

const SNAPSHOT: &str = "sys/storage/raft/snapshot";
/// Only the active node has events, and their stream can't be forwarded.
const EVENTS: &str = "/sys/events/subscribe/";

/// Reports whether a request's body is received only after authentication, because it is too large for memory.
pub fn is_upload(method: &str, uri: &str) -> bool {
    let is_form = uri.split('?').next() == Some(coffer_ui::RESTORE);
    matches!(method, "POST" | "PUT") && (is_form || takes_snapshot(path_of(uri)))
}

/// The API path in `uri`; empty for other URLs.
fn path_of(uri: &str) -> &str {
    uri.split('?').next().and_then(|path| path.strip_prefix("/v1/")).unwrap_or_default()
}

/// Reports whether the client wants to be redirected to the active node.
fn refuses_forwarding(raw: &RawRequest) -> bool {
    parse::header(raw, "x-vault-no-request-forwarding").is_some_and(|value| !value.is_empty())
}

/// Reports whether the client wants the active node to serve the request, by forwarding or by redirection.
pub fn wants_active(raw: &RawRequest) -> bool {
    refuses_forwarding(raw) || parse::header(raw, "x-vault-forward").is_some_and(|node| node == "active-node")
}

/// The result of forwarding a request.
pub enum ForwardOutcome {
    /// The response for the client.
    Answered(RawResponse),
    /// No node could serve the request, and it can be retried. Contains the response for the case that this lasts.
    NotYet(RawResponse),
}

/// Forwards `raw`.
pub async fn forward_request(core: &Core, active: Option<&ActiveNode>, raw: RawRequest) -> ForwardOutcome {
    let Some(active) = active else { return ForwardOutcome::NotYet(no_active()) };
    let wants_no_forwarding = refuses_forwarding(&raw);
    let path = path_of(&raw.uri);
    // Some libraries follow the redirect of a WebSocket only to `ws://` or `wss://`.
    let is_websocket = parse::header(&raw, "upgrade").is_some_and(|protocol| protocol.eq_ignore_ascii_case("websocket"));
    let address = &active.member.api_addr;
    let to = redirect(&if is_websocket { address.replacen("http", "ws", 1) } else { address.clone() }, &redirected_uri(&raw));
    // The active node has authorized the request, and this node serves it.
    let is_snapshot = path == SNAPSHOT && matches!(raw.method.as_str(), "GET" | "HEAD");
    // If all nodes have the address of their load balancer, a redirect leads to any of them.
    let is_relayed = raw.upload.is_some() && *address == core.context().own_api_addr();
    if wants_no_forwarding || takes_snapshot(path) && !is_snapshot && !is_relayed || raw.method == "GET" && raw.uri.contains(EVENTS) {
        return ForwardOutcome::Answered(to.into_raw());
    }
    let token = parse::token(&raw).ok().flatten();
    let only_reads = matches!(raw.method.as_str(), "GET" | "HEAD" | "LIST");
    match core.upstream().to_active(raw).await {
        Ok(response) if is_snapshot && response.status == 200 => ForwardOutcome::Answered(snapshot(core, &response).await.into_raw()),
        Ok(response) => ForwardOutcome::Answered(response),
        Err(error) => {
            tracing::debug!(%error, "the request was not handed on");
            let response = status::forward(&error).unwrap_or(to).into_raw();
            // Reads can be repeated even if their outcome is unknown, but not with a limited-use token, which would lose two uses.
            let may_repeat = || only_reads && !token.is_some_and(|token| core.may_count_uses(&token));
            // Redirecting clients to an unreachable node helps only once this has lasted for a while. An upload can't be sent again.
            if is_relayed || matches!(error, ForwardError::Unknown(_)) && !may_repeat() {
                ForwardOutcome::Answered(response)
            } else {
                ForwardOutcome::NotYet(response)
            }
        }
    }
}

/// Returns this node's own snapshot instead of the one that the active node has started.
async fn snapshot(core: &Core, allowed: &RawResponse) -> HttpResponse {
    let reached = allowed.headers.iter().find(|(name, _)| name == REACHED_HEADER).and_then(|(_, value)| std::str::from_utf8(value).ok());
    match core.snapshots().take_after(WalIndex(reached.and_then(|text| text.parse().ok()).unwrap_or(0))).await {
        Ok(streamed) => HttpResponse::streamed(streamed),
        Err(error) => status::error_response(&error.into(), true),
    }
}

fn no_active() -> RawResponse {
    status::forward(&ForwardError::NoActive).unwrap_or_else(|| HttpResponse::error(500, ForwardError::NoActive.to_string())).into_raw()
}

fn redirect(api_addr: &str, uri: &str) -> HttpResponse {
    if api_addr.is_empty() {
        return HttpResponse::error(503, "no active Vault instance found");
    }
    HttpResponse::empty(307).with_header("location", format!("{}{uri}", api_addr.trim_end_matches('/')))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use serde_json::json;

    use super::*;
    use coffer_core::testing::TestCore;
    use coffer_sdk::Operation;

    /// A repeated read may consume a second use of the token: the failed node may have counted the first.
    #[tokio::test]
    async fn what_may_have_been_done_is_repeated_only_if_that_changes_nothing() {
        let test = TestCore::new(&[]).await;
        test.upstream.active_crashes.store(true, Ordering::Relaxed);
        let made = test.call(Operation::Update, "auth/token/create", json!({ "num_uses": 3 })).await.unwrap();
        let (counted, plain) = (made.auth.unwrap().client_token.expose().clone(), test.root.expose().clone());
        let active = ActiveNode { id: coffer_types::NodeId(2), member: coffer_raft::Member::default(), is_voter: true };
        for (method, token, repeats) in [
            ("GET", plain.as_str(), true),
            ("LIST", plain.as_str(), true),
            ("GET", "", true),
            ("GET", counted.as_str(), false),
            ("GET", "hvs.nobody-knows-it", false),
            ("POST", plain.as_str(), false),
        ] {
            let headers = vec![("x-vault-token".to_owned(), token.as_bytes().to_vec())];
            let raw = RawRequest {
                method: method.to_owned(),
                uri: "/v1/auth/token/lookup-self".to_owned(),
                headers,
                remote: "127.0.0.1".to_owned(),
                ..RawRequest::default()
            };
            let handed = forward_request(&test.core, Some(&active), raw).await;
            assert_eq!(matches!(handed, ForwardOutcome::NotYet(_)), repeats, "{method} {token}");
        }
    }

    #[tokio::test]
    async fn who_wants_no_forwarding_is_sent_on_with_his_query() {
        let test = TestCore::new(&[]).await;
        let member = coffer_raft::Member { api_addr: "http://a:8200".to_owned(), ..Default::default() };
        let active = ActiveNode { id: coffer_types::NodeId(2), member, is_voter: true };
        let headers = vec![("x-vault-no-request-forwarding".to_owned(), b"true".to_vec())];
        let raw = RawRequest { method: "GET".to_owned(), uri: "/v1/kv/metadata?list=true".to_owned(), headers, ..RawRequest::default() };
        let ForwardOutcome::Answered(response) = forward_request(&test.core, Some(&active), raw).await else {
            panic!("there is an active node")
        };
        let location = response.headers.iter().find(|(name, _)| name == "location").unwrap();
        assert_eq!((response.status, location.1.as_slice()), (307, &b"http://a:8200/v1/kv/metadata?list=true"[..]));
    }

    #[test]
    fn a_client_is_sent_to_the_same_path_of_the_active_node() {
        let response = redirect("https://a:8200/", "/v1/secret/a?list=true");
        assert_eq!((response.status, response.header("location")), (307, Some("https://a:8200/v1/secret/a?list=true")));
        assert_eq!(redirect("", "/v1/a").status, 503);
    }
}
