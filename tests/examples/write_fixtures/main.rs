//! Writes a data fixture with a real release: `write_fixtures <release> <1, 3 or transactions>`.
//!
//! See `compatibility/README.md` for the contents of a fixture and for when to run this.

#[path = "../../compatibility/data/changes.rs"]
mod changes;
#[path = "../../compatibility/data/locks.rs"]
mod locks;
mod nodes;
mod tokens;
mod transactions;
#[path = "../../compatibility/data/transcript.rs"]
mod transcript;
mod workload;

use anyhow::{Context, bail, ensure};
use nodes::Nodes;
use quorate_tests::proto::Consistency;
use quorate_tests::{paths_below, proto, until};
use std::fmt::Write;
use std::path::Path;
use std::process::Command;
use tokio_stream::StreamExt;
use transcript::{Files, PROMPT, RING, TIMEOUT};

/// The number of metadata entries after which every release has written a snapshot.
const ENTRIES_FOR_SNAPSHOT: u32 = 520;

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let (release, kind) = match arguments.as_slice() {
        [release, kind] if ["1", "3", "transactions"].contains(&kind.as_str()) => (release, kind),
        _ => bail!("usage: write_fixtures <release> <1, 3 or transactions>"),
    };
    let mut nodes = Nodes::new(release)?;
    let written = match kind.parse() {
        Ok(count) => write(&mut nodes, release, count).await,
        Err(_) => transactions::write(&mut nodes, &Files::of(release, kind)).await,
    };
    written.inspect_err(|_| nodes.print_logs())
}

async fn write(nodes: &mut Nodes, release: &str, count: u8) -> anyhow::Result<()> {
    let files = Files::of(release, &format!("{count}-node"));
    for number in 1..=count {
        nodes.start(number)?;
        nodes.wait_until_ready().await?;
    }
    // A release without levels reports 0, and so does the release of level 1.
    let reported = nodes.direct(1)?.status().await?.build_level;
    let level = reported.max(u32::from(release != "before-levels"));
    let section = |name| workload::section(name, level, count);

    nodes
        .run_all(&section("flushed")?, Consistency::All)
        .await?;
    let cursors = tokens::cursors(nodes, &section("cursors")?).await?;
    let after_cursors = section("flushed after cursors")?;
    nodes.run_all(&after_cursors, Consistency::All).await?;
    if count == 1 {
        for number in 0..ENTRIES_FOR_SNAPSHOT {
            let alter = format!("ALTER TABLE shop.scratch WITH comment = '{number}'");
            nodes.run_all(&[alter], Consistency::All).await?;
        }
    }
    flush(nodes, count, level).await?;
    if count == 3 {
        abandon_batch(nodes).await?;
    }
    let truncation = section("truncation")?;
    nodes.run_all(&truncation, Consistency::All).await?;
    nodes.kill(3)?;
    nodes.wait_until_ready().await?;
    let session_read = tokens::session_read(nodes, &section("session")?).await?;
    let unflushed = section("unflushed")?;
    nodes.run_all(&unflushed, Consistency::Quorum).await?;
    if count == 3 {
        // Hints are stored in order, so all of them are on disk when the last one is.
        let hints = nodes.directory().join("node1/hints");
        wait_for_marker(&hints, workload::LAST_WRITE_MARKER).await?;
    }
    nodes.kill_all()?;
    pack(nodes.directory(), count, &files.archive)?;

    // The expected answers are those of the same release after it has reopened the archived state.
    nodes.replay_batches_soon();
    (1..=count).try_for_each(|number| nodes.start(number))?;
    nodes.wait_until_ready().await?;
    if count == 3 {
        wait_for_batch(nodes).await?;
    }
    let mut queries = vec![RING.to_owned()];
    queries.extend(section("queries")?);
    queries.extend(session_read);
    for query in section("paged")? {
        queries.push(tokens::second_page(nodes, &query).await?);
    }
    write_transcript(&queries, &files.transcript).await?;
    if !cursors.is_empty() {
        tokens::write_changes(nodes, &cursors, &files.changes).await?;
    }
    Ok(())
}

async fn write_transcript(queries: &[String], path: &Path) -> anyhow::Result<()> {
    let mut text = String::new();
    for query in queries {
        let answer = transcript::answer(&Nodes::address(1), query, Consistency::All).await?;
        write!(text, "{PROMPT}{query}\n{answer}")?;
    }
    Ok(std::fs::write(path, text)?)
}

/// Writes all rows to SSTs. A repair and a compaction also store repair watermarks.
async fn flush(nodes: &Nodes, count: u8, level: u32) -> anyhow::Result<()> {
    for number in 1..=count {
        let mut admin = nodes.direct(number)?.admin;
        admin.flush(proto::FlushRequest::default()).await?;
        if level >= 1 {
            let progress = admin.repair(proto::RepairRequest::default()).await?;
            let progress = progress.into_inner();
            progress.collect::<Result<Vec<_>, _>>().await?;
            admin.compact(proto::CompactRequest::default()).await?;
        }
    }
    Ok(())
}

/// Leaves a batch in the batch log of node 2 without applying any of its mutations.
///
/// The coordinator waits for nodes 2 and 3 to log the batch. Node 3 is paused, so it is still waiting when it is
/// killed.
async fn abandon_batch(nodes: &mut Nodes) -> anyhow::Result<()> {
    nodes.pause(3)?;
    let coordinator = nodes.direct(1)?;
    let sent = coordinator.execute(workload::BATCH, Vec::new(), Consistency::One);
    let commit_log = nodes.directory().join("node2/commitlog");
    let logged = wait_for_marker(&commit_log, workload::BATCH_MARKER);
    tokio::select! {
        outcome = sent => bail!("the batch was answered: {outcome:?}"),
        logged = logged => logged?,
    }
    nodes.kill(1)?;
    nodes.kill(3)?;
    nodes.start(1)?;
    nodes.start(3)?;
    nodes.wait_until_ready().await
}

/// Waits until a file below `directory` contains `marker`.
async fn wait_for_marker(directory: &Path, marker: &str) -> anyhow::Result<()> {
    until(marker, TIMEOUT, async || {
        let marker = marker.as_bytes();
        let mut files = paths_below(directory).into_iter().flat_map(std::fs::read);
        ensure!(files.any(|bytes| bytes.windows(marker.len()).any(|part| part == marker)));
        Ok(())
    })
    .await
}

async fn wait_for_batch(nodes: &Nodes) -> anyhow::Result<()> {
    until("the batch is replayed", TIMEOUT, async || {
        let query = "SELECT * FROM shop.batched";
        let answer = transcript::answer(&Nodes::address(1), query, Consistency::All).await?;
        ensure!(answer.matches(workload::BATCH_MARKER).count() == 2, answer);
        ensure!(nodes.direct(1)?.pending_hints().await? == 0);
        Ok(())
    })
    .await
}

/// Archives the data directories without owners, times, RocksDB's diagnostic logs and the file that reserves disk space.
fn pack(directory: &Path, count: u8, archive: &Path) -> anyhow::Result<()> {
    let status = Command::new("tar")
        .args(["--create", "--use-compress-program=gzip -9n", "--sort=name"])
        .args(["--owner=0", "--group=0", "--numeric-owner", "--mtime=@0"])
        .args([
            "--exclude=LOG",
            "--exclude=LOG.old*",
            "--exclude=spare",
            "--file",
        ])
        .arg(archive)
        .args((1..=count).map(|number| format!("node{number}")))
        .current_dir(directory)
        .status()
        .context("tar cannot be run")?;
    ensure!(status.success(), "tar failed");
    Ok(())
}
