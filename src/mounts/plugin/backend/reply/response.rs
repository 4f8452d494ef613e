//! Translates the reply to a client's request. Pure.

use http::{HeaderName, HeaderValue};
use serde_json::{Map, Value};

use super::{PluginReply, malformed};
use crate::backend::request::is_listed;
use crate::backend::ttl;
use coffer_sdk::{Access, Body, Call, EngineError, ExactNumbers, MountClass, Operation, RawBody, Reply, base64};
use coffer_types::Ttl;

/// Fields of a raw response, and their headers.
const RAW_HEADERS: [(&str, &str); 4] = [
    ("http_content_type", "content-type"),
    ("http_raw_cache_control", "cache-control"),
    ("http_raw_pragma", "pragma"),
    ("http_www_authenticate", "www-authenticate"),
];
const FRAMING_HEADERS: [&str; 4] = ["connection", "content-length", "transfer-encoding", "upgrade"];
const HEADERS_MAX: usize = 100;

/// A validated reply.
#[derive(Clone, Default)]
pub struct PluginResponse {
    /// As an engine would return it.
    pub reply: Reply,
    /// Data beside the token of a login.
    pub login_data: Option<Map<String, Value>>,
    /// HTTP headers, with names in lower case.
    pub headers: Vec<(String, String)>,
    /// The response wrapping that the plugin demands: the TTL, and whether the token is a JWT.
    pub wrapping: Option<(Ttl, bool)>,
}

impl PluginReply {
    /// Validates the reply to `call`. `allowed_headers`: those that the plugin may set.
    ///
    /// # Errors
    /// The plugin's error, or if the reply has what this mount or path must not return.
    pub fn to_response(&self, call: &Call<'_>, class: MountClass, allowed_headers: &[String]) -> Result<PluginResponse, EngineError> {
        let is_unauthenticated = call.route.access == Access::Unauthenticated;
        let data = self.data().map_err(|error| match error {
            EngineError::Plugin { status, text, .. } if is_unauthenticated => EngineError::Plugin { status, text, is_listed: false },
            other => other,
        })?;
        let Some(source) = &self.0.response else { return Ok(PluginResponse::default()) };
        let headers = source.headers.iter().filter(|(name, _)| is_listed(allowed_headers, name));
        let mut response = PluginResponse {
            headers: headers.flat_map(|(name, texts)| texts.values.iter().map(|value| (name.to_lowercase(), value.clone()))).collect(),
            wrapping: source.wrap_info.as_ref().filter(|wrap| wrap.ttl > 0).map(|wrap| (ttl(wrap.ttl), wrap.format == "jwt")),
            ..PluginResponse::default()
        };
        response.reply.warnings.clone_from(&source.warnings);
        response.reply.exact_numbers = data.as_ref().and_then(|data| ExactNumbers::find(source.data.as_bytes(), data));
        response.reply.body = match (self.grant(call.mount, call.path)?, self.lease(call.path), data) {
            (.., data) if call.operation == Operation::Help => Body::Bare(data.unwrap_or_default()),
            (Some(grant), None, data) if class == MountClass::Auth && is_unauthenticated => {
                response.login_data = data;
                Body::Login(Box::new(grant))
            }
            (Some(_), ..) => return Err(malformed("only the login of an auth method may return auth")),
            (_, Some(_), _) if is_unauthenticated => return Err(malformed("a lease needs a request with a token")),
            (_, Some(lease), data) => Body::Leased(data.unwrap_or_default(), lease),
            _ if !source.redirect.is_empty() => {
                response.headers.push(("location".to_owned(), source.redirect.clone()));
                response.raw(307, Vec::new())
            }
            (.., Some(data)) if data.contains_key("http_status_code") => response.raw_from(&data)?,
            (.., data) if call.operation == Operation::List && is_empty_list(data.as_ref()) && source.warnings.is_empty() => {
                Body::Missing(None)
            }
            (.., Some(data)) => Body::Data(data),
            (.., None) => {
                response.reply.status = Some(200);
                Body::Empty
            }
        };
        let is_valid = |(name, value): &(String, String)| {
            name.parse::<HeaderName>().is_ok() && value.parse::<HeaderValue>().is_ok() && !FRAMING_HEADERS.contains(&name.as_str())
        };
        if response.headers.len() <= HEADERS_MAX && response.headers.iter().all(is_valid) {
            Ok(response)
        } else {
            Err(malformed("invalid headers"))
        }
    }
}

impl PluginResponse {
    fn raw_from(&mut self, data: &Map<String, Value>) -> Result<Body, EngineError> {
        let text = |field: &str| data.get(field).and_then(Value::as_str);
        self.headers.extend(RAW_HEADERS.iter().filter_map(|(field, header)| Some(((*header).to_owned(), text(field)?.to_owned()))));
        let status = data.get("http_status_code").and_then(Value::as_u64).and_then(|status| u16::try_from(status).ok());
        let status = status.filter(|status| (200..600).contains(status)).ok_or_else(|| malformed("invalid http_status_code"))?;
        // Go encodes bytes as base64, and a string as it is.
        let body = text("http_raw_body").filter(|_| status != 204).unwrap_or_default();
        Ok(self.raw(status, base64::decode(body).unwrap_or_else(|_| body.into())))
    }

    fn raw(&mut self, status: u16, bytes: Vec<u8>) -> Body {
        self.reply.status = Some(status);
        Body::Raw(RawBody { content_type: "application/octet-stream", bytes: bytes.into(), is_missing: false })
    }
}

fn is_empty_list(data: Option<&Map<String, Value>>) -> bool {
    data.is_none_or(|data| data.is_empty() || data.get("keys").and_then(Value::as_array).is_some_and(Vec::is_empty))
}
