//! Size and free space of file systems.

use std::io;
use std::path::Path;

use nix::sys::statvfs::statvfs;

/// Usage of a file system, in bytes and inodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileSystemUsage {
    /// Size.
    pub total: u64,
    /// Used space.
    pub used: u64,
    /// Free space for this process. Excludes space that is reserved for root.
    pub free: u64,
    /// Number of inodes. Zero if the file system doesn't count them.
    pub inodes: u64,
    /// Number of free inodes.
    pub inodes_free: u64,
}

impl FileSystemUsage {
    /// Reads the usage of the file system that contains `path`. Can block for a long time on a faulty disk.
    ///
    /// # Errors
    /// If the file system doesn't report it.
    pub fn read(path: &Path) -> io::Result<Self> {
        let stat = statvfs(path)?;
        let bytes = |blocks| widen(blocks).saturating_mul(stat.fragment_size());
        Ok(Self {
            total: bytes(stat.blocks()),
            used: bytes(stat.blocks().saturating_sub(stat.blocks_free())),
            free: bytes(stat.blocks_available()),
            inodes: widen(stat.files()),
            inodes_free: widen(stat.files_available()),
        })
    }

    /// Returns the number of bytes that can be written to new files: none without a free inode.
    pub fn writable(&self) -> u64 {
        if self.inodes > 0 && self.inodes_free == 0 { 0 } else { self.free }
    }
}

/// The counts have 32 bits on macOS.
fn widen(count: impl Into<u64>) -> u64 {
    count.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_files_need_a_free_inode() {
        let usage = FileSystemUsage { total: 100, used: 50, free: 40, inodes: 10, inodes_free: 1 };
        assert_eq!(usage.writable(), 40);
        assert_eq!(FileSystemUsage { inodes_free: 0, ..usage }.writable(), 0);
        assert_eq!(FileSystemUsage { inodes: 0, inodes_free: 0, ..usage }.writable(), 40);
        assert!(FileSystemUsage::read(Path::new("/")).unwrap().total > 0);
    }
}
