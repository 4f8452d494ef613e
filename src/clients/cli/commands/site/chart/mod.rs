//! A site that is a release of the Helm chart in `deploy/chart`. From outside, it is one node at the site's host.
//!
//! Reading order: `release` (its objects in Kubernetes), `job` (sets the site up), `pod` (prepares a node), `attach` (connects the site
//! with the operator's folder).

pub(super) mod attach;
pub(super) mod job;
pub(super) mod pod;
mod release;

use std::time::{Duration, Instant};

use crate::failure::Failure;

const DELAY_MIN: Duration = Duration::from_millis(200);
const DELAY_MAX: Duration = Duration::from_secs(5);

/// Repeats `attempt` until it succeeds, with a growing delay. Reports each reason for waiting once.
fn persist<T>(attempt: impl Fn() -> Result<T, Failure>, report: impl Fn(&str)) -> T {
    let (began, mut reported) = (Instant::now(), String::new());
    loop {
        match attempt() {
            Ok(result) => return result,
            Err(failure) if failure.text == reported => {}
            Err(failure) => {
                report(&failure.text);
                reported = failure.text;
            }
        }
        std::thread::sleep((began.elapsed() / 30).clamp(DELAY_MIN, DELAY_MAX));
    }
}
