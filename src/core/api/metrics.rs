//! `sys/metrics`: metrics of this process, for callers with a policy.

use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint};
use coffer_barrier::Txn;
use coffer_sdk::{Body, Call, EngineError, Field, FieldType, Fields, Operation, RawBody, Reply};
use coffer_telemetry as telemetry;

/// `sys/metrics`.
#[derive(Clone, Copy, Debug, Default)]
pub struct MetricsApi;

type Endpoint = SystemEndpoint<MetricsApi>;

const FORMAT: Fields =
    Fields::Typed(&[&[Field::new("format", FieldType::Text, "Format: prometheus, or empty for JSON. Default: by the Accept header.")]]);

static ENDPOINTS: &[Endpoint] = &[Endpoint::new("metrics", &[Operation::Read], "Returns the metrics of this node.", SyncHandler(export))
    .streams()
    .fields(FORMAT)
    .last_resort()
    .id("metrics")];

impl SystemApi for MetricsApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

fn export(_: &MetricsApi, call: &Call<'_>, _: &mut Txn) -> Result<Reply, EngineError> {
    let format = call.data().text("format")?;
    let accepts = call.request.headers.get("accept").and_then(|values| values.last());
    let format = telemetry::metrics_format(format.as_deref(), accepts.map(String::as_str));
    let (content_type, text) = telemetry::export_metrics(format).map_err(EngineError::Invalid)?;
    Ok(Body::Raw(RawBody { content_type, bytes: text.into(), is_missing: false }).into())
}
