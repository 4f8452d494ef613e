//! Renders an event as one line of JSON with hashed values. Pure.

use std::io::{self, Write};

use bytes::Bytes;
use serde::Serialize;
use serde_json::ser::{Formatter, Serializer};
use serde_json::{Map, Value, json};

use super::{Event, Hasher, IssuedToken, Phase, PolicyDecision, RequestMount};
use coffer_sdk::Request;

/// Skips empty values.
struct Fields(Map<String, Value>);

impl Fields {
    fn new() -> Self {
        Self(Map::new())
    }
    fn add(&mut self, name: &str, value: impl Into<Value>) {
        let value = value.into();
        let is_empty = match &value {
            Value::Null => true,
            Value::String(text) => text.is_empty(),
            Value::Array(values) => values.is_empty(),
            Value::Object(map) => map.is_empty(),
            _ => false,
        };
        if !is_empty {
            self.0.insert(name.to_owned(), value);
        }
    }
    /// Skips zero.
    fn add_number(&mut self, name: &str, number: u64) {
        self.add(name, if number == 0 { Value::Null } else { number.into() });
    }
}

/// Paths whose requests contain unseal shares and whose responses contain new shares or a root token: hashed whatever the options are.
/// Matched by path, not by route, because requests that are rejected before routing contain them too.
const ALWAYS_HASHED: [&str; 2] = ["sys/generate-root", "sys/rekey"];

/// The record of `event`, with its line end.
pub(super) fn render(event: &Event<'_>, hasher: &Hasher) -> Bytes {
    let is_about_shares = ALWAYS_HASHED.iter().any(|path| event.request.path.as_str().starts_with(path));
    let strict = (hasher.options.log_raw && is_about_shares).then(|| hasher.strict());
    let hasher = strict.as_ref().unwrap_or(hasher);
    let place = event.place.filter(|_| !is_about_shares).unwrap_or_default();
    let mut line = Fields::new();
    line.add("time", event.time.rfc3339());
    line.add("type", if event.phase == Phase::Request { "request" } else { "response" });
    line.add("auth", auth(event, hasher));
    line.add("request", request(event, hasher, place.plain_request_keys));
    if event.phase == Phase::Response {
        line.add("response", response(event, hasher, place.plain_response_keys));
    }
    line.add("error", event.error.unwrap_or_default());
    line.add("forwarded_from", event.from_secondary.unwrap_or_default());
    let mut bytes = Vec::with_capacity(1024);
    line.0.serialize(&mut Serializer::with_formatter(&mut bytes, OneLine)).expect("maps with text keys are JSON");
    bytes.push(b'\n');
    bytes.into()
}

/// JSON without characters that some readers take for a line end.
struct OneLine;

impl Formatter for OneLine {
    fn write_string_fragment<W: ?Sized + Write>(&mut self, writer: &mut W, fragment: &str) -> io::Result<()> {
        let is_end = |c: char| matches!(c, '\u{85}' | '\u{2028}' | '\u{2029}');
        // The usual case, and quick to check.
        if fragment.is_ascii() || !fragment.contains(is_end) {
            return writer.write_all(fragment.as_bytes());
        }
        for part in fragment.split_inclusive(is_end) {
            match part.chars().next_back().filter(|c| is_end(*c)) {
                Some(end) => write!(writer, "{}\\u{:04x}", part.trim_end_matches(end), u32::from(end))?,
                None => writer.write_all(part.as_bytes())?,
            }
        }
        Ok(())
    }
}

