//! The metric registry, in Prometheus' text format or in Vault's JSON.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use serde_json::{Map, Value, json};

use super::catalogue::dotted;
use coffer_types::{Clock, SystemClock, Timestamp};

static HANDLE: OnceLock<PrometheusHandle> = OnceLock::new();

/// How often histograms aggregate their samples. An export aggregates the remaining ones itself.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Converts a duration to milliseconds, the unit of Vault's summaries.
pub fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}

/// Installs the recorder, once per process; later calls do nothing.
pub fn install() {
    match PrometheusBuilder::new().install_recorder() {
        Ok(handle) => {
            super::process::began();
            super::catalogue::describe();
            let handle = HANDLE.get_or_init(|| handle);
            if let Ok(runtime) = tokio::runtime::Handle::try_current() {
                runtime.spawn(async move {
                    loop {
                        tokio::time::sleep(UPKEEP_INTERVAL).await;
                        let _ = tokio::task::spawn_blocking(|| handle.run_upkeep()).await;
                    }
                });
            }
        }
        Err(error) => tracing::debug!(%error, "metrics were already collected"),
    }
}

/// Returns the requested format: from the query, or else from the `Accept` header, which Prometheus sends.
pub fn format<'r>(requested: Option<&'r str>, accepts: Option<&str>) -> &'r str {
    let wants_text = |accepts: &str| accepts.contains("prometheus") || accepts.contains("openmetrics");
    requested.unwrap_or(if accepts.is_some_and(wants_text) { "prometheus" } else { "" })
}

/// All metrics, with their media type. An empty `format` is JSON.
///
/// # Errors
/// With a text for the client, if no recorder is installed or the format is unknown.
pub fn export(format: &str) -> Result<(&'static str, String), String> {
    super::process::measure();
    let text = HANDLE.get().map(PrometheusHandle::render).ok_or("prometheus is not enabled")?;
    let text = super::exposition::finish(&text);
    match format {
        "prometheus" => Ok(("text/plain; version=0.0.4", text)),
        "" => Ok(("application/json", as_json(&text, SystemClock.now()).to_string())),
        other => Err(format!("metric response format {:?} unknown", other.chars().take(32).collect::<String>())),
    }
}

/// The JSON of Vault's `sys/metrics`, under names with dots: gauges, counters, and summaries as samples. Some clients parse whole numbers
/// only.
fn as_json(text: &str, now: Timestamp) -> Value {
    let (mut gauges, mut counters) = (Vec::new(), Vec::new());
    let mut samples: BTreeMap<(String, String), Map<String, Value>> = BTreeMap::new();
    let mut kind = "";
    for line in text.lines() {
        if let Some(declared) = line.strip_prefix("# TYPE ") {
            kind = declared.rsplit(' ').next().unwrap_or_default();
            continue;
        }
        let Some((series, value)) = line.rsplit_once(' ').filter(|_| !line.starts_with('#')) else { continue };
        let Ok(value) = value.parse::<f64>() else { continue };
        let (name, labels) = series.split_once('{').map_or((series, ""), |(name, labels)| (name, labels.trim_end_matches('}')));
        let mut labels: Map<String, Value> = labels
            .split(',')
            .filter_map(|label| label.split_once('='))
            .map(|(key, value)| (key.to_owned(), json!(value.trim_matches('"'))))
            .collect();
        match kind {
            "gauge" => gauges.push(json!({"Name": dotted(name), "Value": whole(value), "Labels": labels})),
            "counter" => counters.push(json!({"Name": dotted(name), "Count": whole(value), "Sum": value, "Labels": labels})),
            _ => {
                let quantile = labels.remove("quantile");
                let (base, field) =
                    match (quantile.as_ref().and_then(Value::as_str), name.strip_suffix("_sum"), name.strip_suffix("_count")) {
                        (Some("0"), ..) => (name, "Min"),
                        (Some("1"), ..) => (name, "Max"),
                        (None, Some(base), _) => (base, "Sum"),
                        (None, _, Some(base)) => (base, "Count"),
                        _ => continue,
                    };
                let sample = samples.entry((base.to_owned(), Value::Object(labels.clone()).to_string())).or_default();
                sample.insert("Name".to_owned(), json!(dotted(base)));
                sample.insert("Labels".to_owned(), Value::Object(labels));
                sample.insert(field.to_owned(), if field == "Count" { whole(value) } else { json!(value) });
            }
        }
    }
    let samples: Vec<Value> = samples
        .into_values()
        .map(|mut sample| {
            let of = |field: &str| sample.get(field).and_then(Value::as_f64).unwrap_or(0.0);
            let mean = if of("Count") > 0.0 { of("Sum") / of("Count") } else { 0.0 };
            sample.insert("Mean".to_owned(), json!(mean));
            Value::Object(sample)
        })
        .collect();
    let time = now.rfc3339().replace('T', " ");
    let time = format!("{} +0000 UTC", time.split(['.', 'Z']).next().unwrap_or_default());
    json!({"Timestamp": time, "Gauges": gauges, "Points": [], "Counters": counters, "Samples": samples})
}

fn whole(value: f64) -> Value {
    // Round up, so that a small replication lag doesn't become zero.
    #[allow(clippy::cast_possible_truncation, reason = "far below 2^63")]
    let whole = value.ceil() as i64;
    json!(whole)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_accept_header_selects_the_format() {
        let accepts = Some("application/openmetrics-text;version=1.0.0,text/plain;version=0.0.4;q=0.5,*/*;q=0.1");
        assert_eq!((format(None, accepts), format(Some(""), accepts), format(None, Some("*/*"))), ("prometheus", "", ""));
    }

    #[test]
    fn prometheus_text_becomes_json() {
        let text = "# HELP a b\n# TYPE a gauge\na{x=\"1\",y=\"2\"} 2.1\n\n# TYPE c counter\nc 4\n# TYPE d summary\nd{quantile=\"0\"} 0.1\nd{quantile=\"0.5\"} 0.2\nd{quantile=\"1\"} 0.4\nd_sum 0.5\nd_count 2\n";
        let got = as_json(text, Timestamp(1_797_769_540_500));
        assert_eq!(got["Timestamp"], "2026-12-20 12:25:40 +0000 UTC");
        assert_eq!(got["Gauges"], json!([{"Name": "a", "Value": 3, "Labels": {"x": "1", "y": "2"}}]));
        assert_eq!(got["Counters"][0]["Count"], json!(4));
        assert_eq!(got["Samples"], json!([{"Name": "d", "Labels": {}, "Min": 0.1, "Max": 0.4, "Sum": 0.5, "Count": 2, "Mean": 0.25}]));
    }
}
