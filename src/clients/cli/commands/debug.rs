//! `debug`: collects configuration, state, metrics and log of a server in an archive for later analysis. No file contains a secret.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::monitor::log_call;
use crate::args::Flag;
use crate::call::ApiCall;
use crate::client::Client;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::named_file;

pub const COMMANDS: &[Command] = &[Command {
    name: "debug",
    summary: "Collect the state, metrics and log of a server in an archive",
    arguments: "",
    examples: &["debug", "debug -duration=10m -interval=1m -output=/tmp/node-1.tar.gz", "debug -target=metrics -target=log"],
    flags: &[
        Flag::time("duration", "How long to collect. Default: 2m."),
        Flag::time("interval", "Time between two reads of the state. Default: 30s."),
        Flag::time("metrics-interval", "Time between two reads of the metrics. Default: 10s."),
        Flag::text("output", "Archive or folder to create. Default: vault-debug-TIME in the current folder."),
        Flag::switch("compress", "Create an archive instead of a folder. Default: true."),
        Flag::list("target", "Data to collect: config, host, metrics, replication-status, server-status or log; repeatable. Default: all."),
        Flag::text("log-format", "Format of the log: standard or json. Default: standard."),
    ],
    prints: OutputKind::Text,
    run: debug,
}];

/// Data that is read at intervals: target, file, and paths of the API with their names in the file.
const READ: [(&str, &str, &[(&str, &str)]); 5] = [
    ("config", "config.json", &[("config", "sys/config/state/sanitized")]),
    ("host", "host_info.json", &[("host", "sys/host-info")]),
    ("metrics", "metrics.json", &[("metrics", "sys/metrics")]),
    ("replication-status", "replication_status.json", &[("replication", "sys/replication/status")]),
    ("server-status", "server_status.json", &[("health", "sys/health"), ("seal", "sys/seal-status")]),
];
const LOG: &str = "log";
/// Vault's servers also have profiles of Go's runtime.
const PROFILES: &str = "pprof";
/// Statuses of `sys/health` are those of an active node, so that the call succeeds on any node.
const HEALTH: [&str; 8] = [
    "standbycode",
    "perfstandbycode",
    "sealedcode",
    "uninitcode",
    "drsecondarycode",
    "removedcode",
    "haunhealthycode",
    "performancestandbycode",
];

fn debug(run: &mut Invocation) -> Outcome {
    run.expect_args(0, 0)?;
    let targets = run.parsed.list("target").to_vec();
    let is_known = |target: &String| READ.iter().any(|(name, ..)| name == target) || [LOG, PROFILES].contains(&target.as_str());
    if let Some(unknown) = targets.iter().find(|target| !is_known(target)) {
        return Err(Failure::local(format!("Ignoring invalid targets: {unknown}")).during("Error during validation"));
    }
    let wants = |target: &str| targets.is_empty() || targets.iter().any(|wanted| wanted == target);
    let time = |flag: &str, default| Duration::from_secs(run.parsed.time(flag).map_or(default, |ttl| ttl.0).max(1));
    let (duration, interval, metrics_interval) = (time("duration", 120), time("interval", 30), time("metrics-interval", 10));
    let started = Timestamp::now();
    let is_archive = !run.parsed.has("compress") || run.is("compress");
    let name = format!("vault-debug-{}", started.strftime("%Y-%m-%dT%H-%M-%SZ"));
    let output = run.text("output").map_or_else(|| PathBuf::from(&name), PathBuf::from);
    run.reserve_output(&output);
    let is_streamed = is_archive && (named_file::is_stream(&output) || named_file::is_stdout(&output));
    let folder = if is_streamed { std::env::temp_dir().join(&name) } else { folder_of(&output) };
    let archive = if is_streamed { output } else { PathBuf::from(format!("{}.tar.gz", folder.display())) };
    let client = run.client()?;
    // Fails before anything is created, and not after two minutes.
    client.envelope(&ApiCall::get("sys/seal-status")).map_err(|error| error.during("Error during validation"))?;
    let written = |error: io::Error| Failure::local(format!("{}: {error}", folder.display()));
    if is_archive && !is_streamed && archive.exists() {
        return Err(Failure::local(format!("{} already exists", archive.display())));
    }
    fs::DirBuilder::new().mode(0o700).create(&folder).map_err(written)?;
    run.print(&format!("Collecting data for {} seconds in {}", duration.as_secs(), folder.display()));

    let mut errors = Vec::new();
    if wants(LOG) {
        follow_log(client.clone(), run.text("log-format"), &folder.join("vault.log"))
            .unwrap_or_else(|error| errors.push(json!({ "target": LOG, "error": error })));
    }
    let mut reads: BTreeMap<&str, Vec<Value>> = BTreeMap::new();
    let begun = Instant::now();
    let mut due: Vec<(Duration, usize)> = (0..READ.len()).filter(|at| wants(READ[*at].0)).map(|at| (Duration::ZERO, at)).collect();
    while let Some((at, source)) = due.iter().copied().min().filter(|(at, _)| *at <= duration) {
        std::thread::sleep(at.saturating_sub(begun.elapsed()));
        let (target, file, paths) = READ[source];
        match read(&client, paths) {
            Ok(value) => reads.entry(file).or_default().push(value),
            Err(error) => errors.push(json!({ "target": target, "error": error, "timestamp": Timestamp::now().to_string() })),
        }
        due.retain(|(_, other)| *other != source);
        match target {
            // These don't change.
            "config" | "host" => {}
            "metrics" => due.push((at + metrics_interval, source)),
            _ => due.push((at + interval, source)),
        }
    }
    std::thread::sleep(duration.saturating_sub(begun.elapsed()));

    for (file, values) in &reads {
        write_json(&folder.join(file), &Value::from(values.clone())).map_err(written)?;
    }
    let index = json!({
        "version": 1,
        "vault_address": client.address(),
        "client_version": coffer_types::release(),
        "timestamp": started.to_string(),
        "duration_seconds": duration.as_secs(),
        "interval_seconds": interval.as_secs(),
        "metrics_interval_seconds": metrics_interval.as_secs(),
        "targets": targets,
        "errors": errors,
    });
    write_json(&folder.join("index.json"), &index).map_err(written)?;
    for error in &errors {
        run.warn(&format!(
            "Not collected: {}: {}",
            error["target"].as_str().unwrap_or_default(),
            error["error"].as_str().unwrap_or_default()
        ));
    }
    if is_archive {
        named_file::write(&archive, |file| pack(&folder, file))
            .map_err(|error| Failure::local(format!("{}: {error}", archive.display())))?;
        fs::remove_dir_all(&folder).map_err(written)?;
    }
    run.print(&format!("Success! Bundle written to: {}", if is_archive { &archive } else { &folder }.display()));
    Ok(Ending::Complete)
}

