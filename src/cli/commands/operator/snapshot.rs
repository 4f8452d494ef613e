//! `operator raft snapshot`: saves the state of the cluster to a file, and restores it.
//!
//! `save` verifies the snapshot while receiving it, and replaces a regular file only when the snapshot is complete.
//! Not here: showing the contents of a file (`inspect`).

use std::fs::{self, File};
use std::io::{self, IsTerminal, Read, Write};
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::inspect::byte_size;
use super::{DR_TOKEN, client_with_dr_token};
use crate::args::Flag;
use crate::call::ApiCall;
use crate::command::{Command, OutputKind};
use crate::failure::{Failure, Outcome};
use crate::fields::text;
use crate::invocation::{Invocation, members_of};
use crate::prompt;
use coffer_snapshot::{SnapshotOrigin, check};
use serde_json::Value;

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
        name: "operator raft snapshot verify",
        summary: "Decrypt every row of a snapshot, and change nothing",
        arguments: "FILE",
        examples: &["operator raft snapshot verify raft.snap", "operator raft snapshot verify -offline raft.snap"],
        flags: &[Flag::switch("offline", "Use the unseal or recovery keys instead of a server. This also proves the keys.")],
        prints: OutputKind::Format,
        run: verify,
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
/// Longest chain of symbolic links, as in Linux.
const LINKS_MAX: usize = 40;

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
    let path = Path::new(&path);
    let (saved, bytes) = match regular_file_at(path).map_err(|error| failed(&error))? {
        Some(file) => replace(source, &file)?,
        None => receive(source, path)?,
    };
    if io::stderr().is_terminal() {
        run.warn(&saved_message(&saved, bytes));
    }
    Ok(0)
}

const SAVE_ERROR: &str = "Error taking the snapshot";

fn failed(error: &dyn std::error::Error) -> Failure {
    Failure::remote(format!("{SAVE_ERROR}: {error}"))
}

/// Follows links to the regular file that `path` names or would create. `None` for a pipe, a device or a file descriptor.
fn regular_file_at(path: &Path) -> io::Result<Option<PathBuf>> {
    let mut path = path.to_owned();
    for _ in 0..LINKS_MAX {
        let metadata = match fs::symlink_metadata(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Some(path)),
            metadata => metadata?,
        };
        if !metadata.is_symlink() {
            return Ok(metadata.is_file().then_some(path));
        }
        let folder = fs::canonicalize(folder_of(&path))?;
        // `/dev/stdout` leads to `/proc/PID/fd/1`. The owner of a descriptor would not see a file that replaces the open one.
        if folder.starts_with("/proc") {
            return Ok(None);
        }
        path = folder.join(fs::read_link(&path)?);
    }
    Err(io::Error::other("too many levels of symbolic links"))
}

/// Keeps the former contents of `file` until the snapshot is complete and durable.
fn replace(source: impl Read, file: &Path) -> Result<(SnapshotOrigin, u64), Failure> {
    let part = file.with_added_extension("part");
    let saved = receive(source, &part).and_then(|saved| {
        fs::rename(&part, file).and_then(|()| File::open(folder_of(file))?.sync_all()).map_err(|error| failed(&error))?;
        Ok(saved)
    });
    if saved.is_err() {
        // The first error is the one to report.
        let _ = fs::remove_file(&part);
    }
    saved
}

fn receive(source: impl Read, path: &Path) -> Result<(SnapshotOrigin, u64), Failure> {
    let file = fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path).map_err(|error| failed(&error))?;
    let mut source = TeeReader { source, file, progress: Progress::new("received") };
    let saved = check(&mut source).map_err(|error| failed(&error))?;
    sync_if_stored(&source.file).map_err(|error| failed(&error))?;
    Ok((saved, source.progress.bytes))
}

/// Pipes and character devices reject an fsync.
fn sync_if_stored(file: &File) -> io::Result<()> {
    let kind = file.metadata()?.file_type();
    if kind.is_file() || kind.is_block_device() { file.sync_all() } else { Ok(()) }
}

fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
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

fn verify(run: &mut Invocation) -> Outcome {
    const VERIFY_ERROR: &str = "Error verifying the snapshot";
    run.expect_one_arg()?;
    let path = PathBuf::from(run.arg(0).trim());
    let failed = |error: String| Failure::remote(error).during(VERIFY_ERROR);
    // Each pass and each redirect reads the file again.
    if !fs::metadata(&path).map_err(|error| failed(format!("{}: {error}", path.display())))?.is_file() {
        return Err(failed(format!("{} is not a regular file", path.display())));
    }
    let verified = if run.is("offline") {
        let shares = |count| prompt::unseal_keys(count, run.may_ask()).map_err(|failure| failure.text);
        (run.local.verify_snapshot)(&path, &shares).map_err(failed)?
    } else {
        let source = || -> io::Result<Box<dyn Read>> {
            Ok(Box::new(ProgressReader { source: File::open(&path)?, progress: Progress::new("sent") }))
        };
        let response = run.client()?.upload("sys/storage/raft/snapshot-verify", &source).map_err(|error| error.during(VERIFY_ERROR))?;
        Value::Object(members_of(&response.json().unwrap_or_default()))
    };
    let rows = verified["rows"].as_u64().ok_or_else(|| failed("the server has not confirmed it".to_owned()))?;
    if run.is_structured() {
        run.print_structured(&verified);
    } else {
        let (cluster, created) = (text(&verified, "cluster_name"), text(&verified, "created_at"));
        run.print(&format!("Success! Verified all {rows} rows of the cluster {cluster:?} as it was at {created}."));
    }
    Ok(0)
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
    use std::os::fd::AsRawFd;
    use std::os::unix::fs::symlink;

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

    #[test]
    fn a_failed_save_keeps_the_former_file() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("backup.snap");
        fs::write(&file, "former").unwrap();
        replace(&b"<html>"[..], &file).unwrap_err();
        assert_eq!(fs::read_to_string(&file).unwrap(), "former");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[test]
    fn only_regular_files_are_replaced() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path().canonicalize().unwrap();
        let open = File::create(folder.join("existing")).unwrap();
        let behind_link = |name: &str, target: &str| {
            symlink(target, folder.join(name)).unwrap();
            regular_file_at(&folder.join(name))
        };
        assert_eq!(behind_link("latest", "existing").unwrap(), Some(folder.join("existing")));
        assert_eq!(behind_link("next", "new").unwrap(), Some(folder.join("new")));
        assert_eq!(behind_link("device", "/dev/null").unwrap(), None);
        assert_eq!(behind_link("descriptor", &format!("/proc/self/fd/{}", open.as_raw_fd())).unwrap(), None);
        assert!(behind_link("loop", "loop").is_err());
    }
}
