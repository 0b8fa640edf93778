//! The check for locks that recovery has failed to release.

use super::text::{partition_name, period};
use super::{Findings, LOCK_AGE_SECS};
use crate::{Partition, Report};

pub(super) fn check(report: &Report, findings: &mut Findings) {
    for held in &report.locks {
        let age_secs = held.age_micros / 1_000_000;
        let Some(lock) = &held.lock else { continue };
        if age_secs < LOCK_AGE_SECS {
            continue;
        }
        let message = format!(
            "A transaction has locked {} for {}, and requests that need it fail. The transaction is decided at its primary, {}.",
            partition_name(&held.partition),
            period(age_secs),
            partition_name(&lock.primary)
        );
        let advice = "The lock is released automatically once a majority of the replicas of both partitions is reachable. Start or reconnect the nodes that are down. To list them:";
        findings
            .critical("lock_stuck", &table_name(&held.partition), message)
            .fix(advice, "quorate admin status");
    }
}

fn table_name(partition: &Partition) -> String {
    format!("{}.{}", partition.keyspace, partition.table)
}
