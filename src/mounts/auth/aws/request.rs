//! Validates a request that a client signed: `GetCallerIdentity` of the AWS Security Token Service. Pure.
//!
//! The request comes from an unauthenticated client, so only known endpoints, this one action and known headers are accepted.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::{HeaderName, HeaderValue, header};
use serde_json::{Map, Value};
use url::{Url, form_urlencoded};

use super::config::Config;
use coffer_sdk::FieldData;

/// Header that binds a signed request to this server.
const SERVER_ID: &str = "x-vault-aws-iam-server-id";
/// Headers that are always forwarded. A header that isn't forwarded must not be signed, because the signature would be invalid without it.
const SENT: [&str; 13] = [
    "authorization",
    "content-type",
    "accept",
    "amz-sdk-invocation-id",
    "amz-sdk-request",
    "x-amz-algorithm",
    "x-amz-content-sha256",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-security-token",
    "x-amz-signedheaders",
    "x-amz-user-agent",
    SERVER_ID,
];
/// Headers that HTTP libraries add, and that some clients sign. They are forwarded only if they are signed.
const SENT_IF_SIGNED: [&str; 6] = ["accept-charset", "accept-encoding", "accept-language", "date", "user-agent", "x-amzn-trace-id"];
/// Headers that this server sets.
const OWN: [&str; 2] = ["host", "content-length"];

/// Validated request.
#[derive(Debug)]
pub(super) struct SignedRequest {
    /// URL without a path.
    pub(super) endpoint: String,
    pub(super) headers: Vec<(HeaderName, HeaderValue)>,
    pub(super) body: String,
}

fn decoded(data: &FieldData, field: &str) -> Result<String, String> {
    let text = data.text(field).map_err(|error| error.to_string())?.filter(|text| !text.is_empty());
    let bytes = BASE64_STANDARD.decode(text.ok_or_else(|| format!("missing {field}"))?.trim());
    bytes.ok().and_then(|bytes| String::from_utf8(bytes).ok()).ok_or_else(|| format!("failed to base64 decode {field}"))
}

/// Parses the headers: a JSON object, or the base64 encoding of one. Each value is a string, or a list with one string. Returns names in lower case.
fn headers(data: &FieldData) -> Result<BTreeMap<String, String>, String> {
    const FIELD: &str = "iam_request_headers";
    let invalid = || format!("{FIELD} is neither a JSON object of headers nor the base64 encoding of one");
    let given: Map<String, Value> = match data.get(FIELD) {
        None => return Err(format!("missing {FIELD}")),
        Some(Value::Object(given)) => given.clone(),
        Some(Value::String(text)) if text.trim_start().starts_with('{') => serde_json::from_str(text).map_err(|_| invalid())?,
        Some(_) => serde_json::from_str(&decoded(data, FIELD)?).map_err(|_| invalid())?,
    };
    let mut headers = BTreeMap::new();
    for (name, value) in given {
        let text = match &value {
            Value::Array(list) if list.len() == 1 => list[0].as_str(),
            one => one.as_str(),
        };
        let text = text.map(str::to_owned).or_else(|| value.as_u64().map(|number| number.to_string()));
        if headers.insert(name.to_lowercase(), text.ok_or_else(invalid)?).is_some() {
            return Err(format!("the header {name} occurs twice"));
        }
    }
    Ok(headers)
}

/// Returns the names of the signed headers in lower case.
fn signed(headers: &BTreeMap<String, String>) -> Result<Vec<&str>, String> {
    let authorization = headers.get("authorization").ok_or("missing Authorization header")?;
    let parts = authorization.strip_prefix("AWS4-HMAC-SHA256 ").ok_or("the Authorization header has no version 4 signature")?;
    let mut lists = parts.split(',').filter_map(|part| part.trim().strip_prefix("SignedHeaders="));
    match (lists.next(), lists.next()) {
        (Some(list), None) => Ok(list.split(';').collect()),
        _ => Err("the Authorization header has no SignedHeaders".to_owned()),
    }
}

/// Checks that the body calls `GetCallerIdentity` only.
fn check_body(body: &str) -> Result<(), String> {
    let pairs: Vec<(String, String)> = form_urlencoded::parse(body.as_bytes()).into_owned().collect();
    let actions = pairs.iter().filter(|(name, _)| name == "Action").count();
    let is_known = |(name, value): &(String, String)| match name.as_str() {
        "Action" => value == "GetCallerIdentity",
        name => name == "Version",
    };
    match actions == 1 && pairs.iter().all(is_known) {
        true => Ok(()),
        false => Err("iam_request_body must only call GetCallerIdentity".to_owned()),
    }
}

