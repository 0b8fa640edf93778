//! A read with a limit finds the next row when another request of its Paxos round has deleted the first.

use super::load::Load;
use super::{Outcome, change_schema, number, run};
use crate::KEYSPACE;
use anyhow::{Context, ensure};
use quorate_tests::{Setup, with_cluster};

const JOBS: i64 = 30;
const TABLE: &str = "CREATE TABLE shop.jobs (queue int, job int, polls int STATIC, PRIMARY KEY (queue, job)) \
    WITH transactional_mode = 'full'";

/// Returns a transaction that reads the first job. Every second one also writes another partition.
fn poll(number: i64) -> String {
    let other = if number % 2 == 0 { 0 } else { number % 16 };
    format!(
        "BEGIN TRANSACTION LET head = (SELECT job FROM shop.jobs WHERE queue = 0 LIMIT 1); SELECT head.job; \
         UPDATE shop.jobs SET polls = {number} WHERE queue = {other}; COMMIT TRANSACTION"
    )
}

#[test]
fn a_queue_is_never_seen_empty_while_its_first_rows_are_deleted() -> anyhow::Result<()> {
    poll_during_deletions(poll, 0)
}

#[test]
fn a_failed_static_condition_shows_the_first_row_while_rows_are_deleted() -> anyhow::Result<()> {
    // The result begins with `[applied]`, `queue` and `job`.
    poll_during_deletions(
        |_| "DELETE polls FROM shop.jobs WHERE queue = 0 IF EXISTS".to_owned(),
        2,
    )
}

/// Deletes all jobs but the last, while clients send a statement that returns the first job in `column`.
fn poll_during_deletions(poll: fn(i64) -> String, column: usize) -> anyhow::Result<()> {
    with_cluster(Setup::nodes(3), async |cluster| {
        change_schema(cluster, &[KEYSPACE, TABLE]).await?;
        let node = cluster.direct(1)?;
        let inserts: Vec<String> = (0..=JOBS)
            .map(|job| format!("INSERT INTO shop.jobs (queue, job) VALUES (0, {job});"))
            .collect();
        run(
            &node,
            &format!("BEGIN BATCH {} APPLY BATCH", inserts.concat()),
        )
        .await?;

        let polls = Load::start(cluster, &[1, 2, 3, 1, 2, 3], poll)?;
        polls.wait_for_answers(1).await?;
        for job in 0..JOBS {
            run(
                &node,
                &format!("DELETE FROM shop.jobs WHERE queue = 0 AND job = {job}"),
            )
            .await?;
        }
        polls.wait_for_answers(1).await?;

        let mut newest = 0;
        for outcome in polls.stop().await.values() {
            if let Outcome::Answered(rows) = outcome {
                let head = rows
                    .iter()
                    .flatten()
                    .nth(column)
                    .context("the result has no job")?;
                newest = newest.max(number(head).context("the queue was seen empty")?);
            }
        }
        ensure!(newest == JOBS, "the last job that was seen is {newest}");
        Ok(())
    })
}
