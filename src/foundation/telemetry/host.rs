//! Properties of the machine for `sys/host-info`, read from `/proc` on request. Blocks.
//!
//! Fields and units are those of Vault, which reports what `gopsutil` reads. Fields that can't be read are left out.

use std::collections::HashSet;
use std::fs;
use std::path::Path;

use serde_json::{Map, Value, json};

use super::file_system::FileSystemUsage;
use coffer_types::Timestamp;

/// Ticks per second in `/proc/stat`.
const TICKS: f64 = 100.0;
/// Most file systems in one response.
const FILE_SYSTEMS_MAX: usize = 64;

/// Processors, disks, memory and operating system.
pub fn host_info(now: Timestamp) -> Value {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let (stat, mounts) = (read("/proc/stat"), read("/proc/self/mounts"));
    json!({
        "timestamp": now.rfc3339(),
        "cpu": processors(&read("/proc/cpuinfo")),
        "cpu_times": processor_times(&stat),
        "disk": disks(&mounts),
        "host": system(&read("/etc/os-release"), &stat, &read("/proc/uptime")),
        "memory": memory(&read("/proc/meminfo")),
    })
}

/// Parses a number. Returns the text if it is not a number.
fn number(text: &str) -> Value {
    text.parse::<u64>().map(Value::from).or_else(|_| text.parse::<f64>().map(Value::from)).unwrap_or_else(|_| text.into())
}

fn processors(info: &str) -> Vec<Value> {
    let processor = |block: &str| {
        let fields: Vec<(&str, &str)> = block.lines().filter_map(|line| line.split_once(':')).map(|(k, v)| (k.trim(), v.trim())).collect();
        let field = |name: &str| fields.iter().find(|(key, _)| *key == name).map(|(_, value)| *value).unwrap_or_default();
        json!({
            "cpu": number(field("processor")),
            "vendorId": field("vendor_id"),
            "family": field("cpu family"),
            "model": field("model"),
            "stepping": number(field("stepping")),
            "physicalId": field("physical id"),
            "coreId": field("core id"),
            "cores": 1,
            "modelName": field("model name"),
            "mhz": number(field("cpu MHz")),
            "cacheSize": number(field("cache size").trim_end_matches(" KB")),
            "flags": field("flags").split_whitespace().collect::<Vec<_>>(),
            "microcode": field("microcode"),
        })
    };
    info.split("\n\n").filter(|block| block.starts_with("processor")).map(processor).collect()
}

fn processor_times(stat: &str) -> Vec<Value> {
    const NAMES: [&str; 10] = ["user", "nice", "system", "idle", "iowait", "irq", "softirq", "steal", "guest", "guestNice"];
    let lines = stat.lines().filter(|line| line.starts_with("cpu") && !line.starts_with("cpu "));
    lines
        .filter_map(|line| {
            let mut fields = line.split_whitespace();
            let mut times = Map::from_iter([("cpu".to_owned(), Value::from(fields.next()?))]);
            let seconds = fields.map(|ticks| ticks.parse::<f64>().unwrap_or(0.0) / TICKS);
            times.extend(NAMES.into_iter().zip(seconds).map(|(name, seconds)| (name.to_owned(), seconds.into())));
            Some(times.into())
        })
        .collect()
}

/// Returns the file systems on block devices, each device once.
fn disks(mounts: &str) -> Vec<Value> {
    let mut devices = HashSet::new();
    let fields = mounts.lines().map(|line| line.split(' ').collect::<Vec<_>>());
    let mounted_devices =
        fields.filter(|fields| fields.len() > 2 && fields[0].starts_with("/dev/") && devices.insert(fields[0].to_owned()));
    mounted_devices.take(FILE_SYSTEMS_MAX).filter_map(|fields| disk(&fields[1].replace("\\040", " "), fields[2])).collect()
}

fn disk(path: &str, kind: &str) -> Option<Value> {
    let usage = FileSystemUsage::read(Path::new(path)).ok()?;
    let inodes_used = usage.inodes.saturating_sub(usage.inodes_free);
    Some(json!({
        "path": path,
        "fstype": kind,
        "total": usage.total,
        "free": usage.free,
        "used": usage.used,
        "usedPercent": percent(usage.used, usage.used + usage.free),
        "inodesTotal": usage.inodes,
        "inodesUsed": inodes_used,
        "inodesFree": usage.inodes_free,
        "inodesUsedPercent": percent(inodes_used, usage.inodes),
    }))
}

