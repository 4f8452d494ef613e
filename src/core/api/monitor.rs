//! `sys/monitor`: the log of a node, sent while it is written.

use bytes::Bytes;
use futures::StreamExt;

use coffer_sdk::{Body, ByteStream, Call, EngineError, Field, FieldType, Fields, Reply, StreamedBody};
use coffer_telemetry::{Level, LogMonitor};

/// Fields of the endpoint.
pub(super) const FIELDS: Fields = Fields::Typed(&[&[
    Field::new("log_level", FieldType::Text, "Least severe level to return: trace, debug, info, warn or error.").with_default("info"),
    Field::new("log_format", FieldType::Text, "Format of the lines: standard or json.").with_default("standard"),
]]);

/// Handles `sys/monitor`.
pub(super) fn follow(call: &Call<'_>) -> Result<Reply, EngineError> {
    let data = &call.request.data;
    log_stream(data.text("log_level")?.as_deref(), data.text("log_format")?.as_deref()).map(|log| Body::Streamed(log).into())
}

/// Returns the log of this node, from now on.
///
/// # Errors
/// If the level or the format is unknown, or too many clients follow the log.
pub fn log_stream(level: Option<&str>, format: Option<&str>) -> Result<StreamedBody, EngineError> {
    let level = Level::parse(level.unwrap_or_default()).ok_or_else(|| EngineError::invalid("unknown log level"))?;
    let is_json = match format.unwrap_or_default() {
        "" | "standard" => false,
        "json" => true,
        _ => return Err(EngineError::invalid("unknown log format: standard and json are supported")),
    };
    let monitor = LogMonitor::start(level, is_json).map_err(|error| EngineError::Unavailable(error.to_string()))?;
    let lines = futures::stream::unfold(monitor, async |mut monitor| {
        let line = monitor.next().await?;
        Some((Ok(Bytes::from_owner(line)), monitor))
    });
    let content_type = if is_json { "application/x-ndjson" } else { "text/plain; charset=utf-8" };
    Ok(StreamedBody { content_type, headers: Vec::new(), body: ByteStream::new(lines.boxed()) })
}
