//! Memory limits of the control group (cgroup v1 or v2) of this process, which a container runtime or systemd sets.

use std::fs;
use std::path::{Path, PathBuf};

/// cgroup v1 reports "no limit" as the largest multiple of the page size.
const UNLIMITED_MIN: u64 = 1 << 62;

/// The control group of a process, in the hierarchy that has the memory controller.
#[derive(Debug)]
pub struct Cgroup {
    mount_point: PathBuf,
    folder: PathBuf,
}

impl Cgroup {
    /// Returns the control group of this process; `None` if the system has none, or doesn't mount it.
    pub fn current() -> Option<Self> {
        Self::find(&fs::read_to_string("/proc/self/cgroup").ok()?, &fs::read_to_string("/proc/self/mountinfo").ok()?)
    }

    /// Finds the group in the texts of `/proc/PID/cgroup` and `/proc/PID/mountinfo`.
    fn find(groups: &str, mounts: &str) -> Option<Self> {
        let has_memory = |list: &str| list.split(',').any(|name| name == "memory");
        let groups = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
        // A system can mount both versions. The memory controller then belongs to v1, if v1 lists it.
        let v1 = groups.clone().find(|(controllers, _)| has_memory(controllers));
        let (_, path) = v1.or_else(|| groups.clone().find(|(controllers, _)| controllers.is_empty()))?;
        mounts.lines().find_map(|line| {
            let (mount, file_system) = line.split_once(" - ")?;
            let is_hierarchy = match file_system.split(' ').collect::<Vec<_>>()[..] {
                ["cgroup", _, options] => v1.is_some() && has_memory(options),
                ["cgroup2", ..] => v1.is_none(),
                _ => false,
            };
            // A container mounts only its own part of the hierarchy, which begins at `root`.
            let mut fields = mount.split(' ').skip(3);
            let (root, mount_point) = (fields.next()?, PathBuf::from(fields.next()?));
            let below = Path::new(path).strip_prefix(root).ok().filter(|_| is_hierarchy)?;
            Some(Self { folder: mount_point.join(below), mount_point })
        })
    }

    /// Returns the memory limit in bytes. Above `memory.high`, the kernel throttles the process, so that is a limit too.
    pub fn memory_limit(&self) -> Option<u64> {
        self.lowest(&["memory.max", "memory.high", "memory.limit_in_bytes"])
    }

    /// Reports whether the kernel never swaps the memory of this group, as with systemd's `MemorySwapMax=0`.
    pub fn forbids_swap(&self) -> bool {
        self.lowest(&["memory.swap.max"]) == Some(0)
    }

    /// Returns the lowest limit in `files` of this group and of its visible ancestors.
    fn lowest(&self, files: &[&str]) -> Option<u64> {
        let folders = self.folder.ancestors().take_while(|folder| folder.starts_with(&self.mount_point));
        let paths = folders.flat_map(|folder| files.iter().map(|file| folder.join(file)));
        paths.filter_map(|path| fs::read_to_string(path).ok()?.trim().parse().ok()).filter(|bytes| *bytes < UNLIMITED_MIN).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const V1: &str = "35 30 0:30 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n\
                      36 30 0:31 ROOT /sys/fs/cgroup/memory rw shared:9 - cgroup cgroup rw,memory\n\
                      37 30 0:32 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n";
    const V2: &str = "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n30 22 0:26 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";

    #[test]
    fn finds_the_folder_on_hosts_and_in_containers() {
        let hybrid = "5:cpu:/\n4:memory:/docker/1f\n0::/other\n";
        for (groups, mounts, expected) in [
            (hybrid, V1.replace("ROOT", "/"), Some("/sys/fs/cgroup/memory/docker/1f")),
            (hybrid, V1.replace("ROOT", "/docker/1f"), Some("/sys/fs/cgroup/memory")),
            (hybrid, V1.replace("ROOT", "/docker/2e"), None),
            ("0::/system.slice/coffer.service\n", V2.to_owned(), Some("/sys/fs/cgroup/system.slice/coffer.service")),
            ("0::/\n", V2.to_owned(), Some("/sys/fs/cgroup")),
            ("0::/\n", String::new(), None),
        ] {
            assert_eq!(Cgroup::find(groups, &mounts).map(|cgroup| cgroup.folder), expected.map(PathBuf::from), "{groups}{mounts}");
        }
    }

    #[test]
    fn the_lowest_limit_of_a_group_and_its_ancestors_applies() {
        let root = tempfile::tempdir().unwrap();
        let cgroup = Cgroup { mount_point: root.path().join("cgroup"), folder: root.path().join("cgroup/pod/container") };
        fs::create_dir_all(&cgroup.folder).unwrap();
        for (file, text, expected) in [
            ("memory.max", "1\n", None),
            ("cgroup/pod/container/memory.max", "max\n", None),
            ("cgroup/memory.limit_in_bytes", "9223372036854771712\n", None),
            ("cgroup/pod/container/memory.max", "3000\n", Some(3000)),
            ("cgroup/pod/memory.max", "2000\n", Some(2000)),
            ("cgroup/pod/container/memory.high", "1000\n", Some(1000)),
        ] {
            fs::write(root.path().join(file), text).unwrap();
            assert_eq!(cgroup.memory_limit(), expected, "{file}");
        }
        assert!(!cgroup.forbids_swap());
        fs::write(cgroup.folder.join("memory.swap.max"), "0\n").unwrap();
        assert!(cgroup.forbids_swap());
    }
}
