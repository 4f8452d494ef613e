//! Direct I/O: detects whether files in a folder can bypass the page cache.
//!
//! RocksDB writes files of 20 MiB and more. The page cache writes them in bursts, which delay the fsyncs of the Raft log that all requests
//! wait for. Direct I/O writes them evenly. Reads still use the page cache.

use std::path::Path;

/// Temporary file for the test.
#[cfg(target_os = "linux")]
const TRIAL: &str = "direct.trial";

/// Size and alignment of the written block.
#[cfg(target_os = "linux")]
const BLOCK: usize = 4096;

/// Tests direct I/O by writing a block. tmpfs supports it since Linux 6.6. Some network file systems open the file and reject the write.
#[cfg(target_os = "linux")]
pub(super) fn is_direct_io_supported(folder: &Path) -> bool {
    use std::os::unix::fs::OpenOptionsExt as _;

    let path = folder.join(TRIAL);
    let direct = nix::fcntl::OFlag::O_DIRECT.bits();
    let opened = std::fs::OpenOptions::new().write(true).create(true).truncate(true).custom_flags(direct).open(&path);
    let written = opened.and_then(|mut file| write_block(&mut file));
    // The kernel creates the file even if direct I/O is not supported.
    let _ = std::fs::remove_file(&path);
    written.is_ok()
}

/// Writes one block from aligned memory, as direct I/O requires.
#[cfg(target_os = "linux")]
fn write_block(file: &mut impl std::io::Write) -> std::io::Result<()> {
    let memory = vec![0; 2 * BLOCK];
    let padding = memory.as_ptr().addr().wrapping_neg() % BLOCK;
    file.write_all(&memory[padding..][..BLOCK])
}

/// Not measured on other systems.
#[cfg(not(target_os = "linux"))]
pub(super) fn is_direct_io_supported(_: &Path) -> bool {
    false
}

#[cfg(test)]
mod tests {
    use super::super::{RocksOptions, RocksStore};
    use super::*;

    /// Reads the setting that RocksDB uses.
    fn setting(state: &Path) -> bool {
        let files = std::fs::read_dir(state).unwrap().map(|entry| entry.unwrap().path());
        let options = files.filter(|path| path.file_name().unwrap().to_string_lossy().starts_with("OPTIONS-")).max().unwrap();
        let text = std::fs::read_to_string(options).unwrap();
        let line = text.lines().find_map(|line| line.trim().strip_prefix("use_direct_io_for_flush_and_compaction=")).unwrap();
        line == "true"
    }

    #[test]
    fn direct_io_is_used_where_the_file_system_supports_it() {
        let folder = tempfile::tempdir().unwrap();
        drop(RocksStore::open(RocksOptions::new(folder.path())).unwrap());
        assert_eq!(setting(&folder.path().join("state-1")), is_direct_io_supported(folder.path()));
    }

    #[test]
    fn an_unwritable_folder_has_no_direct_io() {
        assert!(!is_direct_io_supported(Path::new("/proc/self")));
        assert!(!is_direct_io_supported(Path::new("/nowhere/at/all")));
    }

    #[test]
    fn detection_leaves_no_file() {
        let folder = tempfile::tempdir().unwrap();
        is_direct_io_supported(folder.path());
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn the_trial_writes_a_block_and_reports_a_rejected_write() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        write_block(&mut file).unwrap();
        assert_eq!(file.as_file().metadata().unwrap().len(), BLOCK as u64);
        assert!(write_block(&mut std::fs::File::open(file.path()).unwrap()).is_err());
    }
}
