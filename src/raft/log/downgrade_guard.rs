//! Keeps an earlier release from starting on data that it would damage.
//!
//! Every release checks the format of the first segment before it applies an entry. The guard is a segment before all others, with a
//! later format and no entries.

use std::io;
use std::path::Path;

use bytes::BufMut;

use super::LOG;
use super::disk::{LogFileSystem, OpenMode, SyncMode};
use super::file::{GUARD_FORMAT, GUARD_SEGMENT, kind, put_frame, segment_path};

/// Creates or removes the guard in the Raft `folder`. Idempotent.
///
/// # Errors
/// If the change cannot be made durable.
pub fn set_downgrade_guard(disk: &dyn LogFileSystem, folder: &Path, is_needed: bool) -> io::Result<()> {
    let folder = folder.join(LOG);
    let path = segment_path(&folder, GUARD_SEGMENT);
    if is_needed {
        let mut head = Vec::new();
        put_frame(&mut head, kind::HEAD, |out| out.put_u8(GUARD_FORMAT));
        let file = disk.open(&path, OpenMode::Make)?;
        file.write_at(&head, 0)?;
        file.sync(SyncMode::All)?;
    } else {
        match disk.remove(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            removed => removed?,
        }
    }
    disk.sync_folder(&folder)
}
