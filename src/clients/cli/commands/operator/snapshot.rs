//! `operator raft snapshot`: saves the state of the cluster to a file, and restores it.
//!
//! `save` verifies the snapshot while receiving it, and replaces a regular file only when the snapshot is complete.
//! Not here: showing the contents of a file (`inspect`).

use std::fs::File;
use std::io::{self, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::inspect::byte_size;
use super::{DR_TOKEN, client_with_dr_token};
use crate::args::Flag;
use crate::call::ApiCall;
use crate::client::Source;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::fields::text;
use crate::invocation::{Invocation, members_of};
use crate::named_file::{self, InputFile};
use crate::prompt;
use coffer_snapshot::{SnapshotOrigin, check};
use serde_json::Value;

pub const COMMANDS: &[Command] = &[SAVE, VERIFY, RESTORE];

pub const SAVE: Command = Command {
    name: "operator raft snapshot save",
    summary: "Save a snapshot to a file",
    arguments: "FILE",
    examples: &["operator raft snapshot save raft.snap"],
    flags: &[DR_TOKEN],
    prints: OutputKind::Text,
    run: save,
};

pub const VERIFY: Command = Command {
    name: "operator raft snapshot verify",
    summary: "Decrypt every row of a snapshot, and change nothing",
    arguments: "FILE",
    examples: &["operator raft snapshot verify raft.snap", "operator raft snapshot verify -offline raft.snap"],
    flags: &[Flag::switch("offline", "Use the unseal or recovery keys instead of a server. This also proves the keys.")],
    prints: OutputKind::Format,
    run: verify,
};

pub const RESTORE: Command = Command {
    name: "operator raft snapshot restore",
    summary: "Restore a snapshot from a file",
    arguments: "FILE",
    examples: &["operator raft snapshot restore raft.snap", "operator raft snapshot restore -force -hold raft.snap"],
    flags: &[
        Flag::switch("force", "Permit a snapshot of another cluster. Afterwards, the unseal keys of that cluster apply.").or("f"),
        Flag::switch(
            "hold",
            "Revoke no leases and rotate no credentials afterwards, for an inspection. With -hold=false, another cluster's leases expire at once.",
        ),
        Flag::switch("exact", "Also bring back tokens, secret IDs and certificates that were revoked since, and forget newer leases."),
        Flag::switch("skip-snapshot", "Do not save the present state first."),
    ],
    prints: OutputKind::Text,
    run: restore,
};

/// Interval of progress updates.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// Shows progress on a terminal.
struct Progress {
    operation: &'static str,
    bytes: u64,
    shown: Option<Instant>,
    is_watched: bool,
}

impl Progress {
    fn new(operation: &'static str) -> Self {
        Self { operation, bytes: 0, shown: None, is_watched: io::stderr().is_terminal() }
    }

    fn add(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
        if self.is_watched && self.shown.is_none_or(|at| at.elapsed() >= PROGRESS_INTERVAL) {
            self.shown = Some(Instant::now());
            eprint!("\r\x1B[K{} {}", self.operation, byte_size(self.bytes));
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.shown.is_some() {
            eprint!("\r\x1B[K");
        }
    }
}

/// Reader that writes all data to `file` as well.
struct TeeReader<'f, R> {
    source: R,
    file: &'f mut File,
    progress: Progress,
}

impl<R: Read> Read for TeeReader<'_, R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(out)?;
        self.file.write_all(&out[..read])?;
        self.progress.add(read);
        Ok(read)
    }
}

fn save(run: &mut Invocation) -> Outcome {
    run.expect_one_arg()?;
    let path = run.arg(0).trim().to_owned();
    if path.is_empty() {
        return Err(Failure::local("Output file name is required"));
    }
    let source =
        client_with_dr_token(run)?.download(&ApiCall::get("sys/storage/raft/snapshot")).map_err(|error| error.during(SAVE_ERROR))?;
    let (saved, bytes) = receive(source, Path::new(&path))?;
    if io::stderr().is_terminal() {
        run.warn(&saved_message(&saved, bytes));
    }
    Ok(Ending::Complete)
}

const SAVE_ERROR: &str = "Error taking the snapshot";

fn receive(source: impl Read, path: &Path) -> Result<(SnapshotOrigin, u64), Failure> {
    let written = named_file::write(path, |file| {
        let mut source = TeeReader { source, file, progress: Progress::new("received") };
        Ok((check(&mut source).map_err(io::Error::other)?, source.progress.bytes))
    });
    written.map_err(|error| Failure::remote(format!("{SAVE_ERROR}: {error}")))
}

fn saved_message(saved: &SnapshotOrigin, bytes: u64) -> String {
    let size = byte_size(bytes);
    match saved {
        SnapshotOrigin::Ours(summary) => {
            format!("Saved {size} of the cluster {:?}, up to entry {} of its log.", summary.meta.cluster_name, summary.meta.index)
        }
        SnapshotOrigin::OfVault => format!("Saved {size}."),
    }
}