/// The caller. In the response of a login, the authenticated user.
fn auth(event: &Event<'_>, hasher: &Hasher) -> Map<String, Value> {
    let mut auth = Fields::new();
    match event.answer.and_then(|answer| answer.login) {
        Some(made) if event.shown.is_none() => auth.0 = login(&made, hasher),
        _ => {
            let caller = event.caller;
            if let Some(token) = &event.request.token {
                auth.add("client_token", hasher.text(token.expose()));
            }
            if let Some(accessor) = &caller.accessor {
                auth.add("accessor", hasher.accessor(accessor.as_str()));
            }
            auth.add("display_name", caller.display_name.as_str());
            auth.add("policies", json!(caller.all_policies()));
            auth.add("token_policies", json!(caller.policies));
            auth.add("identity_policies", json!(caller.identity_policies()));
            auth.add("metadata", json!(caller.meta));
            auth.add("entity_id", caller.entity_id.as_str());
            auth.add("token_type", event.shown.map_or("default", |shown| shown.token_type));
        }
    }
    if let Some(shown) = event.shown {
        auth.add_number("remaining_uses", shown.remaining_uses);
        auth.add_number("token_ttl", shown.ttl);
        auth.add("token_issue_time", shown.issued.rfc3339());
    }
    match event.verdict {
        None => {}
        Some(PolicyDecision::Denied) => auth.add("policy_results", json!({"allowed": false})),
        Some(PolicyDecision::Allowed(granting)) => {
            let mut results = Fields::new();
            results.add("allowed", true);
            let namespace = &event.caller.namespace;
            let policy = |name: &String| match event.caller_namespace {
                "" => json!({"name": name, "namespace_id": namespace, "type": "acl"}),
                path => json!({"name": name, "namespace_id": namespace, "namespace_path": path, "type": "acl"}),
            };
            results.add("granting_policies", granting.iter().map(policy).collect::<Vec<_>>());
            auth.add("policy_results", results.0);
        }
    }
    auth.0
}

/// The fields of a created token that may be logged. They are chosen one by one, because others may be secret.
fn login(made: &IssuedToken<'_>, hasher: &Hasher) -> Map<String, Value> {
    let mut auth = Fields::new();
    if !made.client_token.expose().is_empty() {
        auth.add("client_token", hasher.text(made.client_token.expose()));
    }
    if let Some(accessor) = made.block.get("accessor").and_then(Value::as_str).filter(|accessor| !accessor.is_empty()) {
        auth.add("accessor", hasher.accessor(accessor));
    }
    auth.add("display_name", made.display_name);
    for name in ["policies", "token_policies", "identity_policies", "metadata", "entity_id", "token_type"] {
        auth.add(name, made.block.get(name).cloned().unwrap_or_default());
    }
    auth.add("entity_created", made.has_new_entity.then_some(true));
    for (name, field) in [("num_uses", "num_uses"), ("token_ttl", "lease_duration")] {
        auth.add_number(name, made.block.get(field).and_then(Value::as_u64).unwrap_or_default());
    }
    auth.0
}

fn add_place(fields: &mut Fields, place: &RequestMount<'_>, version: &str) {
    fields.add("mount_point", place.mount_point);
    fields.add("mount_type", place.mount_type);
    fields.add("mount_accessor", place.mount_accessor);
    fields.add(version, place.running_version);
    fields.add("mount_class", place.mount_class);
}

fn request(event: &Event<'_>, hasher: &Hasher, plain: &[String]) -> Map<String, Value> {
    let asked = event.request;
    let mut request = Fields::new();
    request.add("id", asked.id.as_str());
    request.add("client_id", event.client_id);
    request.add("operation", event.operation.name());
    if let Some(place) = event.place {
        add_place(&mut request, &place, "mount_running_version");
    }
    if let Some(token) = &asked.token {
        request.add("client_token", hasher.text(token.expose()));
    }
    if let Some(accessor) = &event.caller.accessor {
        request.add("client_token_accessor", hasher.accessor(accessor.as_str()));
    }
    let path = asked.path.as_str();
    request.add("namespace", event.namespace.map_or_else(|| json!({"id": "root"}), |own| json!({"id": own.id, "path": own.path})));
    request.add("path", event.namespace.map_or(path, |own| own.relative(path)));
    request.add("data", hasher.request_data(&asked.data.0, plain));
    request.add("request_uri", request_uri(asked, hasher, plain));
    if let Some(remote) = asked.connection.remote {
        request.add("remote_address", remote.ip().to_string());
        request.add("remote_port", remote.port());
    }
    if let Some(ttl) = asked.wrap_ttl {
        request.add("wrap_ttl", ttl.0);
    }
    let told = event.headers.iter().filter_map(|(name, is_hashed)| Some((name, *is_hashed, asked.headers.get(name)?)));
    let told = told.map(|(name, is_hashed, values)| {
        let values: Vec<Value> = values.iter().map(|value| if is_hashed { hasher.text(value) } else { value.as_str().into() }).collect();
        (name.clone(), Value::Array(values))
    });
    request.add("headers", told.collect::<Map<_, _>>());
    request.0
}

