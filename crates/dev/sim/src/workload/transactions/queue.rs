//! The workload for reads with a limit. Jobs are added to a queue and removed, and a summary row has a bit for each
//! job. The first job that `LIMIT 1` finds must be the lowest bit.

use super::request::{Kind, Request};
use super::{TransactionClient, transaction_text};
use crate::history::transactions::RowKey;

const JOBS: u64 = 4;
/// The clustering key of job 0. No other workload has later rows.
const FIRST_JOB: i64 = 31;
/// Its column `shift` has the bits.
const SUMMARY: RowKey = RowKey {
    table: 0,
    partition: 0,
    row: FIRST_JOB - 1,
};

const fn job(number: u64) -> RowKey {
    RowKey {
        row: FIRST_JOB + number as i64,
        ..SUMMARY
    }
}

/// Adds a last job, which is never removed.
pub(super) fn opening_writes() -> [String; 2] {
    [
        job(JOBS).update("shift = 0"),
        SUMMARY.update(&format!("shift = {}", 1 << JOBS)),
    ]
}

impl TransactionClient {
    /// Adds or removes a random job.
    pub(super) async fn change_queue(&mut self) {
        let number = self.client.rng.below(JOBS);
        let job = job(number);
        let (condition, write, operator) = if self.client.rng.chance(0.5) {
            ("r0 IS NULL", job.update("shift = ?"), "+=")
        } else {
            ("r0 IS NOT NULL", job.delete(), "-=")
        };
        let summary = SUMMARY.update(&format!("shift {operator} {}", 1 << number));
        let text = transaction_text(&[job], &[], &[condition.to_owned()], &[write, summary]);
        self.submit(Request::new(Kind::Transaction, text)).await;
    }

    /// Reads the first job, and writes a random partition, so that the queue is a primary or a secondary.
    pub(super) async fn poll_queue(&mut self) {
        let written = RowKey {
            partition: self.client.rng.below(4) as i64,
            ..SUMMARY
        };
        let text = format!(
            "BEGIN TRANSACTION {} LET head = (SELECT c FROM ks.{} WHERE k = {} AND c >= {FIRST_JOB} LIMIT 1); \
             SELECT r0.shift, head.c; {}; COMMIT TRANSACTION",
            SUMMARY.binding(0),
            SUMMARY.table_name(),
            SUMMARY.partition,
            written.update("last = ?")
        );
        let Some(reply) = self.submit(Request::new(Kind::Transaction, text)).await else {
            return;
        };
        let expected = reply
            .integer(0)
            .map(|bits| job(bits.trailing_zeros().into()).row);
        if expected.is_none() || reply.integer(1) != expected {
            self.reject(&reply, "misses the first job of the queue");
        }
    }
}
