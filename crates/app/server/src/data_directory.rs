//! Takes possession of a data directory without touching files that the node has not created.

use crate::permissions::{LOST_AND_FOUND, make_private};
use crate::settings::Settings;
use anyhow::{Context, bail, ensure};
use quorate_storage::{BlobStore, node_key};
use quorate_types::HostId;
use std::path::{Path, PathBuf};
use std::{fs, io};
use uuid::Uuid;

/// The blob with this node's host id. It is the first file that a node writes, except for a node key.
pub(crate) const HOST_ID_BLOB: &str = "host-id";

/// Checks that a new node would not mistake existing files for its own, and makes the node's files private.
pub(crate) fn claim(settings: &Settings) -> anyhow::Result<()> {
    check_for_foreign_files(settings)?;
    restrict_permissions(settings, &settings.engine()?.own_paths()).with_context(|| {
        format!(
            "cannot check the file permissions in {}",
            settings.data_directory.display()
        )
    })
}

/// Fails if the node is new, and other files are at the paths that it would use. Reads only.
pub(crate) fn check_for_foreign_files(settings: &Settings) -> anyhow::Result<()> {
    let directory = &settings.data_directory;
    let engine = settings.engine()?;
    let own_paths = engine.own_paths();
    let host_id = directory.join("blobs").join(HOST_ID_BLOB);
    let unreadable = |path: &Path| format!("cannot read {}", path.display());
    let has_host_id = host_id.try_exists().with_context(|| unreadable(&host_id))?;
    if !has_host_id && !engine.erased_directory().is_dir() {
        for path in &own_paths {
            if is_in_use(path, &host_id).with_context(|| unreadable(path))? {
                bail!(
                    "cannot create a node in {}: {} already exists, and the node could overwrite or delete its contents; \
                     move it away, or set data_directory to an empty directory. If this is a node's data, its file \
                     blobs/{HOST_ID_BLOB} is missing",
                    directory.display(),
                    path.display()
                );
            }
        }
    }
    Ok(())
}

/// Returns the host id that the node has stored at its first start.
pub(crate) fn stored_host_id(blobs: &BlobStore) -> anyhow::Result<Option<HostId>> {
    let bytes = blobs
        .load(HOST_ID_BLOB)
        .context("cannot read the file 'host-id' in the data directory")?;
    bytes
        .map(|bytes| Uuid::from_slice(&bytes).map(HostId))
        .transpose()
        .context("the file 'host-id' in the data directory is corrupt")
}

/// Checks that a member of a cluster has its table files. Otherwise it would count towards quorums
/// without the rows that it has acknowledged.
pub(crate) fn check_table_files(settings: &Settings, host_id: HostId) -> anyhow::Result<()> {
    ensure!(
        settings.engine()?.has_tables(),
        "this node's table files are missing from {}/rocksdb; restore the whole data directory from a single backup, or empty it and start with --replace {host_id} \
         to stream the data from the other replicas",
        settings.data_directory.display()
    );
    Ok(())
}

/// Returns whether a path holds anything. An empty directory, or a link to one, may have been prepared for the node.
fn is_in_use(path: &Path, host_id: &Path) -> io::Result<bool> {
    if !path.is_dir() {
        return Ok(path.symlink_metadata().is_ok());
    }
    // A crash during the first start can leave these files.
    let key_file = host_id.with_file_name(node_key::FILE_NAME);
    let unfinished = [
        host_id.with_added_extension("tmp"),
        key_file.with_added_extension("tmp"),
        key_file,
    ];
    // No file of a node begins with a dot, so a placeholder such as `.keep` is safe.
    let is_hidden = |entry: &Path| {
        entry
            .file_name()
            .is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
    };
    Ok(entries(path)?
        .iter()
        .any(|entry| !unfinished.contains(entry) && !is_hidden(entry)))
}

/// Makes the node's files private, and also the directory unless it is shared with other files.
fn restrict_permissions(settings: &Settings, own_paths: &[PathBuf]) -> io::Result<()> {
    let directory = &settings.data_directory;
    let logs = [&settings.audit_log, &settings.span_log].map(|log| directory.join(log));
    let (own, others): (Vec<_>, Vec<_>) = entries(directory)?.into_iter().partition(|path| {
        own_paths.contains(path)
            || logs
                .iter()
                .any(|log| crate::logs::is_file_of_log(path, log))
    });
    if others.is_empty() {
        return make_private(directory);
    }
    own.iter().try_for_each(|path| make_private(path))
}

fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory)? {
        paths.push(entry?.path());
    }
    paths.retain(|path| !path.ends_with(LOST_AND_FOUND));
    Ok(paths)
}
