//! The data directory of a local cluster. It holds `node1`, `node2` and so on, and may also hold the user's files.

use super::NODES_MAX;
use super::control::Listener;
use super::node_files::{self, NodeFiles};
use anyhow::{Context, bail, ensure};
use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};

/// An empty directory that exists while the files of the nodes are being removed.
const REMOVING: &str = ".quorate-dev-removing";

pub(super) fn node_directory(directory: &Path, number: u8) -> PathBuf {
    directory.join(format!("node{number}"))
}

fn node_directories(directory: &Path) -> impl Iterator<Item = PathBuf> {
    (1..=NODES_MAX).map(|number| node_directory(directory, number))
}

fn has_data(directory: &Path, number: u8) -> bool {
    let node = node_directory(directory, number);
    node.join("commitlog").exists() && node_files::is_node(&node)
}

/// Returns the highest number of a node that has data, or 0.
pub(super) fn stored_nodes(directory: &Path) -> u8 {
    (1..=NODES_MAX)
        .rfind(|number| has_data(directory, *number))
        .unwrap_or(0)
}

/// Prepares the directory for a cluster. The returned socket keeps other clusters out of it.
pub(super) fn claim(directory: &Path, nodes: usize, is_fresh: bool) -> anyhow::Result<Listener> {
    let name = directory.display();
    fs::create_dir_all(directory).with_context(|| {
        format!("cannot create {name} (--data-directory selects another directory)")
    })?;
    let listener = match Listener::bind(directory)? {
        Some(listener) if !has_running_node(directory) => listener,
        _ if is_fresh => bail!(
            "a cluster is running in {name}, so nothing was removed; stop it before using --fresh"
        ),
        _ => bail!(
            "a cluster is already running in {name}; stop it, or use --temporary or another --data-directory"
        ),
    };
    for node in node_directories(directory).take(nodes) {
        node_files::check_usable(&node)?;
    }
    if is_fresh {
        remove_nodes(directory)?;
    }
    ensure!(
        !directory.join(REMOVING).exists(),
        "the data in {name} was only partly removed; start an empty cluster with --fresh"
    );
    check_first_node(directory)?;
    Ok(listener)
}

/// Returns whether a node holds one of its locks. It may have been started with `quorate serve`.
pub(super) fn has_running_node(directory: &Path) -> bool {
    node_directories(directory)
        .filter(|node| node_files::is_node(node))
        .flat_map(|node| [node.join("commitlog/lock"), node])
        .filter_map(|lock| File::open(lock).ok())
        .any(|lock| matches!(lock.try_lock(), Err(TryLockError::WouldBlock)))
}

/// Deletes the files of all nodes. Deletes nothing if one of them cannot be told apart from the user's files.
pub(super) fn remove_nodes(directory: &Path) -> anyhow::Result<()> {
    let nodes: Vec<NodeFiles> = node_directories(directory)
        .filter(|node| node_files::is_node(node))
        .map(NodeFiles::list)
        .collect::<anyhow::Result<_>>()
        .context("nothing was removed")?;
    let marker = directory.join(REMOVING);
    fs::create_dir_all(&marker).with_context(|| format!("cannot create {}", marker.display()))?;
    nodes.into_iter().try_for_each(NodeFiles::remove)?;
    fs::remove_dir(&marker).with_context(|| format!("cannot remove {}", marker.display()))
}

/// Fails if other nodes have data but the first does not. It is the only seed, and would create a
/// second cluster.
pub(super) fn check_first_node(directory: &Path) -> anyhow::Result<()> {
    ensure!(
        has_data(directory, 1) || stored_nodes(directory) == 0,
        "{} has data for other nodes but not for node 1; restore its node1 directory, or start an empty cluster with --fresh",
        directory.display()
    );
    Ok(())
}
