//! Checks histories of real nodes with Porcupine, a linearizability checker that shares no code with Quorate.
//!
//! The checker treats five partitions as one object, and each transaction as one operation on it. A history of that
//! object is linearizable exactly if the transactions are strictly serializable.

mod operation;
mod recorder;

use super::{TIMEOUT, change_schema, run, wait_until_unlocked};
use crate::KEYSPACE;
use anyhow::{Context, bail, ensure};
use operation::{KEYS, Write};
use quorate_tests::{Cluster, Random, Setup, copy_directory, go, until, with_cluster};
use recorder::{Execution, Recorder};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const CLIENTS: u64 = 6;
/// The number of operations between two steps of a fault.
const OPERATIONS: usize = 100;
/// The checker's exit status for a history that is not linearizable.
const REJECTED: i32 = 3;

fn build_checker() -> anyhow::Result<PathBuf> {
    go::build("consistency/porcupine", Path::new("."), "porcupine")
}

/// Runs the checker. Its files are kept unless the verdict is the expected one.
fn expect(checker: &Path, history: &[Value], is_linearizable: bool) -> anyhow::Result<()> {
    let directory = tempfile::Builder::new().prefix("porcupine-").tempdir()?;
    let file = directory.path().join("history.json");
    fs::write(&file, serde_json::to_vec(history)?)?;
    let output = Command::new(checker).arg(&file).output()?;
    let report = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    eprintln!("{report}");
    if output.status.code() != Some(if is_linearizable { 0 } else { REJECTED }) {
        let kept = directory.keep();
        bail!("unexpected verdict; see {}:\n{report}", kept.display());
    }
    Ok(())
}

/// Creates the tables, and sets every key to zero.
async fn create_tables(cluster: &mut Cluster, mode: &str) -> anyhow::Result<()> {
    let create = |table| {
        format!(
            "CREATE TABLE shop.numbers{table} (k int PRIMARY KEY, v bigint) \
             WITH transactional_mode = '{mode}'"
        )
    };
    change_schema(cluster, &[KEYSPACE, &create(0), &create(1)]).await?;
    reset(cluster).await
}

async fn reset(cluster: &Cluster) -> anyhow::Result<()> {
    let node = cluster.direct(1)?;
    for key in 0..KEYS {
        run(&node, &Write::set(key, 0).cql()).await?;
    }
    Ok(())
}

async fn kill_and_pause(
    cluster: &mut Cluster,
    recorder: &mut Recorder,
    number: u8,
) -> anyhow::Result<()> {
    recorder.wait_for(OPERATIONS).await?;
    cluster.kill(number)?;
    recorder.wait_for(OPERATIONS).await?;
    cluster.start(number)?;
    cluster.wait_until_ready().await?;

    // The paused node loses its locks to the others, and then continues its transactions.
    recorder.wait_for(OPERATIONS).await?;
    cluster.pause(number)?;
    recorder.wait_for(OPERATIONS).await?;
    cluster.resume(number)?;
    cluster.wait_until_ready().await
}

/// Restarts a node on an earlier copy of its disk, which has the locks of that time and lacks later promises.
async fn restart_on_old_disk(
    cluster: &mut Cluster,
    recorder: &mut Recorder,
    number: u8,
) -> anyhow::Result<()> {
    let data = cluster.data_directory(number)?;
    let copy = data.with_extension("copy");
    recorder.wait_for(OPERATIONS).await?;
    cluster.kill(number)?;
    copy_directory(&data, &copy)?;
    cluster.start(number)?;
    cluster.wait_until_ready().await?;
    recorder.wait_for(OPERATIONS).await?;

    cluster.kill(number)?;
    fs::remove_dir_all(&data)?;
    fs::rename(&copy, &data)?;
    cluster.start(number)?;
    until("the node has repaired itself", 2 * TIMEOUT, async || {
        ensure!(cluster.log(number)?.contains("no longer fenced"));
        Ok(())
    })
    .await?;
    cluster.wait_until_ready().await
}

#[test]
#[ignore = "release tier: porcupine"]
fn porcupine_accepts_transactions_under_kills_pauses_an_old_disk_and_a_join() -> anyhow::Result<()>
{
    let checker = build_checker()?;
    let setup = Setup::nodes(3).short_timeouts().set("num_tokens=2");
    with_cluster(setup, async |cluster| {
        create_tables(cluster, "full").await?;
        let mut recorder = Recorder::start(cluster, 4, CLIENTS, Execution::Atomic)?;
        for number in 1..=3 {
            kill_and_pause(cluster, &mut recorder, number).await?;
        }
        restart_on_old_disk(cluster, &mut recorder, 2).await?;
        recorder.wait_for(OPERATIONS).await?;
        cluster.add()?;
        cluster.wait_until_ready().await?;
        kill_and_pause(cluster, &mut recorder, 1).await?;
        recorder.wait_for(OPERATIONS).await?;
        let history = recorder.stop().await?;

        // The checker accepts any history of open operations.
        let answered = history.iter().filter(|entry| entry["result"] == "answered");
        let (answered, total) = (answered.count(), history.len());
        ensure!(10 * answered >= 9 * total, "{answered} of {total} answered");
        expect(&checker, &history, true)?;
        wait_until_unlocked(cluster, &[1, 2, 3, 4]).await
    })
    .with_context(|| format!("seed {}", Random::seed()))
}

#[test]
#[ignore = "release tier: porcupine"]
fn porcupine_rejects_the_same_operations_as_separate_statements() -> anyhow::Result<()> {
    let checker = build_checker()?;
    with_cluster(Setup::nodes(3), async |cluster| {
        create_tables(cluster, "off").await?;
        // The history of a single client is accepted, so concurrency is the only reason for the rejection.
        for (clients, is_linearizable) in [(1, true), (CLIENTS, false)] {
            reset(cluster).await?;
            let mut recorder = Recorder::start(cluster, 3, clients, Execution::Separate)?;
            recorder.wait_for(3 * OPERATIONS).await?;
            expect(&checker, &recorder.stop().await?, is_linearizable)?;
        }
        Ok(())
    })
}
