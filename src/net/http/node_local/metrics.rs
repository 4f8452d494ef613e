//! `sys/metrics` and `sys/monitor` of this node without a token check: the listener allows unauthenticated access to metrics, or the active
//! node has authorized the request.

use crate::parse::{self, RequestHead};
use crate::response::HttpResponse;
use crate::status;
use coffer_core::{RawRequest, RawResponse, log_stream};
use coffer_sdk::Operation;
use coffer_telemetry as telemetry;

/// Returns all metrics of this node.
pub fn response(head: &RequestHead, raw: &RawRequest) -> HttpResponse {
    let format = telemetry::metrics_format(head.query("format"), parse::header(raw, "accept"));
    match telemetry::export_metrics(format) {
        Ok((content_type, text)) => HttpResponse::bytes(200, content_type, text),
        Err(text) => HttpResponse::error(400, text),
    }
}

/// Replaces the active node's response by this node's metrics or log. A standby can't verify a token, so it forwards the request, and the
/// active node authenticates, authorizes and audits it. That renders the active node's metrics too, but works with active nodes of any
/// version.
pub fn replace_response(forwarded: RawResponse, head: &RequestHead, raw: &RawRequest) -> RawResponse {
    if head.operation != Operation::Read || forwarded.status != 200 {
        return forwarded;
    }
    match head.path.as_str() {
        "sys/metrics" => response(head, raw).into_raw(),
        "sys/monitor" => match log_stream(head.query("log_level"), head.query("log_format")) {
            Ok(log) => HttpResponse::streamed(log).into_raw(),
            Err(error) => status::error_response(&error.into(), true).into_raw(),
        },
        _ => forwarded,
    }
}
