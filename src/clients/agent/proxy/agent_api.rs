//! The agent's own endpoints: `/agent/v1/…`, also as `/proxy/v1/…`.

use http::StatusCode;
use serde_json::{Value, json};

use super::cache::EvictionSelector;
use super::{Proxy, ProxyRequest, failure, response};
use crate::config::Listener;
use coffer_cli::ProxiedResponse;
use coffer_telemetry as telemetry;

/// Returns the response, if the path is one of these.
pub fn serve(proxy: &Proxy, listener: &Listener, request: &ProxyRequest) -> Option<ProxiedResponse> {
    let (path, query) = request.path.split_once('?').unwrap_or((&request.path, ""));
    let path = path.strip_prefix("/agent/v1/").or_else(|| path.strip_prefix("/proxy/v1/"));
    let is_write = matches!(request.method.as_str(), "POST" | "PUT");
    Some(match path {
        Some("metrics") if !is_write => metrics(request, query),
        _ if listener.only_metrics => failure(StatusCode::NOT_FOUND, "this listener serves only metrics"),
        Some("cache-clear") if is_write => clear(proxy, &request.body),
        Some("quit") if is_write && listener.may_quit => {
            proxy.quit.cancel();
            response(StatusCode::OK, &json!({}))
        }
        Some("quit") if is_write => failure(StatusCode::NOT_FOUND, "quit is disabled: set enable_quit in the listener's agent_api"),
        Some("cache-clear" | "quit" | "metrics") => failure(StatusCode::METHOD_NOT_ALLOWED, "unsupported operation"),
        Some(_) => failure(StatusCode::NOT_FOUND, "unknown path of the agent"),
        None => return None,
    })
}

fn metrics(request: &ProxyRequest, query: &str) -> ProxiedResponse {
    let format = query.split('&').find_map(|pair| pair.strip_prefix("format="));
    match telemetry::export_metrics(telemetry::metrics_format(format, request.header("accept"))) {
        Ok((kind, text)) => {
            ProxiedResponse { status: 200, headers: vec![("content-type".to_owned(), kind.as_bytes().to_vec())], body: text.into_bytes() }
        }
        Err(reason) => failure(StatusCode::BAD_REQUEST, &reason),
    }
}

fn clear(proxy: &Proxy, body: &[u8]) -> ProxiedResponse {
    match choice(body) {
        Ok(choice) => {
            let forgotten = proxy.cache.as_ref().map_or(0, |cache| cache.forget(&choice));
            tracing::info!(forgotten, "cleared the cache");
            response(StatusCode::OK, &json!({}))
        }
        Err(reason) => failure(StatusCode::BAD_REQUEST, &reason),
    }
}

/// Parses `{"type": "token", "value": "hvs.…"}`.
pub fn choice(body: &[u8]) -> Result<EvictionSelector, String> {
    let body: Value = serde_json::from_slice(body).map_err(|_| "failed to parse the body: it must be a JSON object")?;
    let text = |name: &str| body.get(name).and_then(Value::as_str).unwrap_or_default().to_owned();
    let (kind, value) = (text("type"), text("value"));
    if kind != "all" && value.is_empty() {
        return Err("no value given".to_owned());
    }
    Ok(match kind.as_str() {
        "all" => EvictionSelector::All,
        "token" => EvictionSelector::Token(value),
        "token_accessor" => EvictionSelector::Accessor(value),
        "lease" => EvictionSelector::Lease(value),
        "request_path" => {
            let path = value.trim_start_matches('/');
            EvictionSelector::Path(path.strip_prefix("v1/").unwrap_or(path).to_owned(), text("namespace").trim_matches('/').to_owned())
        }
        other => return Err(format!("invalid type {other:?}: all, token, token_accessor, lease or request_path")),
    })
}
