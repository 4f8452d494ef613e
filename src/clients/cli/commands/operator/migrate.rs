//! `operator migrate`: moves in from Vault or OpenBao with a backup of the old server.
//!
//! The name is that of their command to copy one storage to another, which people try first; Coffer has one storage, so `-config` is
//! rejected with a hint.
//! Not here: reading backups (`vault_backup`), their translation (`core::migrate`), keys of the old server (`source_keys`), the cluster
//! (`install`), the comparison of both servers (`verify`), the end of the hold (`go_live`).

mod go_live;
mod install;
mod new_cluster;
pub(super) mod report;
mod source_keys;
pub(super) mod verify;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Seek};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use crate::args::Flag;
use crate::command::{Command, OutputKind};
use crate::failure::{Ending, Failure, Outcome};
use crate::invocation::Invocation;
use crate::named_file::{self, InputFile};
use crate::progress::{Operation, with_progress};
use coffer_vault_backup::{Backup, BackupError, UnsealedBackup, unnamed_file};

pub const COMMANDS: &[Command] = &[Command {
    name: "operator migrate",
    summary: "Move in from Vault or OpenBao with a backup",
    arguments: "BACKUP",
    examples: &[
        "operator migrate -dry-run vault.snap",
        "operator migrate -accept=auth/oci/ vault.snap",
        "operator migrate -keys-file=keys.txt -output=coffer.snap /var/lib/vault/vault.db",
        "operator migrate -verify -source=https://vault.example.com:8200",
        "operator migrate -go-live -source=https://vault.example.com:8200",
        "operator migrate -unwrap-command='VAULT_ADDR=$SEAL_ADDR VAULT_TOKEN=$SEAL_TOKEN coffer write -field=plaintext transit/decrypt/autounseal ciphertext=-' vault.snap",
    ],
    flags: &[
        Flag::switch("dry-run", "Translate the backup and print the report. Needs no server, and changes nothing."),
        Flag::text("keys-file", "File with the unseal keys of the old server, one in each line. Default: a prompt, or standard input."),
        Flag::text(
            "unwrap-command",
            "With auto-unseal: shell command that decrypts standard input with the key of the auto-unseal service, and prints the result.",
        ),
        Flag::list("accept", "Accept a loss from the report: a path, a folder with its final slash, or all. Repeatable."),
        Flag::text(
            "output",
            "Write a snapshot of Coffer to this file, and contact no server. Restore it with operator raft snapshot restore -force.",
        ),
        Flag::switch("skip-damaged", "Leave out damaged rows, and list them in the report. Default: stop at the first one."),
        Flag::switch("verify", "Compare the cluster with the old server through their APIs. Needs no backup, and changes nothing."),
        Flag::time("rate-limit-wait", "With -verify: how long a request waits for a rate limit before its mount is skipped. Default: 10m."),
        Flag::number(
            "sample",
            "With -verify: compare the data of this many random secrets in each mount, and all names. Default: all data.",
        ),
        Flag::switch(
            "go-live",
            "End the hold after a move: the cluster revokes leases and rotates credentials from now on. The old server must be sealed or stopped.",
        ),
        Flag::text(
            "source",
            "Address of the old server. With -verify, VAULT_TOKEN must be valid there too. With -go-live, the command fails unless that server reports that it is sealed.",
        ),
        Flag::switch("source-stopped", "With -go-live: confirm that the old server is stopped, if it doesn't report its seal status."),
        Flag::switch(
            "force",
            "Replace all data of a cluster that is initialized. A held cluster needs no -force: only differences are written. VAULT_TOKEN must be \
             allowed to restore snapshots. With -go-live: go live without checking the old server.",
        ),
    ],
    prints: OutputKind::Format,
    run: migrate,
}];

/// Exit code if a loss must be accepted first, or the servers differ.
pub(super) const UNDECIDED: u8 = 2;

