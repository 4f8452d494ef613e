//! Tests of the contents of records.

use std::collections::BTreeMap;

use serde_json::json;

use super::*;
use crate::{AuditWrapInfo, Options, RecordCache, ResponseInfo, TokenInfo};
use coffer_sdk::{Caller, ClientConnection, FieldData, Operation, Request};
use coffer_types::{Accessor, ApiPath, RequestId, Secret, Timestamp};

fn asked() -> Request {
    let Value::Object(sent) = json!({"data": {"password": "hunter2", "n": 5, "list": ["canary-1"]}}) else { unreachable!() };
    Request {
        id: RequestId::new("r-1"),
        operation: Operation::Update,
        namespace: String::new(),
        path: ApiPath::parse("secret/data/a").unwrap(),
        headers_only: false,
        data: FieldData(sent),
        token: Some(Secret::new("hvs.canary-2".to_owned())),
        wrap_ttl: None,
        headers: ["x-told", "x-hashed", "x-not"].map(|name| (name.to_owned(), vec![format!("canary-of-{name}")])).into(),
        connection: ClientConnection { remote: Some("10.0.0.5:41234".parse().unwrap()), ..ClientConnection::default() },
        upload: None,
        snapshot: None,
        exact_numbers: None,
    }
}

fn hasher() -> Hasher {
    Hasher::new(b"salt", Options::parse(&BTreeMap::new()).unwrap())
}

/// The record of this event, after checking that it contains no secret.
fn line(event: &Event<'_>) -> Value {
    let line = String::from_utf8(render(event, &hasher()).to_vec()).unwrap();
    assert!(!line.contains("canary") && !line.contains("hunter2"), "{line}");
    assert!(line.ends_with('\n') && line.matches('\n').count() == 1);
    serde_json::from_str(&line).unwrap()
}

fn event<'a>(phase: Phase, request: &'a Request, caller: &'a Caller, headers: &'a BTreeMap<String, bool>) -> Event<'a> {
    Event::new(phase, Timestamp(0), request, headers, Operation::Update, caller)
}

#[test]
fn a_record_contains_no_plain_values() {
    let (request, caller, hasher) = (asked(), Caller::default(), hasher());
    let token = Secret::new("hvs.canary-3".to_owned());
    let data = json!({"secret": "canary-4"});
    let block = json!({"accessor": "canary-5", "policies": ["default"], "num_uses": 3, "more": "canary-7"});
    let answer = ResponseInfo {
        data: data.as_object(),
        login: Some(IssuedToken { client_token: &token, display_name: "d", has_new_entity: false, block: block.as_object().unwrap() }),
        wrapped: Some(AuditWrapInfo {
            token: &token,
            accessor: "canary-6",
            ttl: 60,
            creation_time: "t",
            creation_path: "p",
            wrapped_accessor: "canary-8",
        }),
        ..ResponseInfo::default()
    };
    let headers = BTreeMap::from([("x-hashed".to_owned(), true)]);
    let read = line(&Event { answer: Some(answer), ..event(Phase::Response, &request, &caller, &headers) });
    assert_eq!(read["request"]["data"]["data"]["n"], hasher.hash("5"));
    assert_eq!(read["request"]["data"]["data"]["password"], hasher.hash("hunter2"));
    assert_eq!(read["request"]["remote_address"], "10.0.0.5");
    assert_eq!(read["response"]["data"]["secret"], hasher.hash("canary-4"));
    assert_eq!(read["response"]["wrap_info"]["wrapped_accessor"], hasher.hash("canary-8"));
    // After a login, the caller is the authenticated user.
    let made = json!({
        "client_token": hasher.hash("hvs.canary-3"),
        "accessor": hasher.hash("canary-5"),
        "display_name": "d",
        "policies": ["default"],
        "num_uses": 3,
    });
    assert_eq!((&read["response"]["auth"], &read["auth"]), (&made, &made));
}

#[test]
fn unseal_shares_are_always_hashed() {
    let raw = Hasher::new(b"salt", Options { log_raw: true, ..hasher().options });
    let (caller, headers) = (Caller::default(), BTreeMap::new());
    for (path, is_told) in [("sys/rekey/update", false), ("sys/generate-root/update", false), ("secret/data/a", true)] {
        let request = Request { path: ApiPath::parse(path).unwrap(), ..asked() };
        let line = render(&event(Phase::Request, &request, &caller, &headers), &raw);
        assert_eq!(String::from_utf8(line.to_vec()).unwrap().contains("hunter2"), is_told, "{path}");
    }
}

