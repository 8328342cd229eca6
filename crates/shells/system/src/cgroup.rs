//! The memory limit of the control group (cgroup) of this process, in versions 1 and 2.
//!
//! `/proc/self/cgroup` names the group, and `/proc/self/mountinfo` names the directory that shows it.
//! The limit of each parent group applies too. The source is cgroups(7).

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// Version 1 shows a missing limit as a number near 2^63.
const UNLIMITED_MIN_BYTES: u64 = 1 << 62;

/// The smallest memory limit of the group and its parents. `None` without a limit, or without cgroups.
/// The limit can change while the process runs.
pub fn memory_limit_bytes() -> Option<u64> {
    static FILES: OnceLock<Vec<PathBuf>> = OnceLock::new();
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    smallest_limit(
        FILES.get_or_init(|| limit_files(&read("/proc/self/cgroup"), &read("/proc/self/mountinfo"))),
    )
}

fn smallest_limit(files: &[PathBuf]) -> Option<u64> {
    let limit = |file| {
        let text = std::fs::read_to_string(file).ok()?;
        let inherited = text.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
        inherited.unwrap_or(&text).trim().parse::<u64>().ok()
    };
    files.iter().filter_map(limit).min().filter(|&bytes| bytes < UNLIMITED_MIN_BYTES)
}

/// The files that can hold a limit for this process.
fn limit_files(groups: &str, mounts: &str) -> Vec<PathBuf> {
    let has_memory = |list: &str| list.split(',').any(|name| name == "memory");
    let groups = || groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    let files_of = |line: &str| {
        let (mount, file_system) = line.split_once(" - ")?;
        let mut mount = mount.split(' ');
        let mut file_system = file_system.split(' ');
        let root = mount.nth(3)?;
        let top = Path::new(mount.next()?);
        let (name, (_, group)) = match (file_system.next()?, file_system.nth(1)?) {
            ("cgroup2", _) => ("memory.max", groups().find(|(controllers, _)| controllers.is_empty())?),
            ("cgroup", options) if has_memory(options) => {
                ("memory.limit_in_bytes", groups().find(|(controllers, _)| has_memory(controllers))?)
            }
            _ => return None,
        };
        // A container mounts only a part of the hierarchy.
        let group = Path::new(group).strip_prefix(root).ok().filter(|group| !group.starts_with(".."))?;
        let mut files: Vec<_> = group.ancestors().map(|group| top.join(group).join(name)).collect();
        if name == "memory.max" {
            // Above this limit, which is `MemoryHigh=` of systemd, the kernel slows the process severely.
            files.extend(group.ancestors().map(|group| top.join(group).join("memory.high")));
        } else {
            // Version 1 also reports the limits of parents outside the mount.
            files.push(top.join("memory.stat"));
        }
        Some(files)
    };
    mounts.lines().filter_map(files_of).flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNLIMITED: &str = "9223372036854771712\n";

    /// `mount` is the root of the mount and its file system.
    fn limit(groups: &str, mount: (&str, &str), files: &[(&str, &str)]) -> Option<u64> {
        let top = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = top.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        let (root, file_system) = mount;
        let mounts = format!(
            "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n40 36 0:36 {root} {} rw shared:9 - {file_system}\n",
            top.path().display()
        );
        smallest_limit(&limit_files(groups, &mounts))
    }

    #[test]
    fn version_2_uses_the_smallest_limit_of_all_parents() {
        let mount = ("/", "cgroup2 cgroup2 rw");
        let files = [("a/memory.max", "500\n"), ("a/b/memory.max", "max\n"), ("a/b/c/memory.max", "900\n")];
        assert_eq!(limit("0::/a/b/c\n", mount, &files), Some(500));
        assert_eq!(limit("0::/other\n", mount, &files), None);
        assert_eq!(limit("0::/a\n", mount, &[files[0], ("a/memory.high", "400\n")]), Some(400));
        assert_eq!(limit("0::/\n", mount, &[("memory.max", "700\n")]), Some(700));
        assert_eq!(limit("0::/../outside\n", mount, &[("memory.max", "700\n")]), None);
    }

    #[test]
    fn version_1_is_read_inside_a_container() {
        let groups = "5:cpu,cpuacct:/other\n4:memory:/docker/1f/job\n0::/\n";
        let mount = ("/docker/1f", "cgroup cgroup rw,memory");
        let own = "job/memory.limit_in_bytes";
        assert_eq!(limit(groups, mount, &[(own, "300\n"), ("memory.limit_in_bytes", UNLIMITED)]), Some(300));
        assert_eq!(limit(groups, mount, &[(own, UNLIMITED)]), None);
        let inherited = ("memory.stat", "cache 1\nhierarchical_memory_limit 200\n");
        assert_eq!(limit(groups, mount, &[(own, UNLIMITED), inherited]), Some(200));
        assert_eq!(limit(groups, ("/docker/1f", "cgroup cgroup rw,cpu"), &[(own, "300\n")]), None);
    }
}
