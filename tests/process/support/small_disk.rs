//! A small file system that a test can fill. Only root can mount it.

use std::fs;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A file system in memory, unmounted when dropped.
pub struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Mounts a file system with `mib` MiB.
    pub fn mount(folder: &Path, mib: u32) -> Self {
        fs::create_dir_all(folder).unwrap();
        let size = format!("size={mib}m");
        let mounted = Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(folder).output();
        let disk = mounted.is_ok_and(|output| output.status.success()).then(|| Self(folder.to_owned()));
        coffer_testkit::require("mount", disk)
    }

    fn filler(&self) -> PathBuf {
        self.0.join("filler")
    }

    /// Fills the disk except for `leave_mib` MiB, as another program would.
    pub fn fill(&self, leave_mib: u64) {
        let disk = nix::sys::statvfs::statvfs(&self.0).unwrap();
        let mut remaining = (disk.blocks_available() * disk.fragment_size()).saturating_sub(leave_mib * 1024 * 1024);
        let mut filler = File::options().create(true).append(true).open(self.filler()).unwrap();
        let zeros = vec![0; 1024 * 1024];
        while remaining > 0 || leave_mib == 0 {
            let chunk = if leave_mib == 0 { 4096 } else { remaining.min(1024 * 1024) };
            if filler.write_all(&zeros[..usize::try_from(chunk).unwrap()]).is_err() {
                return;
            }
            remaining = remaining.saturating_sub(chunk);
        }
    }

    pub fn free(&self) {
        fs::remove_file(self.filler()).unwrap();
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Lazy unmount, because a node may still use it.
        let _ = Command::new("umount").arg("-l").arg(&self.0).output();
    }
}
