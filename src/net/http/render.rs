//! Renders the response of the core, and selects the status: 200, 202, 204 or 404.

use super::response::HttpResponse;
use coffer_core::Response;
use coffer_sdk::Operation;
use coffer_types::point_in_time::RETAINED_UNTIL_HEADER;

/// Renders the response to a request for `path`.
pub fn render_response(operation: Operation, path: &str, mut response: Response) -> HttpResponse {
    let index = response.written.map(|written| written.performance.wal.0);
    response.headers.extend(response.retained_until.map(|time| (RETAINED_UNTIL_HEADER, time.rfc3339())));
    let (headers, plugin_headers) = (std::mem::take(&mut response.headers), std::mem::take(&mut response.plugin_headers));
    let response = body(operation, path, response).with_overrides(plugin_headers);
    let response = headers.into_iter().fold(response, |response, (name, value)| response.with_header(name, value));
    match index {
        Some(wal) if operation.is_write() && wal > 0 => response.with_header("x-coffer-wal", wal.to_string()),
        _ => response,
    }
}

fn body(operation: Operation, path: &str, response: Response) -> HttpResponse {
    if let Some(streamed) = response.streamed {
        return HttpResponse::streamed(streamed);
    }
    if let Some(raw) = response.raw {
        let status = match raw.is_missing {
            true => 404,
            false if raw.bytes.is_empty() => 204,
            false => 200,
        };
        return HttpResponse::bytes(response.status.unwrap_or(status), raw.content_type, raw.bytes);
    }
    if response.is_bare {
        return HttpResponse::json(200, &response.data);
    }
    let has_more = response.data.is_some() || response.auth.is_some() || response.wrap_info.is_some() || !response.warnings.is_empty();
    if response.is_missing {
        return if has_more { HttpResponse::json(404, &response.envelope(path)) } else { HttpResponse::errors(404, Vec::new()) };
    }
    if response.is_accepted {
        return if has_more { HttpResponse::json(202, &response.envelope(path)) } else { HttpResponse::empty(202) };
    }
    if !has_more && response.lease_id.is_empty() && response.status != Some(200) {
        return match operation {
            Operation::Read | Operation::List => HttpResponse::errors(404, Vec::new()),
            _ => HttpResponse::empty(204),
        };
    }
    HttpResponse::serialized(response.status.unwrap_or(200), response.envelope(path).to_json().map(String::into_bytes))
}

#[cfg(test)]
mod tests {
    use serde_json::{Map, Value, json};

    use super::*;
    use coffer_core::WrapInfo;
    use coffer_sdk::RawBody;

    fn object(value: Value) -> Map<String, Value> {
        let Value::Object(map) = value else { panic!("tests pass objects") };
        map
    }

    #[track_caller]
    fn check(operation: Operation, path: &str, response: Response, status: u16, text: &str) {
        let response = render_response(operation, path, response);
        assert_eq!(response.status, status);
        assert_eq!(std::str::from_utf8(response.body()).unwrap().trim_end(), text);
    }

    #[test]
    fn the_envelope_has_its_fields_in_order() {
        let response =
            Response { request_id: "r".into(), mount_type: "kv".into(), data: Some(object(json!({"a": 1}))), ..Response::default() };
        check(
            Operation::Read,
            "secret/a",
            response,
            200,
            r#"{"request_id":"r","lease_id":"","renewable":false,"lease_duration":0,"data":{"a":1},"wrap_info":null,"warnings":null,"auth":null,"mount_type":"kv"}"#,
        );
    }

    #[test]
    fn nothing_is_a_204_for_writes_and_a_404_for_reads() {
        check(Operation::Update, "a", Response::default(), 204, "");
        check(Operation::Delete, "a", Response::default(), 204, "");
        check(Operation::Read, "a", Response { is_missing: true, ..Response::default() }, 404, r#"{"errors":[]}"#);
        check(Operation::List, "a/", Response { is_missing: true, ..Response::default() }, 404, r#"{"errors":[]}"#);
    }

    #[test]
    fn a_deleted_version_is_a_404_with_an_envelope() {
        let response = Response { is_missing: true, data: Some(object(json!({"data": null}))), ..Response::default() };
        let response = render_response(Operation::Read, "secret/data/a", response);
        assert_eq!(response.status, 404);
        assert!(std::str::from_utf8(response.body()).unwrap().contains(r#""data":{"data":null}"#));
    }

    #[test]
    fn what_was_done_in_part_has_the_status_that_its_client_wants() {
        let response = Response { status: Some(207), data: Some(object(json!({"batch_results": []}))), ..Response::default() };
        let response = render_response(Operation::Update, "transit/encrypt/a", response);
        assert_eq!(response.status, 207);
        assert!(std::str::from_utf8(response.body()).unwrap().contains(r#""data":{"batch_results":[]}"#));
    }

    #[test]
    fn what_a_protocol_wants_besides_is_in_status_and_headers() {
        let raw = RawBody { content_type: "application/problem+json", bytes: "{}".into(), is_missing: false };
        let headers = vec![("replay-nonce", "abc".to_owned())];
        let response = render_response(
            Operation::Update,
            "pki/acme/new-order",
            Response { raw: Some(raw), status: Some(403), headers, ..Response::default() },
        );
        assert_eq!((response.status, response.header("replay-nonce")), (403, Some("abc")));
        assert_eq!(response.header("content-type"), Some("application/problem+json"));
    }

    #[test]
    fn old_sys_paths_say_everything_twice() {
        let response = || Response { data: Some(object(json!({"term": 1, "auth": 2}))), ..Response::default() };
        let text = |path| String::from_utf8(render_response(Operation::Read, path, response()).body().to_vec()).unwrap();
        assert!(text("sys/key-status").contains(r#""mount_type":"","term":1"#));
        assert!(!text("sys/key-status").contains(r#""auth":2,"mount_type""#), "an envelope's own field stands");
        assert!(!text("sys/leases/lookup").contains(r#""mount_type":"","term":1"#));
        assert!(!text("secret/key-status").contains(r#""mount_type":"","term":1"#));
    }

    #[test]
    fn a_wrapped_answer_shows_only_its_token() {
        let wrap = WrapInfo {
            token: "hvs.w".to_owned().into(),
            accessor: "acc".into(),
            ttl: 60,
            creation_time: "t".into(),
            creation_path: "secret/a".into(),
            wrapped_accessor: String::new(),
        };
        let response =
            Response { request_id: "r".into(), data: Some(object(json!({"a": 1}))), wrap_info: Some(wrap), ..Response::default() };
        let text = String::from_utf8(render_response(Operation::Read, "secret/a", response).body().to_vec()).unwrap();
        assert!(
            text.starts_with(r#"{"request_id":"","#) && text.contains(r#""data":null"#) && text.contains(r#""token":"hvs.w""#),
            "{text}"
        );
    }
}
