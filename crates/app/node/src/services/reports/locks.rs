//! Reports the partitions that unfinished transactions hold on this replica.

use super::LocalReporter;
use super::keys::describe_partition;
use crate::World;
use quorate_diagnostics::{HeldPartition, LockReport, ReportQuery};
use quorate_types::{TableId, Token};

pub(super) fn held_partitions<W: World>(
    reporter: &LocalReporter<W>,
    query: &ReportQuery,
) -> Vec<HeldPartition> {
    let context = &reporter.context;
    let metadata = context.current_metadata();
    let node = reporter.shown_address(context.me());
    let describe = |table: TableId, key: &[u8]| {
        let table = metadata.table_by_id(table)?;
        Some(describe_partition(table, Token::of_key(key), Some(key)))
    };
    let mut held = Vec::new();
    for marker in context.markers.open() {
        let Some(partition) = describe(marker.table, &marker.key) else {
            continue;
        };
        if !query.selects(&partition.keyspace, &partition.table) {
            continue;
        }
        let lock = marker.lock.map(|lock| LockReport {
            mode: if lock.is_write { "write" } else { "read" }.to_owned(),
            attempt: lock.attempt.to_string(),
            coordinator: reporter.shown_address(lock.coordinator),
            primary: describe(lock.primary.table, &lock.primary.key).unwrap_or_default(),
        });
        held.push(HeldPartition {
            partition,
            node: node.clone(),
            age_micros: context.now().since(marker.since).as_micros() as u64,
            lock,
            commit_records: marker.records as u64,
        });
    }
    held
}
