//! A job queue. Every job runs, and it runs twice only if a worker's claim on it has expired.
//!
//! A worker claims a job with a lightweight transaction (LWT), and deletes it after the work is done. The claim has a
//! TTL, so the job of a crashed worker becomes available again. Jobs are partitioned by the minute in which they are
//! due, so that workers do not scan the tombstones of older jobs. This program works through one minute.
//!
//! The naive variant deletes a job in order to claim it, so a crash loses the job.

use anyhow::Result;
use quorate_examples::{Example, run, run_lwt};
use std::process::ExitCode;
use std::time::{Duration, UNIX_EPOCH};

const TABLE: &str =
    "CREATE TABLE jobs (minute bigint, id int, task text, worker int, PRIMARY KEY (minute, id))";
const JOBS: i32 = 6;

/// Claims a job of this minute, waiting while all are claimed. Returns `None` when none is left.
async fn claim(queue: &Example, minute: i64, worker: i32) -> Result<Option<i32>> {
    // The condition on `task` fails if another worker has finished the job since it was listed.
    const CLAIM: &str = "UPDATE jobs USING TTL 3 SET worker = ? WHERE minute = ? AND id = ? \
                         IF worker = null AND task != null";
    const POP: &str = "DELETE FROM jobs WHERE minute = ? AND id = ? IF EXISTS";
    loop {
        let list = queue.cql("SELECT id, worker FROM jobs WHERE minute = ?");
        let jobs: Vec<(i32, Option<i32>)> = run("list jobs", list.bind((minute,))).await?.all()?;
        if jobs.is_empty() {
            return Ok(None);
        }
        for &(id, _) in jobs.iter().filter(|(_, owner)| owner.is_none()) {
            let is_claimed = if queue.is_naive {
                run_lwt("claim job", queue.cql(POP).bind((minute, id))).await?
            } else {
                run_lwt("claim job", queue.cql(CLAIM).bind((worker, minute, id))).await?
            };
            if is_claimed {
                return Ok(Some(id));
            }
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Runs jobs until none is left. Returns those that this worker finished before its claim expired.
async fn work(queue: &Example, minute: i64, worker: i32) -> Result<Vec<i32>> {
    const FINISH: &str = "DELETE FROM jobs WHERE minute = ? AND id = ? IF worker = ?";
    let mut finished = Vec::new();
    while let Some(id) = claim(queue, minute, worker).await? {
        // The task runs here. It must be safe to repeat, because the claim may expire meanwhile.
        let finish = queue.cql(FINISH).bind((minute, id, worker));
        if queue.is_naive || run_lwt("finish job", finish).await? {
            finished.push(id);
        }
    }
    Ok(finished)
}

#[tokio::main]
async fn main() -> Result<ExitCode> {
    let queue = Example::start(&[TABLE]).await?;
    let minute = i64::try_from(UNIX_EPOCH.elapsed()?.as_secs() / 60)?;
    for id in 0..JOBS {
        let add =
            queue.cql("INSERT INTO jobs (minute, id, task) VALUES (?, ?, 'email') IF NOT EXISTS");
        run_lwt("add job", add.bind((minute, id))).await?;
    }
    // Worker 1 claims a job and crashes.
    claim(&queue, minute, 1).await?;
    queue.pause("Kill a node")?;
    let (second, third) = tokio::try_join!(work(&queue, minute, 2), work(&queue, minute, 3))?;

    let finished = [second, third].concat();
    let mut violations = Vec::new();
    for id in 0..JOBS {
        let times = finished.iter().filter(|job| **job == id).count();
        if times != 1 {
            violations.push(format!("job {id} was finished {times} times"));
        }
    }
    queue
        .finish("every job is finished once", &violations)
        .await
}