/// Reader that reports progress.
struct ProgressReader<R> {
    source: R,
    progress: Progress,
}

impl<R: Read> Read for ProgressReader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(out)?;
        self.progress.add(read);
        Ok(read)
    }
}

fn upload_of(file: &InputFile) -> io::Result<Source> {
    Ok(Box::new(ProgressReader { source: file.reader()?, progress: Progress::new("sent") }))
}

fn verify(run: &mut Invocation) -> Outcome {
    const VERIFY_ERROR: &str = "Error verifying the snapshot";
    run.expect_one_arg()?;
    let path = PathBuf::from(run.arg(0).trim());
    let failed = |error: String| Failure::remote(error).during(VERIFY_ERROR);
    let file = InputFile::open(&path).map_err(|error| failed(format!("{}: {error}", path.display())))?;
    let verified = if run.is("offline") {
        let shares = |count| prompt::unseal_keys(count, run.may_ask()).map_err(|failure| failure.text);
        (run.local.verify_snapshot)(&file, &shares).map_err(failed)?
    } else {
        let source = || upload_of(&file);
        let response = run
            .client()?
            .upload(ApiCall::post("sys/storage/raft/snapshot-verify", Value::Null), &source)
            .map_err(|error| error.during(VERIFY_ERROR))?;
        let envelope = response.json().unwrap_or_default();
        for warning in envelope.get("warnings").and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str) {
            run.warn(&format!("WARNING! {warning}"));
        }
        Value::Object(members_of(&envelope))
    };
    let rows = verified["rows"].as_u64().ok_or_else(|| failed("the server has not confirmed it".to_owned()))?;
    if run.is_structured() {
        run.print_structured(&verified);
    } else {
        let (cluster, created) = (text(&verified, "cluster_name"), text(&verified, "created_at"));
        run.print(&format!("Success! Verified all {rows} rows of the cluster {cluster:?} as it was at {created}."));
    }
    Ok(Ending::Complete)
}

fn restore(run: &mut Invocation) -> Outcome {
    run.expect_one_arg()?;
    let path = run.arg(0).trim().to_owned();
    let client = run.client()?;
    let unreadable = |error| Failure::remote(format!("Error opening snapshot file {path:?}: {error}"));
    let file = InputFile::open(path.as_ref()).map_err(unreadable)?;
    if !client.explains() {
        // Detect a damaged file before sending it.
        let summary = check(file.reader().map_err(unreadable)?);
        let summary = summary.map_err(|error| Failure::remote(format!("Error reading snapshot file {path:?}: {error}")))?;
        if let (SnapshotOrigin::Ours(summary), true) = (&summary, io::stderr().is_terminal()) {
            run.warn(&format!("Restoring the cluster {:?} as it was at {}.", summary.meta.cluster_name, summary.meta.created));
        }
    }
    let target = if run.is("force") { "sys/storage/raft/snapshot-force" } else { "sys/storage/raft/snapshot" };
    let call = ApiCall::post([target, if run.is("hold") { "/hold" } else { "" }].concat(), Value::Null)
        .with_some("hold", (run.parsed.has("hold") && !run.is("hold")).then_some("false"))
        .with_some("exact", run.is("exact").then_some("true"))
        .with_some("skip_snapshot", run.is("skip-snapshot").then_some("true"));
    let source = || upload_of(&file);
    let response = client.upload(call, &source).map_err(|error| error.during("Error installing the snapshot"))?;
    run.warn_of(&response.json().unwrap_or_default());
    Ok(Ending::Complete)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use coffer_snapshot::{SnapshotMetadata, Writer};

    #[test]
    fn incomplete_snapshots_are_rejected() {
        let folder = tempfile::tempdir().unwrap();
        let part = folder.path().join("a.part");
        let (writer, mut snapshot) =
            Writer::begin(SnapshotMetadata { cluster_name: "blue".to_owned(), index: 7, ..SnapshotMetadata::default() });
        snapshot.extend(writer.end(b"sealed"));
        let (saved, bytes) = receive(&*snapshot, &part).unwrap();
        assert_eq!(fs::read(&part).unwrap(), snapshot);
        assert_eq!(saved_message(&saved, bytes), "Saved 4KB of the cluster \"blue\", up to entry 7 of its log.");
        let cut = receive(&snapshot[..snapshot.len() - 1], &part).unwrap_err();
        assert_eq!(
            (cut.code, cut.text.as_str()),
            (2, "Error taking the snapshot: the snapshot is incomplete or damaged: unexpected end of the file")
        );
        assert!(receive(&b"<html>"[..], &part).unwrap_err().text.ends_with("not a snapshot of Coffer"));
    }
}
