//! Resource usage of processes and the disk, from `/proc` and `/sys`. Usage during a test is the difference of two readings.

use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

/// Totals since the start of the processes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counters {
    /// CPU time in microseconds: user and system, of all threads.
    pub cpu_us: f64,
    /// Time in the run queue in microseconds, of all current threads.
    pub waited_us: f64,
    /// Bytes written to the disk.
    pub written_bytes: f64,
    /// Flushes of the block device by all processes. `None` if the device doesn't count them.
    pub flushes: Option<f64>,
}

impl Counters {
    /// Reads the sum over `pids`, and the flushes of `device` (a folder below `/sys`).
    pub fn of(pids: &[u32], device: Option<&PathBuf>) -> Self {
        let mut sum = Self { flushes: device.and_then(|device| flushes(device)), ..Self::default() };
        for pid in pids {
            sum.cpu_us += cpu_us(*pid).unwrap_or_default();
            sum.waited_us += waited_us(*pid).unwrap_or_default();
            sum.written_bytes += written_bytes(*pid).unwrap_or_default();
        }
        sum
    }

    /// Returns the usage since `before`.
    pub fn since(&self, before: &Self) -> Self {
        Self {
            cpu_us: self.cpu_us - before.cpu_us,
            // The sum decreases when a thread exits.
            waited_us: (self.waited_us - before.waited_us).max(0.0),
            written_bytes: self.written_bytes - before.written_bytes,
            flushes: self.flushes.zip(before.flushes).map(|(after, before)| after - before),
        }
    }
}

/// Clock ticks per second in `/proc/PID/stat`: always 100 for programs.
const TICKS: f64 = 100.0;

/// Fields of that file, counted from the one after the program name.
const PARENT: RangeInclusive<usize> = 1..=1;
const OWN_TICKS: RangeInclusive<usize> = 11..=12;
const TICKS_WITH_EXITED_CHILDREN: RangeInclusive<usize> = 11..=14;

fn sum_of_stat(pid: u32, range: RangeInclusive<usize>) -> Option<u64> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The program name in parentheses may contain blanks.
    let fields: Vec<&str> = text.rsplit_once(')')?.1.split_whitespace().collect();
    fields.get(range)?.iter().map(|field| field.parse::<u64>().ok()).sum()
}

fn cpu_us(pid: u32) -> Option<f64> {
    Some(sum_of_stat(pid, OWN_TICKS)? as f64 * 1_000_000.0 / TICKS)
}

/// Returns the CPU time of a process and its children, also of those that have exited, in microseconds.
pub fn family_cpu_us(pid: u32) -> f64 {
    let all = fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let family = all.filter(|other| *other == pid || sum_of_stat(*other, PARENT) == Some(pid.into()));
    family.filter_map(|member| sum_of_stat(member, TICKS_WITH_EXITED_CHILDREN)).sum::<u64>() as f64 * 1_000_000.0 / TICKS
}

fn waited_us(pid: u32) -> Option<f64> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).ok()?;
    let waited = threads.flatten().filter_map(|thread| {
        let text = fs::read_to_string(thread.path().join("schedstat")).ok()?;
        text.split_whitespace().nth(1)?.parse::<f64>().ok()
    });
    Some(waited.sum::<f64>() / 1000.0)
}

fn written_bytes(pid: u32) -> Option<f64> {
    let text = fs::read_to_string(format!("/proc/{pid}/io")).ok()?;
    text.lines().find_map(|line| line.strip_prefix("write_bytes: "))?.parse().ok()
}

/// Returns the number of completed flush requests: the 16th field of the device's `stat`.
fn flushes(device: &Path) -> Option<f64> {
    fs::read_to_string(device.join("stat")).ok()?.split_whitespace().nth(15)?.parse().ok()
}

/// Returns the resident memory of a process in MiB.
pub fn resident_mib(pid: u32) -> Option<f64> {
    let text = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let kib = text.lines().find_map(|line| line.strip_prefix("VmRSS:"))?.split_whitespace().next()?.parse::<f64>().ok()?;
    Some(kib / 1024.0)
}
