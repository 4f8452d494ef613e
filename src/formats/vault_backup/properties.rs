//! Properties of reading arbitrary files as backups: see `types::properties`.

use std::fs::File;
use std::io::Write;

use super::row_file::RowFileWriter;
use super::{BackupError, bolt, compression, parse_key, snapshot};
use coffer_types::Secret;

/// No input causes a panic, and rows that were read are found again.
pub fn backup(bytes: &[u8]) {
    let mut progress = |_| {};
    if let Ok(mut rows) = RowFileWriter::create(&mut progress) {
        let read = snapshot::read(bytes, &mut rows).map(|_| ());
        check(read, rows);
    }
    if let (Ok(mut rows), Ok(file)) = (RowFileWriter::create(&mut progress), file_of(bytes)) {
        let read = bolt::read(&file, &mut rows).map(|_| ());
        check(read, rows);
    }
    let _ = compression::decompress(Secret::new(bytes.to_vec()));
    let _ = std::str::from_utf8(bytes).map(parse_key);
}

fn check(read: Result<(), BackupError>, rows: RowFileWriter<'_>) {
    let rows = rows.finish().expect("the temporary folder is writable");
    if read.is_err() {
        return;
    }
    for row in rows.scan("").map(|row| row.expect("the rows were written")) {
        assert_eq!(rows.get(&row.key).expect("the rows were written"), Some(row.value));
    }
}

fn file_of(bytes: &[u8]) -> std::io::Result<File> {
    let mut file = super::row_file::unnamed_file()?;
    file.write_all(bytes)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_testkit::inputs;

    #[test]
    fn arbitrary_files_are_read_or_rejected() {
        inputs::check(backup, 300, "backup");
    }
}
