//! The raw response of a plugin, as the data of a wrapped one. The fields are those that Vault keeps in the cubbyhole.

use serde::{Deserialize, Serialize};

use crate::base::Response;
use coffer_sdk::{Body, EngineError, RawBody, Reply, base64};
use coffer_types::{Secret, fields_of};

const CONTENT_TYPE: &str = "content-type";
/// Type of every unpacked body. The type that the plugin has set is a header.
pub(crate) const BODY_TYPE: &str = "application/octet-stream";

#[derive(Serialize, Deserialize)]
struct RawFields {
    http_status_code: Option<u16>,
    http_content_type: Option<String>,
    http_raw_body: String,
}

#[derive(Deserialize)]
struct Envelope {
    data: RawFields,
}

/// Turns a raw body into data, and reports whether there was one.
pub(super) fn pack(response: &mut Response) -> bool {
    let Some(raw) = response.raw.take() else { return false };
    let content_type = response.plugin_headers.iter().find(|(name, _)| name == CONTENT_TYPE);
    response.data = Some(fields_of(&RawFields {
        http_status_code: response.status,
        http_content_type: content_type.map(|(_, value)| value.clone()),
        http_raw_body: base64::encode(&raw.bytes),
    }));
    true
}

pub(crate) fn unpack(payload: &Secret<String>) -> Result<Reply, EngineError> {
    let damaged = || EngineError::Internal("a wrapped raw response is damaged".to_owned());
    let Envelope { data } = serde_json::from_str(payload.expose()).map_err(|_| damaged())?;
    let bytes = base64::decode(&data.http_raw_body).map_err(|_| damaged())?;
    Ok(Reply {
        body: Body::Raw(RawBody { content_type: BODY_TYPE, bytes: bytes.into(), is_missing: false }),
        status: data.http_status_code,
        headers: Vec::from_iter(data.http_content_type.map(|value| (CONTENT_TYPE, value))),
        ..Reply::default()
    })
}
