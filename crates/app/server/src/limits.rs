//! Operating system limits: divides file descriptors between their uses, and reads memory limits
//! and usage.
//!
//! Descriptors are reserved for the node's own files, so that no number of connections can keep it
//! from writing.

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::fs;
use std::path::{Path, PathBuf};

/// Maximum number of open table files. They hold about 2 TiB.
const TABLE_FILES_MAX: u64 = 1 << 16;
/// The number of open table files that takes priority over connections.
const TABLE_FILES_RESERVED: u64 = 512;
/// Descriptors reserved for the commit log, hints, small files, streams to other nodes, and one for
/// each table.
const OTHER_FILES: u64 = 3_000;
/// The number of inbound internode connections that has the same priority as those of clients. Each peer requires
/// three.
const INTERNODE_RESERVED: u64 = 1_024;
/// Maximum number of inbound internode connections.
const INTERNODE_MAX: u64 = 8_192;

/// The file descriptor budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileBudget {
    pub(crate) tables: u64,
    /// Connections of drivers.
    pub(crate) native: u64,
    /// Connections of gRPC clients.
    pub(crate) client: u64,
    /// Connections of other nodes.
    pub(crate) internode: u64,
}

impl FileBudget {
    /// Raises the open file limit as far as the system allows, and divides it. Drivers and gRPC
    /// clients get the requested numbers of connections if the limit permits.
    pub(crate) fn allocate(drivers: usize, clients: usize) -> Self {
        let limit = raise_files().unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot raise the open file limit; assuming a limit of 1024");
            1_024
        });
        let wanted = [drivers as u64, clients as u64, INTERNODE_RESERVED];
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

    /// Divides `limit`. Each port needs a quarter more than its connection limit, for pending
    /// connections.
    fn of(limit: u64, wanted: [u64; 3]) -> Self {
        let tables = (limit / 4).clamp(16, TABLE_FILES_RESERVED);
        let available = limit.saturating_sub(tables + OTHER_FILES.min(limit / 4));
        let needed = wanted
            .iter()
            .map(|connections| connections + connections / 4)
            .sum::<u64>();
        let [native, client, internode] = if needed <= available {
            wanted
        } else {
            let [native, client, internode] = wanted;
            let connections = available * 4 / 5;
            [
                native.min(connections / 2),
                client.min(connections / 4),
                internode.min(connections / 4),
            ]
        };
        // Tables and peers share the rest. Four inbound connections come with four outbound ones and a pending one.
        let share = available.saturating_sub(needed) / 2;
        Self {
            tables: (tables + share).min(TABLE_FILES_MAX),
            native,
            client,
            internode: (internode + share / 9 * 4).min(INTERNODE_MAX),
        }
    }
}

/// Raises the open file limit to its hard limit, and returns it.
fn raise_files() -> nix::Result<u64> {
    let (now, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
    if now < most {
        setrlimit(Resource::RLIMIT_NOFILE, most, most)?;
    }
    Ok(most)
}

/// Returns the machine's memory or the process's address space limit, whichever is less.
pub(crate) fn machine_bytes() -> usize {
    let own = getrlimit(Resource::RLIMIT_AS).map_or(u64::MAX, |(own, _)| own);
    let machine = fs::read_to_string("/proc/meminfo").ok();
    let machine = machine.and_then(|text| bytes_in(&text, "MemTotal:"));
    usize::try_from(own.min(machine.unwrap_or(u64::MAX))).unwrap_or(usize::MAX)
}

/// Returns the lowest memory limit of this process's control groups, if it is below the machine's
/// memory.
pub(crate) fn cgroup_limit_bytes() -> Option<usize> {
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    let groups = groups.lines().filter_map(limits_of).flatten();
    let groups = groups.filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok());
    groups.min().filter(|bytes| *bytes < machine_bytes())
}

/// Returns the process's anonymous resident memory, which the kernel cannot reclaim like file
/// pages.
pub(crate) fn anonymous_rss_bytes() -> Option<usize> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    usize::try_from(bytes_in(&status, "RssAnon:")?).ok()
}

/// Parses a `/proc` line such as `MemTotal:  24684544 kB`, and returns the value in bytes.
pub(crate) fn bytes_in(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find(|line| line.starts_with(name))?;
    let kibibytes: u64 = line.split_whitespace().nth(1)?.parse().ok()?;
    Some(kibibytes << 10)
}

/// Returns the memory limit files of a control group and its ancestors. `line` is like `0::/a/b` in
/// version 2, and `4:memory:/a/b` in version 1.
fn limits_of(line: &str) -> Option<Vec<PathBuf>> {
    let mut parts = line.splitn(3, ':');
    let (_, controllers, path) = (parts.next()?, parts.next()?, parts.next()?);
    let (root, names): (_, &[&str]) = if controllers.is_empty() {
        // Above `memory.high`, the kernel throttles the process almost to a halt.
        ("/sys/fs/cgroup", &["memory.max", "memory.high"])
    } else if controllers
        .split(',')
        .any(|controller| controller == "memory")
    {
        ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
    } else {
        return None;
    };
    let path = Path::new(path.trim_start_matches('/'));
    let groups = path.ancestors();
    Some(
        groups
            .flat_map(|group| {
                names
                    .iter()
                    .map(move |name| Path::new(root).join(group).join(name))
            })
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const WANTED: [u64; 3] = [10_000, 1_000, INTERNODE_RESERVED];

    #[test]
    fn connections_leave_files_for_the_node_itself() {
        for limit in [256, 1_024, 4_096, 20_000, 1_048_576] {
            let files = FileBudget::of(limit, WANTED);
            let connections = files.native + files.client + files.internode;
            let own = limit - connections - connections / 4;
            assert!(
                own >= files.tables + OTHER_FILES.min(limit / 4),
                "{limit}: {files:?}"
            );
            assert!(
                files.internode > 0 && files.client > 0,
                "{limit}: {files:?}"
            );
        }
        let plenty = FileBudget::of(1_048_576, WANTED);
        assert_eq!(
            [plenty.native, plenty.client, plenty.internode],
            [10_000, 1_000, INTERNODE_MAX]
        );
        assert_eq!(plenty.tables, TABLE_FILES_MAX);
    }

    #[test]
    fn documented_limit_has_room_for_a_thousand_nodes_in_both_directions() {
        let files = FileBudget::of(32_768, WANTED);
        assert!(files.internode >= 4 * 1_000, "{files:?}");
        let inbound = (files.native + files.client + files.internode) * 5 / 4;
        let outbound = 3 * 1_000 + files.internode / 4;
        assert!(
            inbound + outbound + files.tables + 2_000 <= 32_768,
            "{files:?}"
        );
    }

    #[test]
    fn cgroup_limit_files_include_all_ancestors() {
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
            ["/a/b", "/a", ""]
                .map(|group| format!(
                    "/sys/fs/cgroup{group}/memory.max /sys/fs/cgroup{group}/memory.high"
                ))
                .join(" ")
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
        assert!((1..machine_bytes()).contains(&anonymous_rss_bytes().unwrap()));
    }
}
