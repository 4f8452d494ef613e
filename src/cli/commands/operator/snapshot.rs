//! `operator raft snapshot`: saves the state of the cluster to a file, and restores it.
//!
//! `save` verifies the snapshot while receiving it, and renames the file when it is complete.
//! Not here: showing the contents of a file (`inspect`).

use std::fs::{self, File};
use std::io::{self, IsTerminal, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::{Duration, Instant};

use super::inspect::byte_size;
use super::{DR_TOKEN, client_with_dr_token};
use crate::args::Flag;
use crate::call::ApiCall;
use crate::command::{Command, OutputKind};
use crate::failure::{Failure, Outcome};
use crate::invocation::Invocation;
use coffer_snapshot::{SnapshotOrigin, check};

pub const COMMANDS: &[Command] = &[
    Command {
        name: "operator raft snapshot save",
        summary: "Save a snapshot to a file",
        arguments: "FILE",
        examples: &["operator raft snapshot save raft.snap"],
        flags: &[DR_TOKEN],
        prints: OutputKind::Text,
        run: save,
    },
    Command {
        name: "operator raft snapshot restore",
        summary: "Restore a snapshot from a file",
        arguments: "FILE",
        examples: &["operator raft snapshot restore raft.snap", "operator raft snapshot restore -force -hold raft.snap"],
        flags: &[
            Flag::switch("force", "Permit a snapshot of another cluster. Afterwards, the unseal keys of that cluster apply.").or("f"),
            Flag::switch("hold", "Revoke no leases and rotate no credentials afterwards, for a rehearsal or an inspection."),
        ],
        prints: OutputKind::Text,
        run: restore,
    },
];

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
struct TeeReader<R> {
    source: R,
    file: File,
    progress: Progress,
}

impl<R: Read> Read for TeeReader<R> {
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
    let part = format!("{path}.part");
    let saved = receive(source, &part).and_then(|saved| {
        fs::rename(&part, &path).and_then(|()| sync_folder_of(Path::new(&path))).map_err(|error| failed(&error))?;
        Ok(saved)
    });
    match saved {
        Ok((saved, bytes)) => {
            if io::stderr().is_terminal() {
                run.warn(&saved_message(&saved, bytes));
            }
            Ok(0)
        }
        Err(failure) => {
            let _ = fs::remove_file(&part);
            Err(failure)
        }
    }
}

const SAVE_ERROR: &str = "Error taking the snapshot";

fn failed(error: &dyn std::error::Error) -> Failure {
    Failure::remote(format!("{SAVE_ERROR}: {error}"))
}

fn receive(source: impl Read, part: &str) -> Result<(SnapshotOrigin, u64), Failure> {
    let file = fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(part).map_err(|error| failed(&error))?;
    let mut source = TeeReader { source, file, progress: Progress::new("received") };
    let saved = check(&mut source).map_err(|error| failed(&error))?;
    source.file.sync_all().map_err(|error| failed(&error))?;
    Ok((saved, source.progress.bytes))
}

/// Makes a new file name durable.
fn sync_folder_of(path: &Path) -> io::Result<()> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(folder)?.sync_all()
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

fn restore(run: &mut Invocation) -> Outcome {
    run.expect_one_arg()?;
    let path = run.arg(0).trim().to_owned();
    let client = run.client()?;
    let open = || File::open(&path).map_err(|error| Failure::remote(format!("Error opening snapshot file {path:?}: {error}")));
    let file = open()?;
    if !client.explains() {
        // Detect a damaged file before sending it.
        let summary = check(file).map_err(|error| Failure::remote(format!("Error reading snapshot file {path:?}: {error}")))?;
        if let (SnapshotOrigin::Ours(summary), true) = (&summary, io::stderr().is_terminal()) {
            run.warn(&format!("Restoring the cluster {:?} as it was at {}.", summary.meta.cluster_name, summary.meta.created));
        }
    }
    let target = if run.is("force") { "sys/storage/raft/snapshot-force" } else { "sys/storage/raft/snapshot" };
    let target = [target, if run.is("hold") { "/hold" } else { "" }].concat();
    let source =
        || -> io::Result<Box<dyn Read>> { Ok(Box::new(ProgressReader { source: File::open(&path)?, progress: Progress::new("sent") })) };
    let response = client.upload(&target, &source).map_err(|error| error.during("Error installing the snapshot"))?;
    run.warn_of(&response.json().unwrap_or_default());
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_snapshot::{SnapshotMetadata, Writer};

    #[test]
    fn incomplete_snapshots_are_rejected() {
        let folder = tempfile::tempdir().unwrap();
        let part = folder.path().join("a.part").display().to_string();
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