/// Returns the folder for `-output`, which may name the archive.
fn folder_of(output: &Path) -> PathBuf {
    let name = output.to_string_lossy();
    PathBuf::from(name.strip_suffix(".tar.gz").or_else(|| name.strip_suffix(".tgz")).unwrap_or(&name).trim_end_matches('/'))
}

fn read(client: &Client, paths: &[(&str, &str)]) -> Result<Value, String> {
    let mut read = json!({ "timestamp": Timestamp::now().to_string() });
    for (name, path) in paths {
        let codes = if *path == "sys/health" { HEALTH.as_slice() } else { &[] };
        let call = codes.iter().fold(ApiCall::get(*path), |call, code| call.with(code, "200"));
        let response = client.envelope(&call).map_err(|error| Failure::from(error).text)?.unwrap_or_default();
        read[name] = response.get("data").filter(|data| data.is_object()).cloned().unwrap_or(Value::Object(response));
    }
    Ok(read)
}

/// Writes the log to `path` until this process ends.
fn follow_log(client: Client, format: Option<&str>, path: &Path) -> Result<(), String> {
    let log = client.download(&log_call(None, format)).map_err(|error| Failure::from(error).text)?;
    let mut file = File::create(path).map_err(|error| error.to_string())?;
    std::thread::spawn(move || {
        for line in BufReader::new(log).lines().map_while(Result::ok) {
            if writeln!(file, "{line}").is_err() {
                return;
            }
        }
    });
    Ok(())
}

fn write_json(path: &Path, value: &Value) -> io::Result<()> {
    fs::write(path, format!("{value:#}\n"))
}

/// Packs the files of `folder` into `archive`.
fn pack(folder: &Path, archive: &mut File) -> io::Result<()> {
    let name = folder.file_name().unwrap_or_default().to_string_lossy();
    let mut packed = GzEncoder::new(archive, Compression::default());
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let mut member = Vec::new();
        coffer_snapshot::put_file(&format!("{name}/{}", entry.file_name().to_string_lossy()), &fs::read(entry.path())?, &mut member);
        packed.write_all(&member)?;
    }
    let mut end = Vec::new();
    coffer_snapshot::end_archive(&mut end);
    packed.write_all(&end)?;
    packed.try_finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_may_name_the_archive_or_the_folder() {
        for output in ["/tmp/a", "/tmp/a/", "/tmp/a.tar.gz", "/tmp/a.tgz"] {
            assert_eq!(folder_of(Path::new(output)), Path::new("/tmp/a"), "{output}");
        }
    }
}