fn migrate(run: &mut Invocation) -> Outcome {
    if run.is("source-stopped") && !run.is("go-live") {
        return Err(Failure::local("-source-stopped is a flag of -go-live"));
    }
    if let Some(flag) = ["rate-limit-wait", "sample"].iter().find(|flag| run.parsed.has(flag))
        && !run.is("verify")
    {
        return Err(Failure::local(format!("-{flag} is a flag of -verify")));
    }
    if run.is("verify") {
        // Other commands have exit code 2 for errors of a server, which means differences here.
        return verify::verify(run).map_err(|failure| if failure.is_output { failure } else { Failure::local(failure.text) });
    }
    if run.is("go-live") {
        return go_live::go_live(run);
    }
    run.expect_args(1, 1)?;
    let target = if run.is("dry-run") || run.text("output").is_some() { None } else { Some(install::find_cluster(run)?) };
    let path = run.arg(0).to_owned();
    let rows = AtomicU64::new(0);
    let (count, mut progress) = (|| rows.load(Ordering::Relaxed), |read| rows.store(read, Ordering::Relaxed));
    let reading = Operation { name: "read", unit: "rows", total: None };
    if let Some(output) = run.text("output").map(PathBuf::from) {
        run.reserve_output(&output);
    }
    let copy = named_file::is_stream(path.as_ref()).then(|| InputFile::open(path.as_ref())).transpose();
    let copy = copy.map_err(|error| Failure::local(format!("{path}: {error}")))?;
    let source = copy.as_ref().map_or_else(|| PathBuf::from(&path), InputFile::path);
    let backup = with_progress(&reading, count, || Backup::open(&source, &mut progress));
    let backup = backup.map_err(|error| Failure::local(format!("{path}: {error}")))?;
    let mut backup = source_keys::unseal(run, backup)?;
    let total = Some(backup.rows().count());
    let checking = Operation { name: "checked", unit: "rows", total };
    let survey = without_damaged(run, &mut backup, |backup| with_progress(&checking, count, || backup.survey(&mut progress)))?;
    let mut snapshot = unnamed_file().map_err(|error| failed(error.into()))?;
    let translation = Operation { name: "translated", unit: "rows", total };
    let translated = without_damaged(run, &mut backup, |backup| {
        snapshot.rewind()?;
        snapshot.set_len(0)?;
        let before = backup.translated();
        with_progress(&translation, || backup.translated() - before, || (run.local.translate_backup)(backup, &mut snapshot))
    })?;
    report::print(run, &survey, &translated);
    let undecided = translated.undecided(run.parsed.list("accept"));
    if !undecided.is_empty() {
        let restrictions = BTreeSet::from_iter(undecided.iter().map(|note| &note.subject).filter(|path| translated.is_restriction(path)));
        let named = String::from_iter(restrictions.iter().map(|path| format!("\nThis restriction must be named: -accept={path}")));
        return Ok(Ending::Partial(format!(
            "\nNothing was changed: accept each loss with -accept=PATH, or all of them with -accept=all.{named}"
        )));
    }
    match (run.text("output"), target) {
        (_, Some(cluster)) => cluster.restore(run, &snapshot, &backup.unseal_shares().map_err(failed)?),
        (Some(output), _) if !run.is("dry-run") => write_output(output, &mut snapshot).map(|()| Ending::Complete),
        _ => Ok(Ending::Complete),
    }
}

/// Repeats `work` without each damaged row, if the operator accepts that.
fn without_damaged<T>(
    run: &Invocation,
    backup: &mut UnsealedBackup,
    mut work: impl FnMut(&UnsealedBackup) -> Result<T, BackupError>,
) -> Result<T, Failure> {
    loop {
        match work(backup) {
            Err(BackupError::Row { row, reason }) if run.is("skip-damaged") => backup.leave_out(row, reason).map_err(failed)?,
            Err(BackupError::UnknownFormat { row, .. }) if run.is("skip-damaged") => {
                backup.leave_out(row, "its format is unknown".to_owned()).map_err(failed)?
            }
            Err(error @ BackupError::Row { .. }) => return Err(Failure::local(format!("{error}. -skip-damaged leaves out damaged rows"))),
            result => return result.map_err(failed),
        }
    }
}

fn failed(error: BackupError) -> Failure {
    Failure::local(error.to_string())
}

fn write_output(path: &str, snapshot: &mut File) -> Result<(), Failure> {
    let written = snapshot.rewind().and_then(|()| named_file::write(Path::new(path), |file| io::copy(snapshot, file)));
    written.map(drop).map_err(|error| Failure::local(format!("-output={path}: {error}")))
}
