//! Checks that a node refuses data of a level that it does not know, and leaves that data unchanged.

use super::blobs;
use super::fixture::Fixture;
use super::transcript::TIMEOUT;
use anyhow::{Context, ensure};
use quorate_tests::{Cluster, paths_below, with_cluster};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The version byte of a snapshot or an entry is its level plus this.
const VERSION_OFFSET: u8 = 8;
/// The code of the entry that finalizes a level.
const FINALIZE: u8 = 0x1e;

/// Returns every path below a directory, with the contents of the files.
fn contents(directory: &Path) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let paths = paths_below(directory).into_iter();
    let read = |path: PathBuf| (path.clone(), std::fs::read(path).ok());
    paths.map(read).collect()
}

/// Restores a fixture, and returns its data directory and the first level that this build does not know.
async fn restore(cluster: &mut Cluster) -> anyhow::Result<(PathBuf, u8)> {
    let level = cluster.direct(1)?.status().await?.build_level + 1;
    Fixture::LEVEL_3.restore(cluster)?;
    Ok((cluster.data_directory(1)?, level.try_into()?))
}

async fn expect_refusal(cluster: &mut Cluster, level: u8) -> anyhow::Result<()> {
    let directory = cluster.data_directory(1)?;
    let before = contents(&directory);
    for flags in [[].as_slice(), &["--renew-metadata"]] {
        cluster.start_with(1, flags)?;
        ensure!(!cluster.wait_for_exit(1, TIMEOUT).await?.success());
        let log = cluster.log(1)?;
        ensure!(log.contains(&format!("newer format (level {level})")), log);
        let way_out = format!("start this node with a release of level {level} or later");
        ensure!(log.contains(&way_out), log);
        ensure!(!log.contains("renew") && !log.contains("corrupt"), log);
        ensure!(contents(&directory) == before, "the directory has changed");
    }
    Ok(())
}

#[test]
fn a_snapshot_of_a_newer_level_is_refused() -> anyhow::Result<()> {
    with_cluster(Fixture::setup(), async |cluster| {
        let (directory, level) = restore(cluster).await?;
        let snapshot = [level + VERSION_OFFSET, 0xff, 0xff];
        blobs::write(&directory, "metadata-state", &snapshot)?;
        expect_refusal(cluster, level).await
    })
}

#[test]
fn a_log_that_finalizes_a_newer_level_is_refused() -> anyhow::Result<()> {
    with_cluster(Fixture::setup(), async |cluster| {
        let (directory, level) = restore(cluster).await?;
        let load = |name: &str| {
            blobs::read(&directory, name)
                .map_err(|error| quorate_node::BlobError::read(name, error))
        };
        let metadata = quorate_node::recorded_metadata(load).map_err(anyhow::Error::msg)?;
        let record: [&[u8]; 5] = [
            b"\x01E",
            &metadata.epoch.next().0.to_be_bytes(),
            metadata.cluster_id.0.as_bytes(),
            &[7; 16],
            &[level + VERSION_OFFSET, FINALIZE, level],
        ];
        let record = record.concat();
        let length = u32::try_from(record.len())?.to_be_bytes();
        let log = blobs::read(&directory, "metadata-log")?.context("there is no log")?;
        let log = [&*log, &length, &record].concat();
        blobs::write(&directory, "metadata-log", &log)?;
        expect_refusal(cluster, level).await
    })
}
