//! What Linux shows in `/proc` about process groups. On other systems, nothing is known.

use std::collections::BTreeSet;
use std::fs::{read_dir, read_link, read_to_string};

use super::reach::Reach;

/// The processes of the machine at one moment.
pub(super) struct ProcessTable(Vec<Process>);

struct Process {
    id: u32,
    group: u32,
    #[cfg_attr(not(unix), allow(dead_code, reason = "only Unix has zombies"))]
    is_zombie: bool,
}

impl ProcessTable {
    /// Returns `None` if `/proc` is missing, or shows the process ids of another namespace.
    pub(super) fn read() -> Option<Self> {
        let own_id: u32 = read_link("/proc/self").ok()?.to_str()?.parse().ok()?;
        let entries = read_dir("/proc").ok()?.flatten();
        let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let processes = Vec::from_iter(ids.filter_map(Process::read));

        let shows_suite =
            own_id == std::process::id() && processes.iter().any(|process| process.id == own_id);
        shows_suite.then_some(Self(processes))
    }

    /// Returns whether all processes of a group have exited. An orphan stays in its group as a
    /// zombie if the first process of the suite's container does not reap it.
    #[cfg(unix)]
    pub(super) fn has_only_zombies(&self, group: u32) -> bool {
        self.members(group).all(|process| process.is_zombie)
    }

    /// Returns the number of processes in a group.
    #[cfg(unix)]
    pub(super) fn size_of_group(&self, group: u32) -> usize {
        self.members(group).count()
    }

    /// Finds out whether the node that listens on a UDP port is in a process group.
    pub(super) fn reach(&self, group: u32, port: u16) -> Reach {
        let files = Vec::from_iter(self.members(group).map(Process::open_files));
        // The sockets are read last, so that a node that exits meanwhile does not seem to be
        // outside its group.
        let sockets = udp_sockets(port);

        let is_complete = !files.is_empty() && files.iter().all(|open| !open.is_empty());
        if files.iter().any(|open| !open.is_disjoint(&sockets)) {
            Reach::Direct
        } else if is_complete && !sockets.is_empty() {
            Reach::Relayed
        } else {
            Reach::Unknown
        }
    }

    fn members(&self, group: u32) -> impl Iterator<Item = &Process> {
        self.0.iter().filter(move |process| process.group == group)
    }
}

impl Process {
    fn read(id: u32) -> Option<Self> {
        let stat = std::fs::read(format!("/proc/{id}/stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);

        // The command's name can contain anything. The state, the parent and the group follow it.
        let (_, after_name) = stat.rsplit_once(')')?;
        let mut fields = after_name.split_whitespace();
        let is_zombie = fields.next()? == "Z";
        let group = fields.nth(1)?.parse().ok()?;
        Some(Self { id, group, is_zombie })
    }

    /// Returns the names of the open files, or nothing if the process is exiting or belongs to
    /// another user.
    fn open_files(&self) -> BTreeSet<String> {
        let descriptors = read_dir(format!("/proc/{}/fd", self.id)).into_iter().flatten().flatten();
        let files = descriptors.filter_map(|descriptor| read_link(descriptor.path()).ok());
        files.map(|file| file.to_string_lossy().into_owned()).collect()
    }
}

/// Returns the names that the UDP sockets on a port have as open files.
fn udp_sockets(port: u16) -> BTreeSet<String> {
    let tables = ["/proc/net/udp", "/proc/net/udp6"].map(read_to_string);
    let suffix = format!(":{port:04X}");
    let name = |line: &str| {
        // proc(5) describes the columns.
        let fields = Vec::from_iter(line.split_whitespace());
        let local_address = fields.get(1)?;
        let inode = fields.get(9)?;
        (local_address.ends_with(&suffix) && *inode != "0").then(|| format!("socket:[{inode}]"))
    };
    tables.iter().flatten().flat_map(|table| table.lines()).filter_map(name).collect()
}
