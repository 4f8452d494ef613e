//! Replication lag chart: the last fifteen minutes of each link, as SVG without scripts and as a table. Pure.

use std::collections::BTreeSet;
use std::time::Duration;

use maud::{Html, html};

use super::history::{Event, KEPT, Sample};
use crate::parts::{span, table};
use coffer_types::Timestamp;

const WIDTH: f64 = 800.0;
const HEIGHT: f64 = 180.0;
/// Space for the labels on the left, and below for the time axis.
const LEFT_MARGIN: f64 = 44.0;
const BOTTOM_MARGIN: f64 = 22.0;
/// Maximum number of lines, so that they remain distinguishable.
const LINES_MAX: usize = 6;
/// Maximum time between connected samples: longer gaps have no data.
const GAP_MS: u64 = 15_000;

/// Returns the next round number of seconds.
fn top_of(highest: f64) -> f64 {
    [1.0, 2.0, 5.0, 10.0, 30.0, 60.0, 120.0, 300.0, 900.0, 3600.0].into_iter().find(|top| *top >= highest).unwrap_or(highest)
}

/// Time range of the chart: from the first sample until now.
#[derive(Clone, Copy)]
struct Times {
    now: Timestamp,
    shown: Duration,
}

impl Times {
    fn of(samples: &[Sample], now: Timestamp) -> Self {
        let first = samples.first().map_or(now, |first| first.at);
        Self { now, shown: now.since(first).clamp(Duration::from_secs(60), KEPT) }
    }

    fn x(self, at: Timestamp) -> f64 {
        let ago = self.now.since(at).as_secs_f64() / self.shown.as_secs_f64();
        LEFT_MARGIN + (WIDTH - LEFT_MARGIN) * (1.0 - ago.min(1.0))
    }
}

fn y(lag: f64, top: f64) -> f64 {
    (HEIGHT - BOTTOM_MARGIN) * (1.0 - 0.94 * (lag / top).min(1.0))
}

/// Returns the SVG path of one link.
fn line(samples: &[Sample], name: &str, top: f64, times: Times) -> String {
    let mut path = String::new();
    let mut last: Option<Timestamp> = None;
    for sample in samples {
        match sample.lags.get(name).copied().flatten() {
            None => last = None,
            Some(lag) => {
                let is_joined = last.is_some_and(|last| sample.at.0.saturating_sub(last.0) <= GAP_MS);
                path.push_str(&format!("{}{:.1} {:.1}", if is_joined { "L" } else { "M" }, times.x(sample.at), y(lag, top)));
                last = Some(sample.at);
            }
        }
    }
    path
}

/// Returns the maximum lag of each minute, newest first, for screen readers and for people who want numbers.
fn by_minute(samples: &[Sample], names: &[&String], now: Timestamp) -> Vec<Vec<Html>> {
    let minute = |sample: &Sample| now.since(sample.at).as_secs() / 60;
    let highest = |at: u64, name: &String| {
        let lags = samples.iter().filter(|sample| minute(sample) == at).filter_map(|sample| sample.lags.get(name).copied().flatten());
        html! { @match lags.reduce(f64::max) { Some(lag) => { (format!("{lag:.1} s")) } None => "not measured" } }
    };
    let minutes: BTreeSet<u64> = samples.iter().map(minute).collect();
    let row = |at: u64| {
        let when = html! { @if at == 0 { "The last minute" } @else { (at) " min ago" } };
        [when].into_iter().chain(names.iter().map(|name| highest(at, name))).collect()
    };
    minutes.into_iter().map(row).collect()
}

