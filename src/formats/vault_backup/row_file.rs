//! Temporary file with the encrypted rows of a backup, sorted by key, with a sparse index in memory.
//!
//! The file has no name, so the system deletes it when the process ends, also after a crash.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};

use super::BackupError;

/// Largest key or value. Vault's largest log entry has 1 MiB by default, and a value is smaller.
pub const ROW_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Distance between index entries: the number of bytes that a lookup reads.
const INDEX_BYTES: u64 = 32 * 1024;
/// Rows between two calls of the progress function.
pub const PROGRESS_ROWS: u64 = 1024;
/// Lengths of key and value.
const HEAD_BYTES: usize = 8;

/// Row of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncryptedRow {
    /// Key of the row.
    pub key: String,
    /// Value as it is stored.
    pub value: Vec<u8>,
    /// Number of rows before this one.
    pub(super) position: usize,
}

/// Key, offset and position of a row.
type IndexEntry = (Box<str>, u64, usize);

/// Writes a [`RowFile`].
pub struct RowFileWriter<'p> {
    out: BufWriter<File>,
    last: Option<String>,
    index: Vec<IndexEntry>,
    bytes: u64,
    count: u64,
    progress: &'p mut dyn FnMut(u64),
}

impl<'p> RowFileWriter<'p> {
    pub fn create(progress: &'p mut dyn FnMut(u64)) -> io::Result<Self> {
        let out = BufWriter::with_capacity(256 * 1024, unnamed_file()?);
        Ok(Self { out, last: None, index: Vec::new(), bytes: 0, count: 0, progress })
    }

    /// Adds a row. Keys must be in ascending order.
    pub fn push(&mut self, key: &str, value: &[u8]) -> Result<(), BackupError> {
        if self.last.as_deref().is_some_and(|last| last >= key) {
            return Err(BackupError::row(key, "the keys are not in ascending order"));
        }
        if key.len() > ROW_BYTES_MAX || value.len() > ROW_BYTES_MAX {
            return Err(BackupError::damaged("a row is too large"));
        }
        if self.index.last().is_none_or(|(_, at, _)| self.bytes - at >= INDEX_BYTES) {
            let position = usize::try_from(self.count).map_err(|_| BackupError::damaged("there are too many rows"))?;
            self.index.push((key.into(), self.bytes, position));
        }
        for length in [key.len(), value.len()] {
            let length = u32::try_from(length).map_err(|_| BackupError::damaged("a row is too large"))?;
            self.out.write_all(&length.to_le_bytes())?;
        }
        self.out.write_all(key.as_bytes())?;
        self.out.write_all(value)?;
        self.bytes += (HEAD_BYTES + key.len() + value.len()) as u64;
        self.count += 1;
        let last = self.last.get_or_insert_default();
        last.clear();
        last.push_str(key);
        if self.count.is_multiple_of(PROGRESS_ROWS) {
            (self.progress)(self.count);
        }
        Ok(())
    }

    pub fn finish(self) -> Result<RowFile, BackupError> {
        (self.progress)(self.count);
        let file = self.out.into_inner().map_err(|error| BackupError::Unreadable(error.into_error()))?;
        Ok(RowFile { file, index: self.index, bytes: self.bytes, count: self.count })
    }
}

/// Creates a file in the temporary folder that only this process can open. It has no name, so the system deletes it when the process ends.
///
/// # Errors
/// If the folder is not writable.
pub fn unnamed_file() -> io::Result<File> {
    let folder = std::env::temp_dir();
    let mut attempt = 0;
    loop {
        let path = folder.join(format!(".coffer-backup-{}-{attempt}", std::process::id()));
        match OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&path) {
            Ok(file) => return fs::remove_file(&path).map(|()| file),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && attempt < 10_000 => attempt += 1,
            Err(error) => return Err(io::Error::new(error.kind(), format!("create a file in {}: {error}", folder.display()))),
        }
    }
}

/// Sorted rows of a backup in a temporary file.
#[derive(Debug)]
pub struct RowFile {
    file: File,
    index: Vec<IndexEntry>,
    bytes: u64,
    count: u64,
}

