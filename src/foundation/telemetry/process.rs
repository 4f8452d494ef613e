//! Resource usage of this process, read from `/proc` on request.

use std::fs;
use std::sync::LazyLock;
use std::time::{SystemTime, UNIX_EPOCH};

/// Clock ticks per second in `/proc`: always 100 for programs.
const TICKS: f64 = 100.0;

static START_TIME: LazyLock<f64> = LazyLock::new(|| SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64());

/// Records the start time of the process.
pub fn began() {
    LazyLock::force(&START_TIME);
}

/// Updates the gauges. Gauges whose source can't be read keep their values.
pub fn measure() {
    metrics::gauge!("process_start_time_seconds").set(*START_TIME);
    if let Ok(runtime) = tokio::runtime::Handle::try_current() {
        let tasks = count(runtime.metrics().num_alive_tasks());
        metrics::gauge!("coffer_runtime_tasks").set(tasks);
        metrics::gauge!("vault.runtime.num_goroutines").set(tasks);
    }
    if let Ok(open) = fs::read_dir("/proc/self/fd") {
        metrics::gauge!("process_open_fds").set(count(open.count()));
    }
    if let Some(limit) = fs::read_to_string("/proc/self/limits").ok().and_then(|limits| open_files_max(&limits)) {
        metrics::gauge!("process_max_fds").set(limit);
    }
    let Ok(stat) = fs::read_to_string("/proc/self/stat") else { return };
    if let Some([cpu_seconds, threads]) = of_stat(&stat) {
        metrics::gauge!("process_cpu_seconds_total").set(cpu_seconds);
        metrics::gauge!("process_threads").set(threads);
    }
    let Ok(status) = fs::read_to_string("/proc/self/status") else { return };
    for (name, field) in
        [("process_resident_memory_bytes", "VmRSS:"), ("vault.runtime.alloc_bytes", "RssAnon:"), ("vault.runtime.sys_bytes", "VmData:")]
    {
        if let Some(bytes) = memory_bytes(&status, field) {
            metrics::gauge!(name).set(bytes);
        }
    }
}

/// Parses `/proc/self/status`, because other files count in pages, whose size differs between machines.
fn memory_bytes(status: &str, field: &str) -> Option<f64> {
    let kib = status.lines().find_map(|line| line.strip_prefix(field))?.trim().strip_suffix(" kB")?;
    Some(kib.parse::<f64>().ok()? * 1024.0)
}

/// Returns the soft limit in `/proc/self/limits`.
fn open_files_max(limits: &str) -> Option<f64> {
    limits.lines().find_map(|line| line.strip_prefix("Max open files"))?.split_whitespace().next()?.parse().ok()
}

/// Returns the seconds of CPU time and the number of threads.
fn of_stat(stat: &str) -> Option<[f64; 2]> {
    // The second field is the program name in brackets, which may contain any character.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let field = |number: usize| fields.get(number - 3)?.parse::<f64>().ok();
    Some([(field(14)? + field(15)?) / TICKS, field(20)?])
}

fn count(number: usize) -> f64 {
    f64::from(u32::try_from(number).unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn program_names_may_contain_brackets() {
        let stat = "1 (a ) b) S 1 1 1 0 -1 4194560 100 0 0 0 250 50 0 0 20 0 7 0 1000 9999 300 18446744073709551615 1";
        assert_eq!(of_stat(stat), Some([3.0, 7.0]));
        assert_eq!(of_stat("nonsense"), None);
    }

    #[test]
    fn resident_memory_is_parsed_in_bytes() {
        assert_eq!(memory_bytes("VmHWM:\t  9 kB\nVmRSS:\t   1234 kB\nRssAnon: 1 kB\n", "VmRSS:"), Some(1234.0 * 1024.0));
        assert_eq!(memory_bytes("Name:\tx\n", "VmRSS:"), None);
    }
}
