//! Progress of long operations on a terminal, with the time left.

use std::io::{self, IsTerminal, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// Interval of updates.
const INTERVAL: Duration = Duration::from_millis(200);
/// Time after which the rate is stable enough for an estimate.
const ESTIMATE_AFTER: Duration = Duration::from_secs(2);

/// Operation whose progress is shown.
pub struct Operation {
    /// Participle, such as "read".
    pub name: &'static str,
    /// Unit of the count, in plural.
    pub unit: &'static str,
    /// Expected count, if known.
    pub total: Option<u64>,
}

/// Runs `work`, and shows the result of `count` on a terminal.
pub fn with_progress<T>(operation: &Operation, count: impl Fn() -> u64 + Sync, work: impl FnOnce() -> T) -> T {
    with_line(|elapsed| line(operation, count(), elapsed), work)
}

/// Runs `work`, and shows the result of `line` on a terminal, given the elapsed time.
pub fn with_line<T>(line: impl Fn(Duration) -> String + Sync, work: impl FnOnce() -> T) -> T {
    if !io::stderr().is_terminal() {
        return work();
    }
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let ticker = scope.spawn(|| {
            let started = Instant::now();
            while !is_done.load(Ordering::Relaxed) {
                thread::park_timeout(INTERVAL);
                eprint!("\r\x1B[K{}", line(started.elapsed()));
            }
            eprint!("\r\x1B[K");
        });
        let result = work();
        is_done.store(true, Ordering::Relaxed);
        ticker.thread().unpark();
        result
    })
}

pub fn line(operation: &Operation, count: u64, elapsed: Duration) -> String {
    let Operation { name, unit, total } = operation;
    match total {
        Some(total) if count > 0 && elapsed >= ESTIMATE_AFTER => {
            let left = elapsed.as_secs_f64() * (total.saturating_sub(count) as f64 / count as f64);
            format!("{name} {count} of {total} {unit}, {left:.0} s left")
        }
        Some(total) => format!("{name} {count} of {total} {unit}"),
        None => format!("{name} {count} {unit}, {} s", elapsed.as_secs()),
    }
}

/// Counts the bytes that are read.
pub struct CountingReader<R> {
    pub source: R,
    pub count: Arc<AtomicU64>,
}

impl<R: Read> Read for CountingReader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(out)?;
        self.count.fetch_add(read as u64, Ordering::Relaxed);
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_follows_from_the_rate() {
        let operation = |total| Operation { name: "checked", unit: "rows", total };
        assert_eq!(line(&operation(Some(300)), 100, Duration::from_secs(10)), "checked 100 of 300 rows, 20 s left");
        assert_eq!(line(&operation(Some(300)), 0, Duration::from_secs(10)), "checked 0 of 300 rows");
        assert_eq!(line(&operation(Some(300)), 400, Duration::from_secs(10)), "checked 400 of 300 rows, 0 s left");
        assert_eq!(line(&operation(None), 100, Duration::from_secs(10)), "checked 100 rows, 10 s");
    }
}
