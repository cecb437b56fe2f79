//! The resources of the machine.

use std::path::Path;

/// The memory that this process may use: the machine's, or the lowest limit of its control group and that
/// group's ancestors.
pub fn memory_bytes() -> Option<u64> {
    memory_from(&|path| std::fs::read_to_string(path).ok())
}

type Read<'a> = &'a dyn Fn(&Path) -> Option<String>;

fn memory_from(read: Read<'_>) -> Option<u64> {
    let machine = read(Path::new("/proc/meminfo")).and_then(|text| {
        let line = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
        Some(line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()? * 1024)
    });
    let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let mounts = read(Path::new("/proc/self/mountinfo")).unwrap_or_default();
    machine.into_iter().chain(mounts.lines().filter_map(|mount| group_limit(read, mount, &groups))).min()
}

/// The lowest limit that applies to this process in the hierarchy at `mount`, a line of `mountinfo`.
fn group_limit(read: Read<'_>, mount: &str, groups: &str) -> Option<u64> {
    let (place, filesystem) = mount.split_once(" - ")?;
    let (mut place, mut filesystem) = (place.split(' ').skip(3), filesystem.split(' '));
    let (root, point) = (place.next()?, Path::new(place.next()?));
    let lists = |list: &str, name: &str| list.split(',').any(|item| item == name);
    // Version 2 has one hierarchy, whose list of controllers in `/proc/self/cgroup` is empty.
    let (controller, files): (&str, &[&str]) = match (filesystem.next()?, filesystem.nth(1)?) {
        ("cgroup2", _) => ("", &["memory.max", "memory.high"]),
        ("cgroup", options) if lists(options, "memory") => ("memory", &["memory.limit_in_bytes"]),
        _ => return None,
    };
    let group = groups.lines().find_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        lists(controllers, controller).then_some(group)
    })?;
    // A container may mount only its own part of the hierarchy.
    let own = point.join(Path::new(group).strip_prefix(root).unwrap_or(Path::new("")));
    own.ancestors()
        .take_while(|directory| directory.starts_with(point))
        .flat_map(|directory| files.iter().map(move |file| directory.join(file)))
        // A group without a limit contains `max`, which does not parse.
        .filter_map(|path| read(&path)?.trim().parse::<u64>().ok())
        .min()
}

#[cfg(test)]
mod tests {
    use super::*;

    const V2: &str = "30 24 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate";

    fn memory(mounts: &str, groups: &str, limits: &[(&str, &str)]) -> Option<u64> {
        let system = [
            ("/proc/meminfo", "MemTotal:  1000 kB\n"),
            ("/proc/self/mountinfo", mounts),
            ("/proc/self/cgroup", groups),
        ];
        memory_from(&|path| {
            let file = system.iter().chain(limits).find(|file| Path::new(file.0) == path)?;
            Some(file.1.to_owned())
        })
    }

    #[test]
    fn the_lowest_limit_up_the_tree_applies() {
        let own = ("/sys/fs/cgroup/a/b/memory.max", "900\n");
        let parent = ("/sys/fs/cgroup/a/memory.high", "800\n");
        let unlimited = ("/sys/fs/cgroup/a/memory.max", "max\n");
        let sibling = ("/sys/fs/cgroup/a/c/memory.max", "1\n");
        assert_eq!(memory(V2, "0::/a/b\n", &[unlimited, sibling]), Some(1_024_000));
        assert_eq!(memory(V2, "0::/a/b\n", &[own, unlimited, sibling]), Some(900));
        assert_eq!(memory(V2, "0::/a/b\n", &[own, parent]), Some(800));
        assert_eq!(memory(V2, "0::/\n", &[("/sys/fs/cgroup/memory.max", "700\n")]), Some(700));
    }

    #[test]
    fn version_1_is_read_below_the_root_of_its_mount() {
        let mount = "40 36 0:36 /docker/x /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory";
        let limits = [
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "900\n"),
            ("/sys/fs/cgroup/memory/y/memory.limit_in_bytes", "800\n"),
        ];
        assert_eq!(memory(mount, "5:cpu:/z\n4:memory:/docker/x\n0::/\n", &limits), Some(900));
        assert_eq!(memory(mount, "5:cpu:/z\n4:memory:/docker/x/y\n0::/\n", &limits), Some(800));
    }
}
