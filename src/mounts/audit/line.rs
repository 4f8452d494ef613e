//! Renders an event as one line of JSON with hashed values.

#[cfg(test)]
mod tests;

use std::num::NonZeroU64;

use bytes::Bytes;
use serde_json::{Map, Value};

use super::hasher::{DataRules, Redacted};
use super::json::JsonWriter;
use super::record_cache::RenderedFields;
use super::{Event, Hasher, IssuedToken, Phase, PolicyDecision, RequestMount};
use coffer_sdk::{Operation, Request};

/// Paths whose requests contain unseal shares and whose responses contain new shares or a root token: hashed whatever the options are.
/// Matched by path, not by route, because requests that are rejected before routing contain them too.
const ALWAYS_HASHED: [&str; 2] = ["sys/generate-root", "sys/rekey"];

/// The record of `event`, with its line end.
pub(super) fn render(event: &Event<'_>, hasher: &Hasher) -> Bytes {
    let is_about_shares = ALWAYS_HASHED.iter().any(|path| event.request.path.as_str().starts_with(path));
    let strict = (hasher.options.log_raw && is_about_shares).then(|| hasher.strict());
    let hasher = strict.as_ref().unwrap_or(hasher);
    let mount = event.place.filter(|_| !is_about_shares).unwrap_or_default();
    // In the response of a login, `auth` is the authenticated user instead of the caller.
    let issued = event.answer.and_then(|response| response.login).filter(|_| event.shown.is_none());
    let cached = event.cache.and_then(|cache| cache.get(hasher));
    let credentials = if cached.is_some() { Credentials::default() } else { Credentials::of(event, hasher) };
    let (mut auth_range, mut request_range) = (0..0, 0..0);
    let fields = |json: &mut JsonWriter| {
        json.field("time", &event.time.rfc3339());
        json.field("type", if event.phase == Phase::Request { "request" } else { "response" });
        json.object_field("auth", |json| {
            auth_range = json.range_of(|json| match (&issued, &cached) {
                (Some(issued), _) => issued_token(json, issued, hasher),
                (None, Some(cached)) => json.splice(&cached.auth),
                (None, None) => caller(json, event, &credentials),
            });
            policy_results(json, event);
        });
        json.object_field("request", |json| {
            request_range = json.range_of(|json| match &cached {
                Some(cached) => json.splice(&cached.request),
                None => request(json, event, hasher, &credentials, mount.plain_request_keys),
            });
            json.object_field("headers", |json| headers(json, event, hasher));
        });
        if event.phase == Phase::Response {
            json.object_field("response", |json| response(json, event, hasher, mount.plain_response_keys));
        }
        json.field("error", &event.error);
        json.field("forwarded_from", &event.from_secondary);
        json.field("control_group", &event.control_group);
    };
    let line = JsonWriter::line(|json| json.object(fields));
    if let Some(cache) = event.cache.filter(|_| event.phase == Phase::Request) {
        cache.insert(hasher, RenderedFields { auth: line.slice(auth_range), request: line.slice(request_range) });
    }
    line
}

/// The caller's token and accessor, which a record contains twice.
#[derive(Default)]
struct Credentials<'a> {
    token: Option<Redacted<'a>>,
    accessor: Option<Redacted<'a>>,
}

impl<'a> Credentials<'a> {
    fn of(event: &Event<'a>, hasher: &Hasher) -> Self {
        Self {
            token: event.request.token.as_ref().map(|token| hasher.text(token.expose())),
            accessor: event.caller.accessor.as_ref().map(|accessor| hasher.accessor(accessor.as_str())),
        }
    }
}

fn redacted_field(json: &mut JsonWriter, name: &'static str, text: Option<Redacted<'_>>) {
    if let Some(text) = text {
        json.field_with(name, |json| text.write(json));
    }
}