impl RowFile {
    /// Returns the number of rows.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the value of `key`.
    ///
    /// # Errors
    /// If the temporary file cannot be read.
    pub fn get(&self, key: &str) -> Result<Option<Vec<u8>>, BackupError> {
        Ok(self.find(key)?.map(|row| row.value))
    }

    pub(super) fn find(&self, key: &str) -> Result<Option<EncryptedRow>, BackupError> {
        Ok(self.scan_from(key, INDEX_BYTES).next().transpose()?.filter(|row| row.key == key))
    }

    /// Returns the rows whose keys begin with `prefix`, in ascending order.
    pub fn scan<'r>(&'r self, prefix: &'r str) -> impl Iterator<Item = Result<EncryptedRow, BackupError>> + 'r {
        let rows = self.scan_from(prefix, 8 * INDEX_BYTES);
        rows.take_while(move |row| row.as_ref().map_or(true, |row| row.key.starts_with(prefix)))
    }

    /// Returns the rows from `first` on. Reads `buffer_bytes` at a time.
    fn scan_from<'r>(&'r self, first: &'r str, buffer_bytes: u64) -> impl Iterator<Item = Result<EncryptedRow, BackupError>> + 'r {
        let block = self.index.partition_point(|(key, _, _)| &**key <= first).saturating_sub(1);
        let (offset, position) = self.index.get(block).map_or((self.bytes, 0), |(_, at, position)| (*at, *position));
        let capacity = usize::try_from(buffer_bytes).unwrap_or(HEAD_BYTES);
        let mut source = BufReader::with_capacity(capacity, FileRange { file: &self.file, position: offset, end: self.bytes });
        let rows = (position..).map_while(move |position| next_row(&mut source, position).map_err(BackupError::Unreadable).transpose());
        rows.skip_while(move |row| row.as_ref().is_ok_and(|row| &*row.key < first))
    }
}

fn next_row(source: &mut impl BufRead, position: usize) -> io::Result<Option<EncryptedRow>> {
    if source.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let mut lengths = [[0; 4]; 2];
    for length in &mut lengths {
        source.read_exact(length)?;
    }
    let [mut key, mut value] = lengths.map(|length| vec![0; u32::from_le_bytes(length) as usize]);
    source.read_exact(&mut key)?;
    source.read_exact(&mut value)?;
    let key = String::from_utf8(key).map_err(io::Error::other)?;
    Ok(Some(EncryptedRow { key, value, position }))
}

/// Part of a file. Readers of the same file don't affect each other.
struct FileRange<'f> {
    file: &'f File,
    position: u64,
    end: u64,
}

impl Read for FileRange<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let most = usize::try_from(self.end - self.position).unwrap_or(usize::MAX).min(out.len());
        let read = self.file.read_at(&mut out[..most], self.position)?;
        self.position += read as u64;
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_found_by_key_and_by_prefix() {
        let keys: Vec<String> = (0..5000).map(|number| format!("{}/{number:05}", number / 1000)).collect();
        let mut calls = 0;
        let mut progress = |_| calls += 1;
        let mut writer = RowFileWriter::create(&mut progress).unwrap();
        keys.iter().for_each(|key| writer.push(key, key.repeat(5).as_bytes()).unwrap());
        let rows = writer.finish().unwrap();
        assert_eq!((rows.count(), calls), (5000, 5));
        assert!(rows.index.len() > 5, "lookups use the index");
        for key in keys.iter().step_by(97).chain([&keys[0], &keys[4999]]) {
            assert_eq!(rows.get(key).unwrap().unwrap(), key.repeat(5).as_bytes());
            assert_eq!(rows.get(&format!("{key}x")).unwrap(), None);
        }
        let scanned: Vec<String> = rows.scan("3/").map(|row| row.unwrap().key).collect();
        assert_eq!(scanned, keys[3000..4000]);
        assert_eq!((rows.scan("").count(), rows.scan("5").count(), rows.scan("!").count()), (5000, 0, 0));
    }

    #[test]
    fn unsorted_rows_are_rejected() {
        let mut progress = |_| {};
        let mut writer = RowFileWriter::create(&mut progress).unwrap();
        writer.push("b", b"").unwrap();
        assert!(writer.push("a", b"").is_err());
        assert!(writer.push("b", b"").is_err());
        assert_eq!(writer.finish().unwrap().get("b").unwrap(), Some(Vec::new()));
    }
}
