//! Tests that corruption or loss that a crash cannot explain is reported, not silently ignored.

use crate::clean_stop::{count, fill};
use anyhow::{Context, ensure};
use quorate_tests::{Setup, with_cluster};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Returns the path, number and used bytes of the fullest commit log segment.
pub(crate) fn fullest_segment(data: &Path) -> anyhow::Result<(PathBuf, u64, usize)> {
    let mut fullest: Option<(PathBuf, u64, usize)> = None;
    for entry in std::fs::read_dir(data.join("commitlog"))? {
        let path = entry?.path();
        let name = path
            .file_name()
            .map(|name| name.to_string_lossy().into_owned());
        let name = name.unwrap_or_default();
        let number = name
            .strip_prefix("segment-")
            .and_then(|rest| rest.strip_suffix(".log"));
        let Some(number) = number else { continue };
        let bytes = std::fs::read(&path)?;
        let used = bytes
            .iter()
            .rposition(|byte| *byte != 0)
            .map_or(0, |last| last + 1);
        if fullest.as_ref().is_none_or(|(_, _, most)| used > *most) {
            fullest = Some((path, number.parse()?, used));
        }
    }
    fullest.context("there is no segment")
}

#[test]
fn commit_log_corruption_prevents_startup_and_reports_its_offset() -> anyhow::Result<()> {
    flip_a_bit_in_the_commit_log(Setup::nodes(1))
}

#[test]
#[ignore = "release tier: process"]
fn corruption_in_an_encrypted_commit_log_is_reported_and_can_be_skipped() -> anyhow::Result<()> {
    flip_a_bit_in_the_commit_log(Setup::nodes(1).encrypted_at_rest())
}

fn flip_a_bit_in_the_commit_log(setup: Setup) -> anyhow::Result<()> {
    with_cluster(setup, async |cluster| {
        let client = cluster.client().await?;
        fill(&client).await?;
        let rows = count(cluster).await?;
        cluster.kill(1)?;
        let (path, segment, used) = fullest_segment(&cluster.data_directory(1)?)?;
        ensure!(
            used > 50_000,
            "only {used} bytes of segment {segment} are used"
        );
        let mut bytes = std::fs::read(&path)?;
        let flipped = used / 2;
        *bytes.get_mut(flipped).context("no such byte")? ^= 0x10;
        std::fs::write(&path, &bytes)?;

        cluster.start(1)?;
        let status = cluster.wait_for_exit(1, Duration::from_secs(20)).await?;
        assert!(!status.success(), "the node ended with {status}");
        let log = cluster.log(1)?;
        let (_, rest) = log
            .split_once(&format!(
                "commit log is corrupt at segment {segment} offset "
            ))
            .with_context(|| format!("the damage is not named in: {log}"))?;
        let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
        let offset: usize = digits.parse()?;
        ensure!(
            offset <= flipped && flipped < offset + 1_000,
            "offset {offset} was named, the byte at {flipped} was changed"
        );
        ensure!(
            std::fs::read(&path)? == bytes,
            "a refused start changed the log"
        );

        cluster.set(1, "commit_log_damage=skip")?;
        cluster.start(1)?;
        cluster.wait_until_ready().await?;
        let left = count(cluster).await?;
        ensure!((1..rows).contains(&left), "{left} of {rows} rows are left");
        let log = cluster.log(1)?;
        ensure!(
            log.contains("skipped a corrupt part of the commit log"),
            "what was left out is not logged"
        );
        Ok(())
    })
}

#[test]
fn node_with_missing_table_files_refuses_to_start() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        cluster.stop(1).await?;
        std::fs::remove_dir_all(cluster.data_directory(1)?.join("rocksdb"))?;
        cluster.start(1)?;
        let status = cluster.wait_for_exit(1, Duration::from_secs(20)).await?;
        ensure!(!status.success() && cluster.log(1)?.contains("--replace"));
        Ok(())
    })
}