#[expect(clippy::cast_precision_loss, reason = "a percentage needs few digits")]
fn percent(part: u64, total: u64) -> f64 {
    if total == 0 { 0.0 } else { part as f64 * 100.0 / total as f64 }
}

fn system(release: &str, stat: &str, uptime: &str) -> Value {
    let kernel = |name: &str| fs::read_to_string(format!("/proc/sys/kernel/{name}")).unwrap_or_default().trim().to_owned();
    let release = |name: &str| {
        let value = release.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        value.unwrap_or_default().trim_matches('"').to_owned()
    };
    let processes = fs::read_dir("/proc").into_iter().flatten().filter_map(Result::ok);
    let is_process = |name: std::ffi::OsString| name.to_string_lossy().bytes().all(|byte| byte.is_ascii_digit());
    let family = release("ID_LIKE").split(' ').next().map(str::to_owned).filter(|family| !family.is_empty());
    json!({
        "hostname": kernel("hostname"),
        "uptime": number(uptime.split('.').next().unwrap_or_default()),
        "bootTime": number(stat.lines().find_map(|line| line.strip_prefix("btime ")).unwrap_or_default()),
        "procs": processes.filter(|entry| is_process(entry.file_name())).count(),
        "os": std::env::consts::OS,
        "platform": release("ID"),
        "platformFamily": family.unwrap_or_else(|| release("ID")),
        "platformVersion": release("VERSION_ID"),
        "kernelVersion": kernel("osrelease"),
        "kernelArch": std::env::consts::ARCH,
    })
}

/// Parses `/proc/meminfo` into bytes, with the field names of `gopsutil`.
fn memory(info: &str) -> Value {
    let rows = info.lines().filter_map(|line| {
        let (name, rest) = line.split_once(':')?;
        let value: u64 = rest.split_whitespace().next()?.parse().ok()?;
        Some((name, if rest.ends_with(" kB") { value * 1024 } else { value }))
    });
    let rows: Vec<(&str, u64)> = rows.collect();
    let row = |name: &str| rows.iter().find(|(key, _)| *key == name).map_or(0, |(_, bytes)| *bytes);
    let mut fields: Map<String, Value> = rows
        .iter()
        .filter(|(name, _)| !name.starts_with("Mem") && !name.contains('('))
        .map(|(name, bytes)| (name.to_lowercase().replace('_', ""), Value::from(*bytes)))
        .collect();
    let (total, available) = (row("MemTotal"), row("MemAvailable"));
    let used = total.saturating_sub(available);
    fields.extend([
        ("total".to_owned(), total.into()),
        ("available".to_owned(), available.into()),
        ("free".to_owned(), row("MemFree").into()),
        ("used".to_owned(), used.into()),
        ("usedPercent".to_owned(), percent(used, total).into()),
        ("shared".to_owned(), row("Shmem").into()),
    ]);
    fields.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_the_files_of_the_kernel() {
        let memory = memory("MemTotal:  2000 kB\nMemFree: 100 kB\nMemAvailable: 500 kB\nHugePages_Total: 3\nActive(anon): 1 kB\n");
        assert_eq!((&memory["total"], &memory["used"], &memory["usedPercent"]), (&json!(2_048_000), &json!(1_536_000), &json!(75.0)));
        assert_eq!(memory["hugepagestotal"], 3);
        let times = processor_times("cpu  9 9 9 9\ncpu0 250 50 100 1000 0 0 0 0 0 0\nintr 1\n");
        assert_eq!((times.len(), &times[0]["cpu"], &times[0]["user"], &times[0]["idle"]), (1, &json!("cpu0"), &json!(2.5), &json!(10.0)));
        let cpu = &processors("processor\t: 1\ncpu MHz\t\t: 2445.4\ncache size\t: 512 KB\nflags\t\t: fpu vme\n\n")[0];
        assert_eq!(
            (&cpu["cpu"], &cpu["mhz"], &cpu["cacheSize"], &cpu["flags"]),
            (&json!(1), &json!(2445.4), &json!(512), &json!(["fpu", "vme"]))
        );
    }

    #[test]
    fn describes_this_machine() {
        let info = host_info(Timestamp(1_780_000_000_000));
        assert!(info["memory"]["total"].as_u64() > Some(0) && info["host"]["procs"].as_u64() > Some(0), "{info}");
        assert!(!info["cpu"].as_array().unwrap().is_empty() && info["host"]["kernelVersion"] != "", "{info}");
    }
}
