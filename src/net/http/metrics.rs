//! Metrics of the HTTP API.

use std::time::Duration;

use metrics::{Counter, Gauge, Histogram};

/// Histogram of durations in seconds, by class of status (`2xx`).
const REQUESTS: &str = "coffer_http_request_seconds";

/// Connections that were closed because others needed their slots.
const GAVE_WAY: &str = "coffer_http_connections_gave_way_total";

/// Records an idle connection that was closed for a new one.
pub fn gave_way() {
    metrics::counter!(GAVE_WAY).increment(1);
}

/// Responses by `code` and by `type` (`2xx`).
const RESPONSES: &str = "vault.core.response_status_code";

/// Requests in progress.
const IN_FLIGHT: &str = "vault.core.in_flight_requests";

/// Metrics of requests. The handles are stored, because each lookup searches the registry.
#[derive(Clone)]
pub struct RequestMetrics {
    durations: [Histogram; CLASSES.len()],
    frequent: [(u16, Counter); FREQUENT.len()],
    in_flight: Gauge,
}

const CLASSES: [&str; 5] = ["other", "2xx", "3xx", "4xx", "5xx"];
const FREQUENT: [u16; 7] = [200, 204, 400, 403, 404, 429, 503];

/// A request in progress, until it is dropped.
pub struct InFlightGuard<'m>(&'m Gauge);

impl Drop for InFlightGuard<'_> {
    fn drop(&mut self) {
        self.0.decrement(1.0);
    }
}

impl Default for RequestMetrics {
    fn default() -> Self {
        Self {
            durations: CLASSES.map(|class| metrics::histogram!(REQUESTS, "status" => class)),
            frequent: FREQUENT.map(|status| (status, responses(status))),
            in_flight: metrics::gauge!(IN_FLIGHT),
        }
    }
}

fn class(status: u16) -> usize {
    match status / 100 {
        class @ 2..=5 => usize::from(class) - 1,
        _ => 0,
    }
}

fn responses(status: u16) -> Counter {
    metrics::counter!(RESPONSES, "code" => status.to_string(), "type" => CLASSES[class(status)])
}

impl RequestMetrics {
    /// Counts a request as one in progress.
    pub fn enter(&self) -> InFlightGuard<'_> {
        self.in_flight.increment(1.0);
        InFlightGuard(&self.in_flight)
    }

    /// Records a response.
    pub fn record(&self, status: u16, duration: Duration) {
        self.durations[class(status)].record(duration.as_secs_f64());
        match self.frequent.iter().find(|(frequent, _)| *frequent == status) {
            Some((_, counter)) => counter.increment(1),
            None => responses(status).increment(1),
        }
    }
}
