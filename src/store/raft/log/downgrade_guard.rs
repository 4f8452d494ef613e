//! Keeps an earlier release from starting on data that it would damage.
//!
//! Every release checks the format of the first segment before it applies an entry. The guard is a segment before all others, with a
//! later format and no entries.

use std::io;
use std::path::Path;

use bytes::BufMut;

use super::LOG;
use super::disk::{LogFileSystem, OpenMode, SyncMode};
use super::file::{GUARD_SEGMENT, kind, put_frame, segment_path};

/// The earliest release that may open a log. Its value is the format in the head of the guard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum EarliestRelease {
    /// Release 0.2.0.
    V0_2 = 3,
    /// Release 0.3.0.
    V0_3 = 4,
}

/// Writes the guard in the Raft `folder`, or removes it if any release may open the log. Idempotent.
///
/// # Errors
/// If the change cannot be made durable.
pub fn set_downgrade_guard(disk: &dyn LogFileSystem, folder: &Path, earliest: Option<EarliestRelease>) -> io::Result<()> {
    let folder = folder.join(LOG);
    let path = segment_path(&folder, GUARD_SEGMENT);
    if let Some(release) = earliest {
        let mut head = Vec::new();
        put_frame(&mut head, kind::HEAD, |out| out.put_u8(release as u8));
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