/// Renders the chart.
pub fn draw(samples: &[Sample], events: &[Event], now: Timestamp) -> Html {
    let names: Vec<&String> =
        samples.iter().flat_map(|sample| sample.lags.keys()).collect::<BTreeSet<_>>().into_iter().take(LINES_MAX).collect();
    let highest = samples.iter().flat_map(|sample| sample.lags.values().flatten()).fold(0.0, |a: f64, b| a.max(*b));
    let top = top_of(highest);
    let times = Times::of(samples, now);
    html! {
        figure.chart {
            svg viewBox=(format!("0 0 {WIDTH} {HEIGHT}")) role="img" aria-label=(format!("Lag over the last {}, at most {highest:.1} seconds", span(times.shown.as_secs()))) {
                @for part in [0.0, 0.5, 1.0] {
                    @let at = format!("{:.1}", y(top * part, top));
                    line.grid x1=(LEFT_MARGIN) x2=(WIDTH) y1=(at) y2=(at) {}
                    text.axis x=(LEFT_MARGIN - 8.0) y=(at) dy="4" text-anchor="end" { (top * part) " s" }
                }
                @for (part, anchor) in [(1, "start"), (2, "middle"), (0, "end")] {
                    @let ago = if part == 0 { Duration::ZERO } else { times.shown / part };
                    @let at = Timestamp(now.0.saturating_sub(u64::try_from(ago.as_millis()).unwrap_or(0)));
                    text.axis x=(format!("{:.1}", times.x(at))) y=(HEIGHT - 4.0) text-anchor=(anchor) { @if part == 0 { "now" } @else { (span(ago.as_secs())) " ago" } }
                }
                @for event in events { @let at = format!("{:.1}", times.x(event.at)); line.event x1=(at) x2=(at) y1="0" y2=(HEIGHT - BOTTOM_MARGIN) { title { (event.text) } } }
                @for (at, name) in names.iter().enumerate() { path.line.(format!("line-{at}")) d=(line(samples, name, top, times)) { title { (name) } } }
            }
            figcaption {
                ul.legend { @for (at, name) in names.iter().enumerate() {
                    li { span.swatch.(format!("line-{at}")) aria-hidden="true" {} (name) ": "
                        @match samples.last().and_then(|last| last.lags.get(*name).copied().flatten()) { Some(lag) => { (format!("{lag:.1} s")) } None => "not measured" } }
                } }
            }
        }
        details.more {
            summary { "By minute" }
            @let headings: Vec<&str> = ["When"].into_iter().chain(names.iter().map(|name| name.as_str())).collect();
            (table("Maximum lag per minute", &headings, &by_minute(samples, &names, now)))
        }
        @if !events.is_empty() {
            ol.events aria-label="What happened" { @for event in events.iter().rev().take(8) { li { span.faint { (span(now.since(event.at).as_secs())) " ago " } (event.text) } } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_chart_line_has_gaps_for_missing_samples() {
        let sample = |at: u64, lag: Option<f64>| Sample { at: Timestamp(at), lags: [("eu".to_owned(), lag)].into() };
        let samples =
            [sample(0, Some(0.0)), sample(1000, Some(1.0)), sample(2000, None), sample(3000, Some(0.0)), sample(60_000, Some(0.0))];
        let path = line(&samples, "eu", 1.0, Times::of(&samples, Timestamp(60_000)));
        assert_eq!((path.matches('M').count(), path.matches('L').count()), (3, 1), "{path}");
    }

    #[test]
    fn the_table_shows_the_maximum_lag_per_minute() {
        let sample = |at: u64, lag: Option<f64>| Sample { at: Timestamp(at), lags: [("eu".to_owned(), lag)].into() };
        let samples = [sample(0, None), sample(60_000, Some(0.5)), sample(70_000, Some(2.0)), sample(125_000, Some(0.0))];
        let rows = by_minute(&samples, &[&"eu".to_owned()], Timestamp(130_000));
        let rows: Vec<String> = rows.into_iter().map(|row| row.into_iter().map(Html::into_string).collect::<Vec<_>>().join(": ")).collect();
        assert_eq!(rows, ["The last minute: 0.0 s", "1 min ago: 2.0 s", "2 min ago: not measured"]);
    }

    #[test]
    fn the_scale_has_round_values() {
        assert_eq!([0.0, 1.0, 1.1, 45.0, 9999.0].map(top_of), [1.0, 1.0, 2.0, 60.0, 9999.0]);
    }
}
