//! What the machine gives: files and memory, and how they are dealt out.
//!
//! Descriptors are kept back for the node's own files, so that no number of connections can keep it from
//! writing.

use nix::sys::resource::Resource;
use nix::sys::resource::getrlimit;
use nix::sys::resource::setrlimit;
use std::fs;
use std::path::Path;
use std::path::PathBuf;

/// Files of tables that are open at once.
const TABLE_FILES_MAX: u64 = 512;
/// Log, hints, small files, streams to other nodes, and one for each table.
const OTHER_FILES: u64 = 1_500;
/// Connections of other nodes, up to five of each: four for data, one for the rest.
const PEERS_MAX: u64 = 1_024;

/// Who may have how many files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Files {
    pub(crate) tables: u64,
    /// Connections of drivers.
    pub(crate) native: u64,
    /// Connections of gRPC clients.
    pub(crate) client: u64,
    /// Connections of other nodes.
    pub(crate) internode: u64,
}

impl Files {
    /// Raises the limit as far as the system allows, and deals it out: as many connections of drivers and of
    /// gRPC clients as are wanted, if there are enough.
    pub(crate) fn deal_out(drivers: usize, clients: usize) -> Self {
        let limit = raise_files().unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot raise the open file limit; assuming a limit of 1024");
            1_024
        });
        let wanted = [drivers as u64, clients as u64, PEERS_MAX];
        let files = Self::of(limit, wanted);
        if files.native < wanted[0] {
            tracing::warn!(
                limit,
                drivers = files.native,
                grpc = files.client,
                "the open file limit is low, so fewer client connections are allowed than configured; raise it with `ulimit -n` or LimitNOFILE"
            );
        }
        files
    }

    /// Each door has room for a quarter more than its guests: for those who have not said who they are.
    fn of(limit: u64, wanted: [u64; 3]) -> Self {
        let tables = (limit / 4).clamp(16, TABLE_FILES_MAX);
        let room = limit.saturating_sub(tables + OTHER_FILES.min(limit / 4));
        let fits = wanted.iter().map(|guests| guests + guests / 4).sum::<u64>() <= room;
        let [native, client, internode] = if fits {
            wanted
        } else {
            let [native, client, internode] = wanted;
            let guests = room * 4 / 5;
            [
                native.min(guests / 2),
                client.min(guests / 4),
                internode.min(guests / 4),
            ]
        };
        Self {
            tables,
            native,
            client,
            internode,
        }
    }
}

/// Raises the limit of open files as far as the system allows, and gives it.
fn raise_files() -> nix::Result<u64> {
    let (now, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
    if now < most {
        setrlimit(Resource::RLIMIT_NOFILE, most, most)?;
    }
    Ok(most)
}

/// Bytes of memory that the machine has, or that this process may address.
pub(crate) fn machine_bytes() -> usize {
    let own = getrlimit(Resource::RLIMIT_AS).map_or(u64::MAX, |(own, _)| own);
    let machine = fs::read_to_string("/proc/meminfo").ok();
    let machine = machine.and_then(|text| bytes_in(&text, "MemTotal:"));
    usize::try_from(own.min(machine.unwrap_or(u64::MAX))).unwrap_or(usize::MAX)
}

/// The least limit of the control groups that this process is in, if it is less than the machine has.
pub(crate) fn group_bytes() -> Option<usize> {
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    let groups = groups.lines().filter_map(limits_of).flatten();
    let groups = groups.filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok());
    groups.min().filter(|bytes| *bytes < machine_bytes())
}

/// Bytes of this process that the kernel cannot take back: all but the pages of files.
pub(crate) fn own_bytes() -> Option<usize> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    usize::try_from(bytes_in(&status, "RssAnon:")?).ok()
}

/// What a file of `/proc` says in a line as `MemTotal:  24684544 kB`, in bytes.
pub(crate) fn bytes_in(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find(|line| line.starts_with(name))?;
    let kibibytes: u64 = line.split_whitespace().nth(1)?.parse().ok()?;
    Some(kibibytes << 10)
}

/// The files with the limits of a group and of those that it is in: `0::/a/b` in version 2,
/// `4:memory:/a/b` in version 1.
fn limits_of(line: &str) -> Option<Vec<PathBuf>> {
    let mut parts = line.splitn(3, ':');
    let (_, controllers, path) = (parts.next()?, parts.next()?, parts.next()?);
    let (root, name) = if controllers.is_empty() {
        ("/sys/fs/cgroup", "memory.max")
    } else if controllers
        .split(',')
        .any(|controller| controller == "memory")
    {
        ("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
    } else {
        return None;
    };
    let path = Path::new(path.trim_start_matches('/'));
    let groups = path.ancestors();
    Some(
        groups
            .map(|group| Path::new(root).join(group).join(name))
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const WANTED: [u64; 3] = [10_000, 1_000, PEERS_MAX];

    #[test]
    fn connections_leave_files_for_the_node_itself() {
        for limit in [256, 1_024, 4_096, 20_000, 1_048_576] {
            let files = Files::of(limit, WANTED);
            let guests = files.native + files.client + files.internode;
            let own = limit - guests - guests / 4;
            assert!(
                own >= files.tables + OTHER_FILES.min(limit / 4),
                "{limit}: {files:?}"
            );
            assert!(
                files.internode > 0 && files.client > 0,
                "{limit}: {files:?}"
            );
        }
        let plenty = Files::of(1_048_576, WANTED);
        assert_eq!([plenty.native, plenty.client, plenty.internode], WANTED);
    }

    #[test]
    fn a_groups_limit_is_looked_for_in_all_that_it_is_in() {
        let files = |line: &str| {
            let files = limits_of(line).unwrap_or_default();
            let files: Vec<_> = files
                .iter()
                .map(|file| file.display().to_string())
                .collect();
            files.join(" ")
        };
        assert_eq!(
            files("0::/a/b"),
            "/sys/fs/cgroup/a/b/memory.max /sys/fs/cgroup/a/memory.max /sys/fs/cgroup/memory.max"
        );
        assert_eq!(
            files("4:memory:/"),
            "/sys/fs/cgroup/memory/memory.limit_in_bytes"
        );
        assert_eq!(files("3:cpu,cpuacct:/a"), "");
        assert_eq!(
            bytes_in("MemFree: 1 kB\nMemTotal:  24 kB\n", "MemTotal:"),
            Some(24 << 10)
        );
        assert!((1..machine_bytes()).contains(&own_bytes().unwrap()));
    }
}
