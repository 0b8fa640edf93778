//! The check for partitions at which requests queue.

use super::Findings;
use super::text::{latency, partition_name, period, shortened};
use crate::Report;

/// The number of slow or failed requests from which a partition is reported.
const REQUESTS_MIN: u64 = 10;
/// The mean number of waiting requests from which it is. A lone client never reaches it, however slow its replicas are.
const WAITING_MIN: f64 = 2.0;

pub(super) fn check(report: &Report, findings: &mut Findings) {
    for waits in &report.contention {
        if waits.slow_or_failed < REQUESTS_MIN || waits.mean_waiting() < WAITING_MIN {
            continue;
        }
        let cause = if waits.lock_micros >= waits.queue_micros {
            "Requests queue for the lock on"
        } else {
            "LWTs and transactions queue for"
        };
        let message = format!(
            "{cause} {}. In the last {}, {} requests waited {} on average, and {} of them failed. The longest wait was that of: {}",
            partition_name(&waits.partition),
            period(waits.window_secs),
            waits.requests,
            latency(waits.wait_micros() / waits.requests.max(1)),
            waits.errors,
            shortened(&waits.statement)
        );
        let advice = "A partition takes conflicting requests in turn, so more nodes do not help. Spread the value over several partitions, or send fewer requests for it at once. To see the waits:";
        let table = format!("{}.{}", waits.partition.keyspace, waits.partition.table);
        findings
            .warning("contention", &table, message)
            .fix(advice, "quorate admin top slow --once");
    }
}
