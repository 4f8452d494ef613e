//! Reads a snapshot completely in one pass, and recognizes snapshots of Vault and OpenBao.

use std::io::{self, Read};

use aws_lc_rs::digest::{Context, SHA256};

use super::gzip::Gunzip;
use super::tar::TarReader;
use super::{FORMAT, FORMAT_VERSION, META, SEALED, SUMS, SnapshotError, SnapshotMetadata, SnapshotRow, rows, sha256, sum_line};

/// Largest member that is read into memory, in bytes. Written members have a few megabytes. Also limits the list of checksums.
const MEMBER_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// Member of Vault's snapshots that contains the data.
const STATE_OF_VAULT: &str = "state.bin";

/// Verified summary of a complete snapshot.
#[derive(Clone, Debug)]
pub struct Summary {
    /// Metadata of the snapshot.
    pub meta: SnapshotMetadata,
    /// SHA-256 of the list of checksums. Equals the decrypted `sealed` if the snapshot is unchanged.
    pub digest: [u8; 32],
    /// Encrypted digest. Decrypted with the root key of the cluster that created the snapshot.
    pub sealed: Vec<u8>,
}

/// Product that created a snapshot.
#[derive(Debug)]
pub enum SnapshotOrigin {
    /// Coffer.
    Ours(Box<Summary>),
    /// Vault or OpenBao. The snapshot is complete.
    OfVault,
}

type Members<R> = TarReader<Gunzip<R>>;

/// Reads a snapshot and passes each row to `take`, in the stored order: shared rows, local rows, rows of the node. The rows are verified to
/// be complete and unchanged only when this function returns `Ok`.
///
/// # Errors
/// If the file is not a complete snapshot, and errors of `take`.
pub fn read<E: From<SnapshotError>>(source: impl Read, mut take: impl FnMut(SnapshotRow) -> Result<(), E>) -> Result<Summary, E> {
    read_with_metadata(source, |_, row| take(row))
}

/// Like [`read`]. `take` also gets the metadata.
///
/// # Errors
/// As [`read`].
pub fn read_with_metadata<E: From<SnapshotError>>(
    source: impl Read,
    take: impl FnMut(&SnapshotMetadata, SnapshotRow) -> Result<(), E>,
) -> Result<Summary, E> {
    let mut members = open(source)?;
    match read_metadata(&mut members)? {
        Some(meta) => read_rows(members, meta, take),
        None => Err(SnapshotError::OfVault.into()),
    }
}

/// Verifies a snapshot of Coffer, Vault or OpenBao.
///
/// # Errors
/// If the file is not a complete snapshot.
pub fn check(source: impl Read) -> Result<SnapshotOrigin, SnapshotError> {
    let mut members = open(source)?;
    match read_metadata(&mut members)? {
        Some(meta) => read_rows(members, meta, |_, _| Ok::<(), SnapshotError>(())).map(|summary| SnapshotOrigin::Ours(Box::new(summary))),
        None => check_vault(members).map(|()| SnapshotOrigin::OfVault),
    }
}

fn open<R: Read>(source: R) -> Result<Members<R>, SnapshotError> {
    Gunzip::open(source)?.map(TarReader::new).ok_or(SnapshotError::Foreign)
}

/// Reads a small member into memory.
fn content<R: Read>(members: &mut Members<R>) -> io::Result<Vec<u8>> {
    if members.unread() > MEMBER_BYTES_MAX {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "a member of the archive is too large"));
    }
    let mut bytes = Vec::with_capacity(usize::try_from(members.unread()).unwrap_or_default());
    members.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Reads the metadata and the line of `SHA256SUMS` for it. Returns `None` for Vault's metadata. All errors before that mean that the file
/// is not a snapshot.
fn read_metadata<R: Read>(members: &mut Members<R>) -> Result<Option<(SnapshotMetadata, String)>, SnapshotError> {
    let read = members.next_file().and_then(|name| Ok((name, content(members)?)));
    let (name, json) = read.map_err(|error| match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => SnapshotError::Foreign,
        _ => SnapshotError::Unreadable(error),
    })?;
    let metadata: serde_json::Value = serde_json::from_slice(&json).unwrap_or_default();
    if name.as_deref() != Some(META) {
        return Err(SnapshotError::Foreign);
    }
    if metadata["format"] != FORMAT {
        return if metadata.get("Index").is_some() && metadata.get("Term").is_some() { Ok(None) } else { Err(SnapshotError::Foreign) };
    }
    let version = metadata["format_version"].as_u64().and_then(|version| u32::try_from(version).ok()).unwrap_or(u32::MAX);
    if version > FORMAT_VERSION {
        return Err(SnapshotError::Newer(version));
    }
    let meta = serde_json::from_value(metadata).map_err(|error| SnapshotError::Damaged(error.to_string()))?;
    Ok(Some((meta, sum_line(&sha256(&json), META))))
}

fn damaged(what: &str) -> SnapshotError {
    SnapshotError::Damaged(what.to_owned())
}

