//! `replication lag`: measures the lag of each secondary with marker writes, and prints percentiles.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

use serde_json::{Map, Value, json};

use super::text;
use crate::call::ApiCall;
use crate::failure::{Ending, Outcome};
use crate::invocation::{Invocation, members_of};
use crate::output::table;

const HEADING: [&str; 10] =
    ["Site", "Type", "Markers", "Missed", "p50 (ms)", "p90 (ms)", "p99 (ms)", "Max (ms)", "Round trip (ms)", "Visible after (ms)"];
const FIELDS: [&str; 10] = ["id", "type", "markers", "missed", "p50_ms", "p90_ms", "p99_ms", "max_ms", "round_trip_ms", "visible_ms"];

pub(super) fn run(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let duration = Duration::from_secs(run.parsed.time("duration").map_or(10, |duration| duration.0));
    let call =
        ApiCall::put("sys/replication/lag", json!({ "rate": run.parsed.number("rate").unwrap_or(10), "round_trips": true })).unwrapped();
    if std::io::stderr().is_terminal() {
        run.warn(&format!("Writing markers for {} s…", duration.as_secs().max(1)));
    }
    let began = Instant::now();
    let mut samples = BTreeMap::<(String, String), Vec<Value>>::new();
    let (envelope, round_trips) = loop {
        let envelope = run.run_call(&call, "Error measuring the replication lag")?.unwrap_or_default();
        let mut lags_by_kind = members_of(&envelope);
        let round_trips = lags_by_kind.remove("round_trips").unwrap_or_default();
        for (kind, sites) in lags_by_kind {
            for (id, lags) in sites.as_object().into_iter().flatten() {
                samples.entry((id.clone(), kind.clone())).or_default().extend(lags.as_array().into_iter().flatten().cloned());
            }
        }
        if began.elapsed() >= duration {
            break (envelope, round_trips);
        }
    };
    run.print_warnings(&envelope);
    let sites: Vec<_> = samples.iter().map(|((id, kind), samples)| summarize(id, kind, samples, round_trips[kind][id].as_f64())).collect();
    if run.is_structured() {
        run.print_structured(&json!(sites));
    } else {
        run.print(&table::with_heading(&HEADING, sites.iter().map(|site| FIELDS.map(|name| text(site, name)).into()).collect()));
    }
    Ok(Ending::Verdict(if sites.iter().all(|site| site["missed"] == 0) { 0 } else { 2 }))
}

/// Percentiles by nearest rank. A missed marker ranks last, and has no value. A secondary shows a write before its acknowledgement has
/// travelled back, for half a round trip.
fn summarize(id: &str, kind: &str, samples: &[Value], round_trip_ms: Option<f64>) -> Map<String, Value> {
    let mut lags: Vec<f64> = samples.iter().filter_map(Value::as_f64).collect();
    lags.sort_by(f64::total_cmp);
    let percentile = |percent: usize| lags.get((samples.len() * percent).div_ceil(100).max(1) - 1).copied();
    let visible_ms = percentile(50).zip(round_trip_ms).map(|(median, round_trip)| (median - round_trip / 2.0).max(0.0));
    let times = [percentile(50), percentile(90), percentile(99), percentile(100), round_trip_ms, visible_ms];
    let rounded = times.map(|time| json!(time.map(|ms| (ms * 10.0).round() / 10.0)));
    let values = [json!(id), json!(kind), json!(samples.len()), json!(samples.len() - lags.len())];
    FIELDS.map(str::to_owned).into_iter().zip(values.into_iter().chain(rounded)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missed_markers_do_not_improve_percentiles() {
        let samples: Vec<Value> = (1..=9).rev().map(|ms| json!(ms)).chain([Value::Null]).collect();
        let summary = summarize("eu", "dr", &samples, Some(4.0));
        assert_eq!(json!(FIELDS.map(|name| &summary[name])), json!(["eu", "dr", 10, 1, 5.0, 9.0, null, null, 4.0, 3.0]));
    }
}