impl SignedRequest {
    /// Reads and validates the request in a login.
    ///
    /// # Errors
    /// Names the invalid part.
    pub(super) fn of(data: &FieldData, config: &Config) -> Result<Self, String> {
        match data.text("iam_http_request_method").map_err(|error| error.to_string())?.as_deref() {
            None | Some("") => return Err("missing iam_http_request_method".to_owned()),
            Some("POST") => {}
            Some(_) => return Err("invalid iam_http_request_method; currently only 'POST' is supported".to_owned()),
        }
        let url = Url::parse(&decoded(data, "iam_request_url")?).map_err(|_| "error parsing iam_request_url")?;
        let is_plain = matches!(url.path(), "" | "/") && url.query().is_none_or(str::is_empty) && url.username().is_empty();
        if !is_plain {
            return Err("iam_request_url must not have a path or query".to_owned());
        }
        let body = decoded(data, "iam_request_body")?;
        check_body(&body)?;
        let headers = headers(data)?;
        let signed = signed(&headers)?;
        check_server(&headers, &signed, &config.server_id)?;
        // Some clients omit the header Host.
        let named = url.host_str().unwrap_or_default();
        let named = url.port().map_or_else(|| named.to_owned(), |port| format!("{named}:{port}"));
        let host = headers.get("host").cloned().unwrap_or(named);
        let endpoint = config
            .endpoint_for(&host)
            .ok_or_else(|| format!("the request was signed for {host:?}, which is not an endpoint of AWS STS"))?;
        let mut sent = vec![(header::HOST, HeaderValue::from_str(&host).map_err(|_| "invalid Host header")?)];
        for (name, text) in headers.iter().filter(|(name, _)| !OWN.contains(&name.as_str())) {
            let is_signed = signed.contains(&name.as_str());
            let is_known = SENT.contains(&name.as_str()) || is_signed && SENT_IF_SIGNED.contains(&name.as_str());
            if is_known || config.allowed_headers.iter().any(|allowed| allowed.eq_ignore_ascii_case(name)) {
                let pair = HeaderName::from_bytes(name.as_bytes()).ok().zip(HeaderValue::from_str(text).ok());
                sent.push(pair.ok_or_else(|| format!("invalid request header: {name}"))?);
            } else if name.starts_with("x-amz-") || is_signed {
                return Err(format!("invalid request header: {name}"));
            }
        }
        sent.iter_mut().for_each(|(_, value)| value.set_sensitive(true));
        Ok(Self { endpoint, headers: sent, body })
    }
}

