//! Finds out how much memory this process may use.

use std::path::Path;

/// The names of the memory controller's hierarchy in `/proc/self/cgroup`, its usual directory, and its file of the limit.
const HIERARCHIES: [(&str, &str, &str); 2] = [
    ("", "sys/fs/cgroup", "memory.max"),
    ("memory", "sys/fs/cgroup/memory", "memory.limit_in_bytes"),
];

/// Returns the machine's memory, or the lowest limit of the process's cgroup and its parents if that is less.
pub fn memory_limit_bytes() -> Option<u64> {
    read_below(Path::new("/"))
}

fn read_below(root: &Path) -> Option<u64> {
    let read = |path: &Path| std::fs::read_to_string(root.join(path)).unwrap_or_default();
    let mut limits = Vec::from_iter(machine_bytes(&read(Path::new("proc/meminfo"))));
    for line in read(Path::new("proc/self/cgroup")).lines() {
        let [_, controllers, cgroup] = line.splitn(3, ':').collect::<Vec<_>>()[..] else {
            continue;
        };
        for (controller, directory, file) in HIERARCHIES {
            if controllers.split(',').any(|name| name == controller) {
                // A container often sees its own cgroup at the top of the directory, which is the last ancestor.
                let ancestors = Path::new(cgroup.trim_start_matches('/')).ancestors();
                let texts = ancestors.map(|ancestor| read(&Path::new(directory).join(ancestor).join(file)));
                limits.extend(texts.filter_map(|text| text.trim().parse::<u64>().ok()));
            }
        }
    }
    limits.into_iter().min()
}

fn machine_bytes(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kibibytes: u64 = line.split_whitespace().next()?.parse().ok()?;
    kibibytes.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit_with(files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in [("proc/meminfo", "MemTotal:    1000 kB\n")].iter().chain(files) {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        read_below(root.path())
    }

    #[test]
    fn the_lowest_limit_counts_in_both_versions_of_cgroups() {
        assert_eq!(limit_with(&[]), Some(1_024_000));
        let limited_parent = [
            ("proc/self/cgroup", "0::/system.slice/store.service\n"),
            ("sys/fs/cgroup/system.slice/store.service/memory.max", "max\n"),
            ("sys/fs/cgroup/system.slice/memory.max", "5000\n"),
        ];
        assert_eq!(limit_with(&limited_parent), Some(5000));
        let container = [
            ("proc/self/cgroup", "5:cpu,cpuacct:/other\n4:memory:/docker/1234\n"),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "7000\n"),
            ("sys/fs/cgroup/memory/other/memory.limit_in_bytes", "1\n"),
        ];
        assert_eq!(limit_with(&container), Some(7000));
        let unlimited = [
            ("proc/self/cgroup", "4:memory:/\n"),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n"),
        ];
        assert_eq!(limit_with(&unlimited), Some(1_024_000));
    }
}