/// As in OpenBao: a name matches at any depth and selects the strings below it, also in a list.
#[test]
fn configured_fields_of_a_mount_are_not_hashed() {
    let (caller, headers) = (Caller::default(), BTreeMap::new());
    let sent = json!({"data": {"user": "mia", "password": "hunter2", "users": ["canary"]}, "user": ["a", {"x": "canary"}]});
    let request = Request { data: FieldData(sent.as_object().unwrap().clone()), ..asked() };
    let plain = ["user".to_owned()];
    let place = RequestMount { plain_request_keys: &plain, plain_response_keys: &plain, ..RequestMount::default() };
    let answer = ResponseInfo { data: sent.as_object(), ..ResponseInfo::default() };
    let read = line(&Event { place: Some(place), answer: Some(answer), ..event(Phase::Response, &request, &caller, &headers) });
    let hash = |text| hasher().hash(text);
    let told = json!({
        "data": {"user": "mia", "password": hash("hunter2"), "users": [hash("canary")]},
        "user": ["a", {"x": hash("canary")}],
    });
    assert_eq!((&read["request"]["data"], &read["response"]["data"]), (&told, &told));
    let request = Request { path: ApiPath::parse("sys/rekey/update").unwrap(), ..request };
    let shares = line(&Event { place: Some(place), ..event(Phase::Request, &request, &caller, &headers) });
    assert_eq!(shares["request"]["data"]["data"]["user"], hash("mia"));
}

#[test]
fn a_record_is_one_line_for_every_reader() {
    let name = "a\u{2028}\u{2028}b\u{85}\n\u{2029}ü";
    let (request, headers) = (asked(), BTreeMap::new());
    let caller = Caller { display_name: name.to_owned(), ..Caller::default() };
    let event = event(Phase::Request, &request, &caller, &headers);
    let text = String::from_utf8(render(&event, &hasher()).to_vec()).unwrap();
    assert!(!text.contains(['\u{85}', '\u{2028}', '\u{2029}']) && text.contains("a\\u2028\\u2028b\\u0085\\n\\u2029ü"), "{text}");
    assert_eq!(line(&event)["auth"]["display_name"], name);
}

#[test]
fn a_record_contains_the_caller_and_the_policies() {
    let (request, headers) = (asked(), BTreeMap::new());
    let caller = Caller { accessor: Some(Accessor::new("canary-9")), policies: vec!["app".to_owned()], ..Caller::default() };
    let shown = TokenInfo { token_type: "service", ttl: 60, issued: Timestamp(1_770_798_543_511), remaining_uses: 0 };
    let asked = Event { shown: Some(shown), client_id: "c", ..event(Phase::Request, &request, &caller, &headers) };
    let granting = ["app".to_owned()];
    let allowed = line(&Event { verdict: Some(PolicyDecision::Allowed(&granting)), ..asked });
    let expected = json!({
        "client_token": hasher().hash("hvs.canary-2"),
        "accessor": hasher().hash("canary-9"),
        "policies": ["app"],
        "token_policies": ["app"],
        "policy_results": {"allowed": true, "granting_policies": [{"name": "app", "namespace_id": "root", "type": "acl"}]},
        "token_type": "service",
        "token_ttl": 60,
        "token_issue_time": "2026-02-11T08:29:03.511Z",
    });
    assert_eq!((&allowed["auth"], &allowed["request"]["client_id"]), (&expected, &json!("c")));
    let denied = line(&Event { verdict: Some(PolicyDecision::Denied), ..asked });
    assert_eq!(denied["auth"]["policy_results"], json!({"allowed": false}));
    let nobody = line(&event(Phase::Request, &request, &Caller::default(), &headers));
    assert_eq!((&nobody["auth"]["token_type"], &nobody["auth"]["policy_results"]), (&json!("default"), &Value::Null));
}

#[test]
fn cached_fields_equal_those_that_each_device_renders() {
    let (request, caller, headers, cache) = (asked(), Caller::default(), BTreeMap::new(), RecordCache::default());
    let raw = Hasher::new(b"salt", Options { log_raw: true, ..hasher().options });
    let hashers = [raw.clone(), raw.strict(), Hasher::new(b"other", hasher().options)];
    let (token, block) = (Secret::new("hvs.new".to_owned()), Map::new());
    let login = IssuedToken { client_token: &token, display_name: "d", has_new_entity: false, block: &block };
    for (phase, login) in [(Phase::Request, None), (Phase::Response, None), (Phase::Response, Some(login))] {
        let event = Event { answer: Some(ResponseInfo { login, ..ResponseInfo::default() }), ..event(phase, &request, &caller, &headers) };
        for hasher in &hashers {
            assert_eq!(render(&Event { cache: Some(&cache), ..event }, hasher), render(&event, hasher));
        }
    }
    assert!(hashers.iter().all(|hasher| cache.get(hasher).is_some()));
}

#[test]
fn data_keeps_its_empty_values_and_odd_keys() {
    let data = json!({"": "", "a\"\n,": [[], {}, null, ","], "b": {"\u{2028}": {}}, "c": [1.5, false]});
    let request = Request { data: FieldData(data.as_object().unwrap().clone()), ..asked() };
    let raw = Hasher::new(b"salt", Options { log_raw: true, ..hasher().options });
    let line = render(&event(Phase::Request, &request, &Caller::default(), &BTreeMap::new()), &raw);
    assert_eq!(serde_json::from_slice::<Value>(&line).unwrap()["request"]["data"], data);
}