fn read_rows<R: Read, E: From<SnapshotError>>(
    mut members: Members<R>,
    (meta, mut sums): (SnapshotMetadata, String),
    mut take: impl FnMut(&SnapshotMetadata, SnapshotRow) -> Result<(), E>,
) -> Result<Summary, E> {
    let mut parts = 0;
    loop {
        let name = members.next_file().map_err(SnapshotError::from)?.ok_or_else(|| damaged("the list of checksums is missing"))?;
        let bytes = content(&mut members).map_err(SnapshotError::from)?;
        if name == SUMS {
            if bytes != sums.as_bytes() {
                return Err(damaged("the checksums do not match").into());
            }
            break;
        }
        parts += 1;
        if name != format!("rows/{parts:08}") {
            return Err(damaged("a member with rows is missing").into());
        }
        sums.push_str(&sum_line(&sha256(&bytes), &name));
        for row in rows::decode(bytes.into()) {
            take(&meta, row.ok_or_else(|| damaged("a row is invalid"))?)?;
        }
    }
    let sealed = match members.next_file().map_err(SnapshotError::from)? {
        Some(name) if name == SEALED => content(&mut members).map_err(SnapshotError::from)?,
        _ => return Err(damaged("the sealed checksum is missing").into()),
    };
    if members.next_file().map_err(SnapshotError::from)?.is_some() {
        return Err(damaged("data follows the last member").into());
    }
    Ok(Summary { meta, digest: sha256(sums.as_bytes()), sealed })
}

/// Vault's list of checksums is not sorted, and only the last member shows that the snapshot is complete.
fn check_vault<R: Read>(mut members: Members<R>) -> Result<(), SnapshotError> {
    let (mut sums, mut listed, mut is_sealed) = (Vec::new(), String::new(), false);
    while let Some(name) = members.next_file()? {
        match name.as_str() {
            SUMS => listed = String::from_utf8_lossy(&content(&mut members)?).into_owned(),
            SEALED => is_sealed = members.unread() > 0,
            _ => {
                let (mut sum, mut part) = (Context::new(&SHA256), vec![0; 64 * 1024]);
                loop {
                    match members.read(&mut part)? {
                        0 => break,
                        read => sum.update(&part[..read]),
                    }
                }
                sums.push(sum_line(sum.finish().as_ref(), &name));
            }
        }
    }
    let has_state = sums.iter().any(|line| line.trim_end().ends_with(STATE_OF_VAULT));
    let is_complete = sums.iter().all(|line| listed.lines().any(|listed_line| listed_line == line.trim_end()));
    match (has_state, is_sealed, is_complete) {
        (false, ..) => Err(SnapshotError::Foreign),
        (_, false, _) => Err(damaged("the sealed checksum is missing")),
        (_, _, false) => Err(damaged("the checksums do not match")),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::Writer;
    use super::*;
    use coffer_types::RowKey;

    fn rows() -> Vec<SnapshotRow> {
        let shared = (0..5).map(|number| SnapshotRow { key: RowKey::shared(format!("m/{number}")), value: vec![number; 3000].into() });
        shared.chain([SnapshotRow { key: RowKey::local("t"), value: "v".into() }]).collect()
    }

    fn written() -> Vec<u8> {
        let (mut writer, mut out) =
            Writer::begin(SnapshotMetadata { cluster_name: "blue".to_owned(), index: 7, ..SnapshotMetadata::default() });
        rows().chunks(4).for_each(|part| out.extend(writer.rows(part)));
        let sealed = writer.digest();
        out.extend(writer.end(&sealed));
        out
    }

    fn read_all(bytes: &[u8]) -> Result<(Vec<SnapshotRow>, Summary), SnapshotError> {
        let mut rows = Vec::new();
        let summary = read(bytes, |row| {
            rows.push(row);
            Ok::<(), SnapshotError>(())
        })?;
        Ok((rows, summary))
    }

    #[test]
    fn a_written_snapshot_is_read_back() {
        let (read_rows, summary) = read_all(&written()).unwrap();
        assert_eq!(read_rows, rows());
        assert_eq!((summary.meta.cluster_name.as_str(), summary.meta.index, summary.meta.format_version), ("blue", 7, FORMAT_VERSION));
        assert_eq!(summary.sealed, summary.digest);
        assert!(matches!(check(&*written()), Ok(SnapshotOrigin::Ours(_))));
    }

    #[test]
    fn incomplete_and_changed_snapshots_are_rejected() {
        let snapshot = written();
        for cut in (0..snapshot.len()).step_by(97).chain([snapshot.len() - 1]) {
            assert!(read_all(&snapshot[..cut]).is_err(), "cut at {cut}");
        }
        for at in (10..snapshot.len()).step_by(89) {
            let mut changed = snapshot.clone();
            changed[at] ^= 1;
            assert!(read_all(&changed).is_err(), "changed at {at}");
        }
    }

    #[track_caller]
    fn check_error(bytes: &[u8], words: &str) {
        let error = read_all(bytes).unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }

    /// `tests/golden/vault.snap` has the members of a snapshot of Vault.
    #[test]
    fn errors_name_the_kind_of_file() {
        check_error(b"", "not a snapshot of Coffer");
        check_error(b"<html>nothing here</html>", "not a snapshot of Coffer");
        check_error(include_bytes!("../../../tests/golden/numbers.gz"), "not a snapshot of Coffer");
        let vault = include_bytes!("../../../tests/golden/vault.snap");
        check_error(vault, "snapshot of Vault or OpenBao");
        assert!(matches!(check(&vault[..]), Ok(SnapshotOrigin::OfVault)));
        assert!(check(&vault[..vault.len() - 200]).is_err());
        let meta = br#"{"format":"coffer","format_version":2,"rows":"elsewhere"}"#;
        let (mut frame, mut archive) = (super::super::gzip::Gzip::default(), Vec::new());
        super::super::tar::put(META, meta, &mut archive);
        check_error(&[frame.put(&archive), frame.end()].concat(), "has format 2");
    }
}
