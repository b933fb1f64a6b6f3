//! Reads the memory limit of the process's control group, in versions 1 and 2.

use std::path::Path;

const MOUNT: &str = "/sys/fs/cgroup";

/// Returns the lowest limit of the group and its ancestors. `read` returns the content of a file.
///
/// A container may have its own group mounted as the root, although the path in `/proc` is that of the host. The search
/// finds that limit too, because it ends at the root.
pub(super) fn limit_bytes(read: &dyn Fn(&Path) -> Option<String>) -> Option<usize> {
    let of_line = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
        let (folder, files): (&str, &[&str]) = match controllers {
            "" => ("", &["memory.max", "memory.high"]),
            _ if controllers.split(',').any(|one| one == "memory") => ("memory", &["memory.limit_in_bytes"]),
            _ => return None,
        };
        let groups = Path::new(group).ancestors().map(|group| Path::new(MOUNT).join(folder).join(group));
        let paths = groups.flat_map(|group| files.iter().map(move |file| group.join(file)));
        // Version 2 writes `max` for no limit, and version 1 a number above any machine's memory.
        paths.filter_map(|path| read(&path)?.trim().parse::<usize>().ok()).min()
    };
    read(Path::new("/proc/self/cgroup"))?.lines().filter_map(of_line).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit_with(groups: &str, files: &[(&str, &str)]) -> Option<usize> {
        limit_bytes(&|path| match path.strip_prefix(MOUNT) {
            Ok(path) => files.iter().find(|(name, _)| path == Path::new(name)).map(|file| file.1.to_owned()),
            Err(_) => Some(groups.to_owned()),
        })
    }

    #[test]
    fn version_2_has_the_lowest_limit_of_the_group_and_its_ancestors() {
        let files = [("a/b/memory.max", "max\n"), ("a/memory.max", "700\n"), ("c/memory.high", "5\n")];
        assert_eq!(limit_with("0::/a/b\n", &files), Some(700));
        assert_eq!(limit_with("0::/c\n", &files), Some(5));
        assert_eq!(limit_with("0::/\n", &files), None);
        assert_eq!(limit_with("0::/\n", &[("memory.max", "512\n")]), Some(512));
    }

    #[test]
    fn version_1_is_found_when_the_group_is_mounted_as_the_root() {
        let groups = "5:cpu,cpuacct:/other\n4:memory:/docker/1f\n0::/\n";
        assert_eq!(limit_with(groups, &[("memory/memory.limit_in_bytes", "256\n")]), Some(256));
        assert_eq!(limit_with(groups, &[("memory/docker/1f/memory.limit_in_bytes", "9\n")]), Some(9));
        assert_eq!(limit_with(groups, &[("memory/other/memory.limit_in_bytes", "9\n")]), None);
    }
}
