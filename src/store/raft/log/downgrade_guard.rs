//! Keeps a program from starting on data that it would damage.
//!
//! Every release checks the format of the first segment before it applies an entry. The guard is a segment before all others, with a
//! later format and no entries.

use std::io;
use std::path::Path;

use bytes::BufMut;

use super::LOG;
use super::disk::{LogFileSystem, OpenMode, SyncMode};
use super::file::{GUARD_SEGMENT, kind, put_frame, read_format, segment_path};

/// Writes the guard with `format` in the Raft `folder`, unless it has a higher one.
///
/// # Errors
/// If the change cannot be made durable.
pub fn raise_downgrade_guard(disk: &dyn LogFileSystem, folder: &Path, format: u8) -> io::Result<()> {
    let folder = folder.join(LOG);
    let path = segment_path(&folder, GUARD_SEGMENT);
    if read_format(disk, &path)? >= Some(format) {
        return Ok(());
    }
    let mut head = Vec::new();
    put_frame(&mut head, kind::HEAD, |out| out.put_u8(format));
    let file = disk.open(&path, OpenMode::Make)?;
    file.write_at(&head, 0)?;
    file.sync(SyncMode::All)?;
    disk.sync_folder(&folder)
}
