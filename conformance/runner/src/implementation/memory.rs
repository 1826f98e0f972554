//! How much memory is left for nodes, and how much a node takes. Only Linux shows that, and only
//! Linux kills processes for it, so elsewhere nothing is known.
//!
//! The crate `sysinfo` finds no limit if a cgroup on the way up lacks the memory controller, and
//! counts the page cache as used, so this module reads the files itself.

use std::fs::{read_dir, read_to_string};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// The size that is assumed until a node has started, which is about that of a JVM.
const ASSUMED_NODE_SIZE: u64 = 64 << 20;
/// The most memory that is left to the suite itself and to other processes.
const MAX_MARGIN: u64 = 256 << 20;
/// Version 1 of cgroups shows the lack of a limit as a larger number. Its statistics are slow to
/// read.
const UNLIMITED: u64 = 1 << 60;

/// The size of the largest node at the end of its start, or 0. All runs of a process share the
/// memory.
static NODE_SIZE: AtomicU64 = AtomicU64::new(0);

static CGROUPS: LazyLock<Vec<Cgroup>> = LazyLock::new(|| {
    let read = |name| read_to_string(name).unwrap_or_default();
    cgroups(&read("/proc/self/cgroup"), &read("/proc/self/mountinfo"))
});

/// A limit on memory, and what is left of it, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Room {
    limit: u64,
    free: u64,
}

impl Room {
    fn fits(self, bytes: u64) -> bool {
        self.free >= bytes + MAX_MARGIN.min(self.limit / 8)
    }
}

/// The names that differ between the two versions of cgroups.
struct Version {
    /// The smallest limit counts. Above `memory.high`, the kernel throttles every process.
    limit_files: &'static [&'static str],
    /// The lines of `memory.stat` for the memory that the kernel cannot reclaim.
    used: [&'static str; 2],
}

const V1: Version =
    Version { limit_files: &["memory.limit_in_bytes"], used: ["total_rss ", "total_shmem "] };
const V2: Version =
    Version { limit_files: &["memory.max", "memory.high"], used: ["anon ", "shmem "] };

struct Cgroup {
    directory: PathBuf,
    version: &'static Version,
}

impl Cgroup {
    fn room(&self) -> Option<Room> {
        let read = |file| number(self.directory.join(file), "");
        let limit = self.version.limit_files.iter().filter_map(read).min()?;
        if limit >= UNLIMITED {
            return None;
        }

        let stat = self.directory.join("memory.stat");
        let used = self.version.used.iter().filter_map(|name| number(&stat, name)).sum();
        Some(Room { limit, free: limit.saturating_sub(used) })
    }
}

/// Returns the cgroup of a process and its visible ancestors, because each of them can have a
/// limit. proc(5) describes both texts.
fn cgroups(memberships: &str, mountinfo: &str) -> Vec<Cgroup> {
    mountinfo.lines().filter_map(|line| cgroups_in_mount(memberships, line)).flatten().collect()
}

/// Works like [`cgroups`] for one line of `mountinfo`. Returns `None` unless the line mounts
/// cgroups that can limit memory.
fn cgroups_in_mount(memberships: &str, line: &str) -> Option<Vec<Cgroup>> {
    let lists = |list: &str, item: &str| list.split(',').any(|listed| listed == item);

    let (mount, system) = line.split_once(" - ")?;
    let [_, _, _, root, top, ..] = Vec::from_iter(mount.split(' '))[..] else { return None };
    let (version, controller) = match Vec::from_iter(system.split(' '))[..] {
        ["cgroup2", ..] => (&V2, ""),
        ["cgroup", _, options] if lists(options, "memory") => (&V1, "memory"),
        _ => return None,
    };

    // Each membership has the form `id:controllers:path`.
    let mut memberships =
        memberships.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    let (_, path) = memberships.find(|(controllers, _)| lists(controllers, controller))?;

    // A container can see its own cgroup as the top of the mount, under any name.
    let below = Path::new(path).strip_prefix(root).unwrap_or(Path::new(""));
    let cgroup = |path| Cgroup { directory: Path::new(top).join(path), version };
    Some(Vec::from_iter(below.ancestors().map(cgroup)))
}