/// Checks that the request was signed for this server, if that is configured. Otherwise another server could reuse the request here.
fn check_server(headers: &BTreeMap<String, String>, signed: &[&str], expected: &str) -> Result<(), String> {
    const WRONG: &str = "error validating X-Vault-AWS-IAM-Server-ID header";
    match headers.get(SERVER_ID) {
        _ if expected.is_empty() => Ok(()),
        None => Err(format!("{WRONG}: it is missing")),
        Some(other) if other != expected => Err(format!("{WRONG}: expected {expected:?} but got {other:?}")),
        Some(_) if !signed.contains(&SERVER_ID) => Err(format!("{WRONG}: it wasn't signed")),
        Some(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const AUTHORIZATION: &str = "AWS4-HMAC-SHA256 Credential=AKID/20260101/us-east-1/sts/aws4_request, SignedHeaders=host;x-amz-date;x-vault-aws-iam-server-id, Signature=ab";

    fn login(changes: &Value) -> FieldData {
        let encoded = |text: &str| json!(BASE64_STANDARD.encode(text));
        let headers = json!({ "Authorization": [AUTHORIZATION], "X-Amz-Date": "20260101T000000Z", "Content-Length": ["43"],
            "X-Vault-AWS-IAM-Server-ID": ["coffer.example"], "User-Agent": "x" });
        let mut login = json!({ "iam_http_request_method": "POST", "iam_request_url": encoded("https://sts.amazonaws.com/"),
            "iam_request_body": encoded("Action=GetCallerIdentity&Version=2011-06-15"), "iam_request_headers": encoded(&headers.to_string()) });
        for (name, value) in changes.as_object().unwrap() {
            let is_plain = name == "iam_http_request_method" || !value.is_string();
            login[name] = if is_plain { value.clone() } else { encoded(value.as_str().unwrap()) };
        }
        FieldData(login.as_object().unwrap().clone())
    }

    fn config(settings: Value) -> Config {
        let mut config = Config::default();
        config.update(&FieldData(settings.as_object().unwrap().clone())).unwrap();
        config
    }

    #[test]
    fn a_signed_request_is_forwarded_unchanged() {
        let request = SignedRequest::of(&login(&json!({})), &config(json!({ "iam_server_id_header_value": "coffer.example" }))).unwrap();
        assert_eq!(request.endpoint, "https://sts.amazonaws.com");
        let names: Vec<&str> = request.headers.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["host", "authorization", "x-amz-date", "x-vault-aws-iam-server-id"]);
        assert_eq!(request.headers[0].1, "sts.amazonaws.com");
        for host in ["sts.eu-west-1.amazonaws.com", "sts.cn-north-1.amazonaws.com.cn", "sts.eusc-de-east-1.amazonaws.eu"] {
            let plain = json!({ "iam_request_headers": { "Authorization": AUTHORIZATION, "Host": host } });
            assert_eq!(SignedRequest::of(&login(&plain), &Config::default()).unwrap().endpoint, format!("https://{host}"));
        }
    }

    #[test]
    fn a_signed_header_is_forwarded_if_it_is_harmless() {
        for (name, is_forwarded) in [("user-agent", true), ("accept-encoding", true), ("transfer-encoding", false), ("cookie", false)] {
            let headers = json!({ "Authorization": AUTHORIZATION.replace("host;", &format!("host;{name};")), name: "x" });
            match SignedRequest::of(&login(&json!({ "iam_request_headers": headers })), &Config::default()) {
                Ok(request) => assert!(is_forwarded && request.headers.iter().any(|(sent, value)| sent == name && value == "x"), "{name}"),
                Err(error) => assert!(!is_forwarded && error.contains("invalid request header"), "{name}: {error}"),
            }
        }
    }

    #[test]
    fn other_actions_and_endpoints_are_refused() {
        let with = |name: &str, value: &str| {
            let mut headers = json!({ "Authorization": AUTHORIZATION });
            headers[name] = value.into();
            json!({ "iam_request_headers": headers })
        };
        for (changes, part) in [
            (json!({ "iam_http_request_method": "GET" }), "only 'POST' is supported"),
            (json!({ "iam_http_request_method": null }), "missing iam_http_request_method"),
            (json!({ "iam_request_url": null }), "missing iam_request_url"),
            (json!({ "iam_request_url": "https://sts.amazonaws.com/?Action=AssumeRole" }), "must not have a path or query"),
            (json!({ "iam_request_url": "https://sts.amazonaws.com/x" }), "must not have a path or query"),
            (json!({ "iam_request_url": "https://evil.example/" }), "which is not an endpoint of AWS STS"),
            (json!({ "iam_request_url": "https://sts.amazonaws.com.evil.example/" }), "which is not an endpoint of AWS STS"),
            (json!({ "iam_request_url": "https://sts.a.b.amazonaws.com/" }), "which is not an endpoint of AWS STS"),
            (json!({ "iam_request_url": "https://sts.amazonaws.com@evil.example/" }), "must not have a path or query"),
            (json!({ "iam_request_body": "Action=AssumeRole" }), "must only call GetCallerIdentity"),
            (json!({ "iam_request_body": "Action=GetCallerIdentity&Action=GetCallerIdentity" }), "must only call GetCallerIdentity"),
            (json!({ "iam_request_body": "Action=GetCallerIdentity&RoleArn=x" }), "must only call GetCallerIdentity"),
            (json!({ "iam_request_headers": {} }), "missing Authorization header"),
            (json!({ "iam_request_headers": { "Authorization": "Bearer x" } }), "no version 4 signature"),
            (json!({ "iam_request_headers": "x" }), "neither a JSON object"),
            (with("Host", "evil.example"), "which is not an endpoint of AWS STS"),
            (with("X-Amz-Target", "x"), "invalid request header: x-amz-target"),
            (with("X-Amz-Date", "a\r\nb: c"), "invalid request header: x-amz-date"),
            (with("authorization", "x"), "occurs twice"),
        ] {
            let error = SignedRequest::of(&login(&changes), &Config::default()).unwrap_err();
            assert!(error.contains(part), "{changes}: {error}");
        }
    }

    #[test]
    fn requests_for_another_server_are_refused() {
        let error = |changes: Value| {
            SignedRequest::of(&login(&changes), &config(json!({ "iam_server_id_header_value": "a.example" }))).unwrap_err()
        };
        assert!(error(json!({})).contains("expected \"a.example\" but got \"coffer.example\""));
        assert!(error(json!({ "iam_request_headers": { "Authorization": AUTHORIZATION } })).contains("it is missing"));
        let unsigned = AUTHORIZATION.replace(";x-vault-aws-iam-server-id", "");
        let headers = json!({ "Authorization": unsigned, "X-Vault-AWS-IAM-Server-ID": "a.example" });
        assert!(error(json!({ "iam_request_headers": headers })).contains("it wasn't signed"));
    }
}