/// Returns the URI of a read with a query. Values that could be secrets are hashed.
fn request_uri(request: &Request, hasher: &Hasher, plain: &[String]) -> Option<String> {
    const HARMLESS: [&str; 5] = ["depth", "exclude_deleted", "format", "limit", "version"];
    if request.operation.is_write() || request.data.0.is_empty() {
        return None;
    }
    let parameter = |(name, value): (&String, &Value)| {
        let value = if HARMLESS.contains(&name.as_str()) { value.clone() } else { hasher.field(name, value, plain) };
        format!("{name}={}", value.as_str().map_or_else(|| value.to_string(), str::to_owned))
    };
    let path = request.path.as_str();
    let query: Vec<String> = request.data.0.iter().map(parameter).collect();
    Some(format!("/v1/{}?{}", path.strip_prefix(&request.namespace).unwrap_or(path), query.join("&")))
}

fn response(event: &Event<'_>, hasher: &Hasher, plain: &[String]) -> Map<String, Value> {
    let mut response = Fields::new();
    if let Some(place) = event.place {
        add_place(&mut response, &place, "mount_running_plugin_version");
    }
    let Some(answer) = event.answer else { return response.0 };
    if let Some(made) = answer.login {
        response.add("auth", login(&made, hasher));
    }
    if !answer.lease_id.is_empty() {
        response.add("secret", json!({"lease_id": answer.lease_id}));
    }
    if let Some(data) = answer.data {
        response.add("data", listed_or_hashed(data, event, hasher, plain));
    }
    response.add("warnings", json!(answer.warnings));
    if let Some(wrapped) = answer.wrapped {
        let mut info = Fields::new();
        info.add("ttl", wrapped.ttl);
        info.add("token", hasher.text(wrapped.token.expose()));
        info.add("accessor", hasher.accessor(wrapped.accessor));
        info.add("creation_time", wrapped.creation_time);
        info.add("creation_path", wrapped.creation_path);
        if !wrapped.wrapped_accessor.is_empty() {
            info.add("wrapped_accessor", hasher.accessor(wrapped.wrapped_accessor));
        }
        response.add("wrap_info", info.0);
    }
    response.0
}

fn listed_or_hashed(data: &Map<String, Value>, event: &Event<'_>, hasher: &Hasher, plain: &[String]) -> Value {
    if event.request.path.as_str().ends_with("sys/wrapping/unwrap") {
        return hasher.request_data(data, plain);
    }
    if event.operation != coffer_sdk::Operation::List || !hasher.options.elide_list_responses {
        return hasher.map(data, plain);
    }
    let count = |value: &Value| match value {
        Value::Array(values) => values.len().into(),
        Value::Object(map) => map.len().into(),
        other => other.clone(),
    };
    Value::Object(
        data.iter()
            .map(|(key, value)| {
                (key.clone(), if ["keys", "key_info"].contains(&key.as_str()) { count(value) } else { hasher.field(key, value, plain) })
            })
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::super::{AuditWrapInfo, Options, ResponseInfo, TokenInfo};
    use super::*;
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
}