/// Reads the number after `name` from the first line that starts with `name`.
fn number(file: impl AsRef<Path>, name: &str) -> Option<u64> {
    let text = read_to_string(file).ok()?;
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

/// Returns the tightest limit among the machine and the cgroups of this process.
fn room() -> Option<Room> {
    let bytes = |name| number("/proc/meminfo", name).map(|kibibytes| kibibytes << 10);
    let machine = Room { limit: bytes("MemTotal:")?, free: bytes("MemAvailable:")? };
    CGROUPS.iter().filter_map(Cgroup::room).chain([machine]).min_by_key(|room| room.free)
}

/// Returns whether this many more nodes fit beside the running nodes.
pub(crate) fn has_room_for(nodes: usize) -> bool {
    room().is_none_or(|room| room.fits(nodes as u64 * node_size()))
}

/// Returns the expected size of a new node, in bytes.
pub(crate) fn node_size() -> u64 {
    match NODE_SIZE.load(Ordering::Relaxed) {
        0 => ASSUMED_NODE_SIZE,
        measured => measured,
    }
}

/// Notes the size of a node at the end of its start.
pub(super) fn note_node_size(bytes: u64) {
    NODE_SIZE.fetch_max(bytes, Ordering::Relaxed);
}

/// Returns the private memory of a process and its descendants, in bytes.
pub(super) fn size_of_tree(process: u32) -> u64 {
    let own_kibibytes = number(format!("/proc/{process}/status"), "RssAnon:").unwrap_or_default();

    // Each thread lists the child processes that it has started.
    let threads = read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    let children = String::from_iter(
        threads.flat_map(|thread| read_to_string(thread.path().join("children"))),
    );
    let children = children.split_whitespace().flat_map(str::parse);
    (own_kibibytes << 10) + children.map(size_of_tree).sum::<u64>()
}

/// Returns a count that grows whenever the kernel kills a process for lack of memory.
pub(super) fn kills() -> Option<u64> {
    let in_cgroup = |cgroup: &Cgroup| {
        let files = ["memory.events", "memory.oom_control"];
        files.iter().find_map(|file| number(cgroup.directory.join(file), "oom_kill "))
    };
    // The machine's count includes the kills in other containers.
    CGROUPS.iter().find_map(in_cgroup).or_else(|| number("/proc/vmstat", "oom_kill "))
}

/// Names the limit, as a clause for a message.
pub(crate) fn describe_limit() -> String {
    let limit = room().map_or("unknown".to_owned(), |room| mebibytes(room.limit));
    format!("the memory limit is {limit}")
}

pub(crate) fn mebibytes(bytes: u64) -> String {
    format!("{} MiB", bytes.div_ceil(1 << 20))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    /// Returns the limits of a process, for a mount of the cgroup `root` with these files.
    fn rooms(memberships: &str, root: &str, system: &str, files: &[(&str, &str)]) -> Vec<Room> {
        let top = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let file = top.path().join(name);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, text).unwrap();
        }
        let mountinfo = format!("9 1 0:9 {root} {} rw shared:4 - {system}", top.path().display());
        cgroups(memberships, &mountinfo).iter().filter_map(Cgroup::room).collect()
    }

    const EXPECTED: [Room; 1] = [Room { limit: 100, free: 70 }];
    const STAT: &str = "anon 20\nfile 60\nshmem 10\nanon_thp 5";

    #[test]
    fn the_page_cache_of_a_container_counts_as_free() {
        let files = [("memory.max", "100"), ("memory.stat", STAT)];
        assert_eq!(rooms("0::/", "/", "cgroup2 cgroup2 rw", &files), EXPECTED);
    }

    #[test]
    fn the_smaller_of_the_hard_limit_and_the_throttling_limit_applies() {
        for (max, high) in [("max", "100"), ("200", "100"), ("100", "200"), ("100", "max")] {
            let files = [("memory.max", max), ("memory.high", high), ("memory.stat", STAT)];
            assert_eq!(rooms("0::/", "/", "cgroup2 cgroup2 rw", &files), EXPECTED);
        }
    }

    #[test]
    fn the_limit_of_an_ancestor_applies() {
        let files = [("a/memory.max", "100"), ("a/memory.stat", STAT), ("a/b/memory.max", "max")];
        assert_eq!(rooms("0::/a/b/c", "/", "cgroup2 cgroup2 rw", &files), EXPECTED);
    }

    #[test]
    fn a_container_with_version_1_finds_its_cgroup_at_the_top_of_the_mount() {
        let files = [("memory.limit_in_bytes", "100"), ("memory.stat", "rss 1\ntotal_rss 30")];
        let memberships = "5:cpu:/other\n4:memory:/docker/1\n0::/";
        assert_eq!(rooms(memberships, "/docker/1", "cgroup cgroup rw,memory", &files), EXPECTED);
        assert_eq!(rooms(memberships, "/docker/1", "cgroup cgroup rw,cpu", &files), []);
    }

    #[test]
    fn a_small_limit_has_a_small_margin() {
        let room = Room { limit: 256 << 20, free: 200 << 20 };
        assert!(room.fits(160 << 20));
        assert!(!room.fits(170 << 20));
    }
}