fn non_empty(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

fn caller(json: &mut JsonWriter, event: &Event<'_>, credentials: &Credentials<'_>) {
    let caller = event.caller;
    redacted_field(json, "client_token", credentials.token);
    redacted_field(json, "accessor", credentials.accessor);
    json.field("display_name", &caller.display_name);
    json.field("policies", &caller.all_policies());
    json.field("token_policies", &caller.policies);
    json.field("identity_policies", caller.identity_policies());
    json.field("metadata", &caller.meta);
    json.field("entity_id", &caller.entity_id);
    json.field("token_type", event.shown.map_or("default", |token| token.token_type));
    if let Some(token) = event.shown {
        json.field("remaining_uses", &NonZeroU64::new(token.remaining_uses));
        json.field("token_ttl", &NonZeroU64::new(token.ttl));
        json.field("token_issue_time", &token.issued.rfc3339());
    }
}

fn policy_results(json: &mut JsonWriter, event: &Event<'_>) {
    let Some(decision) = event.verdict else { return };
    let policy = |json: &mut JsonWriter, name: &String| {
        json.object(|json| {
            json.field("name", name);
            json.field("namespace_id", &event.caller.namespace);
            json.field("namespace_path", event.caller_namespace);
            json.field("type", "acl");
        });
    };
    json.object_field("policy_results", |json| {
        json.field("allowed", &matches!(decision, PolicyDecision::Allowed(_)));
        if let PolicyDecision::Allowed(granting) = decision {
            json.field_with("granting_policies", |json| json.array(granting, policy));
        }
    });
}

/// The fields of a created token that may be logged. They are chosen one by one, because others may be secret.
fn issued_token(json: &mut JsonWriter, token: &IssuedToken<'_>, hasher: &Hasher) {
    let accessor = token.block.get("accessor").and_then(Value::as_str).and_then(non_empty);
    redacted_field(json, "client_token", non_empty(token.client_token.expose()).map(|token| hasher.text(token)));
    redacted_field(json, "accessor", accessor.map(|accessor| hasher.accessor(accessor)));
    json.field("display_name", token.display_name);
    for name in ["policies", "token_policies", "identity_policies", "metadata", "entity_id", "token_type"] {
        json.field(name, &token.block.get(name));
    }
    json.field("entity_created", &token.has_new_entity.then_some(true));
    for (name, field) in [("num_uses", "num_uses"), ("token_ttl", "lease_duration")] {
        json.field(name, &token.block.get(field).and_then(Value::as_u64).and_then(NonZeroU64::new));
    }
}

fn mount(json: &mut JsonWriter, mount: Option<RequestMount<'_>>, version_field: &'static str) {
    let Some(mount) = mount else { return };
    json.field("mount_point", mount.mount_point);
    json.field("mount_type", mount.mount_type);
    json.field("mount_accessor", mount.mount_accessor);
    json.field(version_field, mount.running_version);
    json.field("mount_class", mount.mount_class);
}

fn request(json: &mut JsonWriter, event: &Event<'_>, hasher: &Hasher, credentials: &Credentials<'_>, plain: &[String]) {
    let (request, path) = (event.request, event.request.path.as_str());
    json.field("id", request.id.as_str());
    json.field("client_id", event.client_id);
    json.field("operation", event.operation.name());
    mount(json, event.place, "mount_running_version");
    redacted_field(json, "client_token", credentials.token);
    redacted_field(json, "client_token_accessor", credentials.accessor);
    json.object_field("namespace", |json| match event.namespace {
        Some(namespace) => {
            json.field("id", &namespace.id);
            json.field("path", &namespace.path);
        }
        None => json.field("id", "root"),
    });
    json.field("path", event.namespace.map_or(path, |namespace| namespace.relative(path)));
    json.field_with("data", |json| hasher.write_map(json, &request.data.0, DataRules { plain, hashes_numbers: true }));
    json.field("request_uri", &request_uri(request, hasher, plain));
    if let Some(remote) = request.connection.remote {
        json.field("remote_address", &remote.ip());
        json.field("remote_port", &remote.port());
    }
    json.field("wrap_ttl", &request.wrap_ttl.map(|ttl| ttl.0));
}

fn headers(json: &mut JsonWriter, event: &Event<'_>, hasher: &Hasher) {
    for (name, is_hashed) in event.headers {
        if let Some(values) = event.request.headers.get(name) {
            json.key(name);
            json.array(values, |json, value| if *is_hashed { hasher.text(value).write(json) } else { json.value(value) });
        }
    }
}

/// Returns the URI of a read with a query. Values that could be secrets are hashed.
fn request_uri(request: &Request, hasher: &Hasher, plain: &[String]) -> Option<String> {
    const HARMLESS: [&str; 5] = ["depth", "exclude_deleted", "format", "limit", "version"];
    if request.operation.is_write() || request.data.0.is_empty() {
        return None;
    }
    let parameter = |(name, value): (&String, &Value)| {
        let value = if HARMLESS.contains(&name.as_str()) { value.clone() } else { hasher.to_value(name, value, plain) };
        format!("{name}={}", value.as_str().map_or_else(|| value.to_string(), str::to_owned))
    };
    let path = request.path.as_str();
    let query: Vec<String> = request.data.0.iter().map(parameter).collect();
    Some(format!("/v1/{}?{}", path.strip_prefix(&request.namespace).unwrap_or(path), query.join("&")))
}

fn response(json: &mut JsonWriter, event: &Event<'_>, hasher: &Hasher, plain: &[String]) {
    mount(json, event.place, "mount_running_plugin_version");
    let Some(response) = event.answer else { return };
    if let Some(token) = response.login {
        json.object_field("auth", |json| issued_token(json, &token, hasher));
    }
    json.object_field("secret", |json| json.field("lease_id", response.lease_id));
    if let Some(data) = response.data {
        json.object_field("data", |json| response_data(json, data, event, hasher, plain));
    }
    json.field("warnings", response.warnings);
    if let Some(wrapped) = response.wrapped {
        json.object_field("wrap_info", |json| {
            json.field("ttl", &wrapped.ttl);
            redacted_field(json, "token", Some(hasher.text(wrapped.token.expose())));
            redacted_field(json, "accessor", Some(hasher.accessor(wrapped.accessor)));
            json.field("creation_time", wrapped.creation_time);
            json.field("creation_path", wrapped.creation_path);
            redacted_field(json, "wrapped_accessor", non_empty(wrapped.wrapped_accessor).map(|accessor| hasher.accessor(accessor)));
        });
    }
}

fn response_data(json: &mut JsonWriter, data: &Map<String, Value>, event: &Event<'_>, hasher: &Hasher, plain: &[String]) {
    // Unwrapped data may be that of a request.
    let rules = DataRules { plain, hashes_numbers: event.request.path.as_str().ends_with("sys/wrapping/unwrap") };
    let is_listing = event.operation == Operation::List;
    let elides = is_listing && hasher.options.elide_list_responses;
    for (key, value) in data {
        let is_elided = elides && ["keys", "key_info"].contains(&key.as_str());
        json.key(key);
        match value {
            Value::Array(values) if is_elided => json.value(&values.len()),
            Value::Object(map) if is_elided => json.value(&map.len()),
            _ if is_listing && key == "keys" => hasher.write_listing(json, event.request.path.as_str(), value, rules),
            _ => hasher.write_value(json, key, value, rules),
        }
    }
}
